//! The settings of a connection, and what transactions do to them. Pure.
//!
//! Holds: a value that is accepted is honoured. None reaches the settings of the engine, which are those of the listener.

use std::collections::BTreeMap;
use std::time::Duration;

use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::types::format::FormatOptions;

use super::errors::{INVALID_VALUE, NO_SAVEPOINT, NO_SETTING, error, refusal};
use crate::SqlError;
use crate::dialect::Zone;

pub(super) const SERVER_VERSION: &str = "16.6";
const SETTINGS_MAX: usize = 200;
const SAVEPOINTS_MAX: usize = 1_000;
const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1)];
const SWITCH: Rule = Rule::OneOf(&["on", "off"]);
const ISOLATION: Rule = Rule::OneOf(&["read committed", "read uncommitted"]);

/// Which values a setting takes.
#[derive(Clone, Copy)]
enum Rule {
    /// Only its default.
    Fixed,
    Any,
    OneOf(&'static [&'static str]),
    Duration,
    Zone,
    DateStyle,
    SearchPath,
}

/// Names, defaults and rules. Statements take no locks and write nothing, so the settings about that hold with any value.
const KNOWN: [(&str, &str, Rule); 29] = [
    ("application_name", "", Rule::Any),
    ("bytea_output", "hex", Rule::OneOf(&["hex", "escape"])),
    ("client_encoding", "UTF8", Rule::Fixed),
    ("client_min_messages", "notice", Rule::OneOf(&["debug", "log", "info", "notice", "warning", "error"])),
    ("DateStyle", "ISO, YMD", Rule::DateStyle),
    ("default_table_access_method", "heap", Rule::Fixed),
    ("default_transaction_isolation", "read committed", ISOLATION),
    ("default_transaction_read_only", "on", SWITCH),
    ("extra_float_digits", "1", Rule::OneOf(&["0", "1", "2", "3"])),
    ("idle_in_transaction_session_timeout", "0", Rule::Fixed),
    ("in_hot_standby", "off", Rule::Fixed),
    ("integer_datetimes", "on", Rule::Fixed),
    ("IntervalStyle", "postgres", Rule::OneOf(&["postgres", "iso_8601", "sql_standard", "postgres_verbose"])),
    ("is_superuser", "off", Rule::Fixed),
    ("jit", "off", Rule::Fixed),
    ("lock_timeout", "0", Rule::Duration),
    ("max_identifier_length", "128", Rule::Fixed),
    ("max_index_keys", "32", Rule::Fixed),
    ("row_security", "on", SWITCH),
    ("search_path", "public", Rule::SearchPath),
    ("server_encoding", "UTF8", Rule::Fixed),
    ("server_version", SERVER_VERSION, Rule::Fixed),
    ("server_version_num", "160006", Rule::Fixed),
    ("standard_conforming_strings", "on", Rule::Fixed),
    ("statement_timeout", "0", Rule::Duration),
    ("synchronous_commit", "on", Rule::Any),
    ("TimeZone", "UTC", Rule::Zone),
    ("transaction_isolation", "read committed", ISOLATION),
    ("transaction_read_only", "on", SWITCH),
];

/// Those whose values a client is told without asking.
const REPORTED: &str = "application_name client_encoding DateStyle default_transaction_read_only in_hot_standby \
                        integer_datetimes IntervalStyle is_superuser search_path server_encoding server_version \
                        standard_conforming_strings TimeZone";

pub(super) type Values = BTreeMap<String, String>;

#[derive(Clone)]
struct State {
    current: Values,
    /// Without what `SET LOCAL` has set.
    lasting: Values,
}

pub(super) struct Settings {
    /// What `RESET` restores.
    initial: Values,
    state: State,
    /// The beginning of the open transaction, and then its savepoints.
    saved: Vec<(String, State)>,
}

impl Default for Settings {
    fn default() -> Settings {
        let initial: Values = KNOWN.iter().map(|(name, value, _)| ((*name).to_owned(), (*value).to_owned())).collect();
        Settings { state: State { current: initial.clone(), lasting: initial.clone() }, initial, saved: Vec::new() }
    }
}

impl Settings {
    pub(super) fn all(&self) -> &Values {
        &self.state.current
    }

    pub(super) fn reported(&self) -> Values {
        REPORTED.split(' ').map(|name| (name.to_owned(), self.all()[name].clone())).collect()
    }

    /// Its name as Postgres spells it, and its value.
    pub(super) fn get(&self, name: &str) -> PgWireResult<(&String, &String)> {
        self.all().iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).ok_or_else(|| unknown(name))
    }

    /// `None` stands for the initial value.
    pub(super) fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> PgWireResult<()> {
        let lower = name.to_lowercase();
        let (name, default, rule) = match KNOWN.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name)) {
            Some(known) => *known,
            // Applications keep values of their own under names with a dot.
            None if lower.contains('.') && !lower.starts_with("datafusion.") => (&*lower, "", Rule::Any),
            None => return Err(unknown(name)),
        };
        if self.all().len() >= SETTINGS_MAX && !self.all().contains_key(name) {
            return Err(refusal(SqlError::Limit(format!(
                "the connection already has the maximum of {SETTINGS_MAX} settings: use RESET ALL"
            ))));
        }
        let value = match value {
            Some(value) => rule
                .check(value, default)
                .map_err(|possible| error(INVALID_VALUE, format!("{name} cannot be `{value}`: use {possible}")))?,
            None => self.initial.get(name).cloned().unwrap_or_default(),
        };
        if !is_local {
            self.state.lasting.insert(name.to_owned(), value.clone());
        }
        self.state.current.insert(name.to_owned(), value);
        Ok(())
    }

    /// Sets a value that came with the login.
    pub(super) fn set_initial(&mut self, name: &str, value: &str) -> PgWireResult<()> {
        self.set(name, Some(value), false)?;
        self.initial = self.state.current.clone();
        Ok(())
    }

    pub(super) fn reset(&mut self) {
        self.state = State { current: self.initial.clone(), lasting: self.initial.clone() };
    }

    pub(super) fn begin(&mut self) {
        if self.saved.is_empty() {
            self.saved.push((String::new(), self.state.clone()));
        }
    }

    pub(super) fn end(&mut self, is_committed: bool) {
        if let Some((_, before)) = self.saved.drain(..).next().filter(|_| !is_committed) {
            self.state = before;
        }
        self.state.current.clone_from(&self.state.lasting);
    }

    pub(super) fn save(&mut self, name: String) -> PgWireResult<()> {
        if !(1..=SAVEPOINTS_MAX).contains(&self.saved.len()) {
            return Err(error(
                NO_SAVEPOINT,
                format!("SAVEPOINT requires an open transaction with fewer than {SAVEPOINTS_MAX} savepoints"),
            ));
        }
        self.saved.push((name, self.state.clone()));
        Ok(())
    }

    pub(super) fn roll_back_to(&mut self, name: &str) -> PgWireResult<()> {
        let index = self.savepoint(name)?;
        self.saved.truncate(index + 1);
        self.state = self.saved[index].1.clone();
        Ok(())
    }

    pub(super) fn release(&mut self, name: &str) -> PgWireResult<()> {
        self.saved.truncate(self.savepoint(name)?);
        Ok(())
    }

    fn savepoint(&self, name: &str) -> PgWireResult<usize> {
        let found = self.saved.iter().rposition(|(saved, _)| saved == name);
        found.ok_or_else(|| error(NO_SAVEPOINT, format!("savepoint `{name}` does not exist")))
    }

    pub(super) fn zone(&self) -> Zone {
        Zone::parse(&self.all()["TimeZone"]).expect("the zone was checked when it was set")
    }

    pub(super) fn statement_timeout(&self) -> Option<Duration> {
        millis(&self.all()["statement_timeout"]).filter(|millis| *millis > 0).map(Duration::from_millis)
    }

    pub(super) fn wants_warnings(&self) -> bool {
        self.all()["client_min_messages"] != "error"
    }

    pub(super) fn format_options(&self) -> FormatOptions {
        FormatOptions::from_client_metadata(
            &self.all().iter().map(|(name, value)| (name.to_lowercase(), value.clone())).collect(),
        )
    }
}

fn unknown(name: &str) -> PgWireError {
    error(NO_SETTING, format!("unknown setting `{name}`: SHOW ALL lists the settings"))
}

impl Rule {
    /// The value as `SHOW` gives it, or else what is possible.
    fn check(self, value: &str, default: &str) -> Result<String, String> {
        let lower = value.trim_matches('\'').to_lowercase();
        let mut items = lower.split(',').map(|item| item.trim().trim_matches('"'));
        let word = match &*lower {
            "true" | "yes" => "on",
            "false" | "no" => "off",
            "utf-8" | "unicode" | "sql_ascii" => "utf8",
            other => other,
        };
        match self {
            Rule::Any => Ok(value.to_owned()),
            Rule::Fixed if word.eq_ignore_ascii_case(default) => Ok(default.to_owned()),
            Rule::Fixed => Err(default.to_owned()),
            Rule::OneOf(words) if words.contains(&word) => Ok(word.to_owned()),
            Rule::OneOf(words) => Err(words.join(" or ")),
            Rule::Duration => {
                let millis = millis(word).ok_or("milliseconds, or a duration such as '30s' or '5min'")?;
                let unit = UNITS.iter().find(|(_, length)| millis > 0 && millis % length == 0);
                Ok(unit.map_or("0".to_owned(), |(unit, length)| format!("{}{unit}", millis / length)))
            }
            Rule::Zone => {
                let zone = Zone::parse(value).map_err(|_| "a name such as 'Europe/Berlin' or 'UTC'")?;
                Ok(match zone.name.split_at(1) {
                    ("+", offset) => format!("GMT-{offset}"),
                    ("-", offset) => format!("GMT+{offset}"),
                    _ => zone.name.to_string(),
                })
            }
            Rule::DateStyle => {
                let chosen = items.try_fold(["ISO", "MDY"], |[style, order], item| {
                    let among =
                        |words: &[&'static str]| words.iter().copied().find(|word| word.eq_ignore_ascii_case(item));
                    let with_style = among(&["ISO", "SQL", "Postgres", "German"]).map(|style| [style, order]);
                    with_style.or_else(|| Some([style, among(&["YMD", "MDY", "DMY"])?]))
                });
                Ok(chosen.ok_or("a style such as 'ISO, MDY'")?.join(", "))
            }
            Rule::SearchPath => match items.find(|schema| matches!(*schema, "public" | "history")) {
                Some("public") => Ok(value.to_owned()),
                _ => Err("public, and qualify other tables with their schema, as in history.orders".to_owned()),
            },
        }
    }
}

fn millis(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let length = if unit.is_empty() { 1 } else { UNITS.iter().find(|(name, _)| *name == unit)?.1 };
    let millis = (number.trim().parse::<f64>().ok()? * length as f64).ceil();
    (0.0..=f64::from(i32::MAX)).contains(&millis).then_some(millis as u64)
}

/// The settings in the parameter `options` of a login, such as `-c statement_timeout=5s`.
pub(super) fn of_options(options: &str) -> Vec<(String, String)> {
    // No parameter of the protocol has a zero.
    let options = options.replace("\\ ", "\0");
    let setting = |word: &str| {
        let word = word.strip_prefix("--").or_else(|| word.strip_prefix("-c")).unwrap_or(word);
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        (name.replace('-', "_"), value.replace('\0', " "))
    };
    options.split_whitespace().filter(|word| *word != "-c").map(setting).collect()
}
