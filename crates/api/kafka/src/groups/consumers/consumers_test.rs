//! Stories of single members. In [`model`], clients, a lossy network and changing coordinators interleave.

mod model;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::*;
use crate::groups::group::{CONSUMER, GATHERING_MAX, Group, Identity, Incarnation, Joined, TAKEOVER};

const STREAM: StreamId = StreamId(1);
const REBALANCE: Duration = Duration::from_secs(300);
const SECOND: Duration = Duration::from_secs(1);

fn topic() -> StreamName {
    "t".parse().unwrap()
}

/// A consumer as Kafka's Java client implements it.
#[derive(Clone, Default)]
struct Client {
    id: String,
    instance: Option<String>,
    epoch: i32,
    /// The partitions that it reads.
    owned: BTreeSet<TopicPartition>,
    /// The last assignment that it has received, and the one that it has begun to apply.
    assigned: BTreeSet<TopicPartition>,
    applying: Option<BTreeSet<TopicPartition>>,
    /// Its last report; `None` if its next heartbeat contains everything.
    reported: Option<BTreeSet<TopicPartition>>,
}

impl Client {
    fn named(id: &str) -> Client {
        Client { id: id.to_owned(), ..Client::default() }
    }

    /// Begins to apply its assignment, or finishes that.
    fn work(&mut self) {
        match self.applying.take() {
            Some(applied) => self.owned = applied,
            None => self.applying = Some(self.assigned.clone()).filter(|assigned| *assigned != self.owned),
        }
    }

    fn receive(&mut self, answer: Result<Assigned>) {
        match answer {
            Ok(Assigned { epoch, partitions, .. }) => {
                self.epoch = epoch;
                self.assigned = partitions.into_iter().collect();
            }
            Err(failure) if failure.code.is_transient() => self.reported = None,
            Err(_) => *self = Client { instance: self.instance.clone(), ..Client::named(&self.id) },
        }
    }
}

struct Story {
    group: Group,
    now: Now,
    partitions: u32,
}

impl Story {
    fn new(partitions: u32) -> Story {
        let at = Instant::now();
        let now = Now {
            at,
            generation: 100,
            moved_generation: 0,
            is_taking_over: false,
            had_offsets: false,
            had_consumers: false,
            coordinator_since: at,
        };
        Story { group: Group::new(Share::new(1 << 20), BTreeMap::new()), now, partitions }
    }

    /// The group is registered, and has no offsets.
    fn change_coordinator(&mut self) {
        self.group = Group::new(Share::new(1 << 20), BTreeMap::new());
        self.now.coordinator_since = self.now.at;
        self.now.is_taking_over = true;
        self.now.had_consumers = true;
    }

    /// The group learns of its topic, and then of another stream with the same name.
    fn replace_topic(&mut self) {
        for stream in [STREAM, StreamId(2)] {
            self.group.follow(|_| None, |_| Some(Incarnation { stream, is_topic: true }));
            self.group.set_layout(|| [(topic(), (stream, self.partitions))].into());
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now.at += time;
        self.now.generation += time.as_secs() as i32;
        self.now.is_taking_over &= self.now.at < self.now.coordinator_since + TAKEOVER;
        self.group.tick(self.now);
        if self.group.is_finished() {
            self.now.is_taking_over &= self.group.consumers().epoch() == 0;
            self.group = Group::new(Share::new(1 << 20), BTreeMap::new());
        }
    }

    fn layout(&self) -> Layout {
        [(topic(), (STREAM, self.partitions))].into()
    }

    fn send(&mut self, client: &mut Client) -> Result<Assigned> {
        let is_full = client.reported.is_none();
        let resolved = Resolved { subscription: Arc::default(), topics: [topic()].into(), layout: self.layout() };
        let beat = Heartbeat {
            id: &client.id,
            epoch: client.epoch,
            member: Member { instance: client.instance.clone(), ..Member::default() },
            rebalance: is_full.then_some(REBALANCE),
            assignor: None,
            resolved: is_full.then_some(resolved),
            owned: Some(client.owned.clone()).filter(|owned| client.reported.as_ref() != Some(owned)),
        };
        client.reported = Some(client.owned.clone());
        let plan = self.group.hear_consumer(beat, self.now)?;
        self.group.assign(&client.id, plan.map(Plan::targets), self.now)
    }

    /// A heartbeat whose assignment the client applies at once. Returns how many partitions it then reads.
    fn beat(&mut self, client: &mut Client) -> usize {
        let answer = self.send(client);
        client.receive(answer);
        (0..3).for_each(|_| client.work());
        client.owned.len()
    }

    fn settle<const N: usize>(&mut self, mut clients: [&mut Client; N]) -> [usize; N] {
        for _ in 0..6 {
            clients.iter_mut().for_each(|client| _ = self.beat(client));
        }
        clients.map(|client| client.owned.len())
    }

    fn commit(&mut self, client: &Client, epoch: i32, partition: TopicPartition) -> Result<(), Code> {
        let from = Identity { member: &client.id, instance: None, generation: epoch };
        let consumers = self.group.committing_consumers(from, self.now);
        consumers.and_then(|it| it.may_commit(&client.id, epoch, partition)).map_err(|failure| failure.code)
    }

    fn join_classic(&mut self, topic: StreamName) -> oneshot::Receiver<Result<Joined>> {
        let member = Member {
            session: SESSION,
            rebalance: REBALANCE,
            protocol_type: CONSUMER.to_owned(),
            protocols: vec![("range".to_owned(), Bytes::new())],
            topics: [topic].into(),
            ..Member::default()
        };
        self.group.join("classic", member, false, self.now).unwrap()
    }
}

fn pair() -> (Story, Client, Client) {
    let mut story = Story::new(6);
    let [mut a, mut b] = ["a", "b"].map(Client::named);
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
    (story, a, b)
}

#[test]
fn a_new_member_waits_for_the_release_and_the_other_partitions_do_not_pause() {
    let mut story = Story::new(6);
    let [mut a, mut b] = ["a", "b"].map(Client::named);
    assert_eq!(story.settle([&mut a]), [6]);
    assert_eq!([story.beat(&mut b), story.beat(&mut a), story.beat(&mut b)], [0, 3, 0]);
    assert_eq!(story.group.state().0, "Reconciling");
    assert_eq!([story.beat(&mut a), story.beat(&mut b), story.beat(&mut b)], [3, 3, 3]);
    assert_eq!(story.group.state(), ("Stable", "uniform"));
}

#[test]
fn a_commit_may_have_any_epoch_since_the_grant_but_not_the_partition_of_another_member() {
    let (mut story, mut a, b) = pair();
    let own = *a.owned.first().unwrap();
    let others = *b.owned.first().unwrap();
    let earlier = a.epoch;
    assert_eq!(story.commit(&a, earlier, others), Err(Code::StaleEpoch));
    story.group.remove_consumer("b", LEAVING, story.now);
    assert_eq!(story.beat(&mut a), 6);
    assert_eq!([story.commit(&a, earlier, own), story.commit(&a, a.epoch, others)], [Ok(()), Ok(())]);
    assert_eq!(story.commit(&a, earlier, others), Err(Code::StaleEpoch));
    assert_eq!(story.commit(&b, b.epoch, others), Err(Code::UnknownMember));
}

#[test]
fn a_member_that_is_silent_or_does_not_release_is_removed() {
    let (mut story, mut a, _) = pair();
    story.pass(SESSION - SECOND);
    assert_eq!(story.beat(&mut a), 3);
    story.pass(SECOND);
    assert_eq!(story.settle([&mut a]), [6]);
    let mut c = Client::named("c");
    for _ in 0..REBALANCE.as_secs() {
        assert_eq!(story.beat(&mut c), 0);
        let answer = story.send(&mut a);
        a.receive(answer);
        story.pass(SECOND);
    }
    assert_eq!(story.beat(&mut c), 6);
}

#[test]
fn a_static_member_returns_to_its_partitions_and_cannot_run_twice() {
    let mut story = Story::new(6);
    let instance = |id| Client { instance: Some("pod".to_owned()), ..Client::named(id) };
    let [mut first, mut other, mut second] = [instance("first"), Client::named("other"), instance("second")];
    story.settle([&mut first, &mut other]);
    assert_eq!(story.send(&mut second.clone()).unwrap_err().code, Code::UnreleasedInstance);
    story.group.remove_consumer("first", RESTARTING, story.now);
    assert_eq!(story.settle([&mut other]), [3]);
    story.beat(&mut second);
    assert_eq!(second.owned, first.owned);
}

#[test]
fn a_new_coordinator_adopts_members_with_their_partitions() {
    let (mut story, mut a, mut b) = pair();
    let before = [a.owned.clone(), b.owned.clone()];
    story.change_coordinator();
    let own = *a.owned.first().unwrap();
    assert_eq!(story.commit(&a, a.epoch, own), Ok(()));
    assert_eq!(story.settle([&mut a]), [3]);
    assert_eq!(story.commit(&b, b.epoch, own), Err(Code::CoordinatorLoading));
    assert_eq!(story.commit(&a, a.epoch, own), Ok(()));
    story.pass(SESSION - SECOND);
    story.settle([&mut a, &mut b]);
    assert_eq!([a.owned, b.owned], before);
}

#[test]
fn a_release_counts_although_the_member_reported_it_before_it_heard_of_the_withdrawal() {
    let mut story = Story::new(6);
    let [mut a, mut b] = ["a", "b"].map(Client::named);
    story.settle([&mut a]);
    story.beat(&mut b);
    let withdrawal = story.send(&mut a);
    a.receive(withdrawal);
    // The new coordinator adopts `a` with all partitions and withdraws the same ones, but its answers are lost.
    story.change_coordinator();
    story.settle([&mut b]);
    for _ in 0..2 {
        a.reported = None;
        story.send(&mut a).unwrap();
        story.pass(GATHERING_MAX);
    }
    a.reported = None;
    a.owned = a.assigned.clone();
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn unclaimed_partitions_are_withheld_for_a_session_and_claimed_ones_are_not() {
    let (mut story, mut a, _) = pair();
    story.change_coordinator();
    story.settle([&mut a]);
    story.group.remove_consumer("a", LEAVING, story.now);
    assert!(!story.group.is_finished());
    let mut c = Client::named("c");
    story.pass(GATHERING_MAX);
    assert_eq!(story.settle([&mut c]), [3]);
    story.pass(SESSION - GATHERING_MAX);
    assert_eq!(story.settle([&mut c]), [6]);
}

#[test]
fn of_two_claims_the_higher_epoch_wins_in_either_order() {
    for is_stale_first in [true, false] {
        let mut story = Story::new(6);
        let [mut a, mut stale] = ["a", "b"].map(Client::named);
        story.settle([&mut a]);
        // Each join raises the epoch of the next, however little time passes.
        for _ in 0..100 {
            story.beat(&mut Client::named("passing"));
            story.group.remove_consumer("passing", LEAVING, story.now);
        }
        assert_eq!(story.settle([&mut a, &mut stale]), [3, 3]);
        story.group.remove_consumer("b", LEAVING, story.now);
        story.pass(10 * SECOND);
        story.settle([&mut a]);
        story.change_coordinator();
        story.settle([if is_stale_first { &mut stale } else { &mut a }]);
        let disputed = *stale.owned.first().unwrap();
        let epoch = stale.epoch;
        assert_eq!(story.settle([&mut a, &mut stale]), [6, 0]);
        assert!(story.commit(&stale, epoch, disputed).is_err());
    }
}

#[test]
fn a_dismissed_member_cannot_commit_and_keeps_its_partitions_until_it_joins_again() {
    let (mut story, mut a, mut b) = pair();
    story.group.follow(|_| Some(1), |_| None);
    story.group.follow(|_| Some(2), |_| None);
    assert_eq!(story.commit(&b, b.epoch, *b.owned.first().unwrap()), Err(Code::UnknownMember));
    assert_eq!([story.beat(&mut a), story.beat(&mut a)], [0, 3]);
    assert_eq!(story.send(&mut b.clone()).unwrap_err().code, Code::FencedEpoch);
    story.settle([&mut a]);
    assert!(a.owned.is_disjoint(&b.owned), "its application may still be reading");
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn a_classic_member_receives_the_partitions_after_their_release_and_returns_them_when_it_leaves() {
    let (mut story, mut a, mut b) = pair();
    let mut joined = story.join_classic(topic());
    story.pass(SECOND);
    assert_eq!([story.settle([&mut a])[0], story.beat(&mut b)], [0, 0]);
    assert!(joined.try_recv().is_err(), "one member has not reported its release");
    story.beat(&mut b);
    assert_eq!(joined.try_recv().unwrap().unwrap().members.len(), 1);
    assert_eq!(story.settle([&mut a, &mut b]), [0, 0]);
    story.group.leave("classic", None, story.now).unwrap();
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn a_classic_member_of_another_topic_takes_no_partition() {
    let (mut story, mut a, mut b) = pair();
    let mut joined = story.join_classic("other".parse().unwrap());
    story.pass(SECOND);
    assert!(joined.try_recv().unwrap().is_ok());
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn after_a_change_of_the_coordinator_a_classic_member_waits_for_a_late_owner() {
    let (mut story, mut a, mut late) = pair();
    story.change_coordinator();
    story.settle([&mut a]);
    let mut joined = story.join_classic(topic());
    story.pass(2 * GATHERING_MAX);
    assert_eq!(story.settle([&mut a]), [0]);
    assert!(joined.try_recv().is_err());
    assert_eq!(story.settle([&mut late]), [0]);
    assert!(joined.try_recv().unwrap().is_ok());
}

#[test]
fn partitions_count_against_the_memory_of_members() {
    let mut story = Story::new(10_000);
    assert_eq!(story.send(&mut Client::named("a")).unwrap_err().code, Code::GroupFull);
    assert!(story.group.is_finished());
}

#[test]
fn a_classic_member_that_reaches_a_new_coordinator_first_waits_for_the_owners() {
    let (mut story, mut a, mut b) = pair();
    story.change_coordinator();
    let mut joined = story.join_classic(topic());
    story.pass(2 * GATHERING_MAX);
    assert!(joined.try_recv().is_err());
    assert_eq!(story.settle([&mut a, &mut b]), [0, 0]);
    assert!(joined.try_recv().unwrap().is_ok());
}

#[test]
fn after_a_seek_the_partitions_of_a_classic_member_are_withheld_for_its_session() {
    let (mut story, mut a, mut b) = pair();
    let _joined = story.join_classic(topic());
    story.pass(SECOND);
    assert_eq!(story.settle([&mut a, &mut b]), [0, 0]);
    story.group.follow(|_| Some(1), |_| None);
    story.group.follow(|_| Some(2), |_| None);
    story.pass(SESSION - SECOND);
    assert_eq!(story.settle([&mut a, &mut b]), [0, 0]);
    story.pass(SECOND);
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn after_a_seek_an_adopted_classic_member_keeps_all_topics_for_a_whole_session() {
    let mut story = Story::new(6);
    story.change_coordinator();
    story.pass(SESSION);
    story.group.heartbeat(Identity { member: "classic", instance: None, generation: 100 }, story.now).unwrap();
    story.group.follow_for_adopted([(&topic(), 1)]);
    story.group.follow(|_| Some(2), |_| None);
    let mut a = Client::named("a");
    story.pass(SESSION - SECOND);
    assert_eq!(story.settle([&mut a]), [0]);
    story.pass(SECOND);
    assert_eq!(story.settle([&mut a]), [6]);
}

#[test]
fn a_dismissed_classic_member_that_leaves_frees_its_partitions_at_once() {
    let (mut story, mut a, mut b) = pair();
    let _joined = story.join_classic(topic());
    story.pass(SECOND);
    story.settle([&mut a, &mut b]);
    story.group.follow(|_| Some(1), |_| None);
    story.group.follow(|_| Some(2), |_| None);
    let _ = story.group.leave("classic", None, story.now);
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn a_classic_generation_in_another_topic_does_not_end_the_wait_for_a_late_owner() {
    let (mut story, mut a, _) = pair();
    story.change_coordinator();
    story.settle([&mut a]);
    story.group.heartbeat(Identity { member: "classic", instance: None, generation: 100 }, story.now).unwrap();
    let mut joined = story.join_classic("other".parse().unwrap());
    story.pass(2 * GATHERING_MAX);
    assert!(joined.try_recv().unwrap().is_ok());
    assert_eq!(story.settle([&mut a]), [3]);
}

#[test]
fn a_new_coordinator_adopts_no_member_from_before_a_seek() {
    let (mut story, mut a, _) = pair();
    story.pass(10 * SECOND);
    let moved = story.now.generation;
    story.now.generation += 1000;
    story.change_coordinator();
    story.now = story.now.after_move(Some(moved));
    assert_eq!(story.commit(&a, a.epoch, *a.owned.first().unwrap()), Err(Code::UnknownMember));
    assert_eq!(story.send(&mut a).unwrap_err().code, Code::UnknownMember);
    let classic = Identity { member: "classic", instance: None, generation: 100 };
    assert_eq!(story.group.may_commit(classic, story.now).unwrap_err().code, Code::UnknownMember);
}

#[test]
fn a_seek_dismisses_a_classic_member_that_was_adopted_after_a_member_of_another_topic() {
    let (mut story, mut a, _) = pair();
    let other: StreamName = "other".parse().unwrap();
    story.change_coordinator();
    story.group = Group::new(Share::new(1 << 20), [(other.clone(), 5)].into());
    assert_eq!(story.settle([&mut a]), [3]);
    let classic = Identity { member: "classic", instance: None, generation: 100 };
    story.group.heartbeat(classic, story.now).unwrap();
    story.group.follow_for_adopted([(&other, 5)]);
    for (generation, expected) in [(5, Ok(())), (6, Err(Code::UnknownMember.into()))] {
        story.group.follow(|stream| (*stream == other).then_some(generation), |_| None);
        assert_eq!(story.group.may_commit(classic, story.now), expected);
    }
}

#[test]
fn an_epoch_that_is_above_a_seek_counts_only_if_the_seek_is_old() {
    for (seconds_ago, is_adopted) in [(0, false), (59, false), (61, true)] {
        let (mut story, mut a, _) = pair();
        story.change_coordinator();
        story.now = story.now.after_move(Some(story.now.generation - seconds_ago));
        a.reported = None;
        assert_eq!(story.send(&mut a).is_ok(), is_adopted, "{seconds_ago} s");
    }
}

#[test]
fn a_classic_member_waits_for_the_readers_of_a_topic_that_was_replaced() {
    let (mut story, mut a, mut b) = pair();
    story.replace_topic();
    let mut joined = story.join_classic(topic());
    story.pass(2 * GATHERING_MAX);
    assert!(joined.try_recv().is_err());
    assert_eq!(story.settle([&mut a, &mut b]), [0, 0]);
    story.pass(SECOND);
    assert!(joined.try_recv().unwrap().is_ok());
}

#[test]
fn a_restored_topic_is_withheld_until_all_members_have_stopped_reading_the_former_one() {
    let (mut story, mut a, mut b) = pair();
    story.replace_topic();
    assert_eq!(story.settle([&mut a]), [0]);
    assert_eq!(story.settle([&mut a, &mut b]), [3, 3]);
}

#[test]
fn a_replaced_topic_dismisses_the_members_only_if_they_have_not_released_its_partitions() {
    for has_released in [true, false] {
        let (mut story, mut a, mut b) = pair();
        let topic_in = |stream| move |_: &StreamName| Some(Incarnation { stream, is_topic: true });
        story.group.follow(|_| Some(1), topic_in(STREAM));
        story.group.follow(|_| None, |_| None);
        story.group.set_layout(Layout::new);
        assert!(story.send(&mut a.clone()).is_ok(), "a deletion dismisses no member");
        if has_released {
            assert_eq!(story.settle([&mut a, &mut b]), [0, 0]);
        }
        story.group.follow(|_| Some(2), topic_in(StreamId(2)));
        assert_eq!(story.send(&mut b).is_ok(), has_released);
    }
}
