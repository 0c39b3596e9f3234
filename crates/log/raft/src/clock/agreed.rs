//! A wall clock that is checked against those of the other nodes.
//!
//! Nodes report their time in their answers to pings. A node whose own clock is off uses the median of all
//! clocks. By its own clock it would hide records from readers that start at a time, treat every record as
//! expired, or stamp new ones with a time below which no later record may fall.
//!
//! Holds:
//! * While more than half of the nodes that have ever reported their time are right, this clock is off by
//!   at most [`OFFSET_MAX`] and the latency of a ping, or by [`TOLERANCE`] if their own clocks differ by more.
//!   A report stays valid while its node is silent.
//! * If two clocks differ by more than [`TOLERANCE`], the earlier one counts. Keeping records for too long does less harm than
//!   deleting them too early.
//! * The last time on which a majority agreed while this process runs is remembered. It advances with the
//!   monotonic clock and counts like one more node. So a node stays right even if its only peer has a
//!   clock that is far off.
//! * A node that has received no other node's time has only its own, and [`Clock::agreement`] reports
//!   that. Anything that cannot be undone waits until a majority of the cluster agrees.
//!
//! Elections and timeouts use neither this clock nor any other wall clock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use thalweg_types::{Agreement, Clock, NodeId, UnixMillis};

use super::moment::Moment;
use crate::RaftGroups;

/// By how much a node's own clock may differ from the median before the median replaces it. It is above the error of the
/// slowest ping.
const OFFSET_MAX: Duration = Duration::from_secs(1);
/// By how much clocks may differ and still agree on what has expired.
pub const TOLERANCE: Duration = Duration::from_secs(600);

/// The time on which the nodes agree.
#[derive(Clone)]
pub struct AgreedClock {
    own: Arc<dyn Clock>,
    groups: RaftGroups,
    /// The nodes of which a majority must agree; empty until they are known.
    members: Arc<RwLock<BTreeSet<NodeId>>>,
    last_agreement: Arc<Mutex<LastAgreement>>,
}

/// How often the agreed time is noted.
const AGREEMENT_NOTE_INTERVAL: Duration = Duration::from_secs(1);

/// The last time on which a majority agreed, and when that was.
#[derive(Default)]
struct LastAgreement(Option<(UnixMillis, Moment)>);

impl LastAgreement {
    /// The present time, derived from the last agreement.
    fn now(&self, clock: &dyn Clock) -> Option<UnixMillis> {
        self.0.map(|(agreed, at)| UnixMillis(agreed.0.saturating_add(at.elapsed(clock).as_millis() as u64)))
    }

    /// Whether to note the agreed time again.
    fn is_due(&self, clock: &dyn Clock) -> bool {
        self.0.is_none_or(|(_, at)| at.elapsed(clock) >= AGREEMENT_NOTE_INTERVAL)
    }
}

impl AgreedClock {
    /// `own` is this node's clock; `groups` receives the times of the other nodes.
    pub fn new(own: Arc<dyn Clock>, groups: RaftGroups) -> AgreedClock {
        AgreedClock { own, groups, members: Arc::default(), last_agreement: Arc::default() }
    }

    /// Sets the nodes of which a majority must agree: the live nodes of the cluster, including this one.
    pub fn set_members(&self, members: BTreeSet<NodeId>) {
        *self.members.write() = members;
    }

    /// By how many milliseconds this node's own clock is ahead of the median of all members' clocks.
    pub fn offset_ms(&self) -> i64 {
        let (own, others) = self.times_of_members();
        own.0 as i64 - median(own, others).0 as i64
    }

    /// Whether most members' clocks show the same time, so that a clock with another time is the wrong one.
    pub fn has_majority(&self) -> bool {
        let (own, others) = self.times_of_members();
        has_majority_near(median(own, others.clone()), own, &others)
    }

    fn times_of_members(&self) -> (UnixMillis, Vec<UnixMillis>) {
        let (own, members) = (self.own.now(), self.members.read());
        let peers = self.groups.peer_times().into_iter().filter(|(node, _)| members.contains(node));
        (own, peers.map(|(_, time)| time).collect())
    }
}

impl Clock for AgreedClock {
    fn now(&self) -> UnixMillis {
        let (own, peers) = (self.own.now(), self.groups.peer_times());
        let mut last_agreement = self.last_agreement.lock();
        let reported = peers.iter().map(|(_, time)| *time);
        if last_agreement.is_due(&self.own) && self.agreement_with(own, &peers, OFFSET_MAX) == Agreement::Reached {
            last_agreement.0 = Some((agreed(own, reported.clone().collect()), Moment::now(&self.own)));
        }
        agreed(own, reported.chain(last_agreement.now(&self.own)).collect())
    }

    fn agreement(&self) -> Agreement {
        self.agreement_with(self.own.now(), &self.groups.peer_times(), TOLERANCE)
    }

    fn suspended(&self) -> Duration {
        self.own.suspended()
    }
}

impl AgreedClock {
    fn agreement_with(&self, own: UnixMillis, peers: &[(NodeId, UnixMillis)], within: Duration) -> Agreement {
        let members = self.members.read();
        let reported = peers.iter().filter(|(node, _)| members.contains(node)).map(|(_, time)| *time);
        agreement(own, reported.collect(), members.len(), within)
    }
}

/// The median; of an even number of times, the earlier one of the two in the middle.
fn median(own: UnixMillis, mut others: Vec<UnixMillis>) -> UnixMillis {
    others.push(own);
    others.sort_unstable();
    others[(others.len() - 1) / 2]
}

fn is_near(one: UnixMillis, other: UnixMillis, within: Duration) -> bool {
    one.0.abs_diff(other.0) <= within.as_millis() as u64
}

/// The own time, or the median of all if the own time is far from it.
fn agreed(own: UnixMillis, others: Vec<UnixMillis>) -> UnixMillis {
    let median = median(own, others.clone());
    let within = if has_majority_near(median, own, &others) { OFFSET_MAX } else { TOLERANCE };
    if is_near(own, median, within) { own } else { median }
}

/// Whether most clocks show the time of the median. Of two clocks that differ, either may be the right one.
fn has_majority_near(median: UnixMillis, own: UnixMillis, others: &[UnixMillis]) -> bool {
    2 * others.iter().chain([&own]).filter(|time| is_near(**time, median, OFFSET_MAX)).count() > others.len() + 1
}

/// Whether more than half of the members are near the median. `members` is their number, and `reported` are
/// the times that the other members have reported.
fn agreement(own: UnixMillis, reported: Vec<UnixMillis>, members: usize, within: Duration) -> Agreement {
    let median = median(own, reported.clone());
    let near = reported.into_iter().chain([own]).filter(|time| is_near(*time, median, within)).count();
    match members {
        0 => Agreement::Pending,
        1 => Agreement::Alone,
        _ if near * 2 > members => Agreement::Reached,
        _ => Agreement::Pending,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::ManualClock;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const NOW: u64 = 500_000 * HOUR_MS;

    fn of(own: u64, peers: &[u64]) -> u64 {
        agreed(UnixMillis(own), peers.iter().copied().map(UnixMillis).collect()).0
    }

    #[test]
    fn a_clock_that_is_far_off_is_overruled_by_the_others() {
        for wrong in [NOW + 87_600 * HOUR_MS, NOW - 87_600 * HOUR_MS, NOW + 3_000, NOW - 240_000] {
            assert_eq!(of(wrong, &[NOW, NOW + 5]), NOW + if wrong > NOW { 5 } else { 0 });
            assert_eq!(of(NOW, &[wrong, NOW + 5]), NOW, "and overrules no other");
        }
    }

    #[test]
    fn of_two_clocks_that_differ_the_earlier_counts() {
        assert_eq!(of(NOW + HOUR_MS, &[NOW]), NOW);
        assert_eq!(of(NOW, &[NOW + HOUR_MS]), NOW);
        assert_eq!(of(NOW, &[NOW - 240_000]), NOW, "unless they are close enough for the expiry");
    }

    #[test]
    fn a_node_alone_and_small_differences_are_left_as_they_are() {
        assert_eq!(of(NOW + HOUR_MS, &[]), NOW + HOUR_MS);
        assert_eq!(of(NOW + 500, &[NOW, NOW - 20]), NOW + 500);
    }

    /// The earlier agreement decides which one of a node and its only peer is wrong.
    #[tokio::test(start_paused = true)]
    async fn what_was_agreed_on_moves_on_and_counts_like_a_node_more() {
        let clock = ManualClock::default();
        let last_agreement = LastAgreement(Some((UnixMillis(NOW), Moment::now(&clock))));
        tokio::time::advance(Duration::from_secs(3_600)).await;
        let recalled = last_agreement.now(&clock).unwrap().0;
        assert_eq!((recalled, last_agreement.is_due(&clock)), (NOW + HOUR_MS, true));
        for wrong in [NOW + 87_600 * HOUR_MS, NOW - 87_600 * HOUR_MS] {
            assert!(of(wrong, &[NOW + HOUR_MS + 5, recalled]).abs_diff(NOW + HOUR_MS) <= 5, "the own one");
            assert_eq!(of(NOW + HOUR_MS + 5, &[wrong, recalled]), NOW + HOUR_MS + 5, "the other one");
        }
    }

    fn agreement_of(own: u64, reported: &[u64], members: usize) -> Agreement {
        agreement(UnixMillis(own), reported.iter().copied().map(UnixMillis).collect(), members, TOLERANCE)
    }

    #[test]
    fn agreement_takes_a_majority_of_all_members_and_not_of_those_heard() {
        assert_eq!(agreement_of(NOW, &[], 0), Agreement::Pending, "the members are not known yet");
        assert_eq!(agreement_of(NOW, &[], 1), Agreement::Alone);
        assert_eq!(agreement_of(NOW, &[], 3), Agreement::Pending);
        assert_eq!(agreement_of(NOW, &[NOW + 5], 3), Agreement::Reached);
        assert_eq!(agreement_of(NOW, &[NOW + 5], 4), Agreement::Pending);
    }

    #[test]
    fn clocks_that_are_apart_do_not_agree_until_a_majority_overrules_one() {
        for wrong in [NOW - 48 * HOUR_MS, NOW + 48 * HOUR_MS] {
            assert_eq!(agreement_of(wrong, &[NOW], 3), Agreement::Pending);
            assert_eq!(agreement_of(wrong, &[NOW], 2), Agreement::Pending);
            assert_eq!(agreement_of(wrong, &[NOW, NOW + 5], 3), Agreement::Reached);
        }
    }

    proptest! {
        #[test]
        fn what_a_majority_agrees_on_is_nearly_right_if_a_majority_is(
            right in prop::collection::vec(0u64..60_000, 3..6), wrong in prop::collection::vec(0u64..2 * NOW, 0..3), own: prop::sample::Index, heard in 0usize..8,
        ) {
            let mut all: Vec<u64> = right.iter().map(|skew| NOW + skew).chain(wrong).collect();
            let members = all.len();
            let own = all.swap_remove(own.index(members));
            all.truncate(heard);
            if agreement_of(own, &all, members) == Agreement::Reached {
                prop_assert!(of(own, &all).abs_diff(NOW) <= 60_000 + 2 * TOLERANCE.as_millis() as u64);
            }
        }

        #[test]
        fn with_a_majority_of_right_clocks_the_time_is_nearly_right(
            right in prop::collection::vec(0u64..60_000, 3..6), wrong in prop::collection::vec(0u64..2 * NOW, 0..3), own: prop::sample::Index,
        ) {
            let mut all: Vec<u64> = right.iter().map(|skew| NOW + skew).chain(wrong).collect();
            let own = all.swap_remove(own.index(all.len()));
            prop_assert!(of(own, &all).abs_diff(NOW) <= 60_000 + TOLERANCE.as_millis() as u64);
        }
    }
}
