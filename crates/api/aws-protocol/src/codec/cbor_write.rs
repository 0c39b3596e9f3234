//! Writes values as CBOR, with definite lengths. A time is an integer of milliseconds under tag 1, as
//! the service writes it, although the tag means seconds in the standard.

use std::convert::Infallible;

use minicbor::data::IanaTag;
use minicbor::encode::{Encoder, Error};
use thalweg_types::UnixMillis;

use super::page::PageRecord;
use crate::{Struct, Value};

type EncodeResult = Result<(), Error<Infallible>>;

pub(super) fn encode(body: &Struct) -> Vec<u8> {
    written(Vec::with_capacity(size_hint(body)), |out| structure(out, body))
}

pub(super) fn page_opening(record_count: usize, rest: &Struct) -> Vec<u8> {
    written(Vec::new(), |out| {
        out.map(1 + rest.members().len() as u64)?.str("Records")?.array(record_count as u64)?.ok()
    })
}

pub(super) fn page_records(buffer: Vec<u8>, records: &[PageRecord<'_>]) -> Vec<u8> {
    written(buffer, |out| records.iter().try_for_each(|record| page_record(out, record)))
}

pub(super) fn page_closing(rest: &Struct) -> Vec<u8> {
    written(Vec::with_capacity(size_hint(rest)), |out| members(out, rest))
}

fn written(buffer: Vec<u8>, write: impl FnOnce(&mut Encoder<Vec<u8>>) -> EncodeResult) -> Vec<u8> {
    let mut out = Encoder::new(buffer);
    write(&mut out).expect("a vector takes all that is written");
    out.into_writer()
}

fn page_record(out: &mut Encoder<Vec<u8>>, record: &PageRecord<'_>) -> EncodeResult {
    let digits = record.sequence_number.digits();
    out.map(3 + u64::from(record.partition_key.is_some()) + u64::from(record.is_encrypted))?;
    out.str("SequenceNumber")?.str(str::from_utf8(&digits).expect("digits are ASCII"))?;
    value(out.str("ApproximateArrivalTimestamp")?, &Value::Time(record.arrived))?;
    out.str("Data")?.bytes(record.data)?;
    if let Some(key) = record.partition_key {
        out.str("PartitionKey")?.str(key)?;
    }
    if record.is_encrypted {
        out.str("EncryptionType")?.str("KMS")?;
    }
    Ok(())
}

fn structure(out: &mut Encoder<Vec<u8>>, body: &Struct) -> EncodeResult {
    members(out.map(body.members().len() as u64)?, body)
}

fn members(out: &mut Encoder<Vec<u8>>, body: &Struct) -> EncodeResult {
    for (name, inner) in body.members() {
        out.str(name)?;
        value(out, inner)?;
    }
    Ok(())
}

fn value(out: &mut Encoder<Vec<u8>>, inner: &Value) -> EncodeResult {
    match inner {
        Value::Bool(flag) => out.bool(*flag)?.ok(),
        Value::Int(number) => out.i64(*number)?.ok(),
        Value::Text(text) => out.str(text)?.ok(),
        Value::Blob(bytes) => out.bytes(bytes)?.ok(),
        Value::Time(UnixMillis(ms)) => out.tag(IanaTag::Timestamp)?.u64(*ms)?.ok(),
        Value::List(items) => {
            out.array(items.len() as u64)?;
            items.iter().try_for_each(|item| value(out, item))
        }
        Value::Map(pairs) => {
            out.map(pairs.len() as u64)?;
            pairs.iter().try_for_each(|(key, text)| out.str(key)?.str(text)?.ok())
        }
        Value::Struct(inner) => structure(out, inner),
    }
}

/// The head of a value has at most nine bytes, and its tag one.
fn size_hint(body: &Struct) -> usize {
    9 + body.members().map(|(name, inner)| 9 + name.len() + value_hint(inner)).sum::<usize>()
}

fn value_hint(value: &Value) -> usize {
    match value {
        Value::Text(text) => 9 + text.len(),
        Value::Blob(bytes) => 9 + bytes.len(),
        Value::List(items) => 9 + items.iter().map(value_hint).sum::<usize>(),
        Value::Map(pairs) => 9 + pairs.iter().map(|(key, text)| 18 + key.len() + text.len()).sum::<usize>(),
        Value::Struct(inner) => size_hint(inner),
        Value::Bool(_) | Value::Int(_) => 9,
        Value::Time(_) => 10,
    }
}
