//! The values in records, read from their text.

mod exact_time;
mod json;
mod number;
mod time;

pub use exact_time::{TimeColumn, TimeMisfit};
pub use json::Json;
pub use number::Number;

pub(crate) use json::{Members, Name};
pub(crate) use time::Time;
