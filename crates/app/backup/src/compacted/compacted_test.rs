//! Which copies of a compacted topic are complete, and what is saved of a damaged base.

use proptest::prelude::*;
use serde_json::json;
use thalweg_catalog::ShardClosing;
use thalweg_types::{
    Attributes, BaseBuilder, BaseClosing, BaseCut, BasePositions, Envelope, HashRange, KeyFingerprint, KeyName,
    KeyReference, Record, RecordRef, SequenceNumber, StreamId, TopicBatch, TopicRecord, UnixMillis,
};

use super::salvage::Salvage;
use super::*;
use crate::manifest::ShardContent;

pub(crate) const BASE: SavedBase = SavedBase { cut_index: 9, closing_index: 14, records: 4 };

/// A compacted topic with these shards. Each is the child of the shard with the previous id.
pub(crate) fn topic(ids: std::ops::Range<u32>) -> StreamContent {
    let definition = json!({
        "id": 1, "name": "orders", "retention_hours": 24, "replication": 1, "durability": "fsync",
        "record_bytes_max": 1000, "created_at": 5, "trimmed_until": 0, "shards": [],
    });
    let mut definition: StreamDefinition = serde_json::from_value(definition).unwrap();
    definition.settings.kafka.values.insert("cleanup.policy".to_owned(), "compact".to_owned());
    let at = UnixMillis(100);
    let shard = |id: u32| ShardDefinition {
        id: ShardId(id),
        range: HashRange::FULL,
        parents: id.checked_sub(1).map(ShardId).into_iter().collect(),
        created_at: at,
        opened_at: at,
        closed: (id + 1 < ids.end).then(|| ShardClosing { ending: SequenceNumber::shard_end(at, ShardId(id)), at }),
        offsets: Default::default(),
    };
    definition.shards = ids.clone().map(shard).collect();
    StreamContent::new("c".to_owned(), StreamId(1), definition, ids.map(ShardId).map(ShardContent::empty).collect())
}

/// An entry that needs [`BASE`], and has these log indexes.
pub(crate) fn entry(shard: u32, indexes: std::ops::Range<u64>) -> ShardContent {
    let empty = ShardContent::empty(ShardId(shard));
    ShardContent { first_index: indexes.start, next_index: indexes.end, compacted: Some(BASE), ..empty }
}

/// The batches of [`BASE`]. Each has one record, whose offset is its log index.
fn batches() -> Vec<StoredBatch> {
    let cut = BaseCut { index: BASE.cut_index, ..BaseCut::default() };
    let arrived = UnixMillis(1);
    let mut builder = BaseBuilder::new(cut, 0, BasePositions::new());
    let attributes = Attributes::NONE;
    let mut batches = Vec::new();
    for index in BASE.horizon()..BASE.closing_index {
        let record = Record::new(index.to_string(), "value");
        let record = RecordRef::of(&record, attributes.view());
        builder.push(TopicRecord { partition: 0, offset: index, arrived, record }).unwrap();
        batches.push(StoredBatch { index, arrived, batch: builder.take().unwrap() });
    }
    batches.push(StoredBatch { index: BASE.closing_index, arrived, batch: BaseClosing::default().to_batch(cut, 4) });
    batches
}

fn is_complete(batches: &[StoredBatch]) -> bool {
    BASE.is_among(&Vec::from_iter(batches.iter().filter_map(BasePart::of)))
}

proptest! {
    #[test]
    fn an_encrypted_base_is_kept_unchanged_up_to_its_first_lost_batch(is_kept: [bool; 4]) {
        let key = KeyReference::File { name: KeyName::default(), fingerprint: KeyFingerprint([1; 8]) };
        let mut all = batches();
        for stored in &mut all[..4] {
            stored.batch = Envelope::wrap(&stored.batch, HashRange::FULL, &key, &[0; 16], |_, _| [0; 16]).unwrap();
        }
        let kept = all.iter().zip(is_kept.into_iter().chain([true])).filter(|(_, is_kept)| *is_kept);
        let mut salvage = Salvage::new(BASE);
        let repaired = Vec::from_iter(kept.filter_map(|(stored, _)| salvage.repair(stored.clone()).unwrap()));
        let intact = is_kept.iter().take_while(|is_kept| **is_kept).count();
        prop_assert!(is_complete(&repaired));
        prop_assert_eq!(&repaired[..repaired.len() - 1], &all[..intact]);
        prop_assert_eq!(salvage.lost_records(), 4 - intact as u64);
    }

    #[test]
    fn any_lost_batch_is_noticed_and_costs_only_its_records_unless_it_closes_the_base(is_kept: [bool; 5]) {
        let kept = Vec::from_iter(batches().into_iter().zip(is_kept).filter_map(|(it, is_kept)| is_kept.then_some(it)));
        prop_assert_eq!(is_complete(&kept), kept.len() == 5);
        let mut salvage = Salvage::new(BASE);
        let repaired = Vec::from_iter(kept.iter().filter_map(|stored| salvage.repair(stored.clone()).unwrap()));
        prop_assert_eq!(is_complete(&repaired), is_kept[4]);
        let mut offsets = Vec::new();
        for stored in repaired {
            offsets.extend(TopicBatch::parse(stored.batch, stored.arrived).unwrap().records().map(|it| it.offset));
        }
        prop_assert_eq!(salvage.lost_records(), 4 - offsets.len() as u64);
        prop_assert_eq!(offsets, Vec::from_iter(kept.iter().map(|it| it.index).filter(|it| *it < BASE.closing_index)));
    }
}

#[test]
fn an_entry_must_reach_from_the_cut_to_the_closing_batch() {
    assert_eq!([10..15, 11..15, 10..14].map(|indexes| entry(0, indexes).lacks_base()), [false, true, true]);
}

#[test]
fn a_shard_that_is_carried_over_without_a_base_needs_its_ancestors() {
    let stale = |ids| {
        let mut content = topic(ids);
        content.shards[0].complete_until_ms = Some(1);
        content
    };
    assert!(without_base(&stale(0..3)).is_empty());
    let mut content = stale(1..3);
    assert_eq!(without_base(&content), BTreeSet::from([ShardId(2)]));
    content.shards[1] = entry(2, 10..15);
    assert!(without_base(&content).is_empty());
    let mut expired = stale(1..3);
    expired.definition.trimmed_until = UnixMillis(100);
    assert!(without_base(&expired).is_empty());
}

#[test]
fn a_deleted_parent_repeats_the_copy_and_is_not_taken_for_a_rollback() {
    let before = topic(0..2).definition;
    assert!(is_outdated(&before, &topic(1..2).definition));
    assert!(!is_outdated(&before, &topic(0..3).definition));
    assert!(is_absorbed(&before.shards[0], &topic(1..2).definition));
    assert!(!is_absorbed(&before.shards[1], &topic(0..1).definition), "the split was rolled back");
}
