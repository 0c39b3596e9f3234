//! Why a reader is late. Pure.
//!
//! Holds: a reader that is late has at least one cause, the most telling one first.

use thalweg_client::{GroupMember, GroupShard, GroupShardState, MemberState, ShardId};

use super::Progress;

/// Most members that are named for one kind of cause.
const MEMBERS_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause<'p> {
    Paused,
    /// What a node says of its work on a job.
    Problem {
        node: &'p str,
        text: &'p str,
    },
    /// The leaders of these shards did not answer.
    NoLeader(Vec<ShardId>),
    /// The members of a group of Kafka are unknown.
    NoCoordinator,
    NoMember,
    /// Its shards wait for its return.
    Disconnected(&'p GroupMember),
    /// It has had a record for long. `shard` is the one of its shards that is furthest behind.
    Unacknowledged {
        member: &'p GroupMember,
        shard: &'p GroupShard,
    },
    /// No member reads these.
    Free(Vec<ShardId>),
    /// Members read these, and more slowly than they are written; the one that is furthest behind comes first.
    Slow(Vec<ShardId>),
    WaitsForParents(Vec<ShardId>),
}

pub(crate) fn causes(progress: &Progress) -> Vec<Cause<'_>> {
    if progress.is_paused {
        return vec![Cause::Paused];
    }
    let mut late: Vec<_> = progress.shards.iter().filter(|shard| progress.is_late_by(shard.millis_behind)).collect();
    late.sort_by_key(|shard| std::cmp::Reverse(shard.millis_behind));
    let mut causes: Vec<_> =
        progress.problems.iter().take(MEMBERS_MAX).map(|(node, text)| Cause::Problem { node, text }).collect();
    causes.extend(in_state(&progress.shards, GroupShardState::Unknown).map(Cause::NoLeader));
    if late.is_empty() || !progress.problems.is_empty() {
        return causes;
    }
    if in_state(&progress.shards, GroupShardState::Unspecified).is_some() {
        causes.push(Cause::NoCoordinator);
        return causes;
    }
    if !progress.is_job && progress.members.iter().all(|member| member.state != MemberState::Working) {
        causes.push(Cause::NoMember);
        return causes;
    }
    let mut of_members = Vec::new();
    for member in &progress.members {
        let is_held = |shard: &&GroupShard| shard.state == GroupShardState::Reading && shard.member == member.name;
        let cause = late.iter().copied().find(is_held).and_then(|shard| match member.state {
            MemberState::Disconnected => Some(Cause::Disconnected(member)),
            _ => progress.is_late_by(member.oldest_unacked_ms).then_some(Cause::Unacknowledged { member, shard }),
        });
        if let Some(cause) = cause {
            late.retain(|shard| !is_held(shard));
            of_members.push(cause);
        }
    }
    causes.extend(of_members.into_iter().take(MEMBERS_MAX));
    causes.extend(in_state(late.iter().copied(), GroupShardState::Free).map(Cause::Free));
    causes.extend(in_state(late.iter().copied(), GroupShardState::Reading).map(Cause::Slow));
    causes.extend(in_state(late, GroupShardState::WaitsForParents).map(Cause::WaitsForParents));
    causes
}

/// The shards in this state, if there are any.
fn in_state<'s>(shards: impl IntoIterator<Item = &'s GroupShard>, state: GroupShardState) -> Option<Vec<ShardId>> {
    let found: Vec<_> = shards.into_iter().filter(|shard| shard.state == state).map(|shard| shard.shard).collect();
    Some(found).filter(|found| !found.is_empty())
}

#[cfg(test)]
mod tests {
    use GroupShardState::*;

    use super::*;

    const MINUTE: u64 = 60_000;

    /// Each shard has a member of its own, which is called like the shard.
    fn progress(shards: &[(GroupShardState, u64)], members: &[(MemberState, u64)]) -> Progress {
        let shard = |(id, &(state, millis_behind)): (u32, _)| GroupShard {
            shard: ShardId(id),
            state,
            member: id.to_string(),
            token: 1,
            position: None,
            waits_for: Vec::new(),
            records_behind: 1,
            has_more_records: false,
            bytes_behind: 1,
            millis_behind,
            millis_to_loss: None,
        };
        let member = |(id, &(state, oldest_unacked_ms)): (u32, _)| GroupMember {
            name: id.to_string(),
            state,
            shards: vec![ShardId(id)],
            joined: None,
            oldest_unacked_ms,
            node_address: String::new(),
        };
        Progress {
            shards: (0..).zip(shards).map(shard).collect(),
            members: (0..).zip(members).map(member).collect(),
            ..Progress::default()
        }
    }

    #[test]
    fn each_late_shard_gets_the_cause_of_its_own_member() {
        let shards = [
            (Reading, MINUTE),
            (Reading, MINUTE),
            (Reading, MINUTE),
            (Reading, 5),
            (Free, MINUTE),
            (WaitsForParents, MINUTE),
        ];
        let working = MemberState::Working;
        let group = progress(&shards, &[(MemberState::Disconnected, 0), (working, MINUTE), (working, 5), (working, 5)]);
        let wanted = [
            Cause::Disconnected(&group.members[0]),
            Cause::Unacknowledged { member: &group.members[1], shard: &group.shards[1] },
            Cause::Free(vec![ShardId(4)]),
            Cause::Slow(vec![ShardId(2)]),
            Cause::WaitsForParents(vec![ShardId(5)]),
        ];
        assert_eq!(causes(&group), wanted);
    }

    #[test]
    fn a_group_without_workers_is_late_only_if_records_wait() {
        assert_eq!(causes(&progress(&[(Free, 0)], &[])), []);
        assert_eq!(causes(&progress(&[(Free, MINUTE)], &[(MemberState::Left, 0)])), [Cause::NoMember]);
        assert_eq!(causes(&progress(&[(Unspecified, MINUTE)], &[])), [Cause::NoCoordinator]);
        assert_eq!(causes(&progress(&[(Unknown, 0)], &[])), [Cause::NoLeader(vec![ShardId(0)])]);
    }

    #[test]
    fn a_delivery_that_gathers_records_is_not_late() {
        let waiting = progress(&[(Reading, 4 * MINUTE)], &[(MemberState::Working, 0)]);
        let delivery = Progress { is_job: true, gathers_ms: 5 * MINUTE, ..waiting };
        assert_eq!(causes(&delivery), []);
        let failing = Progress { problems: vec![("node-1".into(), "refused".into())], ..delivery };
        assert_eq!(causes(&failing), [Cause::Problem { node: "node-1", text: "refused" }]);
    }
}
