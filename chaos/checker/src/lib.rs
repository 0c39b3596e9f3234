//! Judges the histories of all test runs that inject faults.
//!
//! ```text
//!   producers, readers, reshards,        sorting and sweeps           broken guarantees:
//!   images, trims: a History     ──►     a log a shard        ──►     a Report
//! ```
//! A [`History`] contains what clients saw: when each operation was called and returned, its result, and
//! which records were at which positions. An append returns its position, so the order of the log is
//! known, and everything else is compared with it. No search through possible orders is needed.
//!
//! # Rules for code in this crate
//! - Nothing is reported that a correct system could have shown. An operation with an unknown outcome may
//!   have taken effect or not.
//! - Every [`AnomalyKind`] has a handmade history with exactly that anomaly. On small histories the result
//!   equals that of a search through all orders.
//! - A check of records takes O(n log n) in the number of operations.
//!
//! [`check_calls`] judges the calls and the dead letters of a trigger, and [`check_queue`] what the workers of a queue saw.
//! [`check_tiering`] judges cuts and objects, and [`check_failover`] an opened standby.
//! [`check_compaction`] judges the reads of a compacted partition.
//!
//! Read the modules in this order: [`history`] (what is recorded), `log` (the log of a shard, from all
//! observers). Then one file for each question: `records` (is each record there, once?), `order` (in which
//! order?), `sessions` and `readers` (did each reader receive everything?), `lineage` and `images` (do the shards
//! fit together?), `retention` (was nothing removed too early or kept too long?). [`json`] is the file format.
//! [`check_objects`] compares the objects of a delivery with a history. [`check_items`] judges the operations on a
//! table; it is the one check that searches.

mod anomaly;
mod calls;
mod compaction;
mod contents;
mod failover;
pub mod history;
mod images;
mod items;
pub mod json;
mod lineage;
mod log;
mod objects;
mod order;
pub mod progress;
mod queues;
mod readers;
mod records;
mod retention;
mod sessions;
mod tiering;
mod validity;

pub use anomaly::{Anomaly, AnomalyKind, Figures, Report};
pub use calls::{Call, CalledRecord, check_calls};
pub use compaction::{
    CompactedHistory, CompactionAnomaly, CompactionAnomalyKind, KeyedWrite, Scan, ScannedRecord, check_compaction,
};
pub use contents::RecordPlace;
pub use failover::{check_failover, known_records};
pub use history::{
    Hash, History, Image, ImageShard, Outcome, Parent, Place, Position, Producer, Read, Reshard, RetentionChange, Seen,
    Start, Trim, TrimRequest, Write,
};
pub use items::{Content, ItemAccess, ItemAnomaly, ItemOperation, WriteOutcome, check_items};
pub use objects::{DeliveredObject, check_objects};
pub use queues::{Census, QueueHistory, Receipt, Settle, Settlement, check_queue};
pub use tiering::{ObjectState, ShardPart, TierEvent, check_expired_objects, check_tiering};
pub use validity::Malformed;

use anomaly::Findings;
use lineage::Lineage;
use log::Logs;
use sessions::Sessions;

/// Tolerances of a check.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// How long after its retention a record may still be readable, in milliseconds of log time. It
    /// covers the interval of the retention checks and the lag of a replica that answers reads.
    pub retention_slack_ms: u64,
}

/// Checks a history.
pub fn check(history: &History, options: &Options) -> Result<Report, Malformed> {
    validity::check(history)?;
    let mut findings = Findings::default();
    let lineage = Lineage::of(history);
    let mut sessions = Sessions::of(history);
    let mut logs = Logs::of(history, &sessions, &mut findings);
    sessions::walk(history, &logs, &mut sessions, &mut findings);
    let mut figures = records::check(history, &mut logs, &sessions, &mut findings);
    order::check(history, &logs, &lineage, &mut findings);
    readers::check(history, &logs, &sessions, &lineage, &mut findings);
    lineage::check(history, &logs, &lineage, &mut findings);
    images::check(history, &mut findings);
    retention::check(history, &logs, options, &mut findings);
    figures.readers = sessions.readers();
    Ok(findings.report(figures))
}
