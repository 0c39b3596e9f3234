//! Notices what operators should know of the consumer groups in the shards that a node leads. Pure: time is an argument.
//!
//! Holds: a trouble is reported when it begins, and not again while it lasts. A group that has handled everything costs
//! nothing here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_catalog::{GroupBacklog, GroupTrouble};
use thalweg_types::ShardId;
use tokio::time::Instant;

use crate::monitor::ConsumerGroupName;

/// A shard of which nothing is handled for this long, though records wait, is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(300);
/// Records that expire within this time are about to be lost.
const LOSES_WITHIN_MS: u64 = 3_600_000;

/// A group that has not handled all records of a shard.
#[derive(Clone, Debug)]
pub(crate) struct Behind {
    pub(crate) name: ConsumerGroupName,
    pub(crate) generation: u64,
    pub(crate) shard: ShardId,
    pub(crate) waiting: GroupBacklog,
    pub(crate) millis_to_loss: Option<u64>,
    /// Whether its members are nodes, which collect records for a while.
    pub(crate) is_job: bool,
}

/// Up to where a group was in a shard, and since when.
type LastProgress = (Option<(u64, u32)>, Instant);
/// One kind of trouble of one group.
type Kind = (ConsumerGroupName, &'static str);

/// What is known of the groups that are behind.
#[derive(Default)]
pub(crate) struct LagEvents {
    last_progress: BTreeMap<(ConsumerGroupName, u64, ShardId), LastProgress>,
    reported: BTreeSet<Kind>,
}

impl LagEvents {
    /// Takes all groups that are behind at `now`, and returns the troubles that have begun.
    pub(crate) fn check(&mut self, behind: Vec<Behind>, now: Instant) -> Vec<(ConsumerGroupName, GroupTrouble)> {
        let before = std::mem::take(self);
        let mut begun = Vec::new();
        for Behind { name, generation, shard, waiting, millis_to_loss, is_job } in behind {
            let place = (name.clone(), generation, shard);
            let progress = before.last_progress.get(&place).filter(|(done, _)| *done == waiting.done).copied();
            let (done, since) = progress.filter(|_| waiting.oldest.is_some()).unwrap_or((waiting.done, now));
            self.last_progress.insert(place, (done, since));
            let found = [
                (!is_job && now.duration_since(since) >= STALLED_AFTER)
                    .then(|| GroupTrouble::Stalled { shard, member: waiting.member.clone() }),
                millis_to_loss
                    .is_some_and(|left| left < LOSES_WITHIN_MS)
                    .then_some(GroupTrouble::LosesRecords { shard }),
                waiting.has_lost.then_some(GroupTrouble::LostRecords { shard }),
            ];
            for trouble in found.into_iter().flatten() {
                let kind = (name.clone(), trouble.name());
                if self.reported.insert(kind.clone()) && !before.reported.contains(&kind) {
                    begun.push((name.clone(), trouble));
                }
            }
        }
        begun
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::UnixMillis;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn behind(shard: u32, done: u64) -> Behind {
        let name = ConsumerGroupName { stream: "orders".parse().unwrap(), group: "billing".to_owned() };
        let (oldest, member) = (Some(UnixMillis(1_000)), Some("host-7".to_owned()));
        let waiting = GroupBacklog { oldest, done: Some((done, 0)), member, ..GroupBacklog::default() };
        Behind {
            name,
            generation: 1,
            shard: ShardId(shard),
            waiting,
            millis_to_loss: Some(20 * HOUR_MS),
            is_job: false,
        }
    }

    fn begun(lag_events: &mut LagEvents, behind: Vec<Behind>, now: Instant) -> Vec<GroupTrouble> {
        lag_events.check(behind, now).into_iter().map(|(_, trouble)| trouble).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_shard_of_which_nothing_is_handled_is_reported_once_and_a_slow_one_is_not() {
        let (mut lag_events, start) = (LagEvents::default(), Instant::now());
        assert!(begun(&mut lag_events, vec![behind(1, 5), behind(2, 5)], start).is_empty());
        let later = start + STALLED_AFTER;
        let stalled = [GroupTrouble::Stalled { shard: ShardId(2), member: Some("host-7".to_owned()) }];
        assert_eq!(begun(&mut lag_events, vec![behind(1, 6), behind(2, 5)], later), stalled);
        assert!(begun(&mut lag_events, vec![behind(1, 7), behind(2, 5)], later + STALLED_AFTER).is_empty());
        assert!(begun(&mut lag_events, Vec::new(), later + STALLED_AFTER).is_empty(), "all is handled");
        assert!(begun(&mut lag_events, vec![behind(2, 9)], later + STALLED_AFTER).is_empty());
        assert_eq!(begun(&mut lag_events, vec![behind(2, 9)], later + 2 * STALLED_AFTER), stalled);
    }

    #[tokio::test(start_paused = true)]
    async fn records_that_expire_soon_and_those_that_have_expired_are_reported() {
        let (mut lag_events, now) = (LagEvents::default(), Instant::now());
        let soon = Behind { millis_to_loss: Some(HOUR_MS - 1), ..behind(1, 5) };
        let in_shard = ShardId(1);
        assert_eq!(begun(&mut lag_events, vec![soon.clone()], now), [GroupTrouble::LosesRecords { shard: in_shard }]);
        let lost =
            Behind { waiting: GroupBacklog { has_lost: true, oldest: None, ..soon.waiting.clone() }, ..behind(1, 5) };
        assert_eq!(begun(&mut lag_events, vec![lost.clone()], now), [GroupTrouble::LostRecords { shard: in_shard }]);
        assert!(begun(&mut lag_events, vec![lost], now + STALLED_AFTER).is_empty(), "nothing waits to be handled");
    }
}
