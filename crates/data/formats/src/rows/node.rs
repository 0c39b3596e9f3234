//! A column with all columns within it.

use serde_json::{Map, Value};

use super::places::{Levels, Place, Places};
use super::{Leaf, Matching, Member, Unfit};
use crate::schema::{Column, ColumnType};

/// A column with all columns within it.
#[derive(Debug)]
pub(crate) enum Node {
    Leaf(Leaf),
    /// With the type of the whole, for errors.
    Nested(Places, Inner, ColumnType),
}

/// The columns within a column.
#[derive(Debug)]
pub(crate) enum Inner {
    Array(Box<Node>),
    /// The keys and the values.
    Map(Box<[Node; 2]>),
    Struct(Vec<(Member, Node)>),
}

impl Inner {
    fn for_each(&mut self, mut each: impl FnMut(&mut Node)) {
        match self {
            Inner::Array(element) => each(element),
            Inner::Map(pair) => pair.iter_mut().for_each(each),
            Inner::Struct(columns) => columns.iter_mut().for_each(|(_, column)| each(column)),
        }
    }
}

impl Node {
    fn new(kind: &ColumnType, matching: &Matching) -> Node {
        let inner = match kind {
            ColumnType::Array(element) => Inner::Array(Node::new(element, matching).into()),
            ColumnType::Map(key, value) => Inner::Map([Node::Leaf(Leaf::new(key)), Node::new(value, matching)].into()),
            ColumnType::Struct(columns) => Inner::Struct(Node::columns(columns, matching)),
            _ => return Node::Leaf(Leaf::new(kind)),
        };
        Node::Nested(Places::default(), inner, kind.clone())
    }

    pub(crate) fn columns(columns: &[Column], matching: &Matching) -> Vec<(Member, Node)> {
        columns.iter().map(|column| (matching.member(&column.name), Node::new(&column.kind, matching))).collect()
    }

    /// Adds one row to columns.
    pub(crate) fn add_row(columns: &mut [(Member, Node)], record: &Map<String, Value>) -> Result<(), Unfit> {
        Node::add_members(columns, record, Levels::default(), 0)
    }

    /// Keeps what the current record has added, or removes it.
    pub(crate) fn end_record(&mut self, keeps: bool) {
        match self {
            Node::Leaf(leaf) => leaf.end_record(keeps),
            Node::Nested(places, inner, _) => {
                places.end_record(keeps);
                inner.for_each(|node| node.end_record(keeps));
            }
        }
    }

    /// Calls `write` with each column that has values of its own and the places around it, in the order of a file.
    pub(crate) fn write(&mut self, outer: &[Place], write: &mut dyn FnMut(&mut Leaf, &[Place])) {
        match self {
            Node::Leaf(leaf) => write(leaf, outer),
            Node::Nested(places, inner, _) => {
                let places = places.take_within(outer);
                inner.for_each(|node| node.write(&places, write));
            }
        }
    }

    /// Adds a value, which is within `lists` lists.
    fn add(&mut self, value: &Value, levels: Levels, lists: i16) -> Result<(), Unfit> {
        let (places, inner, kind) = match self {
            Node::Leaf(leaf) => return leaf.add(value, levels),
            Node::Nested(places, inner, kind) => (places, inner, kind),
        };
        let present = Levels { definition: levels.definition + 1, ..levels };
        let mut next_element = |index: usize| {
            places.push(if index == 0 { Place::First } else { Place::Further });
            let repetition = if index == 0 { levels.repetition } else { lists + 1 };
            Levels { definition: present.definition + 1, repetition }
        };
        match (inner, value) {
            (_, Value::Null) => places.push(Place::End(levels)),
            (Inner::Array(_), Value::Array(values)) if values.is_empty() => places.push(Place::End(present)),
            (Inner::Map(_), Value::Object(members)) if members.is_empty() => places.push(Place::End(present)),
            (Inner::Struct(columns), Value::Object(members)) => {
                places.push(Place::First);
                Node::add_members(columns, members, present, lists)?;
            }
            (Inner::Array(element), Value::Array(values)) => {
                for (index, value) in values.iter().enumerate() {
                    element.add(value, next_element(index), lists + 1)?;
                }
            }
            (Inner::Map(pair), Value::Object(members)) => {
                let [keys, values] = &mut **pair;
                for (index, (key, value)) in members.iter().enumerate() {
                    let element = next_element(index);
                    // A key is never null, so it has no level of its own.
                    let of_key = Levels { definition: present.definition, ..element };
                    keys.add(&Value::String(key.clone()), of_key, lists + 1)?;
                    values.add(value, element, lists + 1)?;
                }
            }
            (_, value) => return Err(Unfit::of_value(value, kind)),
        }
        Ok(())
    }

    fn add_members(
        columns: &mut [(Member, Node)],
        members: &Map<String, Value>,
        levels: Levels,
        lists: i16,
    ) -> Result<(), Unfit> {
        for (member, column) in columns {
            let value = member.in_record(members).unwrap_or(&Value::Null);
            column.add(value, levels, lists).map_err(|error| error.within(&member.column))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
        let mut columns = Node::columns(&crate::infer(texts.iter().map(String::as_bytes)), &Matching::default());
        records.iter().for_each(|record| Node::add_row(&mut columns, record.as_object().unwrap()).unwrap());
        let bytes: usize = columns.iter_mut().map(|(_, column)| memory_bytes(column)).sum();
        // Four runs a record. Its levels in all columns would take 2,000 bytes.
        assert!(bytes <= 32 * records.len(), "{bytes}");
    }
}
