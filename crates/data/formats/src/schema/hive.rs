//! Reads and writes types as Hive and Glue do.

use std::fmt;
use std::str::FromStr;

use super::{Column, ColumnType, SchemaError};

const DEPTH_MAX: usize = 16;

impl FromStr for ColumnType {
    type Err = SchemaError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut rest = text;
        let kind = read(&mut rest, 0)?;
        if rest.trim().is_empty() { Ok(kind) } else { Err(refused(rest)) }
    }
}

impl TryFrom<String> for ColumnType {
    type Error = SchemaError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<ColumnType> for String {
    fn from(kind: ColumnType) -> String {
        kind.to_string()
    }
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ColumnType::String => "string",
            ColumnType::Binary => "binary",
            ColumnType::Boolean => "boolean",
            ColumnType::TinyInt => "tinyint",
            ColumnType::SmallInt => "smallint",
            ColumnType::Int => "int",
            ColumnType::BigInt => "bigint",
            ColumnType::Float => "float",
            ColumnType::Double => "double",
            ColumnType::Void => "void",
            ColumnType::Date => "date",
            ColumnType::Timestamp => "timestamp",
            ColumnType::Decimal { precision, scale } => return write!(f, "decimal({precision},{scale})"),
            ColumnType::Array(element) => return write!(f, "array<{element}>"),
            ColumnType::Map(key, value) => return write!(f, "map<{key},{value}>"),
            ColumnType::Struct(columns) => {
                let columns: Vec<_> =
                    columns.iter().map(|column| format!("{}:{}", quoted(&column.name), column.kind)).collect();
                return write!(f, "struct<{}>", columns.join(","));
            }
        })
    }
}

/// The name of a column within a struct, in backticks if it could not be read without them.
fn quoted(name: &str) -> String {
    let is_plain = name == name.trim() && !name.contains([':', '<', '>', ',', '(', ')', '`']);
    if is_plain { name.to_owned() } else { format!("`{}`", name.replace('`', "``")) }
}

/// Reads a name in backticks, in which a backtick is doubled.
fn unquoted(rest: &mut &str) -> Option<String> {
    let mut parts = Vec::new();
    *rest = rest.trim_start();
    while let Some((part, after)) = rest.strip_prefix('`').and_then(|inside| inside.split_once('`')) {
        parts.push(part);
        *rest = after;
    }
    (!parts.is_empty()).then(|| parts.join("`"))
}

fn read(rest: &mut &str, depth: usize) -> Result<ColumnType, SchemaError> {
    if depth == DEPTH_MAX {
        return Err(SchemaError::TooDeep { depth_max: DEPTH_MAX });
    }
    let begin = *rest;
    let name = until(rest, &['<', '>', '(', ')', ',', ':']);
    Ok(match name.to_ascii_lowercase().as_str() {
        "string" => ColumnType::String,
        // Parquet has no texts with a longest length.
        "varchar" | "char" => {
            numbers(rest).ok_or_else(|| refused(begin))?;
            ColumnType::String
        }
        "binary" => ColumnType::Binary,
        "boolean" => ColumnType::Boolean,
        "tinyint" => ColumnType::TinyInt,
        "smallint" => ColumnType::SmallInt,
        "int" | "integer" => ColumnType::Int,
        "bigint" => ColumnType::BigInt,
        "float" => ColumnType::Float,
        "double" => ColumnType::Double,
        "void" if depth > 0 => ColumnType::Void,
        "date" => ColumnType::Date,
        "timestamp" => ColumnType::Timestamp,
        "decimal" => {
            let digits = if rest.trim_start().starts_with('(') { numbers(rest) } else { Some((10, 0)) };
            let (precision, scale) = digits.ok_or_else(|| refused(begin))?;
            if !(1..=38).contains(&precision) || scale > precision {
                return Err(SchemaError::Decimal { precision, scale });
            }
            ColumnType::Decimal { precision, scale }
        }
        "array" if skip(rest, '<') => {
            let element = read(rest, depth + 1)?;
            close(rest)?;
            ColumnType::Array(element.into())
        }
        "map" if skip(rest, '<') => {
            let key = read(rest, depth + 1)?;
            if matches!(key, ColumnType::Array(_) | ColumnType::Map(..) | ColumnType::Struct(_)) || !skip(rest, ',') {
                return Err(refused(begin));
            }
            let value = read(rest, depth + 1)?;
            close(rest)?;
            ColumnType::Map(key.into(), value.into())
        }
        "struct" if skip(rest, '<') => {
            let mut columns = vec![column(rest, depth)?];
            while skip(rest, ',') {
                columns.push(column(rest, depth)?);
            }
            close(rest)?;
            ColumnType::Struct(columns)
        }
        _ => return Err(refused(begin)),
    })
}

fn column(rest: &mut &str, depth: usize) -> Result<Column, SchemaError> {
    let begin = *rest;
    let name = unquoted(rest).unwrap_or_else(|| until(rest, &[':', '<', '>', ',']).to_owned());
    if name.is_empty() || !skip(rest, ':') {
        return Err(refused(begin));
    }
    Ok(Column { name, kind: read(rest, depth + 1)? })
}

/// One or two numbers in brackets; the second is 0 if it is missing.
fn numbers(rest: &mut &str) -> Option<(u8, u8)> {
    let (inside, after) = rest.trim_start().strip_prefix('(')?.split_once(')')?;
    *rest = after;
    let (first, second) = inside.split_once(',').unwrap_or((inside, "0"));
    // The length of a text may be larger, and has no meaning here.
    let number = |text: &str| text.trim().parse::<u32>().ok().map(|number| number.min(255) as u8);
    Some((number(first)?, number(second)?))
}

fn until<'t>(rest: &mut &'t str, ends: &[char]) -> &'t str {
    let (name, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
    *rest = after;
    name.trim()
}

fn skip(rest: &mut &str, mark: char) -> bool {
    let after = rest.trim_start().strip_prefix(mark);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

fn close(rest: &mut &str) -> Result<(), SchemaError> {
    if skip(rest, '>') { Ok(()) } else { Err(refused(rest)) }
}

fn refused(given: &str) -> SchemaError {
    SchemaError::Type { given: given.trim().chars().take(64).collect() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn types_of_hive_read_back() {
        for text in
            ["string", "decimal(10,2)", "array<int>", "map<string,int>", "struct<a:int,b c:array<struct<d:timestamp>>>"]
        {
            assert_eq!(text.parse::<ColumnType>().unwrap().to_string(), text);
        }
        for (text, same) in [
            ("VARCHAR(65535)", "string"),
            (" decimal ", "decimal(10,0)"),
            ("decimal( 5 )", "decimal(5,0)"),
            ("struct< a : INTEGER , b : array< date > >", "struct<a:int,b:array<date>>"),
        ] {
            assert_eq!(text.parse::<ColumnType>().unwrap().to_string(), same);
        }
    }

    #[test]
    fn a_refusal_names_the_part_that_is_no_type() {
        let refused = |text: &str| text.parse::<ColumnType>().unwrap_err().to_string();
        assert!(refused("array<text>").starts_with("`text>` is not a column type"));
        assert!(refused("map<array<int>,int>").starts_with("`map<array<int>,int>` is not a column type"));
        assert!(refused("int int").starts_with("`int int` is not a column type"));
        assert!(refused("array<int").starts_with("`` is not a column type"));
        assert!(refused("decimal(39,2)").contains("must be 1 to 38"));
        assert!(refused(&"array<".repeat(100_000)).contains("16 levels"));
    }

    proptest! {
        #[test]
        fn every_text_is_refused_or_reads_back(text in r"(int|array|map|struct|decimal|[<>(),: a1]){0,12}") {
            if let Ok(kind) = text.parse::<ColumnType>() {
                prop_assert_eq!(kind.to_string().parse(), Ok(kind));
            }
        }
    }
}
