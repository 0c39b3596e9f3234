//! Rebalances, timeouts and the change of the coordinator.

use proptest::prelude::*;
use thalweg_types::StreamId;

use super::*;

struct Story {
    group: Group,
    now: Now,
}

impl Story {
    fn new() -> Story {
        Story {
            group: Group::new(Share::new(1 << 20), BTreeMap::new()),
            now: Now {
                at: Instant::now(),
                generation: 100,
                moved_generation: 0,
                is_taking_over: false,
                had_offsets: false,
                had_consumers: false,
                coordinator_since: Instant::now(),
            },
        }
    }

    fn join_as(
        &mut self,
        id: &str,
        instance: Option<&str>,
        protocol: &str,
    ) -> Result<oneshot::Receiver<Result<Joined>>> {
        let member = Member {
            instance: instance.map(str::to_owned),
            session: Duration::from_secs(10),
            rebalance: Duration::from_secs(30),
            protocol_type: CONSUMER.to_owned(),
            protocols: vec![(protocol.to_owned(), Bytes::new())],
            topics: ["t".parse().unwrap()].into(),
            ..Member::default()
        };
        self.group.join(id, member, instance.is_some(), self.now)
    }

    fn join(&mut self, id: &str) -> oneshot::Receiver<Result<Joined>> {
        self.join_as(id, None, "range").unwrap()
    }

    /// Joins with the default timeouts of Kafka Connect.
    fn join_worker(&mut self, id: &str) -> Result<oneshot::Receiver<Result<Joined>>> {
        let member = Member {
            session: Duration::from_secs(10),
            rebalance: Duration::from_secs(60),
            protocol_type: "connect".to_owned(),
            protocols: vec![("sessioned".to_owned(), Bytes::from_static(b"opaque"))],
            ..Member::default()
        };
        self.group.join(id, member, false, self.now)
    }

    /// A group at a node that has just become the coordinator.
    fn taking_over() -> Story {
        let mut story = Story::new();
        story.now.is_taking_over = true;
        story.now.coordinator_since = story.now.at;
        story
    }

    fn pass(&mut self, secs: u64) {
        self.now.at += Duration::from_secs(secs);
        self.group.tick(self.now);
    }

    /// A group of `a` and `b` in generation 100.
    fn stable() -> Story {
        let mut story = Story::new();
        let mut joins = [story.join("a"), story.join("b")];
        story.pass(1);
        assert_eq!(joins.each_mut().map(|join| join.try_recv().unwrap().unwrap().members.len()), [2, 0]);
        let mut of_b = story.group.sync(from("b", 100), Vec::new(), story.now).unwrap();
        assert!(of_b.try_recv().is_err(), "it waits for the leader");
        story.group.sync(from("a", 100), vec![("a", b"0"), ("b", b"1")], story.now).unwrap();
        assert_eq!(of_b.try_recv().unwrap().unwrap(), "1");
        story
    }

    fn beat(&mut self, member: &str, generation: i32) -> Option<Code> {
        self.group.heartbeat(from(member, generation), self.now).err().map(|failure| failure.code)
    }

    fn commit(&mut self, member: &str, generation: i32) -> Option<Code> {
        self.group.may_commit(from(member, generation), self.now).err().map(|failure| failure.code)
    }

    fn check(&mut self, commit: Commit<'_>) -> Option<Code> {
        self.group.check_committer(commit, self.now).err().map(|failure| failure.code)
    }
}

/// A commit of a classic member, in old topics in which the group was never moved.
fn commit_of(member: &str, generation: i32) -> Commit<'_> {
    Commit { from: from(member, generation), may_be_consumer: false, moved: None, created: None }
}

fn from(member: &str, generation: i32) -> Identity<'_> {
    Identity { member, instance: None, generation }
}

#[test]
fn members_commit_until_they_have_joined_again_and_not_with_the_old_generation() {
    let mut story = Story::stable();
    let mut of_c = story.join("c");
    assert_eq!((story.beat("a", 100), story.commit("a", 100)), (Some(Code::Rebalancing), None));
    story.join("a");
    assert!(of_c.try_recv().is_err(), "b still reads its partitions");
    story.join("b");
    assert_eq!(of_c.try_recv().unwrap().unwrap().generation, 101);
    assert_eq!(
        [story.commit("a", 100), story.commit("a", 101)],
        [Some(Code::IllegalGeneration), Some(Code::Rebalancing)]
    );
    assert_eq!(story.commit("", -1), Some(Code::UnknownMember));
}

#[test]
fn a_silent_member_is_removed_and_so_is_one_that_beats_but_never_joins() {
    let mut story = Story::stable();
    story.pass(9);
    assert_eq!(story.beat("a", 100), None);
    story.pass(2);
    assert_eq!([story.beat("a", 100), story.beat("b", 100)], [Some(Code::Rebalancing), Some(Code::UnknownMember)]);
    let mut of_c = story.join("c");
    for _ in 0..6 {
        assert_eq!(story.beat("a", 100), Some(Code::Rebalancing));
        story.pass(5);
    }
    assert_eq!(of_c.try_recv().unwrap().unwrap().members.len(), 1);
}

#[test]
fn a_new_coordinator_lets_the_members_of_the_last_one_commit_before_it_assigns_anew() {
    let mut story = Story::new();
    assert_eq!(story.commit("a", 7), Some(Code::UnknownMember));
    story.now.is_taking_over = true;
    assert_eq!((story.beat("a", 7), story.commit("a", 7)), (None, None));
    let mut of_a = story.join("a");
    story.pass(3);
    assert_eq!(story.commit("b", 7), None);
    story.join("b");
    story.pass(2);
    assert_eq!(of_a.try_recv().unwrap().unwrap().members.len(), 2);
    assert_eq!(story.commit("c", 7), Some(Code::UnknownMember));
}

#[test]
fn members_keep_reading_while_a_new_coordinator_gathers_them() {
    for interval in [3, 10] {
        let mut story = Story::taking_over();
        while story.now.at < story.now.coordinator_since + GATHERING_MAX {
            assert_eq!([story.beat("a", 7), story.beat("b", 7)], [None, None]);
            story.pass(interval);
        }
        assert_eq!(story.beat("a", 7), Some(Code::Rebalancing));
        let mut of_a = story.join("a");
        story.pass(1);
        assert_eq!((story.beat("b", 7), story.commit("b", 7)), (Some(Code::Rebalancing), None));
        story.join("b");
        assert_eq!(of_a.try_recv().unwrap().unwrap().members.len(), 2);
    }
}

#[test]
fn a_static_member_that_restarts_fences_its_former_self() {
    let mut story = Story::new();
    let mut former = story.join_as("old", Some("pod-0"), "range").unwrap();
    story.join_as("new", Some("pod-0"), "range").unwrap();
    assert_eq!(former.try_recv().unwrap(), Err(Code::FencedInstance.into()));
    assert_eq!(story.join_as("other", None, "sticky").unwrap_err().code, Code::InconsistentProtocol);
}

#[test]
fn a_group_that_an_operator_moves_loses_its_members_and_one_that_is_created_does_not() {
    let mut story = Story::stable();
    story.group.follow(|_| None, |_| None);
    story.group.follow(|_| Some(5), |_| None);
    assert_eq!(story.commit("a", 100), None);
    story.group.follow(|_| Some(6), |_| None);
    assert_eq!(story.commit("a", 100), Some(Code::UnknownMember));
}

#[test]
fn a_member_that_was_taken_over_is_dismissed_by_a_move_and_not_taken_over_again() {
    let mut story = Story::new();
    story.group = Group::new(Share::new(1 << 20), [("t".parse().unwrap(), 5)].into());
    story.now.is_taking_over = true;
    assert_eq!(story.commit("a", 7), None);
    story.group.follow(|_| Some(6), |_| None);
    assert_eq!(story.commit("a", 7), Some(Code::UnknownMember));
}

#[test]
fn a_commit_in_one_topic_does_not_adopt_a_classic_member_whose_other_topic_was_moved() {
    let mut story = Story::taking_over();
    let moved = Some(story.now.generation - 1);
    story.now = story.now.after_move(moved);
    let in_other_topic = commit_of("a", 7);
    let in_moved_topic = Commit { moved, ..in_other_topic };
    assert_eq!([story.check(in_other_topic), story.check(in_moved_topic)], [Some(Code::UnknownMember); 2]);
    // Such a member names all its topics when it is adopted.
    story.now.had_consumers = true;
    assert_eq!(story.check(Commit { may_be_consumer: true, ..in_other_topic }), None);
    assert_eq!(story.check(Commit { may_be_consumer: true, ..in_moved_topic }), Some(Code::UnknownMember));
}

#[test]
fn a_member_from_before_the_creation_of_a_topic_cannot_make_the_first_commit_in_it() {
    for (created, expected) in [(7, None), (8, Some(Code::UnknownMember))] {
        let commit = Commit { created: Some(created), ..commit_of("a", 7) };
        assert_eq!(Story::taking_over().check(commit), expected);
        assert_eq!(Story::taking_over().check(Commit { may_be_consumer: true, ..commit }), expected);
        let mut story = Story::taking_over();
        assert_eq!([story.beat("a", 7), story.beat("b", 7)], [None, None]);
        assert_eq!([story.check(commit), story.beat("b", 7)], [expected; 2]);
    }
    // Kafka Streams creates topics while it assigns, and so after the generation has begun.
    assert_eq!(Story::stable().check(Commit { created: Some(101), ..commit_of("a", 100) }), None);
}

#[test]
fn the_deletion_of_a_stream_that_no_member_reads_any_more_dismisses_none() {
    let mut story = Story::new();
    let generations = ["t", "gone"].map(|stream| (stream.parse().unwrap(), 5));
    story.group = Group::new(Share::new(1 << 20), generations.into());
    let _joined = story.join("a");
    story.pass(1);
    story.group.follow(|stream| (stream.as_str() == "t").then_some(5), |_| None);
    assert_eq!(story.beat("a", 100), None);
}

#[test]
fn a_static_member_that_restarts_gets_its_partitions_back_while_the_others_read_on() {
    let mut story = Story::new();
    let _joins = [story.join_as("a", Some("pod-0"), "range"), story.join_as("b", None, "range")];
    story.pass(1);
    story.group.sync(from("a", 100), vec![("a", b"0"), ("b", b"1")], story.now).unwrap();
    let joined = story.join_as("again", Some("pod-0"), "range").unwrap().try_recv().unwrap().unwrap();
    assert_eq!((joined.generation, joined.leader.as_str(), joined.members.len()), (100, "again", 2));
    let mut assigned = story.group.sync(from("again", 100), vec![("again", b"other")], story.now).unwrap();
    assert_eq!(assigned.try_recv().unwrap().unwrap(), "0");
    assert_eq!([story.beat("b", 100), story.beat("a", 100)], [None, Some(Code::UnknownMember)]);
}

#[test]
fn a_newcomer_waits_for_the_members_of_the_last_coordinator() {
    let mut story = Story::new();
    story.group = Group::new(Share::new(1 << 20), [("t".parse().unwrap(), 5)].into());
    story.now.is_taking_over = true;
    let mut of_new = story.join("new");
    story.pass(3);
    assert_eq!(story.commit("a", 7), None);
    assert!(of_new.try_recv().is_err(), "a still reads its partitions");
    let mut of_a = story.join("a");
    story.pass(2);
    assert_eq!([&mut of_a, &mut of_new].map(|join| join.try_recv().unwrap().unwrap().members.len()), [2, 0]);
}

#[test]
fn a_member_id_that_its_client_has_discarded_delays_the_group_for_seconds_only() {
    let mut story = Story::taking_over();
    assert_eq!((story.commit("ghost", 7), story.beat("ghost", 7)), (None, None));
    let mut of_new = story.join("new");
    story.pass(6);
    assert_eq!(of_new.try_recv().unwrap().unwrap().members.len(), 1);
    assert_eq!(story.commit("ghost", 7), Some(Code::UnknownMember));
}

#[test]
fn an_adopted_member_that_keeps_sending_heartbeats_may_finish_its_work() {
    let mut story = Story::taking_over();
    story.beat("slow", 7);
    let mut of_new = story.join("new");
    story.pass(3);
    story.beat("slow", 7);
    story.pass(40);
    assert_eq!(story.commit("slow", 7), None);
    assert!(of_new.try_recv().is_err());
}

#[test]
fn a_new_coordinator_elects_no_leader_of_workers_while_the_former_one_may_act() {
    let mut story = Story::taking_over();
    let mut of_b = story.join_worker("b").unwrap();
    story.pass(12);
    assert!(of_b.try_recv().is_err());
    // The leader has waited for its frozen coordinator, whose clock was ahead.
    assert_eq!(story.beat("a", 500), Some(Code::Rebalancing));
    let mut of_a = story.join_worker("a").unwrap();
    story.pass(3);
    let [a, b] = [&mut of_a, &mut of_b].map(|join| join.try_recv().unwrap().unwrap());
    assert_eq!((a.generation, b.generation, &*a.leader, &*b.leader), (501, 501, "a", "a"));
    assert_eq!(a.members[1], ("b".to_owned(), None, Bytes::from_static(b"opaque")));
}

#[test]
fn the_members_of_a_group_have_one_protocol_type() {
    assert_eq!(Story::stable().join_worker("w").unwrap_err().code, Code::InconsistentProtocol);
    let mut story = Story::new();
    let _joined = story.join_worker("w").unwrap();
    assert_eq!(story.group.protocol_type(), "connect");
    assert_eq!(story.join_as("c", None, "sessioned").unwrap_err().code, Code::InconsistentProtocol);
    story.group.leave("w", None, story.now).unwrap();
    assert!(story.join_as("c", None, "range").is_ok() && !story.group.has_workers());
}

#[test]
fn a_member_that_has_not_joined_yet_may_read_any_topic() {
    let [subscribed, other] = ["t", "other"].map(|name| name.parse::<StreamName>().unwrap());
    let stable = Story::stable().group;
    assert!(stable.may_read(&subscribed) && !stable.may_read(&other));
    let mut story = Story::taking_over();
    story.beat("a", 7);
    assert!(story.group.may_read(&other));
}

#[test]
fn members_rejoin_when_their_stream_becomes_a_topic() {
    let mut story = Story::stable();
    for (is_topic, expected) in [(false, None), (false, None), (true, Some(Code::UnknownMember))] {
        story.group.follow(|_| None, |_| Some(Incarnation { stream: StreamId(1), is_topic }));
        assert_eq!(story.beat("a", 100), expected);
    }
}

proptest! {
    #[test]
    fn no_member_of_the_last_coordinator_commits_once_a_new_generation_has_begun(
        steps in prop::collection::vec((0..4u8, prop::sample::select(vec!["a", "b", "c"]), 0..8u64), 0..40),
    ) {
        let mut story = Story::taking_over();
        let mut joins = Vec::new();
        let mut has_begun = false;
        for (step, member, secs) in steps {
            match step {
                0 => joins.push(story.join(member)),
                1 => story.pass(secs),
                2 => _ = story.beat(member, 200),
                _ => {
                    let is_accepted = story.commit(member, 7).is_none();
                    prop_assert!(!(is_accepted && has_begun));
                }
            }
            has_begun |= joins.iter_mut().any(|join| matches!(join.try_recv(), Ok(Ok(_))));
        }
    }
}
