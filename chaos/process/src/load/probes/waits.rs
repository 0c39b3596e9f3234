//! How long each probe has waited for each of its successes. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use thalweg_client::{NodeId, ShardId};

/// How a probe reaches the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Api {
    Native,
    Plain,
    Kinesis,
    Kafka,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Write,
    Read,
    /// A read as a member of a consumer group.
    GroupRead,
    /// A read of the oldest records by a new reader.
    BacklogRead,
}

/// One kind of call to one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Probe {
    pub(crate) api: Api,
    pub(crate) operation: Operation,
    /// The only node that it calls; `None` if it calls the shard's leader.
    pub(crate) via: Option<NodeId>,
    pub(crate) shard: ShardId,
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} of shard {}", self.api, self.operation, self.shard.0)?;
        self.via.map_or(Ok(()), |node| write!(f, " through node {node}"))
    }
}

/// The time from a probe's first attempt until its success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) probe: Probe,
    pub(crate) from: Duration,
    pub(crate) to: Duration,
    pub(crate) last_error: Option<String>,
}

impl Wait {
    pub(crate) fn length(&self) -> Duration {
        self.to - self.from
    }
}

#[derive(Debug, Default)]
pub(super) struct Waits {
    ended: Vec<Wait>,
    open: BTreeMap<Probe, Wait>,
    last_success: BTreeMap<Probe, Duration>,
}

impl Waits {
    /// Begins a wait, unless the probe is already waiting.
    pub(super) fn begin(&mut self, probe: Probe, now: Duration) {
        self.last_success.entry(probe).or_default();
        self.open.entry(probe).or_insert(Wait { probe, from: now, to: now, last_error: None });
    }

    pub(super) fn fail(&mut self, probe: Probe, error: String) {
        self.open.entry(probe).and_modify(|wait| wait.last_error = Some(error));
    }

    pub(super) fn succeed(&mut self, probe: Probe, now: Duration) {
        self.last_success.insert(probe, now);
        self.ended.extend(self.open.remove(&probe).map(|wait| Wait { to: now, ..wait }));
    }

    /// Describes a probe that has not succeeded after this time.
    pub(super) fn without_success(&self, since: Duration) -> Option<String> {
        let (probe, _) = self.last_success.iter().find(|(_, at)| **at <= since)?;
        let error = self.open.get(probe).and_then(|wait| wait.last_error.as_deref());
        Some(format!("{probe}: {}", error.unwrap_or("no error")))
    }

    /// The parts of all waits that are after `since`, with times that count from there.
    pub(super) fn between(&self, since: Duration, now: Duration) -> Vec<Wait> {
        let open = self.open.values().map(|wait| Wait { to: now, ..wait.clone() });
        let waits = self.ended.iter().cloned().chain(open).filter(|wait| wait.to > since);
        waits.map(|wait| Wait { from: wait.from.saturating_sub(since), to: wait.to - since, ..wait }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_that_only_fails_has_waited_since_its_first_attempt() {
        let secs = Duration::from_secs;
        let probe = Probe { api: Api::Plain, operation: Operation::Write, via: None, shard: ShardId(0) };
        let mut waits = Waits::default();
        waits.begin(probe, secs(1));
        waits.succeed(probe, secs(2));
        waits.begin(probe, secs(4));
        waits.fail(probe, "full".to_owned());
        waits.begin(probe, secs(5));
        let expected = Wait { probe, from: secs(1), to: secs(6), last_error: Some("full".to_owned()) };
        assert_eq!(waits.between(secs(3), secs(9)), [expected]);
        assert_eq!(waits.without_success(secs(1)), None);
        assert_eq!(waits.without_success(secs(3)).unwrap(), "Plain Write of shard 0: full");
    }
}
