//! What the members of some records have been, in bounded memory.
//!
//! Holds: if a value has not been noted, or was forgotten, an object around it [says so](Objects::has_more).

use std::collections::BTreeMap;

use crate::schema::naming::folded;
use crate::schema::widen::Numbers;
use crate::schema::{Column, ColumnType};
use crate::value::{Json, Members};

/// Values that are nested deeper become JSON in a text.
const DEPTH_MAX: usize = 8;
/// Most bytes of the name of a member that gets a column.
const NAME_BYTES_MAX: usize = 255;
/// Most names of one level that differ only in case.
const SPELLINGS_MAX: usize = 8;
/// Most names that are noted, at all levels together.
pub(super) const NAMES_MAX: usize = 16_000;

/// The values of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    pub(super) has_booleans: bool,
    /// Strings, or other values that only a text holds.
    pub(super) has_texts: bool,
    pub(super) numbers: Option<Numbers>,
    /// The elements of its arrays.
    pub(super) elements: Option<Box<Seen>>,
    pub(super) objects: Option<Box<Objects>>,
    /// The type that the schemas of the records give it.
    pub(super) declared: Option<Box<ColumnType>>,
}

/// The objects of one level.
#[derive(Clone, Debug, Default)]
pub(super) struct Objects {
    pub(super) count: u64,
    /// By the name in lower case.
    pub(super) names: BTreeMap<String, Spellings>,
    /// Whether they had members that `names` does not describe.
    pub(super) has_more: bool,
    /// Whether they had so many names that rare ones were forgotten.
    pub(super) was_flooded: bool,
}

/// The members of one level whose names differ only in case.
#[derive(Clone, Debug, Default)]
pub(super) struct Spellings {
    pub(super) members: Vec<(String, Seen)>,
    /// How many objects have one of them.
    pub(super) count: u64,
    /// Whether an object has two of them. Otherwise they are one member that producers spell differently.
    pub(super) are_distinct: bool,
    /// The number of the last object that had one, and its place in `members`.
    last: (u64, usize),
}

impl Seen {
    /// How many of boolean, text, number, array and object the values have been.
    pub(super) fn kinds(&self) -> usize {
        let nested = [self.elements.is_some(), self.objects.is_some()];
        [self.has_booleans, self.has_texts, self.numbers.is_some()].into_iter().chain(nested).filter(|is| *is).count()
    }

    /// The names at all levels within the values.
    pub(super) fn name_count(&self) -> usize {
        self.elements.as_deref().map_or(0, Seen::name_count) + self.objects.as_deref().map_or(0, Objects::name_count)
    }

    fn add(&mut self, value: Json<'_>, depth: usize, name_count: &mut usize) {
        if let Some(numbers) = value.number().and_then(Numbers::of) {
            self.numbers = Some(self.numbers.map_or(numbers, |known| known.and(numbers)));
        } else if value.boolean().is_some() {
            self.has_booleans = true;
        } else if depth < DEPTH_MAX
            && let Some(elements) = value.elements()
        {
            let seen = self.elements.get_or_insert_default();
            elements.into_iter().for_each(|element| seen.add(element, depth + 1, name_count));
        } else if depth < DEPTH_MAX
            && let Some(members) = value.written_members()
        {
            self.objects.get_or_insert_default().add(members, depth, name_count);
        } else {
            self.has_texts |= !value.is_null();
        }
    }

    fn declare(&mut self, kind: &ColumnType) {
        self.declared = Some(self.declared.as_deref().unwrap_or(&ColumnType::Void).redeclared(kind).into());
    }

    fn merge(&mut self, other: &Seen) {
        other.declared.iter().for_each(|kind| self.declare(kind));
        self.has_booleans |= other.has_booleans;
        self.has_texts |= other.has_texts;
        self.numbers = self.numbers.into_iter().chain(other.numbers).reduce(Numbers::and);
        if let Some(elements) = &other.elements {
            self.elements.get_or_insert_default().merge(elements);
        }
        if let Some(objects) = &other.objects {
            self.objects.get_or_insert_default().merge(objects);
        }
    }

    fn forget(&mut self, count_max: u64, width_min: usize) {
        self.elements.iter_mut().for_each(|elements| elements.forget(count_max, width_min));
        self.objects.iter_mut().for_each(|objects| objects.forget(count_max, width_min));
    }
}

impl Objects {
    /// Notes one object. `name_count` counts the names at all levels.
    pub(super) fn add(&mut self, Members(members): Members<'_>, depth: usize, name_count: &mut usize) {
        self.count += 1;
        for (name, value) in members {
            let key = folded(&name);
            let is_usable = || name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control);
            let spellings = match self.names.get_mut(&*key) {
                Some(known) => Some(known),
                None if *name_count < NAMES_MAX && is_usable() => Some(self.names.entry(key.into_owned()).or_default()),
                None => None,
            };
            match spellings.and_then(|spellings| spellings.note(&name, self.count, name_count)) {
                Some(seen) => seen.add(value, depth + 1, name_count),
                None => self.has_more = true,
            }
        }
    }

    /// Notes the types that a schema gives to members.
    pub(super) fn declare(&mut self, columns: &[&Column], name_count: &mut usize) {
        let nulls = columns.iter().map(|column| (column.name.as_str().into(), Json::NULL));
        self.add(Members(nulls.collect()), 0, name_count);
        for column in columns {
            let members = self.names.get_mut(&*folded(&column.name)).into_iter().flat_map(|all| &mut all.members);
            members.filter(|(name, _)| *name == column.name).for_each(|(_, seen)| seen.declare(&column.kind));
        }
    }

    pub(super) fn name_count(&self) -> usize {
        self.names.values().map(Spellings::name_count).sum()
    }

    /// Forgets the names that at most `count_max` objects have, at the levels with at least `width_min` names.
    pub(super) fn forget(&mut self, count_max: u64, width_min: usize) {
        let width = self.names.len();
        self.names.retain(|_, spellings| width < width_min || spellings.count > count_max);
        self.was_flooded |= self.names.len() < width;
        self.has_more |= self.was_flooded;
        let members = self.names.values_mut().flat_map(|spellings| &mut spellings.members);
        members.for_each(|(_, seen)| seen.forget(count_max, width_min));
    }

    fn merge(&mut self, other: &Objects) {
        self.count += other.count;
        self.has_more |= other.has_more;
        self.was_flooded |= other.was_flooded;
        for (key, others) in &other.names {
            let spellings = self.names.entry(key.clone()).or_default();
            spellings.count += others.count;
            spellings.are_distinct |= others.are_distinct;
            for (name, other) in &others.members {
                match spellings.members.iter_mut().find(|(known, _)| known == name) {
                    Some((_, seen)) => seen.merge(other),
                    None => spellings.members.push((name.clone(), other.clone())),
                }
            }
        }
    }
}

impl Spellings {
    pub(super) fn name_count(&self) -> usize {
        self.members.iter().map(|(_, seen)| 1 + seen.name_count()).sum()
    }

    /// The values under all spellings.
    pub(super) fn merged(&self) -> Seen {
        let mut all = Seen::default();
        self.members.iter().for_each(|(_, seen)| all.merge(seen));
        all
    }

    /// Notes that an object has this spelling. `None` if it is one too many.
    fn note(&mut self, name: &str, object: u64, name_count: &mut usize) -> Option<&mut Seen> {
        let place = self.members.iter().position(|(known, _)| known == name).unwrap_or(self.members.len());
        if place == self.members.len() {
            if place == SPELLINGS_MAX || *name_count >= NAMES_MAX {
                return None;
            }
            *name_count += 1;
            self.members.reserve_exact(1);
            self.members.push((name.to_owned(), Seen::default()));
        }
        let (last_object, last_place) = std::mem::replace(&mut self.last, (object, place));
        self.are_distinct |= last_object == object && last_place != place;
        self.count += u64::from(last_object != object);
        Some(&mut self.members[place].1)
    }
}
