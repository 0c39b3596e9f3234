//! Time zones, as Postgres names them. Pure.

use std::sync::Arc;

use chrono::{DateTime, FixedOffset, NaiveDateTime, Offset, TimeDelta, TimeZone, Utc};
use datafusion::arrow::array::timezone::Tz;
use parking_lot::Mutex;

use crate::SqlError;

#[derive(Clone, Debug)]
pub(crate) struct Zone {
    /// A name of the IANA, or an offset east of Greenwich such as `+05:30`.
    pub(crate) name: Arc<str>,
    pub(super) rules: Tz,
}

/// The zone of a session, which `SET` changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionZone(Arc<Mutex<Zone>>);

impl SessionZone {
    pub(crate) fn get(&self) -> Zone {
        self.0.lock().clone()
    }

    pub(crate) fn set(&self, zone: Zone) {
        *self.0.lock() = zone;
    }
}

impl Default for Zone {
    fn default() -> Zone {
        Zone::exactly("UTC").expect("UTC is a zone")
    }
}

impl Zone {
    /// The zone whose [`Zone::name`] this is.
    pub(super) fn exactly(name: &str) -> Option<Zone> {
        Some(Zone { name: name.into(), rules: name.parse().ok()? })
    }

    /// A name in any case, a number of hours east of Greenwich, or an offset as in POSIX: `UTC+3` and `+03:00` are west of it.
    pub(crate) fn parse(text: &str) -> Result<Zone, SqlError> {
        let named = chrono_tz::TZ_VARIANTS.iter().find(|zone| zone.name().eq_ignore_ascii_case(text));
        let name = named.map(|zone| zone.name().to_owned()).or_else(|| Some(offset(text)?.to_string()));
        name.and_then(|name| Zone::exactly(&name)).ok_or_else(|| {
            SqlError::Invalid(format!("unknown time zone `{text}`: use a name such as 'Europe/Berlin' or 'UTC'"))
        })
    }

    pub(super) fn is_utc(&self) -> bool {
        matches!(&*self.name, "UTC" | "Etc/UTC" | "GMT" | "+00:00")
    }

    pub(super) fn at(&self, instant: DateTime<Utc>) -> DateTime<FixedOffset> {
        instant.with_timezone(&self.rules).fixed_offset()
    }

    /// As in Postgres, a time that the clocks show twice is the later one, and one that they skip has the offset from before.
    pub(super) fn instant(&self, local: NaiveDateTime) -> DateTime<Utc> {
        match self.rules.from_local_datetime(&local).latest() {
            Some(found) => found.to_utc(),
            None => (local - self.rules.offset_from_utc_datetime(&(local - TimeDelta::days(1))).fix()).and_utc(),
        }
    }

    /// Such as `CEST`.
    pub(super) fn abbreviation(&self, instant: DateTime<Utc>) -> String {
        match self.name.parse::<chrono_tz::Tz>() {
            Ok(named) => instant.with_timezone(&named).offset().to_string(),
            Err(_) => self.name.trim_end_matches(":00").to_owned(),
        }
    }
}

fn offset(text: &str) -> Option<FixedOffset> {
    if let Some(hours) = text.parse::<f64>().ok().filter(|hours| hours.is_finite()) {
        return FixedOffset::east_opt((hours * 3_600.0) as i32);
    }
    let text = text.to_uppercase();
    let signed = text.trim_start_matches("UTC").trim_start_matches("GMT");
    let unsigned = signed.strip_prefix(['+', '-'])?;
    let (hours, minutes) = unsigned.split_once(':').unwrap_or((unsigned, "0"));
    let seconds = i32::from(hours.parse::<u8>().ok()?) * 3_600 + i32::from(minutes.parse::<u8>().ok()?) * 60;
    FixedOffset::west_opt(if signed.starts_with('-') { -seconds } else { seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_have_the_signs_that_they_have_in_postgres() {
        let names = ["europe/berlin", "-7", "5.5", "GMT-05:30", "+03:00"].map(|text| Zone::parse(text).unwrap().name);
        assert_eq!(names.join(" "), "Europe/Berlin -07:00 +05:30 +05:30 -03:00");
        assert!(["Mars", "nan", "99", ""].iter().all(|text| Zone::parse(text).is_err()));
    }

    #[test]
    fn a_time_that_is_skipped_or_repeated_is_standard_time() {
        let berlin = Zone::parse("Europe/Berlin").unwrap();
        for local in ["2026-03-29T02:30:00", "2026-10-25T02:30:00"] {
            assert_eq!(berlin.instant(local.parse().unwrap()).time().to_string(), "01:30:00");
        }
    }
}
