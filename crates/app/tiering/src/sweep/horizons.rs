//! Which objects have expired, and the notes in which a sweep leaves that for a later one. Pure.
//!
//! A note is text: a line `STREAM_ID SHARD INDEX` for each shard, and the CRC-32C of those lines. A damaged one allows nothing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_backup::tiered::{Listed, ShardKey};
use thalweg_catalog::{Catalog, StreamStatus};
use thalweg_types::limits::RETENTION_HOURS_MAX;
use thalweg_types::{ShardId, StreamId, UnixMillis, crc32c};

const LOST_STREAM_RETENTION_MS: u64 = RETENTION_HOURS_MAX as u64 * 3_600_000;

/// For each shard, the log index below which its records have expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Horizons(BTreeMap<ShardKey, u64>);

/// Whether no reader of the cluster can get a record of the object. `horizon` is what the shard's leader has said.
pub(super) fn has_expired(listed: &Listed, horizon: Option<u64>, catalog: &Catalog, now: UnixMillis) -> bool {
    let (stream, shard) = listed.shard;
    match catalog.stream_by_id(stream).filter(|stream| stream.status != StreamStatus::Deleting) {
        // The objects of a stream that a recovery has lost may be its last copy, and its retention is unknown.
        None if catalog.stream_by_id(stream).is_none() && catalog.may_have_lost_stream(stream) => {
            listed.object.arrived <= now.minus_ms(LOST_STREAM_RETENTION_MS)
        }
        None => true,
        Some(stream) if stream.shards.get(shard).is_some() => {
            horizon.is_some_and(|horizon| listed.object.next <= horizon)
        }
        // A recovery may have lost the shard. Its objects are then the last copy, and stay for their retention.
        Some(stream) => listed.object.arrived <= stream.trim_horizon(now),
    }
}

impl Horizons {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn streams(&self) -> BTreeSet<StreamId> {
        self.0.keys().map(|(stream, _)| *stream).collect()
    }

    /// Whether all records of the object are below the horizon of its shard.
    pub(super) fn covers(&self, listed: &Listed) -> bool {
        self.0.get(&listed.shard).is_some_and(|horizon| listed.object.next <= *horizon)
    }

    pub(super) fn raise(&mut self, shard: ShardKey, index: u64) {
        let horizon = self.0.entry(shard).or_default();
        *horizon = index.max(*horizon);
    }

    pub(super) fn encode(&self) -> Bytes {
        let line = |((stream, shard), index): (&ShardKey, &u64)| format!("{} {} {index}\n", stream.0, shard.0);
        let lines: String = self.0.iter().map(line).collect();
        format!("{lines}{:08x}", crc32c(lines.as_bytes())).into()
    }

    pub(super) fn decode(note: &[u8]) -> Horizons {
        let parse = |line: &str| {
            let mut fields = line.split(' ');
            let shard = (StreamId(fields.next()?.parse().ok()?), ShardId(fields.next()?.parse().ok()?));
            Some((shard, fields.next()?.parse().ok()?))
        };
        let checked =
            note.split_last_chunk::<8>().filter(|(lines, crc)| format!("{:08x}", crc32c(lines)).as_bytes() == *crc);
        let lines = checked.and_then(|(lines, _)| std::str::from_utf8(lines).ok()).unwrap_or_default();
        Horizons(lines.lines().filter_map(parse).collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_backup::tiered::TieredObject;
    use thalweg_catalog::{Command, NewController, Survivors};
    use thalweg_types::NodeId;

    use super::*;

    #[test]
    fn objects_of_a_stream_that_a_recovery_has_lost_stay_for_the_longest_retention() {
        let (mut catalog, now, founder) = (Catalog::new(), UnixMillis(1_800_000_000_000), NodeId(1));
        let (cluster_id, token_secret) = ("old".to_owned(), "secret".into());
        catalog.apply(&Command::FormCluster { cluster_id, token_secret, voters: vec![founder], now }).unwrap();
        let new = NewController { former_id: "old".to_owned(), cluster_id: "new".to_owned(), founder, now };
        let (recovered, _) = catalog.recovered(&new, &Survivors::default()).unwrap();
        let object = TieredObject {
            next: 2,
            first: 1,
            arrived: now,
            epoch: 0,
            records_before: 0,
            records: 1,
            bytes_before: 0,
            bytes: 1,
            sha256: [0; 32],
        };
        let listed = Listed { shard: (StreamId(7), ShardId(0)), object, bytes: 1, is_archived: false };
        let expired_after = |catalog, ms| has_expired(&listed, None, catalog, UnixMillis(now.0 + ms));
        assert!(expired_after(&catalog, 0), "without a recovery, the stream was deleted");
        assert!(!expired_after(&recovered, LOST_STREAM_RETENTION_MS - 1));
        assert!(expired_after(&recovered, LOST_STREAM_RETENTION_MS));
    }

    #[test]
    fn a_note_with_any_flipped_bit_allows_nothing() {
        let note = Horizons([((StreamId(1), ShardId(2)), 3)].into()).encode();
        for bit in 0..note.len() * 8 {
            let mut flipped = note.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(Horizons::decode(&flipped).is_empty(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn a_note_reads_back_and_a_damaged_one_allows_nothing(
            shards in prop::collection::btree_map(any::<(u64, u32)>(), any::<u64>(), 0..5),
            at: prop::sample::Index,
        ) {
            let horizons = Horizons(shards.into_iter().map(|((id, shard), index)| ((StreamId(id), ShardId(shard)), index)).collect());
            let mut note = horizons.encode().to_vec();
            prop_assert_eq!(Horizons::decode(&note), horizons);
            let at = at.index(note.len());
            note[at] ^= 1;
            prop_assert!(Horizons::decode(&note).is_empty() && Horizons::decode(&note[..at]).is_empty());
        }
    }
}
