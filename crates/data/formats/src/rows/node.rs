//! A column with all columns within it.

use serde_json::{Map, Value};

use super::leaf::Levels;
use super::{Leaf, Matching, Member, Unfit};
use crate::schema::{Column, ColumnType};

/// A column with all columns within it.
#[derive(Debug)]
pub(crate) enum Node {
    Leaf(Leaf),
    /// The element, and the type of the whole, for errors.
    Array(Box<Node>, ColumnType),
    /// The keys, the values, and the type of the whole.
    Map(Box<(Leaf, Node)>, ColumnType),
    Struct(Vec<(Member, Node)>, ColumnType),
}

impl Node {
    fn new(kind: &ColumnType, matching: &Matching) -> Node {
        match kind {
            ColumnType::Array(element) => Node::Array(Node::new(element, matching).into(), kind.clone()),
            ColumnType::Map(key, value) => Node::Map((Leaf::new(key), Node::new(value, matching)).into(), kind.clone()),
            ColumnType::Struct(columns) => Node::Struct(Node::columns(columns, matching), kind.clone()),
            _ => Node::Leaf(Leaf::new(kind)),
        }
    }

    pub(crate) fn columns(columns: &[Column], matching: &Matching) -> Vec<(Member, Node)> {
        columns.iter().map(|column| (matching.member(&column.name), Node::new(&column.kind, matching))).collect()
    }

    /// Adds one row to columns.
    pub(crate) fn add_row(columns: &mut [(Member, Node)], record: &Map<String, Value>) -> Result<(), Unfit> {
        Node::add_members(columns, record, Levels::default(), 0)
    }

    /// Calls `each` with all columns that have values of their own, in the order of a file.
    pub(crate) fn for_each_leaf(&mut self, each: &mut dyn FnMut(&mut Leaf)) {
        match self {
            Node::Leaf(leaf) => each(leaf),
            Node::Array(element, _) => element.for_each_leaf(each),
            Node::Map(pairs, _) => {
                each(&mut pairs.0);
                pairs.1.for_each_leaf(each);
            }
            Node::Struct(columns, _) => columns.iter_mut().for_each(|(_, column)| column.for_each_leaf(each)),
        }
    }

    /// Adds a value, which is within `lists` lists.
    fn add(&mut self, value: &Value, levels: Levels, lists: i16) -> Result<(), Unfit> {
        let inner = Levels { definition: levels.definition + 1, ..levels };
        match (self, value) {
            (node, Value::Null) => {
                node.for_each_leaf(&mut |leaf| leaf.push_null(levels));
                Ok(())
            }
            (Node::Leaf(leaf), value) => leaf.add(value, levels),
            (Node::Struct(columns, _), Value::Object(members)) => Node::add_members(columns, members, inner, lists),
            (Node::Array(element, _), Value::Array(values)) => {
                if values.is_empty() {
                    element.for_each_leaf(&mut |leaf| leaf.push_null(inner));
                }
                let mut place = Levels { definition: inner.definition + 1, ..inner };
                for value in values {
                    element.add(value, place, lists + 1)?;
                    place.repetition = lists + 1;
                }
                Ok(())
            }
            (Node::Map(pairs, _), Value::Object(members)) => {
                let (keys, values) = &mut **pairs;
                if members.is_empty() {
                    keys.push_null(inner);
                    values.for_each_leaf(&mut |leaf| leaf.push_null(inner));
                }
                let mut place = inner;
                for (key, value) in members {
                    // A key is never null, so it has no level of its own.
                    keys.add(&Value::String(key.clone()), place)?;
                    values.add(value, Levels { definition: inner.definition + 1, ..place }, lists + 1)?;
                    place.repetition = lists + 1;
                }
                Ok(())
            }
            (Node::Struct(_, kind) | Node::Array(_, kind) | Node::Map(_, kind), value) => {
                Err(Unfit::of_value(value, kind))
            }
        }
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
