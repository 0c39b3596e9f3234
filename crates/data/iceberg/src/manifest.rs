//! The Avro files of a snapshot: a [`list`] names manifests, whose [`entries`] name data files. Pure.
//!
//! The numbers in their schemas are the field ids of Iceberg's specification.

pub(crate) mod entries;
pub(crate) mod list;

use apache_avro::types::Value as Avro;
use apache_avro::{Codec, DeflateSettings, Reader, Schema, Writer};
use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_sink::SinkError;

use crate::{Result, failed};

/// Most bytes of a file that is read, and of one block of it after decompression.
pub(crate) const FILE_BYTES_MAX: usize = 16 << 20;
/// Stands between blocks. Readers of manifests never search for it, so it need not be random.
const MARKER: [u8; 16] = *b"\x9c\xf1thalweg\x07sync\xe2\x5b";

/// The members of a record that was read.
struct Members(Vec<(String, Avro)>);

impl Members {
    fn of(value: Avro) -> Result<Members> {
        if let Avro::Record(members) = value { Ok(Members(members)) } else { Err(malformed("a record is missing")) }
    }

    /// Null if it is missing.
    fn take(&mut self, name: &str) -> Avro {
        let member = self.0.iter_mut().find(|(known, _)| known == name);
        member.map_or(Avro::Null, |(_, value)| bare(std::mem::replace(value, Avro::Null)))
    }

    fn number(&mut self, name: &str) -> Option<i64> {
        match self.take(name) {
            Avro::Int(number) => Some(number.into()),
            Avro::Long(number) => Some(number),
            _ => None,
        }
    }

    fn required_number(&mut self, name: &str) -> Result<i64> {
        self.number(name).ok_or_else(|| malformed(format!("`{name}` is missing")))
    }
}

fn bare(value: Avro) -> Avro {
    if let Avro::Union(_, inner) = value { *inner } else { value }
}

/// The value of an [`optional`] field.
fn nullable(value: Avro) -> Avro {
    Avro::Union(u32::from(value != Avro::Null), Box::new(value))
}

fn record<const N: usize>(members: [(&str, Avro); N]) -> Avro {
    Avro::Record(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

fn required(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"field-id": id, "name": name, "type": kind.into()})
}

fn optional(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"field-id": id, "name": name, "type": ["null", kind.into()], "default": null})
}

fn record_type(name: &str, fields: &[Value]) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn write(schema: Value, header: &[(&str, String)], records: impl Iterator<Item = Result<Avro>>) -> Result<Bytes> {
    let schema = Schema::parse(schema).map_err(malformed)?;
    let codec = Codec::Deflate(DeflateSettings::default());
    let mut writer =
        Writer::builder().schema(&schema).writer(Vec::new()).codec(codec).marker(MARKER).build().map_err(malformed)?;
    writer.add_user_metadata("format-version".to_owned(), "2").map_err(malformed)?;
    for (name, value) in header {
        writer.add_user_metadata((*name).to_owned(), value).map_err(malformed)?;
    }
    for record in records {
        writer.append_value_ref(&record?).map_err(malformed)?;
    }
    writer.into_inner().map(Bytes::from).map_err(malformed)
}

fn read(content: &[u8]) -> Result<Reader<'static, &[u8]>> {
    apache_avro::util::max_allocation_bytes(FILE_BYTES_MAX);
    Reader::new(content).map_err(malformed)
}

fn malformed(cause: impl ToString) -> SinkError {
    failed(format!("cannot use the table's manifests: {:.300}", cause.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_codec_that_iceberg_writes_is_read() {
        let schema = Schema::Long;
        for name in ["null", "deflate", "snappy", "zstandard"] {
            let codec: Codec = name.parse().unwrap();
            let mut writer = Writer::builder().schema(&schema).writer(Vec::new()).codec(codec).build().unwrap();
            writer.append_value_ref(&Avro::Long(7)).unwrap();
            assert_eq!(read(&writer.into_inner().unwrap()).unwrap().next().unwrap().unwrap(), Avro::Long(7));
        }
    }
}
