//! Records that are lines of separated values. An empty value is null, and a line with the names of the columns is no row.
//!
//! A header gives the order of the lines after it in its record. One that is the last line of its record, as when a file
//! is put line by line, gives the order of all records without a header: they lie in other shards too, and a scan may begin
//! after it. So a stream can have only one such order.

mod header;
mod lines;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_formats::{Column, ColumnType, Numbers};
use thalweg_types::visible;

use super::Row;
use crate::SqlError;
use crate::statement::Caveats;
use crate::widening::is_number;
use header::{Names, Order};

const INFERRED_COLUMNS_MAX: usize = 500;
/// More lines before a header are no titles.
const TITLES_MAX: usize = 8;
/// Of those that are equally frequent the later one counts, because numbers may have commas.
const SEPARATORS: [u8; 3] = *b",;\t";

/// The beginning of a file whose lines are records of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsvHead {
    titles: Vec<Vec<String>>,
    header: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Csv {
    separator: u8,
    names: Names,
    /// For lines that follow no header in their record.
    order: Order,
    titles: Vec<Vec<String>>,
}

impl Csv {
    pub(super) fn new(separator: u8, columns: &[Column], head: Option<&CsvHead>) -> Csv {
        let names = Names::of(columns);
        let CsvHead { titles, header } = head.cloned().unwrap_or_default();
        Csv { separator, order: names.order(&header).unwrap_or_else(|| names.given_order()), names, titles }
    }

    /// Fails if the record shows that the lines of other records would be misread.
    pub(super) fn decode(&self, record: &[u8], caveats: &mut Caveats) -> Result<Vec<Row>, SqlError> {
        let lines = lines::read(self.separator, record);
        let orders: Vec<_> = lines.iter().map(|line| self.names.order(line.as_ref().ok()?)).collect();
        if let Some((Some(order), Ok(line))) = orders.last().zip(lines.last())
            && *order != self.order
        {
            return Err(SqlError::Invalid(format!(
                "the header `{}` is a separate record, and other lines in the stream use a different column order: \
                 write each file as one record, or use one stream per column order",
                visible(&line.join(","))
            )));
        }
        let titles = orders.iter().position(Option::is_some).filter(|before| *before <= TITLES_MAX).unwrap_or(0);
        let mut order = &self.order;
        let mut rows = Vec::with_capacity(lines.len());
        for (nth, line) in lines.into_iter().enumerate() {
            let line = match line {
                Ok(line) => line,
                Err(reason) => {
                    rows.push(Err(reason.to_owned()));
                    continue;
                }
            };
            if let Some(given) = &orders[nth] {
                caveats.extend(self.names.guess(given, &line));
                order = given;
                rows.extend(self.names.doubt(order).map(Err));
            } else if nth < titles || self.titles.contains(&line) {
                rows.push(Err("a line before the header is treated as a title, not as data".to_owned()));
            } else {
                caveats.extend((nth <= TITLES_MAX).then(|| self.names.resemblance(&line)).flatten());
                rows.push(self.names.row(order, line));
            }
        }
        Ok(rows)
    }
}

/// The first header that ends its record, with its titles: the lines just before it, if they leave values empty or have no
/// number. After an ordinary line, such lines are rather the end of another file.
pub(super) fn head(separator: u8, columns: &[Column], sample: &[Bytes]) -> Option<CsvHead> {
    let names = Names::of(columns);
    let last_lines = || sample.iter().filter_map(|record| lines::read(separator, record).pop()?.ok());
    let (before, header) = last_lines().enumerate().find(|(_, line)| names.order(line).is_some())?;
    let has_numbers = columns.iter().any(|column| is_number(&column.kind));
    let is_title = |line: &Vec<String>| {
        line.iter().filter(|value| !value.is_empty()).count() < header.len()
            || (has_numbers && line.iter().all(|value| Numbers::of(value).is_none()))
    };
    let are_titles = before <= TITLES_MAX && last_lines().take(before).all(|line| is_title(&line));
    Some(CsvHead { titles: last_lines().take(if are_titles { before } else { 0 }).collect(), header })
}

/// The separator of a header, or else the most frequent one outside of quotes.
pub(super) fn separator(columns: &[Column], sample: &[Bytes]) -> u8 {
    let names = Names::of(columns);
    let has_header = |separator: &u8| {
        let lines = sample.iter().flat_map(|record| lines::read(*separator, record)).flatten();
        lines.take(TITLES_MAX + 1).any(|line| line.len() > 1 && names.order(&line).is_some())
    };
    if let Some(separator) = SEPARATORS.into_iter().find(has_header) {
        return separator;
    }
    let unquoted = || sample.iter().flat_map(|record| record.split(|byte| *byte == b'"').step_by(2));
    let count = |separator: &u8| unquoted().flatten().filter(|byte| *byte == separator).count();
    SEPARATORS.into_iter().filter(|separator| count(separator) > 0).max_by_key(count).unwrap_or(b',')
}

/// Columns `c1`, `c2` and so on, as many as most lines have. One is a number if all its values are.
pub(super) fn infer(separator: u8, sample: &[Bytes]) -> Vec<Column> {
    let mut lines: Vec<_> = sample.iter().flat_map(|record| lines::read(separator, record)).flatten().collect();
    lines.sort_by_key(Vec::len);
    let usual = lines.chunk_by(|one, other| one.len() == other.len()).max_by_key(|same| same.len()).unwrap_or_default();
    let column = |place: usize| {
        let values = usual.iter().map(|line| line[place].as_str()).filter(|value| !value.is_empty());
        let has_signs = values.clone().any(|value| value.starts_with('-'));
        let numbers: Option<Vec<_>> =
            values.map(|value| Numbers::of(value).filter(|_| !is_code(value, has_signs))).collect();
        let kind =
            numbers.into_iter().flatten().reduce(Numbers::and).map_or(ColumnType::String, Numbers::narrowest_type);
        Column { name: format!("c{}", place + 1), kind }
    };
    (0..usual.first().map_or(0, Vec::len).min(INFERRED_COLUMNS_MAX)).map(column).collect()
}

/// Whether a number is rather a code, such as `01067`, `12E3` or `+4917012345`. Beside negative numbers, a plus is a sign.
fn is_code(number: &str, has_signs: bool) -> bool {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    matches!(number.as_bytes(), [b'0', b'0'..=b'9', ..])
        || number.split_once(['e', 'E']).is_some_and(|(before, after)| is_digits(before) && is_digits(after))
        || (!has_signs && number.strip_prefix('+').is_some_and(is_digits))
}
