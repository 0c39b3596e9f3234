//! The state of a group for operators: its position in each shard, how far it is behind, and why a shard waits.

use std::collections::BTreeSet;

use futures::StreamExt;
use futures::future::join;
use thalweg_proto::v1::{
    CursorLag, DescribeCursorRequest, DescribeCursorResponse, DescribeGroupResponse, GroupMember, GroupShard,
    GroupShardState, ListMembersRequest,
};
use thalweg_proto::wire;
use thalweg_types::{ShardId, UnixMillis};

use crate::context::{ConsumerGroupImage, Context};
use crate::kafka;
use crate::kafka::partitions::Reports;

/// Shards that are asked at the same time.
const READS_MAX: usize = 32;

/// The members of a group, and its shards and partitions as they are in `moved`, which may be the group itself. The ages
/// of records are measured at `now`.
pub(crate) async fn group(
    context: &Context,
    image: &ConsumerGroupImage,
    moved: &ConsumerGroupImage,
    now: UnixMillis,
) -> DescribeGroupResponse {
    let group = Some(wire::to_group(&image.stream.name, &image.group));
    if !image.group.is_kafka {
        let (members, (shards, _)) = join(members(context, image), shards(context, moved, now)).await;
        return DescribeGroupResponse { group, members, shards, ..DescribeGroupResponse::default() };
    }
    let (members, (mut shards, reports)) = join(kafka::members_of(context, image), shards(context, moved, now)).await;
    shards.iter_mut().for_each(|shard| kafka::describe(&image.stream, members.as_deref(), shard));
    let partitions = reports.by_partition(&image.stream, moved.group.first_start.is_some());
    DescribeGroupResponse {
        group,
        members: members.unwrap_or_default(),
        shards,
        unknown_partitions: partitions.iter().filter(|lag| lag.is_none()).count() as u32,
        partitions: partitions.into_iter().flatten().collect(),
    }
}

/// The members of a group; none if the adviser does not answer.
pub(crate) async fn members(context: &Context, image: &ConsumerGroupImage) -> Vec<GroupMember> {
    let Some(adviser) = image.adviser_shard() else { return Vec::new() };
    let request = ListMembersRequest { adviser_shard: Some(image.shard_ref(adviser)), group: Some(image.group_ref()) };
    context.cursors(&image.stream.name).members(request).await.unwrap_or_default()
}

/// The position of a group in each shard, and for a group of Kafka in their partitions.
async fn shards(context: &Context, image: &ConsumerGroupImage, now: UnixMillis) -> (Vec<GroupShard>, Reports) {
    let shards: Vec<ShardId> = image.stream.visible_shards().map(|shard| shard.id).collect();
    let reads = shards.into_iter().map(|shard| async move {
        let start_ms = image.group.unread_since().map_or(0, |time| time.0);
        let request = DescribeCursorRequest { with_lag: true, start_ms, ..image.cursor_request(shard) };
        (shard, context.cursors(&image.stream.name).describe(request).await.ok())
    });
    let answers: Vec<_> = futures::stream::iter(reads).buffered(READS_MAX).collect().await;
    let is_finished = |answer: &Option<DescribeCursorResponse>| {
        answer.as_ref().and_then(|answer| answer.cursor.as_ref()).is_some_and(|cursor| cursor.finished)
    };
    let finished: BTreeSet<ShardId> =
        answers.iter().filter(|(_, answer)| is_finished(answer)).map(|(shard, _)| *shard).collect();
    let mut reports = Reports::default();
    for (shard, answer) in &answers {
        if let Some(answer) = answer {
            reports.add(*shard, &answer.partitions);
        }
    }
    (answers.into_iter().map(|(shard, answer)| describe(image, shard, answer, &finished, now)).collect(), reports)
}

fn describe(
    image: &ConsumerGroupImage,
    shard: ShardId,
    answer: Option<DescribeCursorResponse>,
    finished: &BTreeSet<ShardId>,
    now: UnixMillis,
) -> GroupShard {
    let Some(answer) = answer else {
        let state = GroupShardState::Unknown.into();
        return GroupShard { shard: shard.0, state, ..GroupShard::default() };
    };
    let (cursor, lag) = (answer.cursor.unwrap_or_default(), answer.lag.unwrap_or_default());
    let waits_for = image.stream.unfinished_parents(shard, finished);
    let state = if cursor.finished {
        GroupShardState::Finished
    } else if !waits_for.is_empty() {
        GroupShardState::WaitsForParents
    } else if cursor.owner.is_empty() || cursor.released {
        GroupShardState::Free
    } else {
        GroupShardState::Reading
    };
    let kept_ms = image.group.loses_records_after_ms(&image.stream);
    let (millis_behind, millis_to_loss) = times(&lag, kept_ms.unwrap_or(u64::MAX), now);
    GroupShard {
        shard: shard.0,
        state: state.into(),
        member: cursor.owner,
        token: cursor.token,
        // The cursor takes over the record after which the group starts only when a member claims the shard.
        position: if cursor.done.is_empty() { image.start_after(shard) } else { cursor.done },
        waits_for: waits_for.into_iter().map(|parent| parent.0).collect(),
        records_behind: lag.records,
        has_more_records: lag.has_more,
        millis_behind,
        millis_to_loss: millis_to_loss.filter(|_| kept_ms.is_some()),
        bytes_behind: lag.bytes,
    }
}

/// The age of the oldest record that is not done, and the time until it expires.
fn times(lag: &CursorLag, retention_ms: u64, now: UnixMillis) -> (u64, Option<u64>) {
    if lag.oldest_arrived_ms == 0 {
        return (0, None);
    }
    let age_ms = now.0.saturating_sub(lag.oldest_arrived_ms);
    (age_ms, Some(retention_ms.saturating_sub(age_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_until_loss_is_what_retention_leaves_of_the_oldest_record_that_is_not_done() {
        let lag = CursorLag { records: 1, oldest_arrived_ms: 1_000, ..CursorLag::default() };
        assert_eq!(times(&lag, 60_000, UnixMillis(21_000)), (20_000, Some(40_000)));
        assert_eq!(times(&lag, 60_000, UnixMillis(90_000)), (89_000, Some(0)));
        assert_eq!(times(&CursorLag::default(), 60_000, UnixMillis(21_000)), (0, None));
    }
}
