//! What a setting is called, which form its value has, and when it can change. Pure.

use serde_json::Value;
use thalweg_input::{duration, retention, size};
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;
use thalweg_types::secrets::{MASK, is_masked, masked_address};
use thalweg_types::{trim_invisible, visible};

use crate::Kind;

/// The value of a [`Form::Retention`] without a limit. It is higher than all others.
pub(crate) const UNLIMITED_MS: u64 = RETENTION_HOURS_UNLIMITED as u64 * 3_600_000;

/// Checks a text, and returns it as the cluster describes it.
pub(crate) type Parse = fn(&str) -> Result<String, String>;

pub(crate) struct Setting {
    pub(crate) name: &'static str,
    pub(crate) form: Form,
    pub(crate) rule: Rule,
    pub(crate) is_required: bool,
}

/// What a file does to a setting of a definition that exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// It gets the file's value, or the default.
    Set,
    /// It stays if the file leaves it out.
    Kept,
    /// Another value is refused.
    Fixed,
    /// Nothing: it counts only for the creation.
    Initial,
}

#[derive(Clone, Copy)]
pub(crate) enum Form {
    Text,
    Parsed(Parse),
    /// The name of another definition.
    Name(Kind),
    Choice(&'static [&'static str]),
    Flag,
    /// With its least and its greatest value.
    Number(u32, u32),
    Time,
    /// A time, or `unlimited`.
    Retention,
    Size,
    /// A text of JSON, which may also be written as YAML.
    Json,
    /// A URL, which may contain a token.
    Address,
    /// Comes only from a variable or a file.
    Secret,
    /// The cluster keeps it as a secret, but it may be harmless.
    Header,
    List(&'static Form),
    Map(&'static Form),
    Record(&'static [Setting]),
}

pub(crate) const fn setting(name: &'static str, form: Form) -> Setting {
    Setting { name, form, rule: Rule::Set, is_required: false }
}

impl Setting {
    pub(crate) const fn with(self, rule: Rule) -> Setting {
        Setting { rule, ..self }
    }

    pub(crate) const fn required(self) -> Setting {
        Setting { is_required: true, ..self }
    }
}

/// Whether two words are equal apart from case, `-` and `_`.
pub(crate) fn is_same_word(given: &str, word: &str) -> bool {
    given.replace(['-', '_'], "").eq_ignore_ascii_case(&word.replace(['-', '_'], ""))
}

impl Form {
    /// The value that a text stands for.
    pub(crate) fn parse(self, given: &str) -> Result<Value, String> {
        let word = trim_invisible(given);
        let wrong = |remedy: &str| format!("invalid value `{}`; write {remedy}", visible(word));
        match self {
            Form::Text => Ok(given.into()),
            Form::Parsed(_) | Form::Name(_) | Form::Choice(_) | Form::Json if word.is_empty() => Ok(Value::Null),
            Form::Parsed(parse) => parse(given).map(Value::from),
            Form::Name(kind) => (kind.table().name)(word).map(Value::from),
            Form::Choice(words) => {
                let chosen = words.iter().find(|known| is_same_word(word, known));
                chosen.map(|chosen| Value::from(*chosen)).ok_or_else(|| wrong(&format!("one of {}", words.join(", "))))
            }
            Form::Flag => match word.to_ascii_lowercase().as_str() {
                "true" | "yes" | "on" => Ok(true.into()),
                "false" | "no" | "off" => Ok(false.into()),
                _ => Err(wrong("true or false")),
            },
            Form::Number(min, max) => {
                let number = word.parse::<u32>().ok().filter(|number| (min..=max).contains(number));
                number.map(Value::from).ok_or_else(|| wrong(&format!("a whole number from {min} to {max}")))
            }
            Form::Retention if retention::is_unlimited(word) => Ok(UNLIMITED_MS.into()),
            Form::Retention => Form::Time.parse(word),
            Form::Time if word == "0" => Ok(0.into()),
            Form::Time => Ok((duration::parse(word).map_err(|error| error.to_string())?.as_millis() as u64).into()),
            Form::Size => size::parse(word).map(Value::from).map_err(|error| error.to_string()),
            Form::Json => serde_json::from_str::<Value>(given)
                .map(|_| given.into())
                .map_err(|error| format!("invalid JSON: {error}")),
            Form::Secret | Form::Header if word.is_empty() || word == MASK => Err("it is empty".to_owned()),
            Form::Secret | Form::Header if word.contains('\n') => {
                Err("it has several lines; give the value alone".to_owned())
            }
            Form::Address | Form::Secret | Form::Header => Ok(word.into()),
            Form::List(_) | Form::Map(_) | Form::Record(_) => Err("write lines of `NAME: VALUE` below it".to_owned()),
        }
    }

    /// The text of a time, a size or a number, from which [`Form::parse`] gets exactly this value.
    pub(crate) fn format(self, number: u64) -> String {
        const UNITS: [(&str, u64); 8] = [
            ("TiB", 1 << 40),
            ("TB", 1_000_000_000_000),
            ("GiB", 1 << 30),
            ("GB", 1_000_000_000),
            ("MiB", 1 << 20),
            ("MB", 1_000_000),
            ("KiB", 1 << 10),
            ("kB", 1_000),
        ];
        match (self, UNITS.iter().find(|(_, bytes)| number > 0 && number.is_multiple_of(*bytes))) {
            (Form::Retention, _) if number == UNLIMITED_MS => retention::UNLIMITED.to_owned(),
            (Form::Time | Form::Retention, _) => duration::format_millis(number),
            (Form::Size, Some((unit, bytes))) => format!("{}{unit}", number / bytes),
            _ => number.to_string(),
        }
    }

    /// The value as the cluster would describe it.
    pub(crate) fn masked(self, value: &Value) -> Value {
        match (self, value) {
            (Form::Secret | Form::Header, Value::String(_)) => MASK.into(),
            (Form::Address, Value::String(address)) => masked_address(address).into(),
            (Form::Map(form), Value::Object(members)) => {
                members.iter().map(|(name, value)| (name.clone(), form.masked(value))).collect()
            }
            _ => value.clone(),
        }
    }

    /// Whether a described value stands for a secret.
    pub(crate) fn hides(self, value: &Value) -> bool {
        match self {
            Form::Secret | Form::Header => *value == MASK,
            Form::Address => value.as_str().is_some_and(is_masked),
            _ => false,
        }
    }
}
