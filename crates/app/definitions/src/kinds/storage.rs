//! What tiering and the schedule of backups share: a cluster has at most one of each, with a location and a connection.

use super::{Kind, Needed};
use crate::values::{Typed, Values};

pub(super) const NAME: &str = "default";
pub(super) const DAY_MS: u64 = 24 * 3_600_000;

pub(super) fn name(given: &str) -> Result<String, String> {
    if given == NAME {
        Ok(NAME.to_owned())
    } else {
        Err(format!("a cluster can have only one, which must be named `{NAME}`"))
    }
}

pub(super) fn location(given: &str) -> Result<String, String> {
    match given.contains("://") {
        true => Ok(given.trim().trim_end_matches('/').to_owned()),
        false => Err("write s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER".to_owned()),
    }
}

/// Whether a time is 1 s to 365 days, in whole seconds.
pub(super) fn is_duration(millis: u64) -> bool {
    millis.is_multiple_of(1_000) && (1..=365 * DAY_MS).contains(&millis)
}

pub(super) fn implied(_: &str, values: &Values) -> Needed {
    let needs_default = values["connection"].is_null() && !values["to"].text().starts_with("file:");
    needs_default.then(|| ("to", Kind::Connection, "default".to_owned())).into_iter().collect()
}
