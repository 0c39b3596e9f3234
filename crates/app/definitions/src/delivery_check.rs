//! The warnings about a delivery's settings. Pure.
//!
//! Holds: `apply` and `deliver create` show the same warnings.

use thalweg_client::CallError;
use thalweg_client::deliveries::{DeliveryPreview, DeliverySettings, DestinationKind, MappingSettings};

const NO_ERROR_OUTPUT: &str = "without --errors, the delivery stops at the first record that the table refuses";

/// Whether the delivery converts its records, so that a preview can show whether they fit.
pub fn is_needed(settings: &DeliverySettings) -> bool {
    is_table_or_mapped(settings) || settings.format == "parquet"
}

/// Whether a preview reports problems of a table or a mapping, and not only the reasons for refusing single records.
pub fn is_table_or_mapped(settings: &DeliverySettings) -> bool {
    let is_mapped = settings.mapping.as_ref().is_some_and(|mapping| *mapping != MappingSettings::default());
    is_mapped || DestinationKind::of(&settings.to).is_table()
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
