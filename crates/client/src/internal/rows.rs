//! The row settings of a delivery, as JSON output and definition files show them.

use serde_json::{Value, json};
use thalweg_proto::v1::RowSettings;

/// The settings as JSON. Users know `storage_place`, the name in the API and in stored definitions, as `storage_connection`.
pub fn rows_json(rows: &RowSettings) -> Value {
    let Value::Object(fields) = json!(rows) else { unreachable!("a struct is serialized as an object") };
    let shown = |name: String| if name == "storage_place" { "storage_connection".to_owned() } else { name };
    fields.into_iter().map(|(name, value)| (shown(name), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_name_and_the_shown_name_are_both_read() {
        let rows = RowSettings { storage_place: "lake".into(), ..RowSettings::default() };
        for (form, name) in [(json!(rows), "storage_place"), (rows_json(&rows), "storage_connection")] {
            assert_eq!(form[name], "lake");
            assert_eq!(serde_json::from_value::<RowSettings>(form).unwrap(), rows);
        }
    }
}
