//! Keeps backups correct when the replicas of a shard disagree, or have hidden records.
//!
//! An object that was copied from such a replica is intact, but may lack records. While that is possible, backups warn of
//! the shard. Afterwards, the first backup *retires* the objects: it marks them as foreign, and copies the records again.
//! Notes in the shard's folder make this happen once for each location, without comparing clocks:
//!
//! ```text
//! <index>.suspect                    objects that end after this index must be retired once the replicas agree
//! <time of repair>-<index>.retired   the objects up to this index were retired, after this repair
//! ```
//! Holds: a note changes only after all marks are written, so the next backup repeats an interrupted retirement.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use thalweg_client::internal::agreement::{self, ShardFindings};
use thalweg_client::{Client, ShardId, StreamDefinition, StreamName};

use crate::location::{Store, StoreError};
use crate::manifest::ShardContent;
use crate::store::Found;
use crate::{Backup, StreamInBackup, written};

const SUSPECT: &str = ".suspect";
const RETIRED: &str = ".retired";

/// Why a shard that was copied completely may still lack records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaWarning {
    /// Its replicas have different states.
    Disagreement,
    /// A replica hides records until the repair has run.
    HiddenRecords,
    /// The repair is failing, or has yet to append records at new positions.
    PendingRepair,
    /// The nodes have not reported their findings. Causes that a later version adds are read as this one.
    #[serde(other)]
    Unchecked,
}

impl ReplicaWarning {
    /// The cause and the remedy, for operators.
    pub fn explained(self) -> &'static str {
        match self {
            ReplicaWarning::Disagreement => "the replicas disagreed; resolve that as `thalweg status` describes",
            ReplicaWarning::HiddenRecords => "a replica was hiding records; finalize the upgrade, which repairs it",
            ReplicaWarning::PendingRepair => "a repair had not finished; `thalweg status` shows its state",
            ReplicaWarning::Unchecked => "the nodes did not report whether the replicas agree; check `thalweg status`",
        }
    }
}

impl Backup {
    /// Whether it may lack records of a shard because of the state of its replicas.
    pub fn has_replica_warnings(&self) -> bool {
        self.streams.iter().any(|stream| !stream.replica_warnings.is_empty())
    }
}

impl StreamInBackup {
    /// The most serious of its warnings, if the nodes have reported a cause.
    pub fn confirmed_replica_warning(&self) -> Option<ReplicaWarning> {
        self.replica_warnings.keys().copied().find(|warning| *warning != ReplicaWarning::Unchecked)
    }
}

/// The shards that have each warning.
pub(crate) fn warnings(shards: &[ShardContent]) -> BTreeMap<ReplicaWarning, Vec<ShardId>> {
    let mut warnings = BTreeMap::<_, Vec<_>>::new();
    for (warning, shard) in shards.iter().filter_map(|shard| Some((shard.replica_warning?, shard.shard))) {
        warnings.entry(warning).or_default().push(shard);
    }
    warnings
}

/// What the nodes have found; `None` if they could not be queried. Nodes of earlier versions have no findings.
#[derive(Default)]
pub(crate) struct Findings(Option<agreement::Findings>);

impl Findings {
    /// A failure only causes a warning, because a backup is most needed when the cluster is in trouble.
    pub(crate) async fn query(client: &Client, stream: Option<&StreamName>) -> Findings {
        Findings(agreement::findings(client, stream).await.ok())
    }

    pub(crate) fn of(&self, stream: &StreamDefinition, shard: ShardId) -> Replicas {
        let unchecked = Replicas { warning: Some(ReplicaWarning::Unchecked), ..Replicas::default() };
        let Some(findings) = &self.0 else { return unchecked };
        // Any replica can report a disagreement or a repair, so one node that is down must not cause warnings. Until the
        // upgrade is final, however, that node may be the only one that knows of hidden records.
        let witnesses = if findings.awaits_upgrade { 1 } else { stream.replication.max(2) as usize };
        let may_all_be_silent = findings.unanswered.failed.len() >= witnesses;
        match findings.shards.get(&(stream.id, shard)) {
            Some(found) => Replicas::of(found),
            None if may_all_be_silent => unchecked,
            None => Replicas::default(),
        }
    }
}

/// The findings for one shard.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replicas {
    pub(crate) warning: Option<ReplicaWarning>,
    /// The log index from which on a replica may serve wrong records. Zero if it is unknown.
    wrong_from: Option<u64>,
    repair: Option<Repair>,
}

/// The last repair that has restored records.
#[derive(Clone, Copy, Debug)]
struct Repair {
    /// Only identifies the repair.
    at_ms: u64,
    first_index: u64,
}

impl Replicas {
    fn of(found: &ShardFindings) -> Replicas {
        let first_hidden = found.hidden.values().map(|hidden| hidden.first_index).min();
        let is_repairing = found.pending_copies > 0 || found.repair_error.is_some();
        let (warning, wrong_from) = match first_hidden {
            _ if found.disagreement.is_some() => (Some(ReplicaWarning::Disagreement), Some(0)),
            Some(index) => (Some(ReplicaWarning::HiddenRecords), Some(index)),
            None => (is_repairing.then_some(ReplicaWarning::PendingRepair), None),
        };
        let repair = found.gap.as_ref().map(|gap| Repair {
            at_ms: gap.repaired_ms,
            first_index: gap.restored.as_ref().map_or(0, |restored| restored.first_index),
        });
        Replicas { warning, wrong_from, repair }
    }

    /// Whether an entry was copied under the same findings.
    pub(crate) fn matches(&self, entry: &ShardContent) -> bool {
        self.warning == entry.replica_warning && self.repaired_since(entry).is_none()
    }

    /// The first index that a repair has changed after the copy of an entry began.
    pub(crate) fn repaired_since(&self, entry: &ShardContent) -> Option<u64> {
        self.repair.filter(|repair| repair.at_ms != entry.retired.repaired_ms).map(|repair| repair.first_index)
    }
}

/// Identifies the last retirement of a shard's objects, so that a standby can notice a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Retirement {
    /// The last repair before it, or zero.
    pub(crate) repaired_ms: u64,
    /// Where the retired objects end. Zero if the location had none.
    pub(crate) next_index: u64,
}

impl Retirement {
    pub(crate) fn is_none(&self) -> bool {
        *self == Retirement::default()
    }

    /// Whether it may have replaced records that were copied after `known`.
    pub(crate) fn supersedes(self, known: Retirement) -> bool {
        self.repaired_ms != 0 && self.repaired_ms != known.repaired_ms || self.next_index > known.next_index
    }
}

/// The notes in the folder of one shard.
pub(crate) struct Notes<'a> {
    store: &'a Store,
    folder: &'a Path,
    suspect: BTreeSet<u64>,
    retired: BTreeSet<Retirement>,
}

impl<'a> Notes<'a> {
    pub(crate) fn of(store: &'a Store, folder: &'a Path, found: &[Found]) -> Notes<'a> {
        let names = |ending| found.iter().filter_map(move |found| found.name.filename()?.strip_suffix(ending));
        let retirement = |name: &str| {
            let (repaired_ms, next_index) = name.split_once('-')?;
            Some(Retirement { repaired_ms: repaired_ms.parse().ok()?, next_index: next_index.parse().ok()? })
        };
        let suspect = names(SUSPECT).filter_map(|name| name.parse().ok()).collect();
        Notes { store, folder, suspect, retired: names(RETIRED).filter_map(retirement).collect() }
    }

    /// Whether the replicas, and not a rollback, may be why an object differs from the shard.
    pub(crate) fn explain_difference(&self, replicas: &Replicas) -> bool {
        replicas.wrong_from.is_some() || !self.suspect.is_empty() || self.new_repair(replicas).is_some()
    }

    /// The last retirement. While the nodes report a repair, only a retirement after that repair counts.
    pub(crate) fn last_retirement(&self, replicas: &Replicas) -> Option<Retirement> {
        let counts = |retired: &Retirement| replicas.repair.is_none_or(|repair| repair.at_ms == retired.repaired_ms);
        self.retired.iter().copied().rfind(counts)
    }

    fn new_repair(&self, replicas: &Replicas) -> Option<Repair> {
        replicas.repair.filter(|_| self.last_retirement(replicas).is_none())
    }

    /// Retires the objects that are due, and returns whether the folder must be listed again. The shard's records below
    /// `cold_end` are tiered, and so equal on all replicas.
    pub(crate) async fn update(
        &mut self,
        replicas: &Replicas,
        found: &[Found],
        cold_end: u64,
    ) -> Result<bool, StoreError> {
        if let Some(from) = replicas.wrong_from.map(|from| from.max(cold_end))
            && self.suspect.first().is_none_or(|noted| from < *noted)
        {
            note_suspect(self.store, self.folder, from).await?;
            self.suspect.insert(from);
        }
        let do_agree = replicas.wrong_from.is_none() && replicas.warning != Some(ReplicaWarning::Unchecked);
        let resolved = if do_agree { std::mem::take(&mut self.suspect) } else { BTreeSet::new() };
        let repair = self.new_repair(replicas);
        let Some(from) = resolved.iter().copied().chain(repair.map(|repair| repair.first_index)).min() else {
            return Ok(false);
        };
        let last = self.last_retirement(replicas).unwrap_or_default();
        let next_index = written::set_foreign_from(self.store, found, from).await?;
        let retired = Retirement { repaired_ms: repair.map_or(last.repaired_ms, |repair| repair.at_ms), next_index };
        let name = self.folder.clone().join(format!("{}-{}{RETIRED}", retired.repaired_ms, retired.next_index));
        let text = Bytes::from_static(b"Objects that may lack records have been marked, and are not used again.\n");
        self.store.put(&name, vec![text]).await?;
        self.retired.insert(retired);
        for index in resolved {
            self.store.delete(&suspect_note(self.folder, index)).await?;
        }
        Ok(next_index > 0)
    }
}

fn suspect_note(folder: &Path, from: u64) -> Path {
    folder.clone().join(format!("{from}{SUSPECT}"))
}

/// Makes a later backup retire the objects of a shard that end after the index `from`.
pub(crate) async fn note_suspect(store: &Store, folder: &Path, from: u64) -> Result<(), StoreError> {
    let text = Bytes::from_static(b"Objects from this log index on may be copies of a replica that lacks records.\n");
    store.put(&suspect_note(folder, from), vec![text]).await
}

#[cfg(test)]
#[path = "agreement_test.rs"]
mod agreement_test;
