//! The names of objects: a prefix from a template, and an end that no other object has.

mod error;
mod object;
mod pattern;
mod prefix;
mod random;
mod zone;

pub use error::PrefixError;
pub use object::{object_name, short_object_name};
pub use prefix::{NameFacts, Prefix, PrefixKind};
pub use zone::{TimeZoneError, time_zone};
