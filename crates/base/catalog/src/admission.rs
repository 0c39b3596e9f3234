//! Rules that only apply to new requests.
//!
//! The controller's leader checks them before a command enters the log. Applying a command does not
//! check them, because logs and catalogs of earlier versions may contain what they forbid, and replicas
//! of two versions must apply the same log alike.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::UnixMillis;

use crate::{Catalog, CatalogOperation, NewStream, OFFSET_GAP_MAX, Refusal, Rules, tags};

impl CatalogOperation {
    /// Checks whether the leader may turn the operation into a command.
    pub(crate) fn check_new(&self, catalog: &Catalog, now: UnixMillis) -> Result<(), Refusal> {
        self.check_internal()?;
        let none = &BTreeMap::new();
        match self {
            CatalogOperation::CreateStream(wanted) => {
                check_commitment(wanted, catalog, now)?;
                tags::check_change(none, &wanted.settings.tags, &BTreeSet::new())
            }
            CatalogOperation::TagStream { stream, set, remove } => {
                let current = catalog.stream(stream).map_or(none, |stream| &stream.settings.tags);
                tags::check_change(current, set, remove)
            }
            CatalogOperation::RegisterConsumer { tags, .. } => tags::check_change(none, tags, &BTreeSet::new()),
            CatalogOperation::UpdateConsumer { stream, consumer, patch } => {
                let current = catalog.stream(stream).and_then(|stream| stream.consumer(consumer));
                let current = current.map_or(none, |consumer| &consumer.tags);
                tags::check_change(current, &patch.set_tags, &patch.remove_tags)
            }
            CatalogOperation::EndLoading { offset_gap: Some(given), .. }
            | CatalogOperation::BeginRollback { offset_gap: Some(given), .. }
                if *given > OFFSET_GAP_MAX =>
            {
                Err(Refusal::OffsetGap { given: *given })
            }
            _ => Ok(()),
        }
    }
}

/// By the rules of Kinesis, warm throughput requires the account's commitment, at creation as well as at
/// a change.
fn check_commitment(wanted: &NewStream, catalog: &Catalog, now: UnixMillis) -> Result<(), Refusal> {
    let is_needed = wanted.rules == Rules::Kinesis && wanted.settings.warm_mibps.is_some();
    match is_needed && !catalog.account().commitment.is_enabled(now) {
        true => Err(Refusal::WarmThroughputCommitment),
        false => Ok(()),
    }
}
