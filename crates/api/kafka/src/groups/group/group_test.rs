//! Rebalances, timeouts and the change of the coordinator.

use super::*;

struct Story {
    group: Group,
    now: Now,
}

impl Story {
    fn new() -> Story {
        Story {
            group: Group::new(Share::new(1 << 20), BTreeMap::new()),
            now: Now { at: Instant::now(), generation: 100, is_taking_over: false },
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
            protocols: vec![(protocol.to_owned(), Bytes::new())],
            topics: ["t".parse().unwrap()].into(),
            ..Member::default()
        };
        self.group.join(id, member, instance.is_some(), self.now)
    }

    fn join(&mut self, id: &str) -> oneshot::Receiver<Result<Joined>> {
        self.join_as(id, None, "range").unwrap()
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
    assert_eq!((story.beat("a", 7), story.commit("a", 7)), (Some(Code::Rebalancing), None));
    let mut of_a = story.join("a");
    story.pass(3);
    assert_eq!(story.commit("b", 7), None);
    story.join("b");
    story.pass(2);
    assert_eq!(of_a.try_recv().unwrap().unwrap().members.len(), 2);
    assert_eq!(story.commit("c", 7), Some(Code::UnknownMember));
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
    story.group.follow(|_| None);
    story.group.follow(|_| Some(5));
    assert_eq!(story.commit("a", 100), None);
    story.group.follow(|_| Some(6));
    assert_eq!(story.commit("a", 100), Some(Code::UnknownMember));
}

#[test]
fn a_member_that_was_taken_over_is_dismissed_by_a_move_and_not_taken_over_again() {
    let mut story = Story::new();
    story.group = Group::new(Share::new(1 << 20), [("t".parse().unwrap(), 5)].into());
    story.now.is_taking_over = true;
    assert_eq!(story.commit("a", 7), None);
    story.group.follow(|_| Some(6));
    assert_eq!(story.commit("a", 7), Some(Code::UnknownMember));
}

#[test]
fn the_deletion_of_a_stream_that_no_member_reads_any_more_dismisses_none() {
    let mut story = Story::new();
    let generations = ["t", "gone"].map(|stream| (stream.parse().unwrap(), 5));
    story.group = Group::new(Share::new(1 << 20), generations.into());
    let _joined = story.join("a");
    story.pass(1);
    story.group.follow(|stream| (stream.as_str() == "t").then_some(5));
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
