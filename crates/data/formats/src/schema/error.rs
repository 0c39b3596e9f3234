//! Why a schema is refused.

use thalweg_types::visible;

/// Why a schema is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// The text is no type, or Thalweg lacks it.
    #[error(
        "`{}` is not a type of a column: use string, int, bigint, double, float, boolean, timestamp, date, \
         decimal(10,2), binary, smallint, tinyint, array<…>, map<string,…> or struct<name:type,…>", visible(.given)
    )]
    Type {
        /// The part of the text that is not understood, cut to 64 characters.
        given: String,
    },
    /// A decimal has too many digits.
    #[error("decimal({precision},{scale}) is not a type: use 1 to 38 digits, and no more of them after the point")]
    Decimal {
        /// All digits.
        precision: u8,
        /// The digits after the point.
        scale: u8,
    },
    /// Types are nested too deep.
    #[error("types may be nested {depth_max} levels deep: use string for the inner ones, which then contain JSON")]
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
        "line {line}: `{}` is no column: write a name and a type, such as `total decimal(10,2)`, with commas or line \
         breaks between columns", visible(.given)
    )]
    Syntax {
        /// The line, from 1.
        line: usize,
        /// The text there, cut to 64 characters.
        given: String,
    },
    /// A statement ends within its columns.
    #[error("the bracket around the columns is not closed")]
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
    #[error("a schema needs a column")]
    Empty,
    /// A column has no name.
    #[error("a column has no name")]
    NoName,
    /// The name of a column is no text that people type.
    #[error("the name of the column `{}` has a control character: remove it", visible(.name))]
    Control {
        /// The name.
        name: String,
    },
    /// A column in JSON is incomplete.
    #[error("column {number} has no `{member}`: give it as a text")]
    Incomplete {
        /// Which column, from 1.
        number: usize,
        /// What it lacks.
        member: &'static str,
    },
    /// Two columns have the same name.
    #[error("two columns are called `{}`, if case is ignored: rename one", visible(.name))]
    Repeated {
        /// The name.
        name: String,
    },
    /// There are too many columns.
    #[error(
        "a schema may have {columns_max} columns, with those within others: use string for some, which then contain JSON"
    )]
    TooMany {
        /// The bound.
        columns_max: usize,
    },
}
