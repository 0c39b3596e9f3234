//! What all scans of one statement share: where the shards end, and what has been read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use thalweg_client::{ShardId, StreamId, StreamName};
use thalweg_types::visible;

use crate::dialect::AttributeUse;
use crate::rare_fields::Sampled;
use crate::schedule::Missed;

const CAVEATS_MAX: usize = 32;

/// Notices, each once. Records can cause any number of them, so only the first ones are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Caveats(BTreeSet<String>);

impl Caveats {
    pub(crate) fn extend(&mut self, notices: impl IntoIterator<Item = String>) {
        for notice in notices {
            if self.0.len() < CAVEATS_MAX {
                self.0.insert(notice);
            }
        }
    }

    pub(crate) fn into_notices(self) -> impl Iterator<Item = String> {
        self.0.into_iter()
    }
}

/// What a statement has read so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The estimate of `bytes`, made before reading.
    pub planned_bytes: u64,
    /// Data and keys of records, and the parts of objects.
    pub bytes: u64,
    /// Records of the log, and rows of objects.
    pub records: u64,
    /// Rows in which a column that the statement needs is null because the record does not fit.
    pub unfit_rows: u64,
    /// The reason of one of them.
    pub unfit_reason: Option<String>,
    /// What else may make the result differ from what its user expects.
    pub(crate) caveats: Caveats,
    /// For each stream that a window by event time has read to its end.
    pub(crate) missed: BTreeMap<StreamName, Missed>,
}

impl Figures {
    /// What a user has to know about the result.
    pub fn notices(&self) -> Vec<String> {
        let unfit = self.unfit_reason.iter().map(|reason| {
            format!(
                "rows with values that do not fit their columns and were read as null: {} (for example, {}); \
                 select _error to see the reason for each row",
                self.unfit_rows,
                visible(reason)
            )
        });
        unfit.chain(self.caveats.0.iter().cloned()).collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Statement {
    pub(crate) figures: Mutex<Figures>,
    /// The first scan of a shard fixes its end, so that both sides of a join see the same records.
    pub(crate) ends: Mutex<BTreeMap<(StreamId, ShardId), u64>>,
    /// Whether it describes all tables. One that cannot be read is then left out.
    pub(crate) is_listing: bool,
    pub(crate) attributes: AttributeUse,
    /// Its tables that may have fields without a column.
    pub(crate) sampled: Mutex<BTreeMap<StreamId, Sampled>>,
    /// Whether it reads numbers of a column that may turn out too narrow.
    pub(crate) may_widen: AtomicBool,
}

impl Statement {
    pub(crate) fn note_read(&self, records: usize, bytes: usize) {
        let mut figures = self.figures.lock();
        figures.records += records as u64;
        figures.bytes += bytes as u64;
    }

    pub(crate) fn note_unfit(&self, reasons: &[Option<String>]) {
        let mut figures = self.figures.lock();
        figures.unfit_rows += reasons.iter().flatten().count() as u64;
        figures.unfit_reason = figures.unfit_reason.take().or_else(|| reasons.iter().flatten().next().cloned());
    }
}
