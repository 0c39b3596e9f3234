//! A queue in one shard as a backup keeps it, and the changes that bring it back. Pure.
//!
//! Holds: a restored record is visible at once, because no receiver has a receipt for it.

use thalweg_proto::v1::{OpenQueueRecord, QueuePosition};

use super::Place;
use super::change::{Opening, QueueChange, REASON_BYTES_MAX, ReopenedRecord, Reopening};
use super::codec::REOPENED_BYTES_MAX;
use super::state::QueueState;

/// Most records of one change. They fit into the head of an entry.
const RECORDS_MAX: usize = 256;
const _: () = assert!(RECORDS_MAX * (REOPENED_BYTES_MAX + REASON_BYTES_MAX) < 63 * 1024);

/// How far the queue has handed out records, and which of those are not done.
pub(crate) fn position(queue: &QueueState) -> QueuePosition {
    let open = queue.open.iter().map(|(place, record)| OpenQueueRecord {
        index: place.index(),
        record: place.record(),
        receives: record.receives,
        first_received_ms: record.first_received,
        dead: record.is_dead,
        reason: queue.reason(*place).to_owned(),
    });
    QueuePosition { next_index: queue.next.index(), next_record: queue.next.record(), open: open.collect() }
}

/// The changes that open a queue at this position. Applying them twice has the effect of applying them once.
pub(crate) fn changes(generation: u64, position: &QueuePosition) -> Vec<QueueChange> {
    let place = |index, record| Place::new(index, 0).plus(record);
    let reopened = |saved: &OpenQueueRecord| ReopenedRecord {
        place: place(saved.index, saved.record),
        receives: saved.receives,
        first_received: saved.first_received_ms,
        is_dead: saved.dead,
        reason: saved.reason[..saved.reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(),
    };
    let reopenings = position
        .open
        .chunks(RECORDS_MAX)
        .map(|records| QueueChange::Reopen(Reopening { generation, records: records.iter().map(reopened).collect() }));
    let start = place(position.next_index, position.next_record);
    [QueueChange::Open(Opening { generation, revision: generation, start })].into_iter().chain(reopenings).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use thalweg_catalog::FeatureLevel;
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::command::ShardCommand;
    use crate::state::ReplicatedState;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn a_restored_queue_has_the_position_that_was_saved(
            records in proptest::collection::btree_map(0..900u32, any::<(u32, u64, bool)>(), 1..600),
            attempts in 1..3usize,
        ) {
            let open = records.into_iter().map(|(record, (receives, first_received_ms, dead))| {
                let reason = if dead && record < 200 { format!("failure {record}") } else { String::new() };
                OpenQueueRecord { index: 2, record, receives, first_received_ms, dead, reason }
            });
            let saved = QueuePosition { next_index: 2, next_record: 900, open: open.collect() };
            let mut state = ReplicatedState::default();
            state.apply(2, &ShardCommand::Append { arrived: UnixMillis(1), record_count: 1_000, tag: None });
            for (index, change) in (3..).zip(vec![changes(7, &saved); attempts].concat()) {
                let is_new = matches!(change, QueueChange::Reopen(_));
                let command = ShardCommand::Queues { change, at: UnixMillis(1) };
                prop_assert_eq!(command.to_payload(Bytes::new(), FeatureLevel::JOBS).is_err(), is_new);
                let entry = command.to_payload(Bytes::new(), FeatureLevel::CURRENT).unwrap();
                state.apply(index, &ShardCommand::decode(&entry.head).unwrap());
            }
            prop_assert_eq!(position(state.queues().get(7).unwrap()), saved);
        }
    }
}
