//! Recognises a line with the names of columns, and finds the value of each column in the lines after it. Pure.

use serde_json::Value;
use thalweg_formats::{Column, Number};
use thalweg_types::visible;

/// So much of a line is in a notice.
const EXCERPT_CHARS_MAX: usize = 200;

/// The names of the columns of a table.
#[derive(Debug)]
pub(super) struct Names {
    given: Vec<String>,
    /// The same as [`letters`].
    plain: Vec<String>,
}

/// Where the columns stand in a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Order {
    /// For each column.
    places: Vec<Option<usize>>,
    width: usize,
}

/// What counts of a name: `Order ID` is the column `order_id`.
fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase)
}

/// The number of values without the empty ones at the end, which spreadsheets add.
fn width(line: &[String]) -> usize {
    line.iter().rposition(|value| !value.is_empty()).map_or(0, |last| last + 1)
}

fn excerpt(text: &str) -> String {
    visible(&text.chars().take(EXCERPT_CHARS_MAX).collect::<String>()).to_string()
}

impl Names {
    pub(super) fn of(columns: &[Column]) -> Names {
        let given: Vec<_> = columns.iter().map(|column| column.name.clone()).collect();
        Names { plain: given.iter().map(|name| letters(name).collect()).collect(), given }
    }

    /// The order of lines without a header.
    pub(super) fn given_order(&self) -> Order {
        Order { places: (0..self.given.len()).map(Some).collect(), width: self.given.len() }
    }

    /// The order that a line gives if it is a header: it has no number, and at least two and half of the names, or all.
    pub(super) fn order(&self, line: &[String]) -> Option<Order> {
        if line.iter().any(|value| Number::parse(value).is_some() && !self.given.contains(value)) {
            return None;
        }
        let plain: Vec<String> = line.iter().map(|value| letters(value).collect()).collect();
        let place = |(given, name): (&String, &String)| {
            let same = line.iter().position(|value| value.eq_ignore_ascii_case(given));
            same.or_else(|| plain.iter().position(|value| value == name && !name.is_empty()))
        };
        let order = Order { places: self.given.iter().zip(&self.plain).map(place).collect(), width: width(line) };
        let count = self.given.len();
        if order.places.iter().flatten().count() < self.names_min() {
            return None;
        }
        // If the known names are at their places, the others are other words for the remaining columns.
        let is_in_place = order.places.iter().enumerate().all(|(nth, place)| place.is_none_or(|place| place == nth));
        Some(if is_in_place && order.width == count { self.given_order() } else { order })
    }

    fn names_min(&self) -> usize {
        self.given.len().div_ceil(2).max(2).min(self.given.len().max(1))
    }

    /// The notice for a header in which another word is taken for a column.
    pub(super) fn guess(&self, order: &Order, header: &[String]) -> Option<String> {
        let mut words = order.places.iter().enumerate().filter_map(|(nth, place)| Some((nth, &header[(*place)?])));
        let (nth, word) = words.find(|(nth, word)| !letters(word).eq(self.plain[*nth].chars()))?;
        Some(format!(
            "the line `{}` is taken as a header, and its field `{}` is mapped to the column `{}`: if that is \
             wrong, change --columns",
            excerpt(&header.join(",")),
            excerpt(word),
            visible(&self.given[nth])
        ))
    }

    /// The notice for a row that would be a header without its numbers.
    pub(super) fn resemblance(&self, row: &[String]) -> Option<String> {
        let is_name = |value: &&String| {
            let Some(first) = letters(value).next() else { return false };
            self.plain.iter().any(|name| name.starts_with(first) && letters(value).eq(name.chars()))
        };
        let others_max = row.len().checked_sub(self.names_min())?;
        row.iter().filter(|value| !is_name(value)).nth(others_max).is_none().then(|| {
            format!(
                "the line `{}` is taken as a row: if it is a header, list all its column names in --columns",
                excerpt(&row.join(","))
            )
        })
    }

    /// Says which column a header lacks, if it has another name that may stand for it.
    pub(super) fn doubt(&self, order: &Order) -> Option<String> {
        let missing = &self.given[order.places.iter().position(Option::is_none)?];
        let has_others = order.places.iter().flatten().count() < order.width;
        has_others.then(|| {
            format!("the header has no `{}`, so this column is null in the rows below that header", visible(missing))
        })
    }

    pub(super) fn row(&self, order: &Order, mut line: Vec<String>) -> Result<Value, String> {
        if !(width(&line)..=line.len()).contains(&order.width) {
            let whose = if order.width == self.given.len() { "table" } else { "header" };
            return Err(format!("a line has {} values, but the {whose} has {} columns", line.len(), order.width));
        }
        let values =
            order.places.iter().map(|place| place.map(|place| std::mem::take(&mut line[place])).unwrap_or_default());
        Ok(self.given.iter().zip(values).filter(|(_, value)| !value.is_empty()).collect())
    }
}
