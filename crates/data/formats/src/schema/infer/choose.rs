//! Chooses the columns for what was seen, beginning with those that there are.
//!
//! Holds: a column keeps its name and its place, and an array or a struct stays one. A level gets the column `_rest` if
//! one of its members may have no column that holds it. The result is within the bounds of a schema.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::seen::{Objects, Seen, Spellings};
use super::{ColumnPath, KeptColumns, permanent};
use crate::schema::naming::{REST, TABLE_NAMES, column_name, folded, is_numbered, member_names};
use crate::schema::widen::Numbers;
use crate::schema::{COLUMNS_MAX, Column, ColumnType, RecordColumn};

/// Most bytes of the names of all columns.
const NAMES_BYTES_MAX: usize = 48 * 1024;
/// A level that would make more columns is crowded: its names may be data, such as ids. Only common ones get columns.
const CROWDED_COLUMNS: usize = 1_000;
/// For how many columns a member counts at most, so that one with many names does not make its own level crowded.
const MEMBER_WEIGHT_MAX: usize = 10;
/// A name is common if one in so many objects has it.
const COMMON_ONE_IN: u64 = 100;

/// What columns are chosen for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose<'p> {
    /// A table of SQL. A member that was only null is a string, because that takes the values outside the sample.
    Query,
    /// Files that also have these columns. A member that was only null has no column yet, because a type would stay.
    Files(&'p [RecordColumn]),
    /// A table with all record columns, whose types never change.
    Table { is_inferred: bool },
}

/// A member, or all spellings of one.
struct Candidate<'s> {
    name: &'s str,
    seen: Seen,
    /// How many objects have it.
    count: u64,
    /// The place of its column, if it has one.
    place: Option<usize>,
}

struct Chooser<'p> {
    purpose: Purpose<'p>,
    /// How many columns may be added. The `_rest` of each level is deducted in advance.
    free_columns: usize,
    free_bytes: usize,
    /// The column that is being widened.
    path: ColumnPath,
    large_integers: BTreeSet<ColumnPath>,
}

/// The kept columns, widened for these records.
pub(super) fn widened(kept: KeptColumns, records: &Objects, purpose: Purpose<'_>) -> KeptColumns {
    let KeptColumns { mut columns, large_integers } = kept;
    let mut chooser =
        Chooser { purpose, free_columns: COLUMNS_MAX, free_bytes: NAMES_BYTES_MAX, path: Vec::new(), large_integers };
    chooser.deduct(&columns);
    chooser.widen_level(&mut columns, records);
    KeptColumns { columns, large_integers: chooser.large_integers }
}

/// The column for the members that no other one holds.
pub(super) fn rest() -> Column {
    Column { name: REST.to_owned(), kind: ColumnType::String }
}

impl Chooser<'_> {
    fn deduct(&mut self, level: &[Column]) {
        self.free_columns = self.free_columns.saturating_sub(1);
        for column in level.iter().filter(|column| column.name != REST) {
            self.free_columns = self.free_columns.saturating_sub(1);
            self.free_bytes = self.free_bytes.saturating_sub(column.name.len());
            column.kind.members().into_iter().for_each(|inner| self.deduct(inner));
        }
    }

    /// Deducts one column with a name of this length, unless that exceeds the bounds.
    fn try_deduct(&mut self, name_bytes: usize) -> bool {
        let is_free = self.free_columns > 0 && self.free_bytes >= name_bytes;
        if is_free {
            self.free_columns -= 1;
            self.free_bytes -= name_bytes;
        }
        is_free
    }

    /// Returns whether the columns hold all members without `_rest`.
    fn widen_level(&mut self, columns: &mut Vec<Column>, objects: &Objects) -> bool {
        let mut candidates = candidates(columns, objects);
        candidates.retain(|candidate| {
            self.purpose == Purpose::Query || candidate.seen.kinds() > 0 || candidate.seen.declared.is_some()
        });
        let mut holds_all = self.add_columns(columns, &mut candidates, objects) && !objects.has_more;
        // If the bounds are reached, the largest members go without columns.
        candidates.sort_by_cached_key(|candidate| candidate.seen.name_count());
        for Candidate { name, seen, place, .. } in &candidates {
            let Some(place) = *place else { continue };
            self.path.push(place);
            holds_all &= match &seen.declared {
                Some(declared) => self.declare(&mut columns[place].kind, declared),
                None => self.widen(name, &mut columns[place].kind, seen),
            };
            self.path.pop();
        }
        // Parquet has no group without a column.
        let needs_any = columns.is_empty() && objects.count > 0 && self.purpose != Purpose::Query;
        if (needs_any || !holds_all) && !columns.iter().any(|column| column.name == REST) {
            columns.push(rest());
        }
        holds_all
    }

    /// Adds columns without a type, in the order of their names. Returns whether each candidate has one then.
    fn add_columns(&mut self, columns: &mut Vec<Column>, candidates: &mut [Candidate<'_>], objects: &Objects) -> bool {
        let mut new: Vec<_> = candidates.iter_mut().filter(|candidate| candidate.place.is_none()).collect();
        let weight: usize = new.iter().map(|new| MEMBER_WEIGHT_MAX.min(1 + new.seen.name_count())).sum();
        let is_one_wide_object = objects.count == 1 && columns.is_empty() && weight < self.free_columns;
        let is_crowded = objects.was_flooded || (columns.len() + weight > CROWDED_COLUMNS && !is_one_wide_object);
        let count_min = if is_crowded { objects.count.div_ceil(COMMON_ONE_IN).max(2) } else { 1 };
        // Among spellings, that in lower case comes first and keeps its name, because SQL reads names in lower case.
        new.sort_by_cached_key(|new| (Reverse(new.count), folded(new.name), Reverse(new.name)));
        let wanted = columns.len() + new.len();
        let taken: BTreeSet<_> = columns.iter().map(|column| folded(&column.name).into_owned()).collect();
        let mut added = BTreeMap::new();
        for candidate in new.into_iter().filter(|candidate| candidate.count >= count_min) {
            let is_taken = |name: &str| taken.contains(name) || added.contains_key(name) || self.is_reserved(name);
            let name = column_name(candidate.name, is_taken);
            // The member `E__2` may find its name taken by the column of `E`. A further number would not tell it.
            let is_clear = name == candidate.name || !is_numbered(candidate.name);
            if is_clear && self.try_deduct(name.len()) {
                added.insert(folded(&name).into_owned(), (name, candidate));
            }
        }
        let mut members: Vec<String> = member_names(columns).into_iter().map(str::to_owned).collect();
        for (name, candidate) in added.into_values() {
            candidate.place = Some(columns.len());
            members.push(candidate.name.to_owned());
            columns.push(Column { name, kind: ColumnType::Void });
        }
        // The column of a member that is itself called `E__2` may be taken for that of `E`.
        columns.len() == wanted && member_names(columns) == members
    }

    fn is_reserved(&self, name: &str) -> bool {
        self.path.is_empty()
            && match self.purpose {
                Purpose::Query => TABLE_NAMES.contains(&name),
                Purpose::Files(columns) => columns.iter().any(|column| column.name() == name),
                Purpose::Table { .. } => RecordColumn::named(name).is_some(),
            }
    }

    /// Applies a declared type within the bounds. Returns whether the level can do without `_rest`. Files cannot, because
    /// they accept every record, also one with a timestamp of `infinity`.
    fn declare(&mut self, kind: &mut ColumnType, declared: &ColumnType) -> bool {
        let wider = kind.redeclared(declared);
        let (columns_before, bytes_before) = inner_size(kind);
        let (columns, bytes) = inner_size(&wider);
        let free_columns = (self.free_columns + columns_before).checked_sub(columns);
        match free_columns.zip((self.free_bytes + bytes_before).checked_sub(bytes)) {
            Some(free) => {
                (self.free_columns, self.free_bytes) = free;
                *kind = wider;
            }
            None if *kind == ColumnType::Void => *kind = ColumnType::String,
            None => {}
        }
        // Values of declared fields are not examined, so a later fraction must not turn this column into a double.
        if *kind == ColumnType::BigInt {
            self.large_integers.insert(self.path.clone());
        }
        !matches!(self.purpose, Purpose::Files(_))
    }

    /// Returns whether the type then holds all values.
    fn widen(&mut self, name: &str, kind: &mut ColumnType, seen: &Seen) -> bool {
        let is_uniform = seen.kinds() == 1;
        match kind {
            ColumnType::Void => *kind = self.first_type(name, seen),
            _ if seen.kinds() == 0 => {}
            ColumnType::Array(element) => {
                return seen.elements.as_ref().is_some_and(|elements| self.widen(name, element, elements))
                    && is_uniform;
            }
            ColumnType::Struct(columns) => {
                let Some(objects) = &seen.objects else { return false };
                self.widen_level(columns, objects);
                return is_uniform;
            }
            ColumnType::Boolean if is_uniform && seen.has_booleans => {}
            // These were declared, and are never inferred.
            ColumnType::Binary | ColumnType::Date | ColumnType::Timestamp | ColumnType::Map(..) => {
                return !matches!(self.purpose, Purpose::Files(_));
            }
            ColumnType::String => {}
            _ if self.purpose == (Purpose::Table { is_inferred: false }) => {}
            _ if self.purpose == (Purpose::Table { is_inferred: true }) => {
                return is_uniform && seen.numbers.is_some_and(|numbers| numbers.fit(kind));
            }
            _ => match (Numbers::of_type(kind), seen.numbers) {
                (Some(known), Some(numbers)) if is_uniform => *kind = self.number_type(known.and(numbers)),
                _ => *kind = ColumnType::String,
            },
        }
        true
    }

    fn first_type(&mut self, name: &str, seen: &Seen) -> ColumnType {
        match (seen.kinds(), seen) {
            (0, _) if self.purpose != Purpose::Query => ColumnType::Void,
            (1, Seen { has_booleans: true, .. }) => ColumnType::Boolean,
            (1, Seen { numbers: Some(numbers), .. }) => match self.purpose {
                Purpose::Table { .. } => permanent::number_type(name, *numbers),
                Purpose::Query | Purpose::Files(_) => self.number_type(*numbers),
            },
            (1, Seen { elements: Some(elements), .. }) => ColumnType::Array(self.first_type(name, elements).into()),
            (1, Seen { objects: Some(objects), .. }) if self.try_deduct(0) => {
                let mut columns = Vec::new();
                let holds_all = self.widen_level(&mut columns, objects);
                let is_useless = columns.is_empty() || (!holds_all && columns == [rest()]);
                if is_useless { ColumnType::String } else { ColumnType::Struct(columns) }
            }
            _ => ColumnType::String,
        }
    }

    fn number_type(&mut self, mut numbers: Numbers) -> ColumnType {
        numbers.are_doubles &= !self.large_integers.contains(&self.path);
        let kind = numbers.narrowest_type();
        if kind == ColumnType::BigInt && !numbers.are_doubles {
            self.large_integers.insert(self.path.clone());
        }
        kind
    }
}

/// The number of columns within a type, counting a `_rest` for each level, and the bytes of their names.
fn inner_size(kind: &ColumnType) -> (usize, usize) {
    let Some(level) = kind.members() else { return (0, 0) };
    level.iter().fold((1, 0), |(columns, bytes), column| {
        let (inner_columns, inner_bytes) = inner_size(&column.kind);
        (columns + 1 + inner_columns, bytes + column.name.len() + inner_bytes)
    })
}

/// The members of a level, each with the column that a [`Picker`](crate::Picker) would fill with it.
fn candidates<'s>(columns: &[Column], objects: &'s Objects) -> Vec<Candidate<'s>> {
    let members = member_names(columns);
    let mut places: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for place in (0..columns.len()).filter(|place| columns[*place].name != REST) {
        places.entry(folded(members[place])).or_default().push(place);
    }
    let of_name = |(key, spellings): (&String, &'s Spellings)| {
        let places = places.get(key.as_str()).map_or(&[][..], Vec::as_slice);
        let count = spellings.count;
        if !spellings.are_distinct && places.len() <= 1 {
            let name = &spellings.members[0].0;
            return vec![Candidate { name, seen: spellings.merged(), count, place: places.first().copied() }];
        }
        let of_spelling = |(name, seen): &'s (String, Seen)| {
            let place = places.iter().copied().find(|place| members[*place] == name);
            Candidate { name, seen: seen.clone(), count, place }
        };
        spellings.members.iter().map(of_spelling).collect()
    };
    objects.names.iter().flat_map(of_name).collect()
}

/// Those of the columns that the objects may fill.
pub(super) fn filled(columns: &[Column], objects: &Objects) -> Vec<Column> {
    if objects.has_more {
        return columns.to_vec();
    }
    let of_column = |(column, member): (&Column, &str)| {
        let seen = objects.names.get(&*folded(member)).map(Spellings::merged);
        let seen = seen.or_else(|| (column.name == REST).then(Seen::default))?;
        Some(Column { name: column.name.clone(), kind: filled_type(&column.kind, &seen) })
    };
    let filled: Vec<_> = columns.iter().zip(member_names(columns)).filter_map(of_column).collect();
    if filled.is_empty() { vec![rest()] } else { filled }
}

fn filled_type(kind: &ColumnType, seen: &Seen) -> ColumnType {
    match kind {
        ColumnType::Array(element) => {
            ColumnType::Array(filled_type(element, seen.elements.as_deref().unwrap_or(&Seen::default())).into())
        }
        ColumnType::Struct(columns) => {
            ColumnType::Struct(filled(columns, seen.objects.as_deref().unwrap_or(&Objects::default())))
        }
        _ => kind.clone(),
    }
}
