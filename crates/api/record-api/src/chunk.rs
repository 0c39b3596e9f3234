//! Records that were read at once, cut into responses.
//!
//! Holds: every gRPC client accepts a response, unless a single record is too large for it. A client that continues at a
//! position misses no record and gets none twice. A record batch is only divided if it is larger than a response may be.

use std::iter::Peekable;

use thalweg_client::UserRecord;
use thalweg_proto::v1::{FollowPosition, FollowResponse, WorkRecord};
use thalweg_types::StreamId;

/// Bytes of records with which a response ends before the next record batch.
const RESPONSE_BYTES: usize = 1024 * 1024;
/// Bytes of records with which a response ends also within a record batch. Most gRPC clients accept 4 MiB.
const RESPONSE_BYTES_MAX: usize = 3 * 1024 * 1024;

/// Consecutive records of one shard, and how far it is read with them.
pub(crate) struct Chunk {
    pub(crate) records: Vec<UserRecord>,
    /// Number of records of the first one's batch that were left out before it.
    pub(crate) skipped: u32,
    pub(crate) position: FollowPosition,
    pub(crate) millis_behind_latest: u64,
}

impl Chunk {
    /// The responses with these records; one if there are none.
    pub(crate) fn into_responses(self, stream: StreamId) -> impl Iterator<Item = FollowResponse> {
        let Chunk { records, skipped, position, millis_behind_latest } = self;
        let first = records.first().map_or(0, |first| first.sequence_number.raft_index());
        // The batch of the last record that was returned, and how many of it were.
        let mut returned = (first, skipped);
        let (mut records, mut is_over) = (records.into_iter().peekable(), false);
        std::iter::from_fn(move || {
            if is_over {
                return None;
            }
            let taken = take_response(&mut records, &mut returned);
            let last = FollowResponse {
                records: taken,
                positions: vec![position],
                millis_behind_latest,
                stream_id: stream.0,
                ..FollowResponse::default()
            };
            let Some(next) = records.peek() else {
                is_over = true;
                return Some(last);
            };
            let next_index = next.sequence_number.raft_index();
            let skip_records = if returned.0 == next_index { returned.1 } else { 0 };
            let positions = vec![FollowPosition { next_index, is_finished: false, skip_records, ..position }];
            Some(FollowResponse { positions, millis_behind_latest: millis_behind_latest.max(1), ..last })
        })
    }
}

/// Takes the records of one response: at least one, if there are any.
fn take_response(
    records: &mut Peekable<impl Iterator<Item = UserRecord>>,
    returned: &mut (u64, u32),
) -> Vec<WorkRecord> {
    let mut note = |index| *returned = if returned.0 == index { (index, returned.1 + 1) } else { (index, 1) };
    let Some(first) = records.next() else { return Vec::new() };
    let (mut bytes, mut index) = (first.message_bytes(), first.sequence_number.raft_index());
    note(index);
    let mut taken = vec![first.into()];
    let has_room = |next: &UserRecord, bytes: usize, index: u64| {
        let is_same_batch = next.sequence_number.raft_index() == index;
        bytes + next.message_bytes() <= if is_same_batch { RESPONSE_BYTES_MAX } else { RESPONSE_BYTES }
    };
    while let Some(record) = records.next_if(|next| has_room(next, bytes, index)) {
        (bytes, index) = (bytes + record.message_bytes(), record.sequence_number.raft_index());
        note(index);
        taken.push(record.into());
    }
    taken
}

#[cfg(test)]
mod tests {
    use thalweg_client::{ConsumedRecord, SequenceNumber, ShardId, UnixMillis};

    use super::*;

    const MIB: usize = 1024 * 1024;
    const TIME: UnixMillis = UnixMillis(1_000);

    /// Record batches from index 1 on: the number of their records, and the bytes of each.
    fn chunk(batches: &[(u32, usize)]) -> Chunk {
        let record = |index, place, bytes| {
            UserRecord::from(ConsumedRecord {
                shard: ShardId(3),
                sequence_number: SequenceNumber::new(TIME, ShardId(3), index, place, TIME),
                arrived: TIME,
                partition_key: "k".to_owned(),
                explicit_hash_key: None,
                data: vec![0; bytes].into(),
            })
        };
        let batches = (1..).zip(batches);
        let records = batches.flat_map(|(index, (count, bytes))| (0..*count).map(move |at| record(index, at, *bytes)));
        let records: Vec<_> = records.collect();
        let next_index = records.last().map_or(9, |last| last.sequence_number.raft_index() + 1);
        let position = FollowPosition { shard: 3, next_index, is_finished: true, skip_records: 0 };
        Chunk { records, skipped: 0, position, millis_behind_latest: 0 }
    }

    /// For each response the number of its records, and its position.
    fn responses(chunk: Chunk) -> Vec<(usize, u64)> {
        let responses = chunk.into_responses(StreamId(1));
        responses.map(|response| (response.records.len(), response.positions[0].next_index)).collect()
    }

    #[test]
    fn a_client_that_continues_after_any_response_misses_nothing_and_gets_nothing_twice() {
        let batches = [(3, 10), (60_000, 1), (1, 5 * MIB), (2, 10), (40, MIB / 4), (1, 10)];
        let numbers: Vec<_> = chunk(&batches).records.iter().map(|record| record.sequence_number).collect();
        let responses: Vec<_> = chunk(&batches).into_responses(StreamId(1)).collect();
        let mut returned = 0;
        for response in &responses {
            let bytes: usize = response.records.iter().map(|record| record.data.len() + 100).sum();
            assert!(bytes < 4 * MIB || response.records.len() == 1, "{bytes} bytes");
            returned += response.records.len();
            let [position] = response.positions[..] else { panic!("{:?}", response.positions) };
            let batch = numbers.partition_point(|number| number.raft_index() < position.next_index);
            assert_eq!(batch + position.skip_records as usize, returned, "{position:?}");
            assert_eq!(position.is_finished, returned == numbers.len());
            assert_eq!(response.millis_behind_latest == 0, position.is_finished);
        }
        assert_eq!(returned, numbers.len());
    }

    #[test]
    fn a_record_batch_is_divided_only_if_no_client_would_accept_it() {
        let half = MIB / 2;
        assert_eq!(responses(chunk(&[])), [(0, 9)]);
        assert_eq!(responses(chunk(&[(1, 10), (2, 10)])), [(3, 3)]);
        assert_eq!(responses(chunk(&[(1, half), (1, half), (5, half), (1, 10)])), [(1, 2), (1, 3), (5, 4), (1, 5)]);
        assert_eq!(responses(chunk(&[(7, half)])), [(5, 1), (2, 2)]);
    }
}
