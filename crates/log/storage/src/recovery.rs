//! Recovery at the start of a node: loads the record store's metadata, then replays the write-ahead log.
//!
//! Replay follows the order of the log. The metadata and that order tell current records from those of
//! earlier incarnations, from moved entries and from copies.
//!
//! Holds: the result equals the state in memory after the last record in the log. If acknowledged records are
//! missing, every group on this node is fenced, durably, before this returns.

mod fencing;
pub(crate) mod node_meta;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_types::GroupId;
use thalweg_wal::{Disk, Integrity, RecordKind, Wal, WalPosition, WalRecord};

use self::node_meta::{EVERY_GROUP, NodeMeta, UNKNOWN_VERSION};
use crate::group::LogState;
use crate::group::log_index::HotEntry;
use crate::group::meta::GroupMeta;
use crate::group::recent_entries::RecentEntries;
use crate::kept::KeptSegments;
use crate::shared::Recovered;
use crate::writer::control_records;
use crate::{Driver, Fence, LogEntry, OpenError, Options, RecordStore};

/// Memory for replayed entries: enough for several elections of 10,000 groups.
const CACHED_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// What recovery found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenReport {
    /// Why acknowledged records are or may be missing, if so. Then every group on this node is fenced.
    pub damaged: Option<String>,
    /// A crash cut the last write off. Nothing acknowledged is missing.
    pub torn_tail: bool,
    /// Records replayed from the write-ahead log.
    pub replayed_records: u64,
    /// Groups of which this node has anything.
    pub groups: usize,
    /// Those of them that are fenced, since this start or an earlier one.
    pub fenced_groups: usize,
}

pub(crate) fn open(
    options: Options,
    disk: Arc<dyn Disk>,
    store: Arc<dyn RecordStore>,
    driver: Driver,
) -> Result<(Recovered, OpenReport), OpenError> {
    let options = options.consistent();
    let mut replay = Replay::new(&*store, options.cache_bytes.min(CACHED_BYTES_MAX))?;
    let saved = store.node()?.map(NodeMeta::decode).transpose();
    let mut node = saved.map_err(OpenError::NodeMeta)?.unwrap_or_default();
    let failed = |error: thalweg_wal::OpenError| OpenError::Wal(describe(&error));
    let mut kept = KeptSegments::decode(store.segments()?).ok_or(OpenError::NodeMeta(UNKNOWN_VERSION))?;
    kept.keep_groups(replay.metas.iter().map(|(group, meta)| (*group, meta.extent())).collect());
    let wal_options = thalweg_wal::Options { kept: kept.needed(), ..options.wal() };
    let opened = Wal::open(disk.clone(), wal_options, &mut |record, position| replay.record(record, position));
    let (mut wal, recovery) = opened.map_err(failed)?;
    let mut groups = replay.groups;
    let mut damaged = match &recovery.integrity {
        Integrity::Damaged { segment, offset, reason, in_doubt } => {
            let fence = if *in_doubt { Fence::InDoubt } else { Fence::Gap };
            Some((fence, format!("segment {segment} at {offset}: {reason}")))
        }
        Integrity::Clean | Integrity::TornTail { .. } => None,
    };
    // A gap in a group that is fenced already was found by an earlier start.
    let is_new = |(group, end): &(&GroupId, &u64)| groups[group].log.end() < **end && !groups[group].fence.is_up();
    if let Some((group, end)) = replay.gaps.iter().find(is_new) {
        note_gap(&mut damaged, format!("entries of group {group} below {end} are missing"));
    }
    if let Some(mismatch) = node.mismatch(recovery.owner_mark, wal.durable_lsn()) {
        note_gap(&mut damaged, mismatch);
    }
    // Before the damage is noted as handled: the next start would not know of it.
    tidy_kept(&mut wal, &kept, damaged.is_some()).map_err(|error| OpenError::Wal(error.to_string()))?;
    if let Some((fence, reason)) = &damaged {
        tracing::error!(%reason, ?fence, "acknowledged records may be missing; all groups are fenced");
        let commit = node.commit.max(recovery.owner_mark) + 1;
        node = NodeMeta {
            commit,
            durable_lsn: wal.durable_lsn(),
            fences_unknown_below: EVERY_GROUP,
            unknown_fence: node.unknown_fence.max(*fence),
            damage_mark: node.mark_after(options.damage_mark),
        };
        fencing::fence_all(&mut wal, &*store, &node, *fence, &mut groups, &replay.gaps)?;
        // Each group's fence is durable in the record store, so the log need not report the damage again. It has
        // to notice, however, if that store is lost.
        wal.remember_for_owner(commit);
        wal.clear_damage().map_err(|error| OpenError::Wal(error.to_string()))?;
    }
    fencing::fence_unsaved(&mut groups, &replay.metas, &node);
    let may_vote = |state: &LogState| state.exists() && !state.fence.is_up();
    assert!(damaged.is_none() || !groups.values().any(may_vote), "a start that finds damage fences every group");
    let report = OpenReport {
        damaged: damaged.map(|(_, reason)| reason),
        torn_tail: matches!(recovery.integrity, Integrity::TornTail { .. }),
        replayed_records: recovery.records,
        groups: groups.values().filter(|state| state.exists()).count(),
        fenced_groups: groups.values().filter(|state| state.awaits_entries()).count(),
    };
    Ok((Recovered { options, driver, disk, store, wal, groups, node, kept }, report))
}

/// Notes what shows that records are missing. It says more than a lost proof that they are all there.
fn note_gap(damaged: &mut Option<(Fence, String)>, reason: String) {
    if damaged.as_ref().is_none_or(|(fence, _)| *fence == Fence::InDoubt) {
        *damaged = Some((Fence::Gap, reason));
    }
}

/// Gives up the kept segments to which nothing refers. After damage they may have the only copy of a record.
fn tidy_kept(wal: &mut Wal, kept: &KeptSegments, is_damaged: bool) -> std::io::Result<()> {
    let needed = kept.needed();
    for segment in wal.kept_segments()?.into_iter().filter(|segment| !needed.contains(segment)) {
        if is_damaged { wal.set_kept_aside(segment)? } else { wal.give_up_kept(segment, true)? }
    }
    Ok(())
}

/// An error and its causes, in one line.
fn describe(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// The groups after the records replayed so far.
struct Replay {
    metas: BTreeMap<GroupId, GroupMeta>,
    groups: BTreeMap<GroupId, LogState>,
    /// For each group whose log has a gap, one past the last entry behind the gap. Copies of the missing entries,
    /// or a truncation, must follow, see `mover/relog.rs`.
    gaps: BTreeMap<GroupId, u64>,
    /// What is left of the memory for replayed entries.
    cache_bytes: u64,
}

impl Replay {
    fn new(store: &dyn RecordStore, cache_bytes: u64) -> Result<Replay, OpenError> {
        let mut metas = BTreeMap::new();
        for (group, bytes) in store.metas()? {
            let meta = GroupMeta::decode(bytes).map_err(|reason| OpenError::Meta { group, reason })?;
            metas.insert(group, meta);
        }
        let groups = metas.iter().map(|(group, meta)| (*group, LogState::from_meta(meta))).collect();
        Ok(Replay { metas, groups, gaps: BTreeMap::new(), cache_bytes })
    }

    fn record(&mut self, record: WalRecord, position: WalPosition) {
        let group = record.group;
        let state = self.groups.entry(group).or_default();
        match record.kind {
            RecordKind::Entry => {
                let end = record.index.saturating_add(1);
                match replay_entry(state, &record, position) {
                    ReplayedEntry::EndsLog => {
                        self.gaps.remove(&group);
                        cache_last_entry(&mut state.recent, &record, &mut self.cache_bytes);
                    }
                    ReplayedEntry::Moved | ReplayedEntry::Copied => {}
                    ReplayedEntry::BehindGap => drop(self.gaps.insert(group, end)),
                }
            }
            RecordKind::Vote => {
                state.save_vote(&record.head);
            }
            RecordKind::Truncate if record.index == control_records::KEEPS_ALL => {
                state.committed_end = state.committed_end.max(record.term);
            }
            RecordKind::Truncate => {
                let end = record.index.saturating_add(1);
                state.truncate(end);
                self.gaps.entry(group).and_modify(|gap| *gap = end.min(*gap));
            }
            RecordKind::Trim => state.trim(record.index, record.term, control_records::checkpoint_of(&record)),
            RecordKind::Destroy => {
                let vote = state.vote.take();
                *state = match self.metas.get(&group) {
                    Some(meta) => after_destroy(record.index, vote, meta),
                    None => LogState::after_destroy(record.index, vote),
                };
                self.gaps.remove(&group);
            }
        }
    }
}

enum ReplayedEntry {
    /// It is the last entry of its log.
    EndsLog,
    /// The record store has it.
    Moved,
    /// It is a copy of an applied entry, see `mover/relog.rs`.
    Copied,
    /// Entries before it are missing.
    BehindGap,
}

fn replay_entry(state: &mut LogState, record: &WalRecord, position: WalPosition) -> ReplayedEntry {
    if record.index < state.log.moved_end() {
        return ReplayedEntry::Moved;
    }
    if record.index > state.log.end() {
        return ReplayedEntry::BehindGap;
    }
    if record.index < state.log.applied_end() {
        // An applied entry is never replaced, so the entries behind it stay, too.
        state.log.set_positions(record.index, 0, &[position]);
        return ReplayedEntry::Copied;
    }
    state.truncate(record.index);
    let bytes = (record.head.len() + record.body.len()) as u32;
    state.log.push(record.term, HotEntry { position: Some(position), append_id: 0, bytes, peer_copy: None });
    ReplayedEntry::EndsLog
}

/// Keeps the entries without records at the end of a log in memory, as far as `room_bytes` allows. A quiet group has only
/// such entries, and reads them several times until it has a leader. Each read from the disk would need another thread.
fn cache_last_entry(recent: &mut RecentEntries, record: &WalRecord, room_bytes: &mut u64) {
    *room_bytes += recent.bytes();
    if record.body.is_empty() {
        // A copy, because the record shares the memory of its block.
        let head = Bytes::copy_from_slice(&record.head);
        recent.push(LogEntry { index: record.index, term: record.term, head, body: Bytes::new() }, 0);
    }
    if !record.body.is_empty() || recent.bytes() > *room_bytes {
        *recent = RecentEntries::default();
    }
    *room_bytes -= recent.bytes();
}

/// A group after its incarnation `ended` was destroyed: empty, unless the record store has a later incarnation.
fn after_destroy(ended: u64, vote: Option<Bytes>, meta: &GroupMeta) -> LogState {
    if meta.incarnation > ended {
        return LogState::from_meta(meta);
    }
    LogState { store_has_destroyed: true, ..LogState::after_destroy(ended, vote) }
}
