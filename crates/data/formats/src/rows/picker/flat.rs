//! Picks members for a table of a database, where a missing member is not the same as null.

use super::{Picked, Picker, Reports, Target};
use crate::rows::Matching;
use crate::schema::{Column, ColumnType, REST, member_names};
use crate::value::Json;

impl Picker {
    /// A picker for the columns of these names. `_rest` gets the members without a column.
    pub fn of_flat_table<'n>(names: impl Iterator<Item = &'n str>, matching: &Matching) -> Picker {
        let columns: Vec<_> = names.map(|name| Column { name: name.to_owned(), kind: ColumnType::String }).collect();
        let mut picker =
            Picker { matching: matching.clone(), width: columns.len(), reports: Reports::Dropped, ..Picker::default() };
        for (place, member) in member_names(&columns).into_iter().enumerate() {
            match columns[place].name.as_str() {
                REST => picker.rest = Some(place),
                name => {
                    let member = matching.mapped(name).unwrap_or(member).to_owned();
                    picker.add(Target { member, place: Some(place), takes_similar: true });
                }
            }
        }
        picker.with_distinct_spellings()
    }
}

impl Picked {
    /// The value at a place; `None` if the record lacks the member.
    pub fn present(&self, place: usize) -> Option<Json<'_>> {
        self.spans.get(place).filter(|span| span.start < span.end).map(|_| self.get(place))
    }
}
