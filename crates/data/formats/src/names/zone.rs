//! Time zones by name.
//!
//! Holds: the tables are part of the program, and `/usr/share/zoneinfo` is not read. So a container without these files
//! knows all zones, and two nodes never differ in the name of an object because their systems have other tables.

use jiff::tz::{TimeZone, TimeZoneDatabase};
use thalweg_types::visible;

/// There is no time zone of this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown time zone `{}`: use an IANA name, such as Europe/Berlin or UTC", visible(.given))]
pub struct TimeZoneError {
    /// The given name, cut to 64 characters.
    pub given: String,
}

/// The time zone of a name of the IANA database. Without a name it is UTC.
pub fn time_zone(name: &str) -> Result<TimeZone, TimeZoneError> {
    if name.is_empty() {
        return Ok(TimeZone::UTC);
    }
    let found = TimeZoneDatabase::bundled().get(name);
    found.map_err(|_| TimeZoneError { given: name.chars().take(64).collect() })
}
