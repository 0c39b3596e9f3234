//! The values in records, read from their text.

mod exact_time;
mod json;
mod number;
mod time;
mod time_unit;

pub use exact_time::{TimeColumn, TimeMisfit};
pub use json::Json;
pub use number::Number;
pub use time_unit::TimeUnit;

pub(crate) use json::{Members, Name};
pub(crate) use time::{EPOCH, Time};
