//! The advice that members receive as they join, leave and restart, and when the adviser changes.

use super::*;

impl Members {
    /// Handles a report as the adviser does.
    fn advise(&mut self, report: Report, shards: &Shards, now: Instant) -> Advice {
        self.expire(now);
        self.on_report(report, shards, now)
    }
}

fn shards(ids: &[u32]) -> BTreeSet<ShardId> {
    ids.iter().copied().map(ShardId).collect()
}

fn all_ready(ids: &[u32]) -> Shards {
    Shards { ready: shards(ids), unknown: BTreeSet::new() }
}

fn report(member: &str, began_ms: u64, held: &[u32]) -> Report {
    Report {
        member: member.to_owned(),
        call: CallId { began_ms, number: 0 },
        state: MemberState::Working,
        shards_max: usize::MAX,
        held: shards(held),
        order: held.iter().copied().map(ShardId).collect(),
        one_process: false,
        oldest_unacked_ms: 0,
        stalled_ms: None,
        waits: None,
        node_address: String::new(),
        problem: String::new(),
    }
}

fn hold(ids: &[u32]) -> Advice {
    Advice::Hold(shards(ids))
}

#[tokio::test(start_paused = true)]
async fn a_new_member_gets_its_share_when_the_others_have_given_it_back() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1, 2, 3]), Instant::now());
    assert_eq!(members.advise(report("a", 1, &[]), &ready, now), hold(&[0, 1, 2, 3]));
    assert_eq!(members.advise(report("a", 1, &[0, 1, 2, 3]), &ready, now), hold(&[0, 1, 2, 3]));
    assert_eq!(members.advise(report("b", 2, &[]), &ready, now), hold(&[]), "`a` still holds them");
    assert_eq!(members.advise(report("a", 1, &[0, 1, 2, 3]), &ready, now), hold(&[0, 1]));
    assert_eq!(members.advise(report("a", 1, &[0, 1, 3]), &ready, now), hold(&[0, 1]));
    assert_eq!(members.advise(report("b", 2, &[]), &ready, now), hold(&[2]));
}

/// Otherwise both would get the same records.
#[tokio::test(start_paused = true)]
async fn a_member_that_joins_at_the_same_time_as_another_gets_none_of_its_shards() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1]), Instant::now());
    assert_eq!(members.advise(report("a", 1, &[]), &ready, now), hold(&[0, 1]));
    assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[]), "`a` is claiming them");
    assert_eq!(members.advise(report("a", 1, &[0, 1]), &ready, now), hold(&[0]));
    assert_eq!(members.advise(report("a", 1, &[0]), &ready, now), hold(&[0]));
    assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[1]));
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_restarts_gets_its_shards_back_and_one_that_stays_away_loses_them() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1]), Instant::now());
    members.advise(report("a", 1, &[]), &ready, now);
    members.advise(report("b", 1, &[]), &ready, now);
    members.advise(report("a", 1, &[0]), &ready, now);
    members.advise(report("b", 1, &[1]), &ready, now);
    let away = Report { state: MemberState::Disconnected, ..report("a", 1, &[]) };
    members.advise(away, &ready, now);
    let soon = now + HOLD / 2;
    assert_eq!(members.advise(report("b", 1, &[1]), &ready, soon), hold(&[1]));
    assert_eq!(members.clone().advise(report("a", 5, &[]), &ready, soon), hold(&[0]));
    assert_eq!(members.advise(report("b", 1, &[1]), &ready, now + HOLD), hold(&[0, 1]));
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_long_for_a_name_that_has_ended_with_its_process() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1]), Instant::now());
    let made_up = |held| Report { one_process: true, ..report("a", 1, held) };
    members.advise(made_up(&[0]), &ready, now);
    members.advise(report("b", 1, &[1]), &ready, now);
    members.advise(Report { state: MemberState::Disconnected, ..made_up(&[]) }, &ready, now);
    assert_eq!(members.clone().advise(report("b", 1, &[1]), &ready, now + HOLD_PROCESS / 2), hold(&[1]));
    assert_eq!(members.advise(report("b", 1, &[1]), &ready, now + HOLD_PROCESS), hold(&[0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_shard_whose_record_takes_long_stays_when_another_one_can_move() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1]), Instant::now());
    members.advise(report("a", 1, &[]), &ready, now);
    members.advise(report("a", 1, &[1, 0]), &ready, now);
    members.advise(report("b", 1, &[]), &ready, now);
    assert_eq!(members.advise(report("a", 1, &[1, 0]), &ready, now), hold(&[1]));
    assert_eq!(members.advise(report("a", 1, &[1]), &ready, now), hold(&[1]));
    assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[0]));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_leaves_gives_its_shards_to_the_others_at_once() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1]), Instant::now());
    members.advise(report("a", 1, &[0]), &ready, now);
    members.advise(report("b", 1, &[1]), &ready, now);
    members.advise(Report { state: MemberState::Left, ..report("a", 1, &[]) }, &ready, now);
    assert_eq!(members.advise(report("b", 1, &[1]), &ready, now), hold(&[0, 1]));
}

#[tokio::test(start_paused = true)]
async fn of_two_calls_with_one_name_the_later_one_counts() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0]), Instant::now());
    members.advise(report("a", 1, &[0]), &ready, now);
    assert_eq!(members.advise(report("a", 2, &[]), &ready, now), hold(&[]), "the first call may have more to save");
    assert_eq!(members.clone().advise(report("a", 2, &[]), &ready, now + HOLD_REPLACED), hold(&[0]));
    assert_eq!(members.advise(report("a", 1, &[0]), &ready, now), Advice::Replaced);
    members.advise(Report { state: MemberState::Disconnected, ..report("a", 1, &[]) }, &ready, now);
    assert_eq!(members.advise(report("a", 2, &[]), &ready, now), hold(&[0]));
}

/// Otherwise a worker could not restart while the clock of its former node is ahead.
#[tokio::test(start_paused = true)]
async fn a_call_that_joins_later_counts_although_the_clock_of_its_node_is_behind() {
    let (mut members, ready, began) = (Members::default(), all_ready(&[0]), Instant::now());
    members.advise(report("a", 9_000, &[0]), &ready, began);
    let now = began + HOLD / 2;
    members.advise(report("a", 9_000, &[0]), &ready, now);
    let now = began + HOLD;
    let late = Report { state: MemberState::Disconnected, ..report("a", 4, &[]) };
    assert_eq!(members.advise(late, &ready, now), Advice::Replaced, "it has ended already");
    assert_eq!(members.advise(report("a", 5, &[]), &ready, now), hold(&[0]));
    assert_eq!(members.advise(report("a", 9_000, &[0]), &ready, now), Advice::Replaced);
    assert_eq!(members.advise(report("a", 5, &[0]), &ready, now), hold(&[0]));
}

#[tokio::test(start_paused = true)]
async fn a_new_adviser_leaves_the_owners_of_shards_the_time_to_report() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0, 1]), Instant::now());
    members.learn(ShardId(0), "a", now);
    members.learn(ShardId(1), "a", now);
    assert_eq!(members.advise(report("b", 9, &[]), &ready, now), hold(&[]));
    assert_eq!(members.advise(report("a", 1, &[0, 1]), &ready, now), hold(&[0]));
    assert_eq!(members.advise(report("a", 1, &[0]), &ready, now), hold(&[0]));
    assert_eq!(members.advise(report("b", 9, &[]), &ready, now), hold(&[1]));
}

/// A new adviser that has read the cursors of the first shards, which have these owners.
fn having_learned(owners: &[&str], now: Instant) -> Members {
    let mut members = Members::default();
    (0..).zip(owners).for_each(|(shard, owner)| members.learn(ShardId(shard), owner, now));
    members
}

#[tokio::test(start_paused = true)]
async fn a_shard_whose_cursor_cannot_be_read_stays_with_its_member() {
    let began = Instant::now();
    let mut members = having_learned(&["a"], began);
    let partial = Shards { ready: shards(&[0]), unknown: shards(&[1, 2]) };
    for now in [began, began + HOLD / 2, began + HOLD] {
        assert_eq!(members.advise(report("a", 1, &[0, 1]), &partial, now), hold(&[0, 1]));
    }
    assert_eq!(members.advise(report("a", 1, &[0, 1]), &all_ready(&[0]), began + HOLD), hold(&[0]));
}

#[tokio::test(start_paused = true)]
async fn a_new_adviser_waits_a_limited_time_for_all_cursors_before_it_rebalances() {
    let began = Instant::now();
    let mut members = having_learned(&["a", "a"], began);
    let partial = Shards { ready: shards(&[0, 1]), unknown: shards(&[2, 3]) };
    for now in [began, began + HOLD / 2] {
        members.advise(report("b", 1, &[2, 3]), &partial, now);
        assert_eq!(members.advise(report("a", 1, &[0, 1]), &partial, now), hold(&[0, 1]));
    }
    assert_eq!(members.advise(report("a", 1, &[0, 1]), &partial, began + HOLD), hold(&[0]));
}

#[tokio::test(start_paused = true)]
async fn a_new_adviser_revokes_nothing_for_a_member_that_has_not_reported() {
    let now = Instant::now();
    let mut members = having_learned(&["a", "a", "a", "b"], now);
    let ready = all_ready(&[0, 1, 2, 3]);
    assert_eq!(members.advise(report("a", 1, &[0, 1, 2]), &ready, now), hold(&[0, 1, 2]));
    assert_eq!(members.advise(Report { shards_max: 1, ..report("b", 1, &[3]) }, &ready, now), hold(&[3]));
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_was_claimed_after_its_cursor_was_read_stays_with_its_member() {
    let now = Instant::now();
    let mut members = having_learned(&["a"], now);
    let ready = all_ready(&[0, 1]);
    assert_eq!(members.advise(report("a", 1, &[0]), &ready, now), hold(&[0, 1]), "shard 1 looks free");
    assert_eq!(members.advise(report("b", 1, &[1]), &ready, now), hold(&[1]));
    assert_eq!(members.advise(report("a", 1, &[0]), &ready, now), hold(&[0]));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_returns_after_its_timeout_does_not_disturb_the_new_owner() {
    let mut members = Members::default();
    let ready = all_ready(&[0]);
    members.advise(report("a", 1, &[0]), &ready, Instant::now());
    let now = Instant::now() + HOLD;
    assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[0]));
    assert_eq!(members.advise(report("a", 1, &[0]), &ready, now), hold(&[]));
    assert_eq!(members.advise(report("b", 1, &[0]), &ready, now), hold(&[0]));
}

#[tokio::test(start_paused = true)]
async fn a_shard_is_reassigned_only_after_the_last_acknowledgements_are_saved() {
    let now = Instant::now();
    let ready = all_ready(&[0, 1]);
    for (state, successor) in [(MemberState::Left, "b"), (MemberState::Disconnected, "a")] {
        let mut members = Members::default();
        members.advise(report("a", 1, &[0, 1]), &ready, now);
        members.advise(Report { state, ..report("a", 1, &[1]) }, &ready, now);
        assert_eq!(members.advise(report(successor, 2, &[]), &ready, now), hold(&[0]));
        assert!(members.clone().expire(now + HOLD).contains(&("a".to_owned(), ShardId(1))));
        members.advise(Report { state, ..report("a", 1, &[]) }, &ready, now);
        assert_eq!(members.advise(report(successor, 2, &[0]), &ready, now), hold(&[0, 1]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_has_long_been_silent_does_not_delay_its_replacement() {
    let (mut members, ready, now) = (Members::default(), all_ready(&[0]), Instant::now());
    members.advise(report("a", 1, &[0]), &ready, now);
    assert_eq!(members.advise(report("a", 2, &[]), &ready, now + HOLD_REPLACED), hold(&[0]));
}

/// An adviser that is no longer new at `now`, and whose only member `a` holds shards 0 and 1.
fn established() -> (Members, Instant) {
    let mut members = Members::default();
    let began = Instant::now();
    for now in [began, began + HOLD / 2, began + HOLD] {
        members.advise(report("a", 1, &[0, 1]), &all_ready(&[0, 1]), now);
    }
    (members, began + HOLD)
}

/// During a reshard, `a` may already report to the next adviser, and get the released shard back from it.
#[tokio::test(start_paused = true)]
async fn a_shard_that_was_handed_over_is_claimed_only_if_it_is_free() {
    let (mut members, now) = established();
    let ready = all_ready(&[0, 1]);
    members.advise(report("b", 1, &[]), &ready, now);
    assert_eq!(members.advise(report("a", 1, &[0, 1]), &ready, now), hold(&[0]));
    for (now, may_take_over) in [(now, false), (now + HOLD / 2, false), (now + HOLD, true)] {
        members.advise(report("a", 1, &[0]), &ready, now);
        assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[1]));
        assert_eq!(members.may_take_over(&shards(&[1]), now), may_take_over);
    }
}

#[tokio::test(start_paused = true)]
async fn new_shards_and_those_of_a_member_that_left_are_claimed_only_if_they_are_free() {
    let (mut members, now) = established();
    let ready = all_ready(&[0, 1, 2]);
    members.advise(Report { state: MemberState::Left, ..report("a", 1, &[]) }, &ready, now);
    assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[0, 1, 2]));
    for shard in 0..3 {
        assert!(!members.may_take_over(&shards(&[shard]), now), "shard {shard}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_shards_of_a_member_that_timed_out_are_taken_over_immediately() {
    let (mut members, now) = established();
    let ready = all_ready(&[0, 1, 2]);
    members.advise(report("a", 1, &[0, 1]), &ready, now);
    members.advise(Report { state: MemberState::Disconnected, one_process: true, ..report("a", 1, &[]) }, &ready, now);
    let now = now + HOLD_PROCESS;
    assert_eq!(members.advise(report("b", 1, &[]), &ready, now), hold(&[0, 1, 2]));
    assert!(members.may_take_over(&ready.ready, now));
}
