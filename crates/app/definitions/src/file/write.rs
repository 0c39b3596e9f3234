//! Writes the definitions of a cluster as YAML.
//!
//! A text has quotes unless every version of YAML reads it as a text, because Helm may read the file too.
//!
//! Holds: equal definitions give equal files. Defaults are left out, and each secret has a variable of its own.

use std::collections::BTreeSet;
use std::fmt::Write;

use serde_json::Value;
use thalweg_types::visible;

use crate::Present;
use crate::setting::Form;

const HEAD: &str = "# The definitions of a Thalweg cluster. `thalweg apply FILE` makes a cluster match them.\n";

struct Writer {
    text: String,
    variables: BTreeSet<String>,
}

impl Present {
    /// The file that makes another cluster like this one.
    pub fn to_file(&self) -> String {
        let mut writer = Writer { text: HEAD.to_owned(), variables: BTreeSet::new() };
        let mut section = None;
        for ((kind, name), values) in self.own_entries() {
            let table = kind.table();
            if section.replace(kind) != Some(kind) {
                let _ = writeln!(writer.text, "\n{}:", table.section);
            }
            writer.member(&[table.noun, name], Form::Record(table.settings), &table.without_defaults(values));
        }
        writer.text
    }
}

/// The members of a value in the order of the file.
fn members(form: Form, value: &Value) -> Vec<(&str, Form, &Value)> {
    match form {
        Form::Record(settings) => {
            settings.iter().filter_map(|setting| Some((setting.name, setting.form, value.get(setting.name)?))).collect()
        }
        Form::Map(form) => {
            let mut all: Vec<_> =
                crate::values::members(value).map(|(name, value)| (name.as_str(), *form, value)).collect();
            all.sort_by_key(|(name, ..)| *name);
            all
        }
        _ => Vec::new(),
    }
}

impl Writer {
    fn member(&mut self, path: &[&str], form: Form, value: &Value) {
        let indent = "  ".repeat(path.len() - 1);
        let members = members(form, value);
        let rest = match value.as_str().filter(|text| fits_block(text)) {
            _ if !members.is_empty() => String::new(),
            _ if form.hides(value) => format!(" {{env: {}}}", self.variable(path)),
            Some(text) => {
                let head = if text.ends_with('\n') { " |" } else { " |-" };
                text.lines().fold(head.to_owned(), |block, line| block + "\n" + &indent + "  " + line)
            }
            None => format!(" {}", inline(form, value)),
        };
        let _ = writeln!(self.text, "{indent}{}:{rest}", scalar(path[path.len() - 1], false));
        for (name, form, value) in members {
            self.member(&[path, &[name]].concat(), form, value);
        }
    }

    fn variable(&mut self, path: &[&str]) -> String {
        let mut name = path.join("_").to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        while !self.variables.insert(name.clone()) {
            name.push('_');
        }
        name
    }
}

/// A value on one line.
pub(crate) fn inline(form: Form, value: &Value) -> String {
    let inner = |form, value: &Value| value.as_str().map_or_else(|| inline(form, value), |text| scalar(text, true));
    match (form, value) {
        (_, Value::String(text)) => scalar(text, false),
        (_, Value::Number(number)) => form.format(number.as_u64().unwrap_or_default()),
        (Form::List(form), Value::Array(items)) => {
            format!("[{}]", items.iter().map(|item| inner(*form, item)).collect::<Vec<_>>().join(", "))
        }
        (_, Value::Object(_)) => {
            let members = members(form, value)
                .into_iter()
                .map(|(name, form, value)| format!("{}: {}", scalar(name, true), inner(form, value)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
        }
        _ => value.to_string(),
    }
}

fn is_printable(letter: char) -> bool {
    let text = letter.to_string();
    letter == ' ' || letter.is_ascii_graphic() || letter.is_alphanumeric() && visible(&text).to_string() == text
}

fn fits_block(text: &str) -> bool {
    let is_simple = |line: &str| !line.is_empty() && !line.ends_with(' ') && line.chars().all(is_printable);
    text.contains('\n') && !text.starts_with(' ') && text.strip_suffix('\n').unwrap_or(text).split('\n').all(is_simple)
}

fn scalar(text: &str, is_in_brackets: bool) -> String {
    if !text.chars().all(is_printable) {
        let escape = |letter: char| match letter {
            '"' | '\\' | '\n' | '\r' | '\t' => letter.escape_default().to_string(),
            _ if is_printable(letter) => letter.to_string(),
            ..='\u{ffff}' => format!("\\u{:04x}", u32::from(letter)),
            _ => format!("\\U{:08x}", u32::from(letter)),
        };
        return format!("\"{}\"", text.chars().map(escape).collect::<String>());
    }
    let is_keyword = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"]
        .iter()
        .any(|word| text.eq_ignore_ascii_case(word));
    let has_syntax = text.contains(": ")
        || text.contains(" #")
        || text.ends_with([' ', ':'])
        || is_in_brackets && !text.chars().all(|letter| letter.is_alphanumeric() || "_-.".contains(letter));
    match text.starts_with(char::is_alphabetic) && !is_keyword && !has_syntax {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', "''")),
    }
}
