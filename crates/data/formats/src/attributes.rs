//! The headers, the producer's time and the Kafka key of a record, in JSON and in the columns of a file or a query.

use std::borrow::Cow;

use base64_simd::STANDARD as BASE64;
use thalweg_types::{AttributeFields, AttributeView, Attributes, HeaderFields, OriginalKey};

use crate::{ColumnType, data_text};

/// A column that only files with such records have, and only queries that name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttributeColumn {
    /// `_headers`: the text of [`headers_json`].
    Headers,
    /// `_producer_time`: the time of [`producer_micros`].
    ProducerTime,
    /// `_tombstone`: whether the value of a Kafka record was null.
    Tombstone,
}

impl AttributeColumn {
    /// All of them, in the order of a file.
    pub const ALL: [AttributeColumn; 3] =
        [AttributeColumn::Headers, AttributeColumn::ProducerTime, AttributeColumn::Tombstone];

    /// The name of the column.
    pub const fn name(self) -> &'static str {
        match self {
            AttributeColumn::Headers => "_headers",
            AttributeColumn::ProducerTime => "_producer_time",
            AttributeColumn::Tombstone => "_tombstone",
        }
    }

    /// Its name in a file in which a member of the records has the usual one.
    pub(crate) const fn second_name(self) -> &'static str {
        match self {
            AttributeColumn::Headers => "_record_headers",
            AttributeColumn::ProducerTime => "_record_producer_time",
            AttributeColumn::Tombstone => "_record_tombstone",
        }
    }

    /// The type of the column.
    pub fn kind(self) -> ColumnType {
        match self {
            AttributeColumn::Headers => ColumnType::String,
            AttributeColumn::ProducerTime => ColumnType::Timestamp,
            AttributeColumn::Tombstone => ColumnType::Boolean,
        }
    }

    /// Whether a record with these attributes has a value for it.
    pub fn is_filled_by(self, attributes: AttributeView<'_>) -> bool {
        match self {
            AttributeColumn::Headers => attributes.headers().next().is_some(),
            AttributeColumn::ProducerTime => producer_micros(attributes).is_some(),
            AttributeColumn::Tombstone => attributes.marks().is_tombstone,
        }
    }
}

/// The key that the producer gave; `None` for Kafka's null key. The partition key may be only a stand-in for it.
pub fn key_bytes<'r>(partition_key: &'r str, attributes: AttributeView<'r>) -> Option<&'r [u8]> {
    match attributes.marks().key {
        OriginalKey::PartitionKey => Some(partition_key.as_bytes()),
        OriginalKey::Null => None,
        OriginalKey::Binary(key) => Some(key),
    }
}

/// The value of the column `_key`: [`key_bytes`] as [`data_text`] writes them.
pub fn key_text<'r>(partition_key: &'r str, attributes: AttributeView<'r>) -> Option<Cow<'r, str>> {
    key_bytes(partition_key, attributes).map(data_text)
}

/// The members that attributes add to the JSON object of their record.
pub fn attribute_fields(attributes: AttributeView<'_>) -> AttributeFields {
    AttributeFields::of(attributes, |bytes| BASE64.encode_to_string(bytes))
}

pub(crate) fn of_fields(fields: &AttributeFields) -> Result<Attributes, String> {
    fields.attributes(|text| BASE64.decode_to_vec(text).ok())
}

/// The headers as an array of JSON; `None` if there are none.
pub fn headers_json(attributes: AttributeView<'_>) -> Option<String> {
    attributes.headers().next()?;
    Some(serde_json::to_string(&attribute_fields(attributes).headers).expect("texts are JSON"))
}

/// The value of the last header with this name in a text of [`headers_json`], as [`data_text`] writes it.
pub fn header_text(headers: &str, name: &str) -> Option<String> {
    let header = serde_json::from_str::<Vec<HeaderFields>>(headers).ok()?.into_iter().rfind(|it| it.name == name)?;
    let value = header.value.map(String::into_bytes).or_else(|| BASE64.decode_to_vec(header.value_base64?).ok())?;
    Some(data_text(&value).into_owned())
}

/// The producer's time in microseconds since 1970; `None` also outside the years 1 to 9999, which many readers refuse.
pub fn producer_micros(attributes: AttributeView<'_>) -> Option<i64> {
    let time_ms = attributes.marks().producer_time_ms?;
    (-62_135_596_800_000..253_402_300_800_000).contains(&time_ms).then(|| time_ms * 1_000)
}

#[cfg(test)]
pub(crate) mod tests {
    use thalweg_types::{Header, Marks};

    use super::*;

    pub(crate) const HEADERS: &str = r#"[{"name":"a","value":"1"},{"name":"a","value_base64":"/w=="},{"name":"null"}]"#;

    pub(crate) fn example() -> Attributes {
        let headers = [Header::new("a", "1"), Header::new("a", b"\xff"), Header { name: "null", value: None }];
        Attributes::new(Marks { producer_time_ms: Some(1_500), ..Marks::default() }, headers).unwrap()
    }

    #[test]
    fn all_attributes_come_back_from_json() {
        for key in [OriginalKey::PartitionKey, OriginalKey::Null, OriginalKey::Binary(b"\0\xff")] {
            let marks = Marks { producer_time_ms: Some(i64::MIN), key, is_tombstone: true };
            let attributes = Attributes::new(marks, example().view().headers()).unwrap();
            let json = serde_json::to_string(&attribute_fields(attributes.view())).unwrap();
            assert_eq!(producer_micros(attributes.view()), None);
            assert_eq!(of_fields(&serde_json::from_str(&json).unwrap()), Ok(attributes));
        }
    }

    #[test]
    fn the_last_header_of_a_name_is_found_in_the_column() {
        assert_eq!(headers_json(example().view()).unwrap(), HEADERS);
        assert_eq!(["a", "null", "A"].map(|name| header_text(HEADERS, name)), [Some(r"\xff".to_owned()), None, None]);
    }
}
