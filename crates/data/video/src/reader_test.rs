//! Listing, seeking and reading in a log in memory, with several writers, torn fragments, restores and expiry.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_client::{ConsumedRecord, Position, ReadError, ReadPage, UserRecord};
use thalweg_media::Facts;
use thalweg_memory::Share;
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::log::Log;
use crate::record::{Entry, PART_BYTES};
use crate::*;

/// A record arrives each second.
#[derive(Default)]
struct MemoryLog {
    records: Vec<UserRecord>,
    open_shard: u32,
    /// How long before its arrival the next fragment was recorded.
    delay_ms: u64,
    /// Further properties of the next fragment.
    marks: Option<Marks>,
    lacks_key_frame: bool,
    read_bytes: AtomicUsize,
}

impl MemoryLog {
    fn append(&mut self, data: Bytes) -> UserRecord {
        let index = self.records.len() as u64 + 1;
        let shard = ShardId(self.open_shard);
        let arrived = UnixMillis(index * 1_000);
        let sequence_number = SequenceNumber::new(UnixMillis(u64::from(shard.0) * 1_000), shard, index, 0, arrived);
        let record = UserRecord::from(ConsumedRecord {
            shard,
            sequence_number,
            arrived,
            partition_key: String::new(),
            explicit_hash_key: None,
            data,
        });
        self.records.push(record.clone());
        record
    }

    fn end(&mut self, id: u128, begin: &UserRecord, bytes: usize) -> Fragment {
        let fragment = Fragment {
            number: begin.sequence_number,
            server_time: begin.arrived,
            producer_time: begin.arrived.minus_ms(self.delay_ms),
            bytes: bytes as u32,
            configuration: 7,
            facts: Facts {
                origin_ticks: -1,
                duration_ticks: 270_000,
                starts_with_key_frame: !self.lacks_key_frame,
                frame_bytes: 9,
            },
            marks: self.marks,
            id,
            begin: begin.sequence_number,
        };
        let record = self.append(Entry::End(fragment).encode());
        Fragment { number: record.sequence_number, server_time: record.arrived, ..fragment }
    }

    fn write(&mut self, id: u128, bytes: usize) -> Fragment {
        let entries = Entry::before_end(id, &vec![0; bytes].into(), self.marks);
        let records: Vec<_> = entries.iter().map(|entry| self.append(entry.encode())).collect();
        self.end(id, &records[0], bytes)
    }
}

impl Log for MemoryLog {
    fn shards(&self) -> BoxFuture<'_, Result<Vec<ShardId>, ReadError>> {
        Box::pin(async {
            Ok((self.records.first().map_or(0, |first| first.shard.0)..=self.open_shard).map(ShardId).collect())
        })
    }

    fn page(
        &self,
        shard: ShardId,
        position: Position,
        max_bytes: u32,
        _: Duration,
    ) -> BoxFuture<'_, Result<ReadPage<UserRecord>, ReadError>> {
        let all = &self.records[..self.records.partition_point(|record| record.shard <= shard)];
        let start = all.partition_point(|record| {
            record.shard < shard
                || match position {
                    Position::TrimHorizon => false,
                    Position::Latest => true,
                    Position::At(number) => record.sequence_number < number,
                    Position::After(number) => record.sequence_number <= number,
                    Position::AtTime(time) => record.arrived < time,
                    Position::Index(index) => record.sequence_number.raft_index() < index,
                }
        });
        let mut end = start;
        let mut bytes = 0;
        while end < all.len() && (end == start || bytes + all[end].data.len() <= max_bytes as usize) {
            bytes += all[end].data.len();
            end += 1;
        }
        self.read_bytes.fetch_add(bytes, Ordering::Relaxed);
        Box::pin(std::future::ready(Ok(ReadPage {
            shard,
            records: all[start..end].to_vec(),
            next_index: all[..end].last().map_or(0, |last| last.sequence_number.raft_index() + 1),
            millis_behind_latest: (all.len() - end) as u64,
            end: (end == all.len() && shard.0 < self.open_shard).then(|| vec![ShardId(shard.0 + 1)]),
            shard_created: UnixMillis(0),
        })))
    }
}

async fn all(cursor: Result<Cursor, VideoError>) -> Vec<Fragment> {
    let mut cursor = cursor.unwrap();
    let mut fragments = Vec::new();
    while let Some(fragment) = cursor.next(Duration::ZERO).await.unwrap() {
        fragments.push(fragment);
    }
    fragments
}

/// Steps 0 to 15 let one of three writers go on, and the others are faults. Returns the fragments that were completed.
fn interleave(log: &mut MemoryLog, steps: Vec<(u8, usize)>) -> Vec<(Fragment, Bytes)> {
    let mut writers: BTreeMap<u8, (u128, UserRecord, Bytes, VecDeque<Entry>)> = BTreeMap::new();
    let mut written = Vec::new();
    for (id, (step, bytes)) in (0..).zip(steps) {
        let writer = step.saturating_sub(10) / 2;
        match (step, writers.get_mut(&writer)) {
            (16 | 17, _) => drop(log.append("foreign".into())),
            (18, _) => writers.clear(),
            (19, _) => log.open_shard += 1,
            (_, None) => {
                let content = Bytes::from(vec![id as u8; bytes]);
                let mut entries = VecDeque::from(Entry::before_end(id, &content, None));
                writers.insert(writer, (id, log.append(entries.pop_front().unwrap().encode()), content, entries));
            }
            (_, Some((id, begin, content, entries))) => match entries.pop_front() {
                Some(part) => drop(log.append(part.encode())),
                None => {
                    written.push((log.end(*id, begin, content.len()), content.clone()));
                    writers.remove(&writer);
                }
            },
        }
    }
    written
}

proptest! {
    #[test]
    fn readers_find_exactly_the_whole_fragments(
        steps in vec((0..20_u8, prop_oneof![3 => Just(50), 6 => Just(70_000), 1 => Just(PART_BYTES + 1)]), 0..60),
        expired in 0..6_usize,
        count in 1..5_usize,
    ) {
        let mut log = MemoryLog::default();
        let mut written = interleave(&mut log, steps);
        log.records.drain(..expired.min(log.records.len()));
        let gone: Vec<_> = written.extract_if(.., |(one, _)| one.begin.raft_index() <= expired as u64).collect();
        let expected: Vec<Fragment> = written.iter().map(|(fragment, _)| *fragment).collect();
        let reader = Reader { log: Arc::new(log), memory: Share::new(1), hls_audio: None };
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
            assert_eq!(all(reader.cursor(Start::Oldest).await).await, expected);
            assert_eq!(reader.newest(count).await.unwrap(), expected[expected.len().saturating_sub(count)..]);
            for (at, (fragment, content)) in written.iter().enumerate() {
                assert!(reader.content(&reader.fragment(fragment.number).await.unwrap()).await.unwrap() == content);
                assert_eq!(all(reader.cursor(Start::After(fragment.number)).await).await, expected[at + 1..]);
                for (source, from) in [(TimeSource::Server, fragment.server_time), (TimeSource::Producer, fragment.producer_time)] {
                    let selection = Selection { source, from, until: Some(from), overlapping: false };
                    assert_eq!(all(reader.select(selection).await).await, [*fragment]);
                }
            }
            for (fragment, _) in gone {
                assert!(matches!(reader.fragment(fragment.number).await, Err(VideoError::NoFragment(_))));
            }
        });
    }

    #[test]
    fn a_damaged_record_is_foreign_or_within_bounds(at in 0..115_usize, byte: u8, len in 0..200_usize) {
        let mut log = MemoryLog::default();
        log.write(1, 1);
        let mut data = log.records[2].data.to_vec();
        data[at] = byte;
        data.truncate(len);
        if let Some(Entry::End(end)) = Entry::decode(&log.append(data.into())) {
            prop_assert!(end.bytes as usize <= media::CONTENT_BYTES_MAX && end.begin < end.number);
        }
    }
}

#[tokio::test]
async fn a_minute_is_found_without_reading_the_video_around_it() {
    let mut log = MemoryLog::default();
    let written: Vec<_> = (0..5_000).map(|id| log.write(id, 10_000)).collect();
    let log = Arc::new(log);
    let reader = Reader { log: log.clone(), memory: Share::new(1), hls_audio: None };
    let from = UnixMillis(written[3_000].producer_time.0 + 1);
    let minute =
        Selection { source: TimeSource::Producer, from, until: Some(UnixMillis(from.0 + 60_000)), overlapping: true };
    assert_eq!(all(reader.select(minute).await).await, written[3_000..=3_020]);
    assert!(log.read_bytes.load(Ordering::Relaxed) < 150_000);
}

#[tokio::test]
async fn a_late_upload_of_old_footage_does_not_hide_live_footage() {
    let mut log = MemoryLog::default();
    let mut written = Vec::new();
    for id in 0..2_000 {
        log.delay_ms = if (900..1_500).contains(&id) { 2_700_000 } else { 0 };
        written.push(log.write(id, 10));
    }
    let reader = Reader { log: Arc::new(log), memory: Share::new(1), hls_audio: None };
    for (live, count) in [(400, 2), (700, 1), (890, 1), (1_700, 1)] {
        let from = written[live].producer_time;
        let selection = Selection { source: TimeSource::Producer, from, until: Some(from), overlapping: false };
        let found = all(reader.select(selection).await).await;
        assert_eq!((found.first(), found.len()), (Some(&written[live]), count));
    }
}

/// Appends the next index record, as a node does for an upload.
async fn indexed(log: MemoryLog) -> MemoryLog {
    let log = Arc::new(log);
    let reader = Reader { log: log.clone(), memory: Share::new(1), hls_audio: None };
    let update = reader.index().await.unwrap().update();
    drop(reader);
    let mut log = Arc::into_inner(log).unwrap();
    if let Some(update) = update {
        assert_eq!(Entry::decode(&log.append(update.encode())), Some(update));
    }
    log
}

fn minute_from(fragment: &Fragment) -> Selection {
    let from = fragment.producer_time;
    Selection { source: TimeSource::Producer, from, until: Some(UnixMillis(from.0 + 60_000)), overlapping: true }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]
    #[test]
    fn a_search_by_producer_time_equals_a_full_scan_in_any_order_of_uploads(
        uploads in vec((1..50_u128, prop_oneof![Just(0), 0..2_000_000_u64], prop::bool::weighted(0.05)), 40),
        expired in 0..300_usize,
    ) {
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
            let mut log = MemoryLog::default();
            let mut written = Vec::new();
            for (count, delay_ms, is_restored) in uploads {
                log.delay_ms = delay_ms;
                written.extend((0..count).map(|id| log.write(id, 10)));
                log.open_shard += u32::from(is_restored);
                log = indexed(log).await;
            }
            log.records.drain(..expired.min(log.records.len()));
            written.retain(|one| one.begin.raft_index() > expired as u64);
            let reader = reader_of(log);
            assert_eq!(reader.earliest().await.unwrap(), written.iter().copied().min_by_key(|one| one.producer_time));
            for minute in written.iter().step_by(67).map(minute_from) {
                let expected = Vec::from_iter(written.iter().copied().filter(|one| minute.has(one)));
                assert_eq!(all(reader.select(minute).await).await, expected);
                let next_page = reader.cursor(Start::After(expected[0].number)).await;
                assert_eq!(all(next_page.map(|cursor| cursor.within(minute))).await, expected[1..]);
            }
        });
    }
}

#[tokio::test]
async fn the_index_finds_one_late_fragment_with_few_reads_also_after_footage_of_an_earlier_release() {
    let mut log = MemoryLog::default();
    let mut written = Vec::new();
    for id in 0..6_000 {
        log.delay_ms = if [3_010, 4_510].contains(&id) { 8_000_000 } else { 0 };
        written.push(log.write(id, 9_000));
        if id >= 1_000 && id % 50 == 0 {
            log = indexed(log).await;
        }
    }
    let log = Arc::new(log);
    let reader = Reader { log: log.clone(), memory: Share::new(1), hls_audio: None };
    for minute in [&written[3_010], &written[4_510]].map(minute_from) {
        log.read_bytes.store(0, Ordering::Relaxed);
        let expected = Vec::from_iter(written.iter().copied().filter(|one| minute.has(one)));
        assert_eq!(all(reader.select(minute).await).await, expected);
        assert!(log.read_bytes.load(Ordering::Relaxed) < 150_000);
    }
}

#[test]
fn a_timeline_begins_at_a_key_frame_and_has_neither_gaps_nor_repetitions() {
    let mut log = MemoryLog::default();
    let [mut first, second, _, fourth] = [0, 1, 2, 3].map(|id| log.write(id, 1));
    first.facts.starts_with_key_frame = false;
    let mut timeline = Timeline::default();
    let starts = [first, second, second, fourth].map(|one| timeline.place(one).map(|placed| placed.start_ticks));
    assert_eq!(starts, [None, Some(0), None, Some(270_000)]);
}

#[test]
fn the_stored_form_stays() {
    let mut log = MemoryLog::default();
    let begin = log.write(5, 1).begin.to_string();
    let head = |kind: u8, number: u8| [&b"TWVF\x01"[..], &[kind], &[0; 15], &[5, 0, 0, 0, number]].concat();
    let facts = [&[0, 0, 0, 0, 0, 0, 3, 232, 0, 0, 0, 0, 0, 0, 0, 7][..], &[255; 8], &[0, 4, 30, 176, 0, 0, 0, 9, 1]];
    let expected = [head(1, 1), [head(2, 0), vec![0]].concat(), [head(3, 1), facts.concat(), begin.into()].concat()];
    assert_eq!(log.records.iter().map(|record| record.data.to_vec()).collect::<Vec<_>>(), expected);
}

fn reader_of(log: MemoryLog) -> Reader {
    Reader { log: Arc::new(log), memory: Share::new(1), hls_audio: None }
}

#[test]
fn marks_only_extend_the_first_record_so_that_earlier_releases_ignore_them() {
    let mut plain = MemoryLog::default();
    let key_frame = plain.write(5, 1).number;
    let pause = media::Pause { offset_ms: 2, length_ms: 3 };
    let marks = Some(Marks { recording: 9, key_frame: Some(key_frame), is_live: true, pause });
    let mut marked = MemoryLog { marks, ..MemoryLog::default() };
    marked.write(5, 1);
    let added = [0, 0, 0, 0, 0, 0, 0, 9, 1, 0, 0, 0, 2, 0, 0, 0, 3];
    assert_eq!(marked.records[0].data, [&plain.records[0].data[..], &added, key_frame.to_string().as_bytes()].concat());
    assert_eq!(marked.records[2].data, plain.records[2].data);
}

#[tokio::test]
async fn playback_starts_at_the_preceding_key_frame_with_and_without_marks() {
    for has_marks in [true, false] {
        let mut log = MemoryLog::default();
        let mut written: Vec<Fragment> = Vec::new();
        for nth in 0..60 {
            log.lacks_key_frame = nth % 30 > 0;
            let key_frame = written.get(nth / 30 * 30).map(|key| key.number);
            log.marks = has_marks.then_some(Marks { key_frame, ..Marks::default() });
            written.push(log.write(nth as u128, 10));
        }
        let reader = reader_of(log);
        assert_eq!(reader.newest_key_fragment().await.unwrap(), Some(written[30]));
        for (nth, fragment) in written.iter().enumerate() {
            let from = UnixMillis(fragment.producer_time.0 + 500);
            for source in [TimeSource::Producer, TimeSource::Server] {
                for overlapping in [true, false] {
                    let selection = Selection { source, from, until: Some(from), overlapping };
                    assert_eq!(all(reader.select_playable(selection).await).await, written[nth / 30 * 30..=nth]);
                }
            }
        }
    }
}

#[tokio::test]
async fn only_a_live_source_that_has_not_finished_can_stop() {
    use SourceState::{Live, Recorded, Stopped};
    for (is_live, is_finished, restores, states) in [
        (true, false, 0, [Live, Stopped]),
        (true, true, 0, [Recorded; 2]),
        (true, false, 1, [Recorded; 2]),
        (false, false, 0, [Recorded; 2]),
    ] {
        let mut log = MemoryLog { marks: Some(Marks { is_live, ..Marks::default() }), ..MemoryLog::default() };
        log.write(1, 1);
        log.append(if is_finished { Entry::Finish(crate::Ending::OnPurpose).encode() } else { "foreign".into() });
        log.open_shard += restores;
        let source = reader_of(log).source().await.unwrap().unwrap();
        assert_eq!([10_000, 60_000].map(|now| source.state(UnixMillis(now))), states);
    }
}

#[test]
fn missing_pictures_interrupt_video_and_an_election_does_not() {
    let first = MemoryLog::default().write(1, 1);
    let fragment = |recording: Option<u64>, filmed: u64, arrived: u64| Fragment {
        marks: recording.map(|recording| Marks { recording, is_live: true, ..Marks::default() }),
        producer_time: UnixMillis(filmed * 1_000),
        server_time: UnixMillis(arrived * 1_000),
        ..first
    };
    for (recording, filmed, arrived, continues) in [
        (Some(1), 13, 111, true),
        (Some(2), 13, 103, true),
        (Some(2), 13, 111, false),
        (Some(2), 21, 103, false),
        (None, 13, 111, true),
        (None, 21, 111, false),
        (None, 0, 103, false),
    ] {
        assert_eq!(fragment(recording, filmed, arrived).continues(&fragment(Some(1), 10, 100)), continues);
    }
}
