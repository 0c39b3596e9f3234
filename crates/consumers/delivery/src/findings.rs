//! Reports unmapped fields, the effect of the mapping and table warnings to the catalog, from which every node derives
//! the delivery's health.
//!
//! A change of the catalog reaches all nodes, and a delivery may leave out fields on purpose for years. So news is reported
//! at once, and mere counts less and less often.
//!
//! Holds: a delivery never waits for a report. Counts that a node has not reported when it stops are lost.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, Finding, Job, JobChange, JobKind};
use thalweg_formats::Unmapped;
use thalweg_node_handles::ChangeCatalog;
use thalweg_types::{Backoff, UnixMillis};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

/// The least time between two reports.
const PAUSE: Duration = Duration::from_secs(1);
/// The times between reports without news. The longest is far below the hour for which a field needs attention.
const INTERVALS: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));

/// Collects the findings of one delivery on this node.
pub(crate) struct Reporter {
    catalog: watch::Receiver<Arc<Catalog>>,
    change: ChangeCatalog,
    /// The counts that are not reported yet, and when they last rose.
    unmapped: Mutex<Option<(Unmapped, Instant)>>,
    warnings: Mutex<Option<Vec<String>>>,
    skipped: Mutex<u64>,
    rules: Mutex<BTreeMap<String, bool>>,
    added: Notify,
}

impl Reporter {
    pub(crate) fn new(catalog: watch::Receiver<Arc<Catalog>>, change: ChangeCatalog) -> Reporter {
        Reporter {
            catalog,
            change,
            unmapped: Mutex::default(),
            warnings: Mutex::default(),
            skipped: Mutex::default(),
            rules: Mutex::default(),
            added: Notify::new(),
        }
    }

    /// Adds the counts of a batch. Empty counts matter too: the first batch shows which fields are left out on purpose.
    pub(crate) fn add_unmapped(&self, more: &Unmapped) {
        let mut pending = self.unmapped.lock();
        let (counts, last) = pending.get_or_insert_with(|| (Unmapped::default(), Instant::now()));
        if !more.is_empty() {
            counts.merge(more);
            *last = Instant::now();
        }
        self.added.notify_one();
    }

    /// Adds how many records of a batch were skipped, and whether each mapping rule has filled its column.
    pub(crate) fn add_mapped(&self, skipped: u64, rules: BTreeMap<String, bool>) {
        *self.skipped.lock() += skipped;
        let mut pending = self.rules.lock();
        for (rule, is_used) in rules {
            *pending.entry(rule).or_default() |= is_used;
        }
        self.added.notify_one();
    }

    /// Replaces the warnings about the table.
    pub(crate) fn set_warnings(&self, warnings: Vec<String>) {
        *self.warnings.lock() = Some(warnings);
        self.added.notify_one();
    }

    /// Sends the reports of the delivery with this name.
    pub(crate) async fn run(&self, delivery: &str) -> Infallible {
        let mut pace = Pace { repeats: 0, next: Instant::now() };
        let mut skipped_pace = pace.clone();
        loop {
            if !self.has_counts() {
                self.added.notified().await;
            }
            let catalog = self.catalog.borrow().clone();
            if catalog.feature_level() >= FeatureLevel::OWNERSHIP
                && let Some((stream, group)) = catalog.find_job(JobKind::Deliver, delivery)
                && let Some(job) = &group.job
            {
                let due = [
                    self.due_unmapped(job, &mut pace),
                    self.due_warnings(job),
                    self.due_rules(job),
                    self.due_skipped(&mut skipped_pace),
                ];
                for finding in due.into_iter().flatten() {
                    let (stream, group) = (stream.name.clone(), group.name.clone());
                    let change = Box::new(JobChange::Report(finding.clone()));
                    if let Err(error) = (self.change)(CatalogOperation::ChangeJob { stream, group, change }).await {
                        tracing::warn!(delivery, %error, "cannot save a delivery's warnings and counts; retrying");
                        match finding {
                            Finding::Unmapped { records, fields, .. } => {
                                self.add_unmapped(&Unmapped { records, fields })
                            }
                            Finding::Skipped(records) => self.add_mapped(records, BTreeMap::new()),
                            Finding::Rules(rules) => self.add_mapped(0, rules),
                            // Warnings return with the next check of the table.
                            Finding::Warnings(_) => {}
                        }
                    }
                    sleep(PAUSE).await;
                }
            }
            if self.has_counts() {
                sleep(PAUSE).await;
            }
        }
    }

    fn has_counts(&self) -> bool {
        self.unmapped.lock().is_some() || *self.skipped.lock() > 0
    }

    fn due_skipped(&self, pace: &mut Pace) -> Option<Finding> {
        let mut pending = self.skipped.lock();
        (*pending > 0 && pace.is_due(false, Instant::now())).then(|| Finding::Skipped(std::mem::take(&mut *pending)))
    }

    fn due_rules(&self, job: &Job) -> Option<Finding> {
        let rules = Some(std::mem::take(&mut *self.rules.lock())).filter(|rules| !rules.is_empty())?;
        unless_known(Finding::Rules(rules), job)
    }

    fn due_unmapped(&self, job: &Job, pace: &mut Pace) -> Option<Finding> {
        let is_initial = !job.findings.has_baseline;
        let mut pending = self.unmapped.lock();
        pending.take_if(|(counts, _)| counts.is_empty() && !is_initial);
        let (Unmapped { records, fields }, last) =
            pending.take_if(|(counts, _)| pace.is_due(is_initial || has_news(counts, job), Instant::now()))?;
        Some(Finding::Unmapped { records, fields, age_ms: last.elapsed().as_millis() as u64, is_initial })
    }

    fn due_warnings(&self, job: &Job) -> Option<Finding> {
        unless_known(Finding::Warnings(self.warnings.lock().take()?), job)
    }
}

fn unless_known(finding: Finding, job: &Job) -> Option<Finding> {
    (job.findings.clone().with(&finding, UnixMillis(0)) != job.findings).then_some(finding)
}

/// Whether a field is unknown, or has not been seen since the settings changed.
fn has_news(counts: &Unmapped, job: &Job) -> bool {
    counts.fields.keys().any(|name| match job.findings.unmapped.get(name) {
        Some(known) => known.last < job.changed_at,
        // Records whose field names are data would otherwise always be news.
        None => !job.findings.is_full(),
    })
}

/// When the next report without news is due.
#[derive(Clone)]
struct Pace {
    repeats: u32,
    next: Instant,
}

impl Pace {
    /// Whether to report now. If so, the next interval begins.
    fn is_due(&mut self, has_news: bool, now: Instant) -> bool {
        if !has_news && now < self.next {
            return false;
        }
        self.repeats = if has_news { 0 } else { self.repeats.saturating_add(1) };
        self.next = now + INTERVALS.pause(self.repeats);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deliberate_projection_rarely_changes_the_catalog_but_news_never_waits() {
        let start = Instant::now();
        let mut pace = Pace { repeats: 0, next: start };
        let reports = (0..3_600).filter(|secs| pace.is_due(false, start + Duration::from_secs(*secs))).count();
        assert!((12..=20).contains(&reports), "{reports}");
        assert!(pace.is_due(true, start + Duration::from_secs(3_600)));
    }
}
