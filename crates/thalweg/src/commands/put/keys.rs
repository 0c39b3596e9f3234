//! Chooses the partition key of each record.
//!
//! Holds: a byte-order mark never becomes part of a key, even in the middle of joined files; the data
//! keeps its bytes.

use bytes::Bytes;
use clap::ValueEnum;
use rand::Rng;
use rand::rngs::StdRng;
use thalweg_client::{HashKey, Record};

use crate::exit::Failure;

/// Where a record's key comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum KeyFrom {
    /// A random key for each record, which spreads the load over all shards
    Random,
    /// The record itself
    Data,
    /// The text before the separator; the rest is the record
    Prefix,
}

/// Windows programs write it at the start of a file, so joined files have it in the middle too.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Builds records from data.
pub(super) struct Keys {
    constant: Option<String>,
    from: KeyFrom,
    separator: String,
    hash_key: Option<HashKey>,
    random: StdRng,
}

impl Keys {
    pub(super) fn new(
        constant: Option<String>,
        from: KeyFrom,
        separator: String,
        hash_key: Option<HashKey>,
        random: StdRng,
    ) -> Keys {
        Keys { constant, from, separator, hash_key, random }
    }

    /// Whether all records have the same partition key.
    pub(super) fn are_constant(&self) -> bool {
        self.constant.is_some()
    }

    /// Whether the partition keys are random.
    pub(super) fn are_random(&self) -> bool {
        self.constant.is_none() && self.from == KeyFrom::Random
    }

    /// Whether a line is skipped because it is blank. This applies only if keys come from the lines;
    /// otherwise an empty line is an empty record.
    pub(super) fn skips(&self, line: &[u8]) -> bool {
        match (&self.constant, self.from) {
            (Some(_), _) | (None, KeyFrom::Random) => false,
            (None, KeyFrom::Data) => line.is_empty(),
            (None, KeyFrom::Prefix) => line.trim_ascii().is_empty() && !self.separator.trim_ascii().is_empty(),
        }
    }

    /// The record with its key.
    pub(super) fn record(&mut self, data: Bytes) -> Result<Record, Failure> {
        let (key, data) = match (&self.constant, self.from) {
            (Some(key), _) => (key.clone(), data),
            (None, KeyFrom::Random) => (format!("{:016x}", self.random.random::<u64>()), data),
            (None, KeyFrom::Data) => (text(&data)?.to_owned(), data),
            (None, KeyFrom::Prefix) => self.divided(&data)?,
        };
        Ok(Record { partition_key: key, explicit_hash_key: self.hash_key, data })
    }

    fn divided(&self, data: &Bytes) -> Result<(String, Bytes), Failure> {
        let separator = self.separator.as_bytes();
        let at = data.windows(separator.len().max(1)).position(|window| window == separator).ok_or_else(|| {
            let shown = String::from_utf8_lossy(data).chars().take(40).collect::<String>();
            Failure::usage(format!("the partition key is missing: no `{}` in `{shown}`", self.separator))
        })?;
        Ok((text(&data[..at])?.to_owned(), data.slice(at + separator.len()..)))
    }
}

fn text(bytes: &[u8]) -> Result<&str, Failure> {
    let text = std::str::from_utf8(bytes).map_err(|_| {
        Failure::usage("the partition key is not UTF-8 text; use --encoding if the input has another encoding")
    })?;
    Ok(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn record(constant: Option<&str>, from: KeyFrom, data: &'static str) -> Result<(String, Bytes), Failure> {
        let mut keys = Keys::new(constant.map(str::to_owned), from, ":".to_owned(), None, StdRng::seed_from_u64(1));
        keys.record(Bytes::from_static(data.as_bytes())).map(|record| (record.partition_key, record.data))
    }

    #[test]
    fn keys_come_from_where_they_were_asked_from() {
        assert_eq!(record(Some("k"), KeyFrom::Random, "a:b").unwrap(), ("k".to_owned(), "a:b".into()));
        assert_eq!(record(None, KeyFrom::Data, "a:b").unwrap(), ("a:b".to_owned(), "a:b".into()));
        assert_eq!(record(None, KeyFrom::Prefix, "a:b:c").unwrap(), ("a".to_owned(), "b:c".into()));
        assert_eq!(record(None, KeyFrom::Random, "a").unwrap().0.len(), 16);
        assert!(record(None, KeyFrom::Prefix, "ab").is_err());
    }

    #[test]
    fn a_byte_order_mark_is_no_part_of_a_key() {
        assert_eq!(record(None, KeyFrom::Prefix, "\u{feff}a:b").unwrap(), ("a".to_owned(), "b".into()));
        assert_eq!(record(None, KeyFrom::Data, "\u{feff}ab").unwrap(), ("ab".to_owned(), "\u{feff}ab".into()));
        assert_eq!(record(Some("k"), KeyFrom::Random, "\u{feff}ab").unwrap().1, "\u{feff}ab");
    }

    #[test]
    fn blank_lines_are_records_only_where_the_key_comes_from_elsewhere() {
        let skips = |constant: Option<&str>, from, line: &str| {
            let constant = constant.map(str::to_owned);
            Keys::new(constant, from, ":".to_owned(), None, StdRng::seed_from_u64(1)).skips(line.as_bytes())
        };
        assert!(skips(None, KeyFrom::Prefix, " \t") && skips(None, KeyFrom::Data, ""));
        assert!(!skips(None, KeyFrom::Prefix, ":") && !skips(None, KeyFrom::Data, " "));
        assert!(!skips(None, KeyFrom::Random, "") && !skips(Some("k"), KeyFrom::Prefix, ""));
    }
}
