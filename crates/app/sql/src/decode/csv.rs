//! Records that are lines of separated values. An empty value is null, and a line with the names of the columns is no row.

use std::cell::RefCell;

use bytes::Bytes;
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use serde_json::Value;
use thalweg_formats::{Column, ColumnType};

use super::INFERRED_COLUMNS_MAX;

/// Of those that are equally frequent the later one counts, because numbers may have commas.
const SEPARATORS: [u8; 3] = [b',', b';', b'\t'];

thread_local! {
    /// The reader that was used last, with its separator. Making one takes longer than reading a hundred lines.
    static READER: RefCell<Option<(u8, Reader)>> = const { RefCell::new(None) };
}

#[derive(Debug)]
pub(crate) struct Csv {
    separator: u8,
    names: Vec<String>,
}

impl Csv {
    pub(super) fn new(separator: u8, columns: &[Column]) -> Csv {
        Csv { separator, names: columns.iter().map(|column| column.name.clone()).collect() }
    }

    pub(super) fn decode(&self, record: &[u8]) -> Result<Vec<Value>, String> {
        let is_header =
            |line: &[String]| line.iter().zip(&self.names).all(|(value, name)| value.eq_ignore_ascii_case(name));
        let row = |line: Vec<String>| {
            if line.len() != self.names.len() {
                return Err(format!("a line has {} values, and the table {} columns", line.len(), self.names.len()));
            }
            Ok(self.names.iter().zip(line).filter(|(_, value)| !value.is_empty()).collect())
        };
        lines(self.separator, record)?.into_iter().filter(|line| !is_header(line)).map(row).collect()
    }
}

pub(super) fn separator(sample: &[Bytes]) -> u8 {
    let count = |separator: &u8| sample.iter().flatten().filter(|byte| *byte == separator).count();
    SEPARATORS.into_iter().filter(|separator| count(separator) > 0).max_by_key(count).unwrap_or(b',')
}

/// Columns `c1`, `c2` and so on, as many as most lines have. One is a number if all its values are.
pub(super) fn infer(separator: u8, sample: &[Bytes]) -> Vec<Column> {
    let mut lines: Vec<_> = sample.iter().flat_map(|record| lines(separator, record).unwrap_or_default()).collect();
    lines.sort_by_key(Vec::len);
    let usual = lines.chunk_by(|one, other| one.len() == other.len()).max_by_key(|same| same.len()).unwrap_or_default();
    let column = |place: usize| {
        let mut values = usual.iter().map(|line| line[place].as_str()).filter(|value| !value.is_empty());
        // A zero in front belongs to a code, such as that of a town.
        let is_code = |value: &str| value.starts_with('0') && value.as_bytes().get(1).is_some_and(u8::is_ascii_digit);
        let kind = if values.clone().next().is_none() || values.clone().any(is_code) {
            ColumnType::String
        } else if values.clone().all(|value| value.parse::<i64>().is_ok()) {
            ColumnType::BigInt
        } else if values.all(|value| value.parse().is_ok_and(f64::is_finite)) {
            ColumnType::Double
        } else {
            ColumnType::String
        };
        Column { name: format!("c{}", place + 1), kind }
    };
    (0..usual.first().map_or(0, Vec::len).min(INFERRED_COLUMNS_MAX)).map(column).collect()
}

fn lines(separator: u8, record: &[u8]) -> Result<Vec<Vec<String>>, String> {
    READER.with_borrow_mut(|kept| {
        kept.take_if(|(known, _)| *known != separator);
        let (_, reader) = kept.get_or_insert_with(|| (separator, ReaderBuilder::new().delimiter(separator).build()));
        reader.reset();
        let (mut rest, mut value, mut filled) = (record, vec![0; record.len() + 1], 0);
        let (mut lines, mut line) = (Vec::new(), Vec::new());
        loop {
            let (result, read, written) = reader.read_field(rest, &mut value[filled..]);
            (rest, filled) = (&rest[read..], filled + written);
            match result {
                ReadFieldResult::InputEmpty => {}
                ReadFieldResult::End | ReadFieldResult::OutputFull => return Ok(lines),
                ReadFieldResult::Field { record_end } => {
                    let text = std::str::from_utf8(&value[..std::mem::take(&mut filled)]);
                    line.push(text.map_err(|_| "the record is not text in UTF-8")?.to_owned());
                    lines.extend(record_end.then(|| std::mem::take(&mut line)));
                }
            }
        }
    })
}
