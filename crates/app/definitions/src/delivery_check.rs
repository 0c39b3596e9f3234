//! The warnings about a delivery's settings and its error output.
//!
//! Holds: `apply` and `deliver create` show the same warnings.

use std::time::Duration;

use thalweg_client::deliveries::{Delivery, DeliveryPreview, DeliverySettings, DestinationKind, MappingSettings};
use thalweg_client::{CallError, Client, GroupStart, wire};
pub use thalweg_delivery::STALE_ROWS;
use thalweg_input::time;
use thalweg_types::UnixMillis;

const NO_ERROR_OUTPUT: &str = "without --errors, the delivery stops at the first record that the table refuses";

const LISTING_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the delivery converts its records, so that a preview can show whether they fit.
pub fn is_needed(settings: &DeliverySettings) -> bool {
    is_table_or_mapped(settings) || settings.format == "parquet"
}

/// Whether a preview reports problems of a table or a mapping, and not only the reasons for refusing single records.
pub fn is_table_or_mapped(settings: &DeliverySettings) -> bool {
    let is_mapped = settings.mapping.as_ref().is_some_and(|mapping| *mapping != MappingSettings::default());
    is_mapped || DestinationKind::of(&settings.to).is_table()
}

/// Whether a delivery's error output is known to have records. A warning must not wait long for the storage.
pub async fn has_refused(client: &Client, delivery: &str) -> bool {
    let client = client.with_request_timeout(LISTING_TIMEOUT.min(client.request_timeout()));
    client.deliveries().refused(delivery).await.is_ok_and(|refused| !refused.records.is_empty())
}

/// A warning if a delivery continues from a predecessor, but does not read the whole stream.
pub fn possible_gap(predecessor: &str, start: GroupStart) -> Option<String> {
    let GroupStart::At(since) = start else { return None };
    (!predecessor.is_empty()).then(|| {
        format!(
            "records from before {} are skipped, even if the predecessor has not written them: `thalweg deliver seek \
             --only-missing` with an earlier time fills such a gap, but only until the delivery writes a later record",
            time::format(since)
        )
    })
}

/// Where a successor has to start, if it is to skip the records that this delivery skipped on purpose.
pub fn start_of_successor(delivery: &Delivery) -> Option<String> {
    let changed = time::format(UnixMillis(delivery.changed_ms));
    match wire::group_start(delivery.start) {
        GroupStart::TrimHorizon => None,
        GroupStart::At(since) => Some(time::format(since)),
        GroupStart::Latest if delivery.version == 1 => Some(changed),
        GroupStart::Latest => Some(format!("the time when it was set to `latest` (its last change was at {changed})")),
    }
}

/// The outcome of a preview, with problems that can be shown as warnings.
pub fn warnings(settings: &DeliverySettings, previewed: Result<DeliveryPreview, CallError>) -> DeliveryPreview {
    let is_table = DestinationKind::of(&settings.to).is_table();
    let mut preview = match previewed {
        Ok(preview) if is_table_or_mapped(settings) => preview,
        Ok(preview) => DeliveryPreview {
            problems: preview.problems.iter().map(|reason| format!("a record would be refused: {reason}")).collect(),
            ..preview
        },
        Err(error) => DeliveryPreview {
            problems: vec![format!("the {} not checked: {error}", if is_table { "table was" } else { "records were" })],
            existing_rows: if is_table { DeliveryPreview::ROWS_UNKNOWN } else { "" }.to_owned(),
            ..DeliveryPreview::default()
        },
    };
    if is_table && settings.errors.is_empty() {
        preview.problems.insert(0, NO_ERROR_OUTPUT.to_owned());
    }
    preview.problems.splice(..0, std::mem::take(&mut preview.warnings));
    preview
}
