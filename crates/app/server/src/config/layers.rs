//! The values of a node's settings from the file, from variables and from flags, each with its source.
//!
//! Holds: a later source wins over an earlier one, setting by setting. An unknown key is refused with the nearest known
//! one, and each error names the source of the value.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use toml::{Table, Value};

use super::settings::{Config, Setting};
use super::{ConfigError, environment, file};

/// Values, and for the key of each where it was given.
#[derive(Default)]
pub(super) struct Layers {
    values: Table,
    sources: BTreeMap<String, String>,
}

impl Layers {
    pub(super) fn read(file: Option<&Path>, flags: &[(&str, String)]) -> Result<Layers, ConfigError> {
        let mut layers = Layers::default();
        if let Some(path) = file {
            layers.add_file(path)?;
        }
        let in_file = layers.values.clone();
        for (key, text) in environment::settings() {
            let source = format!("THALWEG_{}", key.replace('.', "_").to_uppercase());
            layers.add_text(&key, &text, source.clone());
            if let (Some(path), Some(replaced)) = (file, find(&in_file, &key))
                && find(&layers.values, &key) != Some(replaced)
            {
                tracing::warn!("{source} overrides `{key}` in {}", path.display());
            }
        }
        for (key, text) in flags {
            layers.add_text(key, text, format!("--{}", key.replace(['.', '_'], "-")));
        }
        Ok(layers)
    }

    fn add_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let source = path.display().to_string();
        let parsed = file::read(path)?.parse::<Table>();
        // The message ends with a line break.
        self.values = parsed.map_err(|error| ConfigError(format!("{} (in {source})", error.to_string().trim_end())))?;
        for (key, value) in &self.values {
            match value.as_table() {
                Some(table) => {
                    self.sources.extend(table.keys().map(|inner| (format!("{key}.{inner}"), source.clone())));
                }
                None => drop(self.sources.insert(key.clone(), source.clone())),
            }
        }
        Ok(())
    }

    fn add_text(&mut self, key: &str, text: &str, source: String) {
        let known = Setting::all().iter().find(|setting| setting.key == key);
        let value = known.map_or_else(|| Value::from(text), |setting| setting.read_as.read(text));
        self.sources.insert(key.to_owned(), source);
        let Some((table, inner)) = key.split_once('.') else {
            self.values.insert(key.to_owned(), value);
            return;
        };
        let table = self.values.entry(table).or_insert_with(|| Table::new().into());
        if !table.is_table() {
            *table = Table::new().into();
        }
        table.as_table_mut().map(|table| table.insert(inner.to_owned(), value));
    }

    /// The settings of these values, and the defaults of all others.
    pub(super) fn config(self) -> Result<Config, ConfigError> {
        let Layers { values, sources } = self;
        for (key, source) in &sources {
            if !Setting::all().iter().any(|setting| setting.key == *key) {
                let known = Setting::all().iter().map(|setting| setting.key.as_str());
                let nearest =
                    known.max_by(|a, b| similarity(key, a).total_cmp(&similarity(key, b))).unwrap_or_default();
                return Err(ConfigError(format!("unknown key `{key}` (in {source}); did you mean `{nearest}`?")));
            }
        }
        let mut path = serde_path_to_error::Track::new();
        let config = Config::deserialize(serde_path_to_error::Deserializer::new(Value::Table(values), &mut path));
        config.map_err(|error| explain(&path.path().to_string(), &error.to_string(), &sources))
    }
}

/// The value of a key, which may be in a table.
fn find<'v>(values: &'v Table, key: &str) -> Option<&'v Value> {
    match key.split_once('.') {
        Some((table, inner)) => values.get(table)?.get(inner),
        None => values.get(key),
    }
}

/// Describes why the value at `path` cannot be used, with its source.
fn explain(path: &str, error: &str, sources: &BTreeMap<String, String>) -> ConfigError {
    // A list names the place of the value that is wrong: `seeds[1]`.
    let key = path.split('[').next().unwrap_or_default();
    let is_within = |given: &str| given == key || given.strip_prefix(key).is_some_and(|rest| rest.starts_with('.'));
    let place = sources.iter().find(|(given, _)| is_within(given));
    let place = place.map_or_else(String::new, |(_, source)| format!(" (in {source})"));
    let error = error.lines().next().unwrap_or_default();
    let missing = error.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
    ConfigError(match missing {
        Some(missing) => {
            format!("`{path}.{missing}` is missing, but is required by the other `{path}` settings{place}")
        }
        None => format!("`{path}`: {error}{place}"),
    })
}

fn similarity(a: &str, b: &str) -> f64 {
    strsim::jaro_winkler(&a.to_lowercase(), b)
}
