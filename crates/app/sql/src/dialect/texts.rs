//! Functions and patterns of texts that DataFusion lacks. Pure.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{DataType, UInt32Type};
use datafusion::common::{exec_datafusion_err, exec_err};
use datafusion::error::Result;

use super::function::{as_texts, strictly};

/// The cast to `varchar(n)`.
pub(super) fn cut(values: &[ArrayRef]) -> Result<ArrayRef> {
    let texts = as_texts(&values[0])?;
    let lengths = strictly(&values[1], &DataType::UInt32)?;
    let pairs = texts.iter().zip(lengths.as_primitive::<UInt32Type>());
    let cut = pairs.map(|(text, length)| Some(text?.chars().take(length? as usize).collect::<String>()));
    Ok(Arc::new(cut.collect::<StringArray>()))
}

/// `format(pattern, …)`.
pub(super) fn format(values: &[ArrayRef]) -> Result<ArrayRef> {
    let columns = values.iter().map(as_texts).collect::<Result<Vec<_>>>()?;
    let rows = columns[0].iter().enumerate().map(|(row, pattern)| {
        let arguments = columns[1..].iter().map(|column| column.is_valid(row).then(|| column.value(row)));
        pattern.map(|pattern| formatted(pattern, arguments)).transpose()
    });
    Ok(Arc::new(rows.collect::<Result<StringArray>>()?))
}

fn formatted<'a>(pattern: &str, mut arguments: impl Iterator<Item = Option<&'a str>>) -> Result<String> {
    let mut next = || arguments.next().ok_or_else(|| exec_datafusion_err!("format() needs an argument for each %"));
    let mut out = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        if letter != '%' {
            out.push(letter);
            continue;
        }
        match letters.next() {
            Some('%') => out.push('%'),
            Some('s') => out += next()?.unwrap_or_default(),
            Some('L') => out += &next()?.map_or("NULL".to_owned(), |text| format!("'{}'", text.replace('\'', "''"))),
            Some('I') => {
                out += &identifier(
                    next()?.ok_or_else(|| exec_datafusion_err!("the argument for %I in format() must not be null"))?,
                )
            }
            _ => return exec_err!("format() supports only %s, %I, %L and %%: use lpad() or to_char() for widths"),
        }
    }
    Ok(out)
}

fn identifier(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '_'));
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// Patterns, each with its escape character, as `translate` writes them.
pub(super) fn translated(values: &[ArrayRef], translate: fn(&str, char) -> String) -> Result<ArrayRef> {
    let patterns = as_texts(&values[0])?;
    let escapes = as_texts(&values[1])?;
    let rows =
        patterns.iter().zip(&escapes).map(|(pattern, escape)| Some(translate(pattern?, escape?.chars().next()?)));
    strictly(&(Arc::new(rows.collect::<StringArray>()) as ArrayRef), values[0].data_type())
}

/// A replacement of `regexp_replace` as Rust's regular expressions take it.
pub(super) fn replacement(text: &str) -> String {
    let mut out = String::new();
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '$' => out += "$$",
            '\\' => match letters.next_if(|next| matches!(next, '1'..='9' | '&' | '\\')) {
                Some('&') => out += "${0}",
                Some(group @ '1'..='9') => out.extend(['$', '{', group, '}']),
                // An unknown group is empty. It keeps DataFusion from reading the backslash with a digit after it.
                _ => out += r"\${-}",
            },
            _ => out.push(letter),
        }
    }
    out
}

/// A pattern of `LIKE` with the backslash as its escape character.
pub(super) fn like_pattern(pattern: &str, escape: char) -> String {
    let mut out = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match letter {
            _ if letter == escape => out.extend(['\\', letters.next().unwrap_or(escape)]),
            '\\' => out += r"\\",
            _ => out.push(letter),
        }
    }
    out
}

/// The regular expression for a pattern of `SIMILAR TO`.
pub(super) fn similar_pattern(pattern: &str, escape: char) -> String {
    let mut out = String::new();
    let mut is_in_class = false;
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match letter {
            _ if letter == escape => out.extend(['\\', letters.next().unwrap_or(escape)]),
            '%' if !is_in_class => out += ".*",
            '_' if !is_in_class => out.push('.'),
            '.' | '^' | '$' | '\\' if !is_in_class => out.extend(['\\', letter]),
            _ => {
                is_in_class = letter == '[' || (is_in_class && letter != ']');
                out.push(letter);
            }
        }
    }
    format!("^(?s:{out})$")
}
