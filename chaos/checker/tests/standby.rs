//! Handmade histories of a source and its standby, each of which must be reported as exactly its anomaly.

use thalweg_checker::AnomalyKind::{self, Changed, Gap, Lost, Phantom};
use thalweg_checker::{
    Hash, History, Outcome, Place, Position, Producer, Read, Seen, Start, Trim, Write, check_failover,
};
use thalweg_types::ShardId;

/// Shard, position and hash.
type Record = (u32, u128, u64);

/// What the source has acknowledged, each record at ten times its hash. The last one is in a child.
const SOURCE: [Record; 4] = [(0, 1, 1), (0, 2, 2), (0, 3, 3), (1, 100, 4)];

fn written(records: &[Record]) -> Vec<Write> {
    let write = |&(shard, position, hash): &Record| Write {
        client: 0,
        key: 0,
        serial: hash,
        hash: Hash(hash),
        hash_key: None,
        producer: Producer::Idempotent,
        attempts: 1,
        call: 10 * hash - 1,
        done: 10 * hash,
        outcome: Outcome::Ok(Place { shard: ShardId(shard), position: Position(position), arrived_ms: 0 }),
    };
    records.iter().map(write).collect()
}

fn standby(own: &[Record], read: &[Record]) -> History {
    let page = |&(shard, position, hash): &Record| Read {
        reader: 0,
        shard: ShardId(shard),
        call: 900,
        done: 901,
        start: Start::Continue,
        records: vec![Seen { position: Position(position), hash: Hash(hash), arrived_ms: 0 }],
        end: false,
        fresh: false,
        last: false,
    };
    History { writes: written(own), reads: read.iter().map(page).collect(), ..History::default() }
}

fn kinds(own: &[Record], read: &[Record], backup_began: u64) -> Vec<AnomalyKind> {
    let source = History { writes: written(&SOURCE), ..History::default() };
    check_failover(&source, &standby(own, read), backup_began).kinds()
}

#[test]
fn the_standby_may_lack_only_what_came_after_its_backup_began() {
    assert_eq!(kinds(&[], &SOURCE, 50), []);
    assert_eq!(kinds(&[], &SOURCE[..2], 30), []);
    assert_eq!(kinds(&[], &SOURCE[..2], 31), [Lost]);
    assert_eq!(kinds(&[], &[(0, 1, 1), (0, 3, 3)], 15), [Gap]);
}

#[test]
fn a_record_keeps_its_number_and_its_content() {
    assert_eq!(kinds(&[], &[(0, 7, 1)], 15), [Lost]);
    assert_eq!(kinds(&[], &[(0, 1, 2)], 15), [Changed]);
    assert_eq!(kinds(&[], &[(0, 1, 1), (2, 200, 9)], 15), [Phantom]);
}

#[test]
fn the_standby_gives_no_number_that_the_source_gives() {
    assert_eq!(kinds(&[(1, 200, 9)], &[(0, 1, 1), (1, 200, 9)], 15), []);
    assert_eq!(kinds(&[(0, 2, 9)], &[(0, 1, 1), (0, 2, 9)], 15), [Changed]);
    assert_eq!(kinds(&[(1, 100, 9)], &[(0, 1, 1), (1, 100, 9)], 15), [Changed]);
}

#[test]
fn the_standby_keeps_its_own_records() {
    assert_eq!(kinds(&[(2, 200, 9)], &SOURCE, 50), [Lost]);
}

#[test]
fn records_that_have_expired_in_the_source_may_be_missing() {
    let trim = Trim { shard: ShardId(0), call: 35, done: 36, before: Position(3), log_ms: 0 };
    let source = History { writes: written(&SOURCE), trims: vec![trim], ..History::default() };
    assert_eq!(check_failover(&source, &standby(&[], &SOURCE[2..]), 50).kinds(), []);
}
