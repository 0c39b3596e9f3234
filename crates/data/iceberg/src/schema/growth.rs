//! Adds optional columns to a schema. Pure.
//!
//! Holds: a column keeps its id, its name and its type. The same records add nothing a second time.

use thalweg_formats::{Column, ColumnType, Field, Inference, Matching, REST, RecordColumn};

use super::untyped::UntypedFields;
use super::{Schema, SchemaField, Type};
use crate::Result;

/// An inferred decimal gets all digits, because its type stays.
const DECIMAL_DIGITS: u8 = 38;

/// Which columns the members without one get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewColumns {
    /// Their own.
    Own,
    /// Their own, and each level gets `_rest` for later members.
    OwnAndRest,
    /// Only the `_rest` of their level.
    Rest,
}

/// One change of a schema.
pub(crate) struct Growth<'m> {
    pub(crate) last_id: i32,
    /// Each with the names of the columns around it.
    pub(crate) added: Vec<(Vec<String>, Column)>,
    /// Names of partitions, which a catalog refuses for new columns.
    pub(crate) reserved: Vec<String>,
    /// Whether a level gets `_rest` if one of its columns cannot hold a value.
    pub(crate) has_inferred_types: bool,
    /// If set, no other field gets a column.
    pub(crate) only: Option<UntypedFields>,
    matching: &'m Matching,
    /// `None` while given columns are added.
    inferred: Option<NewColumns>,
    path: Vec<String>,
}

impl<'m> Growth<'m> {
    pub(crate) fn new(last_id: i32, matching: &'m Matching) -> Growth<'m> {
        Growth {
            last_id,
            added: Vec::new(),
            reserved: Vec::new(),
            has_inferred_types: false,
            only: None,
            matching,
            inferred: None,
            path: Vec::new(),
        }
    }

    /// Adds those of the columns that the schema lacks.
    pub(crate) fn add_given(&mut self, schema: &mut Schema, columns: &[Column]) {
        self.inferred = None;
        self.extend(&mut schema.fields, columns);
    }

    /// Adds columns for the members that have none. Inference bounds their number.
    pub(crate) fn add_inferred(&mut self, schema: &mut Schema, records: &Inference, new: NewColumns) -> Result<()> {
        let mut columns: Vec<Column> = schema.writable()?.iter().map(Field::column).collect();
        // No member fills `_time`, so a member of that name needs a column too.
        columns.retain(|column| RecordColumn::named(&column.name).is_none());
        let wanted = if self.has_inferred_types { records.extend_inferred(columns) } else { records.extend(columns) };
        self.inferred = Some(new);
        self.extend(&mut schema.fields, &wanted);
        Ok(())
    }

    fn extend(&mut self, fields: &mut Vec<SchemaField>, wanted: &[Column]) {
        let rest = Column { name: REST.to_owned(), kind: ColumnType::String };
        let mut names: Vec<String> = fields.iter().map(|field| field.name.to_lowercase()).collect();
        for column in wanted.iter().chain((self.inferred == Some(NewColumns::OwnAndRest)).then_some(&rest)) {
            let name = self.column_for(&column.name);
            let place = |name: String| names.iter().position(|known| *known == name);
            if let Some(place) = place(column.name.to_lowercase()).or_else(|| place(name.to_lowercase())) {
                let field = &mut fields[place];
                self.extend_within(&field.name, &mut field.kind, &column.kind);
                continue;
            }
            if self.only.as_ref().is_some_and(|only| !only.contains(&self.path, &column.name)) {
                continue;
            }
            let gets_own = match self.inferred {
                None => true,
                Some(new) => {
                    new != NewColumns::Rest
                        && shows_type(&column.kind)
                        && !self.reserved.contains(&name)
                        && !is_ambiguous(&name, &column.kind, fields)
                }
            };
            if !gets_own && names.iter().any(|name| name == REST) {
                continue;
            }
            let new = if gets_own { Column { name, kind: column.kind.clone() } } else { rest.clone() };
            let listed = self.added.len();
            let only = self.only.take();
            names.push(new.name.to_lowercase());
            fields.push(SchemaField {
                id: self.next_id(),
                name: new.name.clone(),
                required: false,
                kind: self.new_type(&new.kind),
                others: Default::default(),
            });
            // The columns within a new one are a part of its type.
            self.added.truncate(listed);
            self.only = only;
            self.added.push((self.path.clone(), new));
        }
    }

    fn extend_within(&mut self, name: &str, kind: &mut Type, wanted: &ColumnType) {
        self.path.push(name.to_owned());
        match (kind, wanted) {
            (Type::Struct { fields }, ColumnType::Struct(columns)) => self.extend(fields, columns),
            (Type::List { element, .. }, ColumnType::Array(wanted)) => self.extend_within("element", element, wanted),
            (Type::Map { value, .. }, ColumnType::Map(_, wanted)) => self.extend_within("value", value, wanted),
            _ => {}
        }
        self.path.pop();
    }

    /// The name of the column that a member fills.
    fn column_for(&self, member: &str) -> String {
        match self.matching.members.iter().find(|(_, known)| known.to_lowercase() == member.to_lowercase()) {
            _ if self.inferred.is_none() => member.to_owned(),
            Some((column, _)) => column.clone(),
            None if self.matching.dots_as_underscores => member.replace('.', "_"),
            None => member.to_owned(),
        }
    }

    fn new_type(&mut self, kind: &ColumnType) -> Type {
        match kind {
            ColumnType::Struct(columns) => {
                let mut fields = Vec::new();
                self.extend(&mut fields, columns);
                Type::Struct { fields }
            }
            ColumnType::Array(element) => Type::List {
                element_id: self.next_id(),
                element_required: false,
                element: self.new_type(element).into(),
            },
            ColumnType::Map(key, value) => Type::Map {
                key_id: self.next_id(),
                key: self.new_type(key).into(),
                value_id: self.next_id(),
                value_required: false,
                value: self.new_type(value).into(),
            },
            &ColumnType::Decimal { scale, .. } if self.inferred.is_some() => {
                Type::primitive(&ColumnType::Decimal { precision: DECIMAL_DIGITS, scale })
            }
            _ => Type::primitive(kind),
        }
    }

    fn next_id(&mut self) -> i32 {
        self.last_id = self.last_id.saturating_add(1);
        self.last_id
    }
}

/// An empty list does not, and a type that was guessed would stay.
fn shows_type(kind: &ColumnType) -> bool {
    match kind {
        ColumnType::Array(element) => shows_type(element),
        kind => *kind != ColumnType::Void,
    }
}

/// Whether two columns could get one full name, as `a.b` and the `b` within `a`. A catalog refuses such a schema.
fn is_ambiguous(name: &str, kind: &ColumnType, siblings: &[SchemaField]) -> bool {
    let is_below = |inner: &str, outer: &str| inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'));
    let is_nested = matches!(kind, ColumnType::Struct(_) | ColumnType::Array(_));
    siblings.iter().any(|other| {
        (is_nested && is_below(&other.name, name))
            || (!matches!(other.kind, Type::Primitive(_)) && is_below(name, &other.name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The columns after each record has been seen twice.
    fn grown(records: &[(&str, NewColumns)]) -> String {
        let matching = Matching::default();
        let mut growth = Growth::new(0, &matching);
        let mut schema = Schema::default();
        for (record, new) in records {
            let inference = Inference::of([record.as_bytes()]);
            growth.add_inferred(&mut schema, &inference, *new).unwrap();
            let last_id = growth.last_id;
            growth.add_inferred(&mut schema, &inference, *new).unwrap();
            assert_eq!(growth.last_id, last_id);
        }
        ColumnType::Struct(schema.writable().unwrap().iter().map(Field::column).collect()).to_string().replace('`', "")
    }

    #[test]
    fn columns_are_added_at_each_level_and_types_stay() {
        let records = [r#"{"a":1,"b":[{"c":true}]}"#, r#"{"A":"x","b":[{"d":1.5}],"e":[""],"f":null}"#];
        let columns = grown(&records.map(|record| (record, NewColumns::Own)));
        assert_eq!(columns, "struct<a:double,b:array<struct<c:boolean,d:double>>,e:array<string>>");
    }

    #[test]
    fn a_list_gets_its_column_with_its_first_element() {
        let columns = grown(&[(r#"{"a":[]}"#, NewColumns::Own), (r#"{"a":[1]}"#, NewColumns::Own)]);
        assert_eq!(columns, "struct<_rest:string,a:array<double>>");
    }

    #[test]
    fn a_schema_at_its_bound_gets_only_rest() {
        let columns = grown(&[(r#"{"a":1}"#, NewColumns::Own), (r#"{"b":1,"c":{"d":1}}"#, NewColumns::Rest)]);
        assert_eq!(columns, "struct<a:double,_rest:string>");
    }

    #[test]
    fn a_member_with_a_dot_never_gets_the_full_name_of_another_column() {
        let columns =
            grown(&[(r#"{"a":{"b":1},"a.b":2,"x.y":3}"#, NewColumns::Own), (r#"{"x":{"y":1}}"#, NewColumns::Own)]);
        assert_eq!(columns, "struct<a:struct<b:double>,_rest:string,x.y:double>");
    }
}
