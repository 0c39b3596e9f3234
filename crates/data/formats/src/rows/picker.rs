//! Takes some members out of records of JSON, and only skims the others.
//!
//! Holds: deliveries, queries and filters all find their members here. A member of exactly the wanted name comes before
//! a similar one. The value of a column does not depend on which others are wanted.

mod flat;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::unmapped::Paths;
use super::{Matching, Unfit};
use crate::schema::{Column, ColumnType, REST, member_names};
use crate::value::{Json, Name};

/// Finds the members for some columns.
#[derive(Clone, Debug, Default)]
pub struct Picker {
    matching: Matching,
    /// By the [key](Matching::key) of their members.
    targets: BTreeMap<String, Vec<Target>>,
    /// The number of values in a row.
    width: usize,
    /// The place of the column for the members that fill no other one.
    rest: Option<usize>,
    reports: Reports,
    /// The fields that are never reported.
    ignored: Vec<Ignored>,
}

/// The name of a field that is never reported.
#[derive(Clone, Debug)]
enum Ignored {
    Exact(String),
    /// In lower case.
    AnyCase(String),
}

/// Which fields a picker reports as [unmapped](Picked::unmapped).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reports {
    #[default]
    Nothing,
    /// The fields that are stored nowhere.
    Dropped,
    /// Also the fields in `_rest`.
    DroppedAndRest,
}

/// A column.
#[derive(Clone, Debug)]
struct Target {
    member: String,
    /// Its place in a row; `None` if it is not wanted.
    place: Option<usize>,
    /// False if another spelling of its member has a column too.
    takes_similar: bool,
}

/// Values of JSON, row after row, in one buffer.
#[derive(Debug, Default)]
pub struct Picked {
    text: String,
    /// Where each value is in `text`. An empty range stands for null.
    spans: Vec<Range<usize>>,
    unmapped: Paths,
}

impl Picked {
    /// The value at a place; null after the last one.
    pub fn get(&self, place: usize) -> Json<'_> {
        match self.spans.get(place) {
            Some(span) if span.start < span.end => Json(&self.text[span.clone()]),
            _ => Json::NULL,
        }
    }

    /// Appends a value of a record that is not JSON.
    pub fn push(&mut self, value: &Value) {
        self.spans.push(0..0);
        self.set(self.spans.len() - 1, Json(&serde_json::to_string(value).expect("a value is JSON")));
    }

    /// Appends nulls, or removes values, until there are so many.
    pub fn resize(&mut self, count: usize) {
        self.spans.resize(count, 0..0);
    }

    /// Removes all values, and keeps the memory.
    pub fn clear(&mut self) {
        self.text.clear();
        self.spans.clear();
        self.unmapped.clear();
    }

    /// The fields that have filled no column of a table since the last [`clear`](Self::clear), except null ones.
    pub fn unmapped(&self) -> impl Iterator<Item = &str> {
        self.unmapped.iter()
    }

    fn set(&mut self, place: usize, value: Json<'_>) {
        let start = self.text.len();
        self.text.push_str(value.as_written());
        self.spans[place] = start..self.text.len();
    }
}

impl Picker {
    /// A picker for the members of these names.
    pub fn new(names: Vec<String>) -> Picker {
        let mut picker = Picker { width: names.len(), ..Picker::default() };
        for (place, member) in names.into_iter().enumerate() {
            picker.add(Target { member, place: Some(place), takes_similar: true });
        }
        picker
    }

    /// A picker for the `wanted` ones among `all` columns of a level. The column `_rest` gets the members without one.
    pub fn of_columns(all: &[Column], wanted: &[Column]) -> Picker {
        let places: BTreeMap<&str, usize> = wanted.iter().map(|column| column.name.as_str()).zip(0..).collect();
        let mut picker = Picker { width: wanted.len(), ..Picker::default() };
        for (column, member) in all.iter().zip(member_names(all)) {
            let place = places.get(column.name.as_str()).copied();
            if column.name == REST && column.kind == ColumnType::String {
                picker.rest = place;
            } else {
                picker.add(Target { member: member.to_owned(), place, takes_similar: true });
            }
        }
        if picker.rest.is_none() {
            picker.targets.retain(|_, targets| targets.iter().any(|target| target.place.is_some()));
        }
        picker.with_distinct_spellings()
    }

    /// A picker for the columns that the settings of a delivery give.
    pub(super) fn of_given(columns: &[Column], matching: &Matching) -> Picker {
        let mut picker =
            Picker { matching: matching.clone(), width: columns.len(), reports: Reports::Dropped, ..Picker::default() };
        for (place, member) in member_names(columns).into_iter().enumerate() {
            let member = matching.mapped(&columns[place].name).unwrap_or(member).to_owned();
            picker.add(Target { member, place: Some(place), takes_similar: true });
        }
        picker.with_distinct_spellings()
    }

    /// Does not report these fields as [unmapped](Picked::unmapped).
    #[must_use]
    pub fn ignoring(self, fields: &[String]) -> Picker {
        self.ignoring_within("", fields)
    }

    /// The same for the struct whose fields have paths with this prefix.
    pub(super) fn ignoring_within(self, prefix: &str, paths: &[String]) -> Picker {
        let is_outer = |path: &String| prefix.strip_prefix(path.as_str()).is_some_and(|rest| rest.starts_with('.'));
        let reports = if paths.iter().any(is_outer) { Reports::Nothing } else { self.reports };
        let ignored =
            paths.iter().filter_map(|path| path.strip_prefix(prefix)).map(str::to_owned).map(Ignored::Exact).collect();
        Picker { reports, ignored, ..self }
    }

    /// Does not report the fields that a condition reads. A condition finds them in any case.
    #[must_use]
    pub fn ignoring_in_any_case(mut self, fields: &[String]) -> Picker {
        self.ignored.extend(fields.iter().map(|field| Ignored::AnyCase(field.to_lowercase())));
        self
    }

    /// Also reports the fields in `_rest`, for a table whose owner did not ask for that column.
    pub(super) fn reporting_rest(self) -> Picker {
        Picker { reports: Reports::DroppedAndRest, ..self }
    }

    fn add(&mut self, target: Target) {
        self.targets.entry(self.matching.key(&target.member).into_owned()).or_default().push(target);
    }

    fn with_distinct_spellings(mut self) -> Picker {
        for targets in self.targets.values_mut() {
            let is_one_member = targets.iter().all(|target| target.member == targets[0].member);
            targets.iter_mut().for_each(|target| target.takes_similar = is_one_member);
        }
        self
    }

    /// Appends a value for each column and each object of the record, and returns the number of objects. A member that is
    /// missing gives null. After an error, `values` are as before.
    pub fn pick(&self, record: &[u8], values: &mut Picked) -> Result<usize, Unfit> {
        let before = values.spans.len();
        let mut reader = serde_json::Deserializer::from_slice(record);
        let mut rows = 0;
        loop {
            if self.pick_row(&mut reader, values, &|_, _| true).is_err() {
                values.resize(before);
                return Err(Unfit::of_record(record));
            }
            rows += 1;
            if reader.end().is_ok() {
                return Ok(rows);
            }
        }
    }

    /// Appends the values of the next object. A column gets only a value that it `holds`. Returns whether each member is
    /// in a column, be it `_rest`.
    pub(super) fn pick_row<'t, D: Deserializer<'t>>(
        &self,
        reader: D,
        values: &mut Picked,
        holds: &dyn Fn(usize, Json<'_>) -> bool,
    ) -> Result<bool, D::Error> {
        let start = values.spans.len();
        values.resize(start + self.width);
        reader.deserialize_map(Row { picker: self, values, start, holds, rest: String::new(), is_complete: true })
    }

    pub(super) fn has_rest(&self) -> bool {
        self.rest.is_some()
    }
}

/// Fills the values of one object.
struct Row<'r> {
    picker: &'r Picker,
    values: &'r mut Picked,
    /// The place of its first value.
    start: usize,
    holds: &'r dyn Fn(usize, Json<'_>) -> bool,
    /// The object for `_rest`, without its closing brace.
    rest: String,
    is_complete: bool,
}

impl Row<'_> {
    /// Returns whether the column takes the value.
    fn fill(&mut self, target: &Target, value: Json<'_>) -> bool {
        let Some(place) = target.place else { return true };
        let holds = (self.holds)(place, value);
        self.values.set(self.start + place, if holds { value } else { Json::NULL });
        holds
    }

    fn takes_similar(&self, target: &Target, name: &str) -> bool {
        let is_free = target.place.is_none_or(|place| self.values.get(self.start + place).is_null());
        target.takes_similar && is_free && self.picker.matching.is_similar(name, &target.member)
    }

    fn leave_over(&mut self, name: &str, value: Json<'_>) {
        if self.picker.has_rest() && !value.is_null() {
            let before = if self.rest.is_empty() { "{" } else { "," };
            self.rest.extend([before, &Value::from(name).to_string(), ":", value.as_written()]);
            // An empty list has no data, and no column until its elements show a type.
            if self.picker.reports == Reports::DroppedAndRest && value.as_written() != "[]" {
                self.report(name);
            }
        } else if !value.is_null() {
            self.drop_field(name);
        }
    }

    fn drop_field(&mut self, name: &str) {
        self.is_complete = false;
        self.report(name);
    }

    fn report(&mut self, name: &str) {
        let matches = |ignored: &Ignored| match ignored {
            Ignored::Exact(field) => field == name,
            Ignored::AnyCase(field) => field == name || *field == name.to_lowercase(),
        };
        if self.picker.reports != Reports::Nothing && !self.picker.ignored.iter().any(matches) {
            self.values.unmapped.push("", name);
        }
    }
}

impl<'t> Visitor<'t> for Row<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut members: A) -> Result<bool, A::Error> {
        let picker = self.picker;
        // The members that wait until those of exact names have their columns.
        let mut waiting = BTreeMap::new();
        while let Some(Name(name)) = members.next_key()? {
            let targets = picker.targets.get(&*picker.matching.key(&name)).map_or(&[][..], Vec::as_slice);
            if targets.is_empty() && !picker.has_rest() {
                if members.next_value::<Option<IgnoredAny>>()?.is_some() {
                    self.drop_field(&name);
                }
                continue;
            }
            let value = members.next_value()?;
            let mut is_taken = false;
            for target in targets.iter().filter(|target| target.member == name) {
                is_taken |= self.fill(target, value);
            }
            if !is_taken || targets.len() > 1 {
                waiting.insert(name, (value, targets, is_taken));
            }
        }
        for (name, (value, targets, mut is_taken)) in waiting {
            for target in targets.iter().filter(|target| target.member != name) {
                is_taken |= self.takes_similar(target, &name) && self.fill(target, value);
            }
            if !is_taken {
                self.leave_over(&name, value);
            }
        }
        if let Some(place) = picker.rest.filter(|_| !self.rest.is_empty()) {
            self.values.set(self.start + place, Json(&(self.rest + "}")));
        }
        Ok(self.is_complete)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn picked(record: &str) -> Result<Vec<Value>, String> {
        let mut values = Picked::default();
        let picker = Picker::new(vec!["id".to_owned(), "userName".to_owned()]);
        let rows = picker.pick(record.as_bytes(), &mut values);
        assert_eq!(values.spans.len(), 2 * rows.clone().unwrap_or(0));
        let value = |place| serde_json::from_str(values.get(place).as_written()).unwrap();
        rows.map(|rows| (0..2 * rows).map(value).collect()).map_err(|unfit| unfit.to_string())
    }

    #[test]
    fn a_member_of_the_same_case_comes_first() {
        assert_eq!(picked(r#"{"ID": 1, "x": {"id": 3}, "id": 2, "username": "a"}"#).unwrap(), [json!(2), json!("a")]);
        assert_eq!(picked(r#"{"\u0069d": 2, "ID": 1}"#).unwrap(), [json!(2), json!(null)]);
    }

    #[test]
    fn each_object_of_a_record_is_a_row_unless_one_is_broken() {
        assert_eq!(picked("{\"id\": 1}\n{\"id\": 2}\n").unwrap(), [json!(1), json!(null), json!(2), json!(null)]);
        assert!(picked("\0\0\0\0\x01\x02").unwrap_err().contains("--registry"));
        assert!(picked("\u{feff}{}").unwrap_err().contains("byte order mark"));
        assert!(picked(r#"{"id": 1} {"id""#).unwrap_err().starts_with("the record is not JSON"));
        assert!(picked("{}\n\u{feff}{}").unwrap_err().contains("line 2 has a byte order mark"));
        for text in ["2,é", "\"a\",1", "404 not found"] {
            assert!(picked(text).unwrap_err().starts_with("the record is not JSON"), "{text}");
        }
        assert!(picked("[1]").unwrap_err().contains("is an array"));
        assert!(picked(" ").unwrap_err().contains("is empty"));
    }
}
