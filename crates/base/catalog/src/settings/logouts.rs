//! The console sessions that have logged out. A session is a signed cookie, identified by its access key and its expiry.
//!
//! Holds: a session that has logged out stays invalid until it expires. If the list is full, the key with the most
//! logouts also loses its older sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{Applied, Catalog};

/// The list is part of every change that is sent to the nodes, so it must stay small.
const LISTED_MAX: usize = 256;

/// The logouts of one access key or role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct OfKey {
    /// All sessions that expire up to this time have ended.
    through: UnixMillis,
    listed: BTreeSet<UnixMillis>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Logouts(BTreeMap<String, OfKey>);

impl Logouts {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Catalog {
    /// Whether the console session of this key that expires at this time has logged out.
    pub fn has_logged_out(&self, key: &str, expires_at: UnixMillis) -> bool {
        self.logouts.0.get(key).is_some_and(|ended| expires_at <= ended.through || ended.listed.contains(&expires_at))
    }

    pub(super) fn log_out(&mut self, key: &str, expires_at: UnixMillis, now: UnixMillis) -> Applied {
        if self.has_logged_out(key, expires_at) {
            return Applied::Unchanged;
        }
        let Logouts(by_key) = Arc::make_mut(&mut self.logouts);
        by_key.retain(|_, ended| {
            ended.listed.retain(|expiry| *expiry >= now);
            ended.through >= now || !ended.listed.is_empty()
        });
        by_key.entry(key.to_owned()).or_default().listed.insert(expires_at);
        if by_key.values().map(|ended| ended.listed.len()).sum::<usize>() > LISTED_MAX
            && let Some(busiest) = by_key.values_mut().max_by_key(|ended| ended.listed.len())
            && let Some(oldest) = busiest.listed.pop_first()
        {
            busiest.through = oldest;
        }
        Applied::Changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_logouts_of_one_key_stay_bounded_and_end_no_session_of_another() {
        let mut catalog = Catalog::new();
        catalog.log_out("quiet", UnixMillis(500), UnixMillis(1));
        for expiry in 10..1_000 {
            catalog.log_out("busy", UnixMillis(expiry), UnixMillis(1));
        }
        assert!((10..1_000).all(|expiry| catalog.has_logged_out("busy", UnixMillis(expiry))));
        assert_eq!([499, 500].map(|expiry| catalog.has_logged_out("quiet", UnixMillis(expiry))), [false, true]);
        assert_eq!(catalog.logouts.0["busy"].listed.len(), LISTED_MAX - 1);
        catalog.log_out("late", UnixMillis(3_000), UnixMillis(2_000));
        assert_eq!(catalog.logouts.0.len(), 1);
    }
}
