//! The headers and the producer's time of a record, to and from the messages that carry single records.

use bytes::Bytes;
use thalweg_types::{AttributeView, Attributes, BatchFormat, Header, Marks, OriginalKey};

use crate::errors::{Reason, WireError};
use crate::v1;

/// The attributes of a record that is written, without its `traceparent`.
pub fn of_put(record: &v1::PutRecord) -> Result<Attributes, WireError> {
    if record.is_tombstone && !record.data.is_empty() {
        let bytes = record.data.len();
        let text = format!("a tombstone cannot have data, but this one has {bytes} bytes: unset `is_tombstone`");
        return Err(WireError::new(Reason::InvalidArgument, text));
    }
    let key = original_key(record.binary_key.as_deref(), record.has_null_key);
    checked(
        Marks { producer_time_ms: record.producer_time_ms, key, is_tombstone: record.is_tombstone },
        &record.headers,
    )
}

/// The attributes of a record that is read.
pub fn of_work(record: &v1::WorkRecord) -> Result<Attributes, WireError> {
    let key = original_key(record.binary_key.as_deref(), record.has_null_key);
    checked(
        Marks { producer_time_ms: record.producer_time_ms, key, is_tombstone: record.is_tombstone },
        &record.headers,
    )
}

/// A message with these attributes, and no other field.
pub fn to_work(attributes: AttributeView<'_>) -> v1::WorkRecord {
    if attributes.is_empty() {
        return v1::WorkRecord::default();
    }
    let Marks { producer_time_ms, key, is_tombstone } = attributes.marks();
    let header =
        |Header { name, value }| v1::Header { name: name.to_owned(), value: value.map(Bytes::copy_from_slice) };
    v1::WorkRecord {
        headers: attributes.headers().map(header).collect(),
        producer_time_ms,
        binary_key: if let OriginalKey::Binary(key) = key { Some(Bytes::copy_from_slice(key)) } else { None },
        is_tombstone,
        has_null_key: key == OriginalKey::Null,
        ..v1::WorkRecord::default()
    }
}

/// Shortens the large headers of a record, for a client that would refuse them. See [`AttributeView::downgraded`].
pub fn downgrade(record: &mut v1::WorkRecord) {
    let Ok(attributes) = of_work(record) else { return };
    if attributes.view().format() > BatchFormat::Extended {
        let copy = to_work(attributes.view().downgraded(BatchFormat::Extended, &mut Vec::new()));
        record.headers = copy.headers;
        record.binary_key = copy.binary_key;
    }
}

fn original_key(binary_key: Option<&[u8]>, has_null_key: bool) -> OriginalKey<'_> {
    match binary_key {
        Some(key) => OriginalKey::Binary(key),
        None if has_null_key => OriginalKey::Null,
        None => OriginalKey::PartitionKey,
    }
}

fn checked(marks: Marks<'_>, headers: &[v1::Header]) -> Result<Attributes, WireError> {
    if headers.is_empty() && marks == Marks::default() {
        return Ok(Attributes::NONE);
    }
    let headers = headers.iter().map(|header| Header { name: &header.name, value: header.value.as_deref() });
    Attributes::new(marks, headers).map_err(|error| WireError::new(Reason::InvalidArgument, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_record_keeps_its_kafka_key_and_tombstone() {
        let binary_key = Some(Bytes::from_static(b"\xff"));
        let tombstone = v1::PutRecord { binary_key, is_tombstone: true, ..v1::PutRecord::default() };
        let marks = Marks { producer_time_ms: None, key: OriginalKey::Binary(b"\xff"), is_tombstone: true };
        assert_eq!(of_put(&tombstone).unwrap().view().marks(), marks);
        let without_key = v1::PutRecord { has_null_key: true, ..v1::PutRecord::default() };
        assert_eq!(of_put(&without_key).unwrap().view().marks().key, OriginalKey::Null);
        assert!(of_put(&v1::PutRecord { data: "x".into(), ..tombstone }).is_err());
    }

    #[test]
    fn only_a_record_with_large_headers_is_downgraded() {
        for (given, kept) in [(128, 128), (129, 2)] {
            let attributes = Attributes::new(Marks::default(), vec![Header::new("n", "v"); given]).unwrap();
            let mut record = v1::WorkRecord { data: "data".into(), ..to_work(attributes.view()) };
            downgrade(&mut record);
            assert_eq!((record.headers.len(), &record.data[..]), (kept, &b"data"[..]));
        }
    }

    #[test]
    fn attributes_come_back_from_their_message() {
        let marks = Marks { producer_time_ms: Some(-1), key: OriginalKey::Binary(b"\xff"), is_tombstone: true };
        let headers = [Header::new("a", b"\xff\0"), Header::new("a", ""), Header { name: "null", value: None }];
        let without_key = Attributes::new(Marks { key: OriginalKey::Null, ..Marks::default() }, []).unwrap();
        for attributes in [Attributes::new(marks, headers).unwrap(), without_key, Attributes::NONE] {
            assert_eq!(of_work(&to_work(attributes.view())), Ok(attributes));
        }
    }
}
