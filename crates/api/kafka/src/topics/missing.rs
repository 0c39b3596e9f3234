//! Remembers the topics that clients expect to be created on first use. Their producers retry without an error. Pure.

use std::time::Duration;

use thalweg_types::StreamName;
use tokio::time::Instant;

use crate::fair_table::FairTable;

const TOPICS_MAX: usize = 16;
/// Applications often ask for a topic just before they create it.
const REPORTED_AFTER: Duration = Duration::from_secs(10);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

pub(crate) struct MissingTopics(FairTable<(String, StreamName), Requests>);

struct Requests {
    tenant: String,
    topic: StreamName,
    first: Instant,
    last: Instant,
}

impl Default for MissingTopics {
    fn default() -> MissingTopics {
        MissingTopics(FairTable::new(TOPICS_MAX))
    }
}

impl MissingTopics {
    pub(crate) fn note(&mut self, tenant: &str, topic: &StreamName, now: Instant) {
        let key = (tenant.to_owned(), topic.clone());
        let known = self.0.get(&key).filter(|known| now < known.last + FORGOTTEN_AFTER);
        let first = known.map_or(now, |known| known.first);
        // Otherwise a client that cycles through many topics would displace each one before it is reported.
        let own = self.0.values().filter(|other| other.tenant == tenant && now < other.last + FORGOTTEN_AFTER).count();
        if known.is_some() || own < TOPICS_MAX / 4 {
            self.0.insert(tenant, key, Requests { tenant: tenant.to_owned(), topic: topic.clone(), first, last: now });
        }
    }

    /// The tenants that keep asking, each with its topic.
    pub(crate) fn awaited(&self, now: Instant) -> impl Iterator<Item = (String, StreamName)> {
        let awaited =
            self.0.values().filter(move |it| it.last >= it.first + REPORTED_AFTER && now < it.last + FORGOTTEN_AFTER);
        awaited.map(|it| (it.tenant.clone(), it.topic.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_reported_only_while_a_client_keeps_asking_however_many_they_are() {
        let start = Instant::now();
        let mut missing = MissingTopics::default();
        for (secs, reported) in [(0, 0), (9, 0), (10, 4), (100, 0)] {
            let now = start + Duration::from_secs(secs);
            (0..100).for_each(|nth| missing.note("team", &format!("t{nth}").parse().unwrap(), now));
            assert_eq!(missing.awaited(now).count(), reported);
            assert_eq!(missing.awaited(now + FORGOTTEN_AFTER).count(), 0);
        }
    }
}
