//! Does an opened standby have every record up to its last backup, and does each number mean one record in both clusters?

use std::collections::{BTreeMap, BTreeSet};

use crate::anomaly::{AnomalyKind, Figures, Findings, Report};
use crate::contents::{Contents, RecordPlace};
use crate::history::{Hash, History, Outcome};

/// Compares the history of a standby with that of its source, which may have gone on after the standby was opened. The
/// reads of the standby must reach the ends of all its shards. `backup_began` is no later than the beginning of the last
/// backup that it has loaded. A record that has expired in the source may be missing.
pub fn check_failover(source: &History, standby: &History, backup_began: u64) -> Report {
    let mut findings = Findings::default();
    let mut contents = BTreeMap::new();
    for (place, hash, _) in known_records(source).chain(known_records(standby)) {
        if *contents.entry(place).or_insert(hash) != hash {
            findings.add(AnomalyKind::Changed, place.0, Some(place.1), || "the number has two contents".to_owned());
        }
    }
    let writes = source.writes.iter().chain(&standby.writes);
    let sent: BTreeSet<Hash> =
        writes.filter(|write| write.outcome != Outcome::Definite).map(|write| write.hash).collect();
    let kept: BTreeMap<RecordPlace, Hash> = read(standby).map(|(place, hash, _)| (place, hash)).collect();
    for ((shard, position), _) in kept.iter().filter(|(_, hash)| !sent.contains(hash)) {
        findings
            .add(AnomalyKind::Phantom, *shard, Some(*position), || "neither cluster was sent the record".to_owned());
    }
    for ((shard, position), ..) in acknowledged(standby).filter(|(place, ..)| !kept.contains_key(place)) {
        findings.add(AnomalyKind::Lost, shard, Some(position), || "the standby lacks its own record".to_owned());
    }
    find_missing(source, &kept, backup_began, &mut findings);
    findings.report(Figures { records_read: kept.len() as u64, ..Figures::default() })
}

/// The standby must have a beginning of each shard of the source, which reaches at least to the backup.
fn find_missing(source: &History, kept: &BTreeMap<RecordPlace, Hash>, backup_began: u64, findings: &mut Findings) {
    let mut known = BTreeMap::<RecordPlace, u64>::new();
    for (place, _, at) in known_records(source) {
        known.entry(place).and_modify(|since| *since = at.min(*since)).or_insert(at);
    }
    // The standby may have given the id of a later shard of the source to one of its own.
    let loaded_until: BTreeMap<_, _> = known.keys().filter(|place| kept.contains_key(place)).copied().collect();
    let contents = Contents::of(source);
    for (&(shard, position), since) in &known {
        if kept.contains_key(&(shard, position)) || contents.has_expired((shard, position)) {
            continue;
        }
        if *since < backup_began {
            let detail = || format!("the source had the record at {since}, and the backup began at {backup_began}");
            findings.add(AnomalyKind::Lost, shard, Some(position), detail);
        } else if let Some(later) = loaded_until.get(&shard).filter(|last| **last > position) {
            findings.add(AnomalyKind::Gap, shard, Some(position), || format!("the standby has {later:?} without it"));
        }
    }
}

/// A record, and a time at which it existed.
type Known = (RecordPlace, Hash, u64);

/// Each record that was acknowledged or read, with its content and a time at which it existed.
pub fn known_records(history: &History) -> impl Iterator<Item = Known> {
    acknowledged(history).chain(read(history))
}

fn acknowledged(history: &History) -> impl Iterator<Item = Known> {
    history.writes.iter().filter_map(|write| match write.outcome {
        Outcome::Ok(place) => Some(((place.shard, place.position), write.hash, write.done)),
        _ => None,
    })
}

fn read(history: &History) -> impl Iterator<Item = Known> {
    let reads = history.reads.iter();
    reads.flat_map(|read| read.records.iter().map(|seen| ((read.shard, seen.position), seen.hash, read.done)))
}
