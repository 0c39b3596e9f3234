//! Reads and writes the columns of a table as people have them.
//!
//! | form | example |
//! |---|---|
//! | a list, with commas or line breaks | `customer string, total decimal(10,2)` |
//! | a statement of Hive or Athena | `CREATE EXTERNAL TABLE orders (customer string COMMENT 'id') STORED AS …` |
//! | the JSON of AWS Glue | the output of `aws glue get-table`, its `TableInput`, or its `Columns` |
//!
//! Holds: [`parse_columns`] reads what [`format_columns`] writes as the same columns. Partition keys are no columns, because
//! their values stand in the names of objects.

use serde_json::Value;

use super::{Column, SchemaError};

/// The way from the output of `aws glue get-table` to its columns. A file may begin at any step.
const GLUE_PATH: [&str; 4] = ["Table", "TableInput", "StorageDescriptor", "Columns"];
const QUOTES: [char; 3] = ['`', '"', '\''];
/// Characters of the text that an error repeats.
const SHOWN_CHARS: usize = 64;

/// The columns in a text. An empty text has none.
pub fn parse_columns(text: &str) -> Result<Vec<Column>, SchemaError> {
    let mut reader = Reader { text, rest: text };
    reader.skip_space();
    if reader.rest.starts_with(['{', '[']) { from_glue(reader.rest) } else { reader.columns() }
}

/// The columns as a list with commas.
pub fn format_columns(columns: &[Column]) -> String {
    let one = |Column { name, kind }: &Column| match name.chars().all(is_in_word) {
        true => format!("{name} {kind}"),
        false => format!("`{}` {kind}", name.replace('`', "``")),
    };
    columns.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

fn is_space(letter: char) -> bool {
    letter.is_whitespace() || matches!(letter, '\u{feff}' | '\u{200b}' | '\u{1a}')
}

fn from_glue(text: &str) -> Result<Vec<Column>, SchemaError> {
    let json: Value = serde_json::from_str(text.trim_end_matches(is_space))
        .map_err(|error| SchemaError::Json { reason: error.to_string() })?;
    let found = GLUE_PATH.iter().fold(&json, |value, name| member(value, name).unwrap_or(value));
    let column = |(column, number): (&Value, usize)| {
        let text =
            |name| member(column, name).and_then(Value::as_str).ok_or(SchemaError::Incomplete { number, member: name });
        typed(text("Name")?.trim().to_owned(), text("Type")?)
    };
    found.as_array().ok_or(SchemaError::NoTable)?.iter().zip(1..).map(column).collect()
}

fn member<'v>(value: &'v Value, name: &str) -> Option<&'v Value> {
    value.as_object()?.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

fn typed(name: String, kind: &str) -> Result<Column, SchemaError> {
    if name.contains(char::is_control) {
        return Err(SchemaError::Control { name: name.chars().take(SHOWN_CHARS).collect() });
    }
    match kind.parse() {
        Ok(kind) => Ok(Column { name, kind }),
        Err(error) => Err(SchemaError::Column { name: shown(&name), error: Box::new(error) }),
    }
}

fn shown(text: &str) -> String {
    text.lines().next().unwrap_or_default().trim().chars().take(SHOWN_CHARS).collect()
}

struct Reader<'t> {
    text: &'t str,
    rest: &'t str,
}

impl<'t> Reader<'t> {
    fn columns(&mut self) -> Result<Vec<Column>, SchemaError> {
        let is_bracketed = self.skip_head();
        let mut columns = Vec::new();
        loop {
            self.skip_space();
            let is_end = if is_bracketed { self.rest.starts_with(')') } else { self.rest.is_empty() };
            if is_end {
                return Ok(columns);
            }
            let begin = self.rest;
            let (name, kind) = self.column().ok_or_else(|| self.unclear(begin))?;
            columns.push(typed(name, kind)?);
            if !self.skip_end_of_column() {
                return Err(self.unclear(begin));
            }
        }
    }

    /// Skips `CREATE … TABLE name (`, or a bracket alone. Returns whether there was one.
    fn skip_head(&mut self) -> bool {
        let (head, after) = self.rest.split_once('(').unwrap_or(("-", ""));
        let mut words = head.split_whitespace();
        let is_head = words.next().is_none_or(|first| {
            first.eq_ignore_ascii_case("create") && words.take(3).any(|word| word.eq_ignore_ascii_case("table"))
        });
        if is_head {
            self.rest = after;
        }
        is_head
    }

    fn column(&mut self) -> Option<(String, &'t str)> {
        let name = match self.rest.starts_with(QUOTES) {
            true => self.quoted()?,
            false => self.take_while(|letter| !is_space(letter) && !matches!(letter, ':' | ',' | '(' | ')')).to_owned(),
        };
        self.take_while(|letter| letter == ':' || (is_space(letter) && !matches!(letter, '\n' | '\r')));
        let begin = self.rest;
        let word = self.take_while(is_in_word);
        if self.rest.trim_start_matches(' ').starts_with(['<', '(']) {
            self.skip_brackets();
        }
        (!name.is_empty() && !word.is_empty()).then(|| (name, &begin[..begin.len() - self.rest.len()]))
    }

    /// Skips what may follow a type. Returns whether the column ends there.
    fn skip_end_of_column(&mut self) -> bool {
        loop {
            let has_line_break = self.skip_space();
            let before = self.rest;
            let word = self.take_while(is_in_word).to_ascii_lowercase();
            self.skip_space();
            let is_skipped = match word.as_str() {
                "comment" => self.quoted().is_some(),
                "not" => self.take_while(is_in_word).eq_ignore_ascii_case("null"),
                _ => false,
            };
            if !is_skipped {
                self.rest = before.strip_prefix([',', ';']).unwrap_or(before);
                return has_line_break || before.is_empty() || before.starts_with([',', ';', ')']);
            }
        }
    }

    /// Skips up to the bracket that closes the next one, or to the end.
    fn skip_brackets(&mut self) {
        let mut depth = 0_usize;
        let mut is_quoted = false;
        let is_closed = |letter| {
            is_quoted ^= letter == '`';
            depth += usize::from(!is_quoted && matches!(letter, '<' | '('));
            depth -= usize::from(!is_quoted && matches!(letter, '>' | ')'));
            depth == 0 && letter != ' '
        };
        self.rest = self.rest.find(is_closed).map_or("", |end| &self.rest[end + 1..]);
    }

    /// A text in quotes. A quote in it is doubled, or follows a backslash unless it is a backtick.
    fn quoted(&mut self) -> Option<String> {
        let mut letters = self.rest.chars();
        let (quote, mut text) = (letters.next().filter(|first| QUOTES.contains(first))?, String::new());
        loop {
            match letters.next()? {
                '\\' if quote != '`' => text.push(letters.next()?),
                letter if letter != quote => text.push(letter),
                _ if letters.as_str().starts_with(quote) => text.extend(letters.next()),
                _ => break,
            }
        }
        self.rest = letters.as_str();
        Some(text)
    }

    /// Skips white space and comments. Returns whether a line has ended.
    fn skip_space(&mut self) -> bool {
        let mut has_line_break = false;
        loop {
            has_line_break |= self.take_while(is_space).contains(['\n', '\r']);
            if !["--", "#", "//"].iter().any(|mark| self.rest.starts_with(mark)) {
                return has_line_break;
            }
            self.take_while(|letter| !matches!(letter, '\n' | '\r'));
        }
    }

    fn take_while(&mut self, is_taken: impl Fn(char) -> bool) -> &'t str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|letter| !is_taken(letter)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn unclear(&self, from: &str) -> SchemaError {
        let line = 1 + self.text[..self.text.len() - from.len()].matches('\n').count();
        if from.is_empty() { SchemaError::Unclosed } else { SchemaError::Syntax { line, given: shown(from) } }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ColumnType;

    const ORDERS: &str = "customer string, total decimal(10,2), comment array<struct<sku:string,n:int>>";

    #[test]
    fn columns_are_the_same_in_every_form() {
        let glue = r#"[{"Name": "customer", "Type": "string", "Comment": "id"}, {"Name": "total", "Type": "decimal(10,2)"},
            {"Name": "comment", "Type": "array<struct<sku:string,n:int>>"}]"#;
        let keys = r#""PartitionKeys": [{"Name": "day", "Type": "string"}]"#;
        for text in [
            ORDERS,
            "customer:string , total : DECIMAL (10, 2),comment array<struct<sku:string,n:int>>;\n",
            "# orders\r\ncustomer\tvarchar(20)\r\ntotal  decimal(10,2) -- net\r\n\r\ncomment \
             array<struct<\n`sku`:string,n:int>>,",
            "CREATE EXTERNAL TABLE `shop`.`orders`(\n `customer` string COMMENT 'it\\'s (an) id, or ''none''',\n\
             total decimal(10,2) NOT NULL, \"comment\" array<struct<sku:string,n:int>>)\nPARTITIONED BY (day string);",
            glue,
            &format!(r#"{{"Table": {{"Name": "orders", "StorageDescriptor": {{"Columns": {glue}}}, {keys}}}}}"#),
            &format!(r#"{{"Name": "orders", "StorageDescriptor": {{"Columns": {glue}}}}}"#),
            &format!(r#"{{"columns": {}}}"#, glue.to_lowercase()),
        ] {
            assert_eq!(parse_columns(text).map(|columns| format_columns(&columns)).as_deref(), Ok(ORDERS), "{text}");
        }
        assert_eq!(parse_columns(" \n"), Ok(Vec::new()));
    }

    #[test]
    fn a_refusal_names_the_line_or_the_column() {
        for (text, expected) in [
            ("a int\nb\nc int", "line 2: `b` is not a column definition"),
            ("a int b int", "line 1: `a int b int` is not a column definition"),
            ("a int, b text", "column `b`: `text` is not a column type"),
            ("a array<int", "column `a`"),
            ("CREATE TABLE t (a int,", "the parenthesis"),
            (r#"{"TableList": []}"#, "aws glue get-table"),
            (r#"[{"Name": "a", "Type": "int"}, {"Name": "b"}]"#, "column 2 has no `Type`"),
            (r#"{"Table": "#, "line 1"),
        ] {
            let error = parse_columns(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn every_text_is_refused_or_reads_back(
            text in r#"(a|é|create |table |int|array<|struct<|comment |not null|--|[<>(),:; \n`'"\\#{\[]){0,14}"#,
        ) {
            if let Ok(columns) = parse_columns(&text) {
                prop_assert_eq!(parse_columns(&format_columns(&columns)), Ok(columns));
            }
        }

        #[test]
        fn a_column_may_have_any_name(names in prop::collection::vec(r"create|table|comment|not|\PC{1,6}", 1..4)) {
            let kind = ColumnType::Decimal { precision: 5, scale: 2 };
            let mut columns: Vec<_> = names.into_iter().map(|name| Column { name, kind: kind.clone() }).collect();
            columns[0].kind = ColumnType::Struct(columns.clone());
            prop_assert_eq!(parse_columns(&format_columns(&columns)), Ok(columns));
        }
    }
}
