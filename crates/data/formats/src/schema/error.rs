//! Why a schema is refused.

use thalweg_types::visible;

/// Why a schema is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// The text is no type, or Thalweg lacks it.
    #[error(
        "`{}` is not a column type: use string, int, bigint, double, float, boolean, timestamp, date, \
         decimal(10,2), binary, smallint, tinyint, array<…>, map<string,…> or struct<name:type,…>", visible(.given)
    )]
    Type {
        /// The part of the text that is not understood, cut to 64 characters.
        given: String,
    },
    /// A decimal has too many digits.
    #[error(
        "decimal({precision},{scale}) is not valid: the precision must be 1 to 38, and the scale must not exceed it"
    )]
    Decimal {
        /// All digits.
        precision: u8,
        /// The digits after the point.
        scale: u8,
    },
    /// Types are nested too deep.
    #[error(
        "types are nested more than {depth_max} levels deep: declare the inner ones as string to store them as JSON"
    )]
    TooDeep {
        /// The bound.
        depth_max: usize,
    },
    /// The type of one column is refused.
    #[error("column `{}`: {error}", visible(.name))]
    Column {
        /// The name of the column, cut to 64 characters.
        name: String,
        /// Why.
        error: Box<SchemaError>,
    },
    /// A list of columns is malformed.
    #[error(
        "line {line}: `{}` is not a column definition: write a name and a type, such as `total decimal(10,2)`, with \
         commas or line breaks between columns", visible(.given)
    )]
    Syntax {
        /// The line, from 1.
        line: usize,
        /// The text there, cut to 64 characters.
        given: String,
    },
    /// A statement ends within its columns.
    #[error("the parenthesis around the columns is not closed")]
    Unclosed,
    /// The text begins as JSON and is none.
    #[error("the JSON is malformed: {reason}")]
    Json {
        /// Where reading it failed.
        reason: String,
    },
    /// The JSON describes no table.
    #[error(
        "the JSON has no columns: use the output of `aws glue get-table`, or a list such as \
         [{{\"Name\": \"total\", \"Type\": \"double\"}}]"
    )]
    NoTable,
    /// There is no column.
    #[error("a schema needs at least one column")]
    Empty,
    /// A column has no name.
    #[error("a column has no name")]
    NoName,
    /// The name of a column is no text that people type.
    #[error("the column name `{}` contains a control character: remove it", visible(.name))]
    Control {
        /// The name.
        name: String,
    },
    /// A column in JSON is incomplete.
    #[error("column {number} has no `{member}`: add it as a string")]
    Incomplete {
        /// Which column, from 1.
        number: usize,
        /// What it lacks.
        member: &'static str,
    },
    /// Two columns have the same name.
    #[error("duplicate column name `{}` (names are case-insensitive): rename one", visible(.name))]
    Repeated {
        /// The name.
        name: String,
    },
    /// There are too many columns.
    #[error(
        "the schema exceeds the maximum of {columns_max} columns, including nested ones: declare some structs as \
         string to store them as JSON"
    )]
    TooMany {
        /// The bound.
        columns_max: usize,
    },
}
