//! Filters: the `WHERE` of a query, evaluated record by record at the node that reads. Pure, and without DataFusion.
//!
//! ```text
//!   "status = 'failed' AND total > 100" ──► parse ──► Condition ──► true, false or unknown, for each record
//! ```
//! Holds: a record passes if a query with the same condition would return it. So a comparison with a member that is missing
//! or does not fit is unknown, and so is its negation. Values are converted by the rules of [`thalweg_formats::Scalar`].

mod condition;
mod effort;
#[cfg(test)]
mod filter_test;
mod like;
mod parse;
mod spaces;

use std::cell::OnceCell;
use std::str::FromStr;

use thalweg_formats::{Picked, Picker, TimeUnit};
use thalweg_types::RecordView;

use condition::{Condition, Constant, Operand, Row};
pub use effort::BoundedDialect;
pub use parse::FilterError;
pub use spaces::with_plain_spaces;

/// A condition that records have to meet.
#[derive(Clone, Debug)]
pub struct Filter {
    text: String,
    condition: Condition,
    /// The members that the condition names, at the top of a record.
    picker: Picker,
    fields: Vec<String>,
    time_unit: Option<TimeUnit>,
    is_untyped: bool,
}

impl FromStr for Filter {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Filter, FilterError> {
        let text = thalweg_types::trim_invisible(text);
        let (condition, names) = parse::parse(text)?;
        Ok(Filter {
            is_untyped: false,
            text: text.to_owned(),
            condition,
            fields: names.clone(),
            time_unit: None,
            picker: Picker::new(names),
        })
    }
}

impl Filter {
    /// The filter of a setting, in which an empty text stands for none.
    pub fn optional(text: &str) -> Result<Option<Filter>, FilterError> {
        (!text.is_empty()).then(|| text.parse()).transpose()
    }

    /// The text from which it was parsed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Sets the unit of the numbers that the condition compares with times.
    #[must_use]
    pub fn with_time_unit(self, time_unit: Option<TimeUnit>) -> Filter {
        Filter { time_unit, ..self }
    }

    /// Whether [`Filter::passes_unless_ambiguous`] takes a value of another type for one that does not match.
    #[must_use]
    pub fn untyped(self, is_untyped: bool) -> Filter {
        Filter { is_untyped, ..self }
    }

    /// Reads a string constant that contains a date and a time of day as a timestamp. A query does so for a timestamp column.
    #[must_use]
    pub fn with_inferred_timestamps(mut self) -> Filter {
        self.condition.visit(&mut |_, constant| {
            if let Constant::Text(text) = constant
                && text.contains(':')
                && let Ok(micros) = parse::micros(text)
            {
                *constant = Constant::Time(micros, None);
            }
        });
        self
    }

    /// The string constants with which the condition compares this field.
    pub fn strings_of(&self, field: &str) -> Vec<String> {
        let mut strings = Vec::new();
        self.condition.clone().visit(&mut |operand, constant| {
            if let (Operand::Member(place, _), Constant::Text(text)) = (operand, constant)
                && self.fields[*place].eq_ignore_ascii_case(field)
            {
                strings.push(text.clone());
            }
        });
        strings
    }

    /// The top-level fields that the condition reads.
    pub fn fields(&self) -> &[String] {
        &self.fields
    }

    /// Whether a record passes whose fields are in the JSON object `row`. `None` if that may depend on an unknown field,
    /// or on a value that is [incomparable](Filter::why_incomparable).
    pub fn decide(&self, record: RecordView<'_>, row: &[u8], is_unknown: impl Fn(&str) -> bool) -> Option<bool> {
        let mut values = Picked::default();
        self.picker.pick(row, &mut values).ok()?;
        self.decide_row(&Row { record, member: &|place| values.get(place), time_unit: self.time_unit }, is_unknown)
    }

    /// Why the condition has no result for `row` although all fields are known. The text follows the name of the setting.
    pub fn why_incomparable(&self, record: RecordView<'_>, row: &[u8]) -> String {
        let mut values = Picked::default();
        let reason = self.picker.pick(row, &mut values).ok().and_then(|_| {
            let row = Row { record, member: &|place| values.get(place), time_unit: self.time_unit };
            self.condition.why_incomparable(&row, &self.fields)
        });
        reason.unwrap_or_else(|| "cannot compare a value of the record: change the condition".to_owned())
    }

    fn decide_row(&self, row: &Row<'_, '_>, is_unknown: impl Fn(&str) -> bool) -> Option<bool> {
        let is_true = |assumed| self.condition.has_value(true, row, &|place| is_unknown(&self.fields[place]), assumed);
        let at_best = is_true(true);
        (at_best == is_true(false)).then_some(at_best)
    }

    /// As [`Filter::passes`] for a record that is one JSON object, but `None` if the result may depend on a value that is
    /// [incomparable](Filter::why_incomparable). `""`, `0` and `false` only fail to match.
    pub fn passes_unless_ambiguous(&self, record: RecordView<'_>) -> Option<bool> {
        let mut values = Picked::default();
        if self.picker.pick(record.data, &mut values).is_err() {
            return Some(self.passes(record));
        }
        let row = Row { record, member: &|place| values.get(place), time_unit: self.time_unit };
        match self.condition.holds(&row) {
            None if self.condition.has_incomparable(&row, self.is_untyped) => self.decide_row(&row, |_| false),
            holds => Some(holds == Some(true)),
        }
    }

    /// Whether the condition is true. A record with several JSON objects passes if one of them does.
    pub fn passes(&self, record: RecordView<'_>) -> bool {
        // The data is parsed only if key and time do not decide.
        let picked = OnceCell::new();
        let pick = || {
            let mut values = Picked::default();
            let rows = self.picker.pick(record.data, &mut values).unwrap_or(1);
            (values, rows)
        };
        let holds = |row: usize| {
            let member = |place: usize| picked.get_or_init(pick).0.get(row * self.fields.len() + place);
            self.condition.holds(&Row { record, member: &member, time_unit: self.time_unit }) == Some(true)
        };
        holds(0) || (1..picked.get().map_or(1, |(_, rows)| *rows)).any(holds)
    }
}
