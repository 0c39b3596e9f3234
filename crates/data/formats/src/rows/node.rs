//! A column with all columns within it.

use serde_json::Deserializer;
use serde_json::de::StrRead;

use super::places::{Levels, Place, Places};
use super::unmapped::Paths;
use super::{Cell, Leaf, Picked, Picker, Scalar, Unfit};
use crate::ParquetOptions;
use crate::schema::{Column, ColumnType, Field, FieldType, Schema};
use crate::value::Json;

/// The columns of a file, or of a struct.
#[derive(Debug)]
pub(crate) struct Columns {
    nodes: Vec<(String, Node)>,
    picker: Picker,
    /// The values of the current object.
    values: Picked,
    origin: Origin,
    /// The names of the columns around these, each followed by a dot.
    path: String,
}

/// One attempt to add a record.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Whether a value that does not fit an inferred column of a table goes to `_rest`.
    pub(super) diverts: bool,
    pub(super) unmapped: Paths,
}

/// Where columns come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Inferred,
    Given,
    Table { is_inferred: bool },
}

/// What is known of a nested column as a whole.
#[derive(Debug)]
struct Whole {
    /// For errors.
    kind: ColumnType,
    is_required: bool,
    /// Whether a value of another shape may go to `_rest`.
    may_divert: bool,
}

/// A column with all columns within it.
#[derive(Debug)]
enum Node {
    Leaf(Leaf),
    Nested(Places, Inner, Whole),
}

/// The columns within a column.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one per column, not per value")]
enum Inner {
    Array(Box<Node>),
    /// The keys and the values.
    Map(Box<[Node; 2]>),
    Struct(Columns),
}

impl Inner {
    fn for_each(&mut self, mut each: impl FnMut(&mut Node)) {
        match self {
            Inner::Array(element) => each(element),
            Inner::Map(pair) => pair.iter_mut().for_each(each),
            Inner::Struct(columns) => columns.nodes.iter_mut().for_each(|(_, column)| each(column)),
        }
    }
}

impl Columns {
    /// The columns of a file that belongs to no table.
    pub(crate) fn of_schema(schema: &Schema, options: &ParquetOptions) -> Columns {
        Columns::new(schema.columns(), if schema.is_inferred { Origin::Inferred } else { Origin::Given }, options, "")
    }

    fn new(columns: &[Column], origin: Origin, options: &ParquetOptions, path: &str) -> Columns {
        let node = |Column { name, kind }: &Column| {
            (name.clone(), Node::new(kind, origin, options, &format!("{path}{name}.")))
        };
        let picker = match origin {
            Origin::Inferred => Picker::of_columns(columns, columns),
            _ => Picker::of_given(columns, &options.matching).ignoring_within(path, &options.ignored_fields),
        };
        let nodes = columns.iter().map(node).collect();
        Columns { nodes, picker, values: Picked::default(), origin, path: path.to_owned() }
    }

    /// The columns of a table, or of the struct at `path`.
    pub(crate) fn of_fields(fields: &[Field], options: &ParquetOptions, path: &str) -> Columns {
        let node = |field: &Field| Node::of_field(field, options, &format!("{path}{}.", field.name));
        let nodes = fields.iter().map(|field| (field.name.clone(), node(field))).collect();
        let picker = Picker::of_flat_table(fields.iter().map(|field| field.name.as_str()), &options.matching);
        let picker = if options.is_inferred { picker.reporting_rest() } else { picker };
        let picker = picker.ignoring_within(path, &options.ignored_fields);
        let origin = Origin::Table { is_inferred: options.is_inferred };
        Columns { nodes, picker, values: Picked::default(), origin, path: path.to_owned() }
    }

    /// See [`Attempt::diverts`].
    pub(super) fn may_divert(&self) -> bool {
        self.origin == Origin::Table { is_inferred: true }
    }

    /// Keeps what the current record has added, or removes it.
    pub(super) fn end_record(&mut self, keeps: bool) {
        self.nodes.iter_mut().for_each(|(_, node)| node.end_record(keeps));
    }

    /// Calls `write` with each column that has values of its own and the places around it, in the order of a file.
    pub(crate) fn write(&mut self, rows: &[Place], write: &mut dyn FnMut(&mut Leaf, &[Place])) {
        self.nodes.iter_mut().for_each(|(_, node)| node.write(rows, write));
    }

    /// Adds a row for each object of a record, and returns their number.
    pub(super) fn add_rows(&mut self, record: &[u8], attempt: &mut Attempt) -> Result<usize, Unfit> {
        let mut reader = Deserializer::from_str(std::str::from_utf8(record).map_err(|_| Unfit::of_record(record))?);
        let mut rows = 0;
        while rows == 0 || reader.end().is_err() {
            if !self.pick(&mut reader, attempt) {
                return Err(Unfit::of_record(record));
            }
            let is_table = matches!(self.origin, Origin::Table { .. });
            if is_table && (0..self.nodes.len()).all(|place| self.values.get(place).is_null()) {
                return Err(Unfit::NoValue);
            }
            self.add_picked(Levels::default(), 0, attempt)?;
            rows += 1;
        }
        Ok(rows)
    }

    /// Reads the next object. False if there is none, or if inferred columns would lose one of its members.
    fn pick(&mut self, reader: &mut Deserializer<StrRead<'_>>, attempt: &mut Attempt) -> bool {
        let is_inferred = self.origin == Origin::Inferred;
        // Inferred columns without `_rest` have been widened for all values.
        let takes_all = !(is_inferred || attempt.diverts) || !self.picker.has_rest();
        let holds = |place: usize, value: Json<'_>| match &self.nodes[place].1 {
            _ if takes_all => true,
            node if is_inferred => node.holds(value),
            node => !node.diverts(value),
        };
        self.values.clear();
        let picked = self.picker.pick_row(reader, &mut self.values, &holds);
        if picked.is_ok() {
            self.values.unmapped().for_each(|name| attempt.unmapped.push(&self.path, name));
        }
        picked.is_ok_and(|is_complete| is_complete || !is_inferred)
    }

    fn add_picked(&mut self, levels: Levels, lists: i16, attempt: &mut Attempt) -> Result<(), Unfit> {
        for (place, (name, node)) in self.nodes.iter_mut().enumerate() {
            node.add(self.values.get(place), levels, lists, attempt).map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn holds(&self, object: Json<'_>) -> bool {
        let holds = |place: usize, value: Json<'_>| self.nodes[place].1.holds(value);
        let mut reader = Deserializer::from_str(object.as_written());
        self.picker.has_rest() || self.picker.pick_row(&mut reader, &mut Picked::default(), &holds).unwrap_or(false)
    }
}

impl Node {
    fn new(kind: &ColumnType, origin: Origin, options: &ParquetOptions, path: &str) -> Node {
        let inner = match kind {
            ColumnType::Array(element) => Inner::Array(Node::new(element, origin, options, path).into()),
            ColumnType::Map(key, value) => {
                Inner::Map([Node::Leaf(Leaf::new(key, options)), Node::new(value, origin, options, path)].into())
            }
            ColumnType::Struct(columns) => Inner::Struct(Columns::new(columns, origin, options, path)),
            _ => return Node::Leaf(Leaf::new(kind, options)),
        };
        Node::Nested(Places::default(), inner, Whole { kind: kind.clone(), is_required: false, may_divert: false })
    }

    fn of_field(field: &Field, options: &ParquetOptions, path: &str) -> Node {
        let inner = match &field.kind {
            FieldType::List(element) => Inner::Array(Node::of_field(element, options, path).into()),
            FieldType::Map(pair) => {
                // `add` leaves out the level of a key itself.
                let keys = Leaf::of_field(&Field { is_required: false, ..pair[0].clone() }, options);
                Inner::Map([Node::Leaf(keys), Node::of_field(&pair[1], options, path)].into())
            }
            FieldType::Struct(fields) => Inner::Struct(Columns::of_fields(fields, options, path)),
            FieldType::Plain(_) | FieldType::LocalTimestamp => return Node::Leaf(Leaf::of_field(field, options)),
        };
        Node::Nested(
            Places::default(),
            inner,
            Whole { kind: field.column().kind, is_required: field.is_required, may_divert: options.may_divert(field) },
        )
    }

    /// Whether an inferred column holds a value as it is.
    fn holds(&self, value: Json<'_>) -> bool {
        match self {
            _ if value.is_null() => true,
            Node::Leaf(leaf) => leaf.holds(value),
            Node::Nested(_, Inner::Array(element), _) => {
                value.elements().is_some_and(|values| values.into_iter().all(|value| element.holds(value)))
            }
            Node::Nested(_, Inner::Struct(columns), _) => value.is_object() && columns.holds(value),
            Node::Nested(_, Inner::Map(pair), _) => {
                let [Node::Leaf(keys), values] = &**pair else { unreachable!("a key is not nested") };
                Scalar::entries(value, &keys.kind).is_some_and(|all| all.iter().all(|(_, value)| values.holds(*value)))
            }
        }
    }

    /// Whether a value goes to `_rest` instead of this column of a table. A struct diverts to its own `_rest`.
    fn diverts(&self, value: Json<'_>) -> bool {
        match self {
            _ if value.is_null() => false,
            Node::Leaf(leaf) => leaf.strict.is_some_and(|strict| strict.may_divert) && leaf.convert(value).is_err(),
            Node::Nested(_, _, Whole { may_divert: false, .. }) | Node::Nested(_, Inner::Map(_), _) => false,
            Node::Nested(_, Inner::Array(element), _) => {
                value.elements().is_none_or(|values| values.into_iter().any(|value| element.diverts(value)))
            }
            Node::Nested(_, Inner::Struct(_), _) => !value.is_object(),
        }
    }

    /// Keeps what the current record has added, or removes it.
    fn end_record(&mut self, keeps: bool) {
        match self {
            Node::Leaf(leaf) => leaf.end_record(keeps),
            Node::Nested(places, inner, _) => {
                places.end_record(keeps);
                inner.for_each(|node| node.end_record(keeps));
            }
        }
    }

    fn write(&mut self, outer: &[Place], write: &mut dyn FnMut(&mut Leaf, &[Place])) {
        match self {
            Node::Leaf(leaf) => write(leaf, outer),
            Node::Nested(places, inner, _) => {
                let places = places.take_within(outer);
                inner.for_each(|node| node.write(&places, write));
            }
        }
    }

    /// Adds a value, which is within `lists` lists.
    fn add(&mut self, value: Json<'_>, levels: Levels, lists: i16, attempt: &mut Attempt) -> Result<(), Unfit> {
        let (places, inner, whole) = match self {
            Node::Leaf(leaf) => return leaf.add(value, levels),
            Node::Nested(places, inner, whole) => (places, inner, &*whole),
        };
        let present = Levels { definition: levels.definition + i16::from(!whole.is_required), ..levels };
        let mut next_element = |index: usize| {
            places.push(if index == 0 { Place::First } else { Place::Further });
            let repetition = if index == 0 { levels.repetition } else { lists + 1 };
            Levels { definition: present.definition + 1, repetition }
        };
        let unfit = || Unfit::of_value(value, &whole.kind);
        match inner {
            _ if value.is_null() && whole.is_required => return Err(Unfit::of_required()),
            _ if value.is_null() => places.push(Place::End(levels)),
            Inner::Struct(columns) => {
                if !columns.pick(&mut Deserializer::from_str(value.as_written()), attempt) {
                    return Err(unfit());
                }
                places.push(Place::First);
                columns.add_picked(present, lists, attempt)?;
            }
            Inner::Array(element) => {
                let values = value.elements().ok_or_else(unfit)?;
                for (index, value) in values.iter().enumerate() {
                    element.add(*value, next_element(index), lists + 1, attempt)?;
                }
                if values.is_empty() {
                    places.push(Place::End(present));
                }
            }
            Inner::Map(pair) => {
                let [Node::Leaf(keys), values] = &mut **pair else { unreachable!("a key is not nested") };
                let entries = Scalar::entries(value, &keys.kind).ok_or_else(unfit)?;
                if let Some(strict) = keys.strict.filter(|_| keys.kind != ColumnType::String) {
                    for name in value.members().unwrap_or_default().into_keys() {
                        strict.check(Json(&serde_json::Value::from(name).to_string()), &keys.kind)?;
                    }
                }
                let is_empty = entries.is_empty();
                for (index, (key, value)) in entries.into_iter().enumerate() {
                    let element = next_element(index);
                    // A key is never null, so it has no level of its own.
                    let of_key = Levels { definition: present.definition, ..element };
                    keys.push(Cell::of(key, &keys.kind).ok_or_else(unfit)?, of_key);
                    values.add(value, element, lists + 1, attempt)?;
                }
                if is_empty {
                    places.push(Place::End(present));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn memory_bytes(node: &mut Node) -> usize {
        match node {
            Node::Leaf(leaf) => leaf.places.memory_bytes(),
            Node::Nested(places, inner, _) => {
                let mut bytes = places.memory_bytes();
                inner.for_each(|node| bytes += memory_bytes(node));
                bytes
            }
        }
    }

    #[test]
    fn members_that_a_record_lacks_take_no_memory() {
        let record = |number: usize| match number % 2 {
            0 => json!({ format!("m{number}"): 1 }),
            _ => json!({ "inner": [{ format!("m{number}"): 1 }] }),
        };
        let records: Vec<Value> = (0..500).map(record).collect();
        let texts: Vec<String> = records.iter().map(Value::to_string).collect();
        let mut columns = Columns::new(
            &crate::infer(texts.iter().map(String::as_bytes)),
            Origin::Inferred,
            &ParquetOptions::default(),
            "",
        );
        texts.iter().for_each(|text| assert_eq!(columns.add_rows(text.as_bytes(), &mut Attempt::default()), Ok(1)));
        let bytes: usize = columns.nodes.iter_mut().map(|(_, column)| memory_bytes(column)).sum();
        // Four runs a record. Its levels in all columns would take 2,000 bytes.
        assert!(bytes <= 32 * records.len(), "{bytes}");
    }
}
