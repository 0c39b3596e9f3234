//! Finds .NET ticks in a sample, because the inferred time unit would misread them. Pure.

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::Value;
use thalweg_types::visible;

use super::Contents;

/// The ticks of the years 1970 to 2099. As nanoseconds, they are all between September 1989 and December 1990.
const LIKELY_TICKS: Range<u64> = 621_355_968_000_000_000..662_380_416_000_000_000;
const FIELDS_MAX: usize = 10;
/// The step of a path that leads to the elements of an array.
const ELEMENTS: &str = "[]";

/// The paths of the values that look like ticks.
#[derive(Debug, Default)]
pub(super) struct TickFields(BTreeSet<String>);

impl TickFields {
    pub(super) fn add(&mut self, row: &[u8]) {
        if let Ok(row @ Value::Object(_)) = serde_json::from_slice(row) {
            self.visit(&row, &mut Vec::new());
        }
    }

    fn visit<'v>(&mut self, value: &'v Value, path: &mut Vec<&'v str>) {
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        if number.is_some_and(|number| LIKELY_TICKS.contains(&number)) && self.0.len() < FIELDS_MAX {
            self.0.insert(Vec::from_iter(path.iter().map(|name| quoted(name))).join("."));
        }
        let fields = value.as_object().into_iter().flatten().map(|(name, field)| (name.as_str(), field));
        let elements = value.as_array().into_iter().flatten().map(|element| (ELEMENTS, element));
        for (step, inner) in fields.chain(elements) {
            path.push(step);
            self.visit(inner, path);
            path.pop();
        }
    }
}

fn is_plain(character: char) -> bool {
    character.is_alphanumeric() || "_-".contains(character)
}

/// A name as a `--map` rule spells it.
fn quoted(name: &str) -> String {
    if name == ELEMENTS || name.chars().all(is_plain) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// How to read the value at this path of a mapped row as ticks; `None` if one of the `--map` rules converts it.
fn remedy(path: &str, rules: &[String]) -> Option<String> {
    let rule = match thalweg_mapping::rule_for(path, rules) {
        _ if path.contains(ELEMENTS) => return Some(format!("write `{path}` as ISO 8601 strings")),
        Some((_, true)) => return None,
        Some((rule, false)) => format!("{rule}::ticks"),
        None => format!("{}={path}::ticks", quoted(&path.replace('.', "_").replace('"', ""))),
    };
    let is_shell_word = rule.chars().all(|character| is_plain(character) || "=.:".contains(character));
    Some(if is_shell_word {
        format!("use --map {rule}")
    } else {
        format!("use --map '{}'", rule.replace('\'', r"'\''"))
    })
}

impl Contents {
    /// Contents that inspect their rows for [`Contents::misread_times`].
    pub(crate) fn inspecting_times(self) -> Contents {
        let infers_units = self.definition.makes_rows() && self.definition.mapping.time_unit.is_empty();
        Contents { tick_fields: infers_units.then(TickFields::default), ..self }
    }

    /// Warnings about numbers whose inferred time unit is probably wrong.
    pub(crate) fn misread_times(&self) -> Vec<String> {
        let mut advised = BTreeSet::new();
        let warning = |path: &String| {
            let remedy = remedy(path, &self.definition.mapping.map).filter(|remedy| advised.insert(remedy.clone()))?;
            Some(format!(
                "`{}` looks like .NET ticks, which a timestamp column would read as nanoseconds of about 1990, even \
                 with --cut-times: if it is a time, give it a timestamp column, and {}. Rows that are already written \
                 stay as they are",
                visible(path),
                visible(&remedy)
            ))
        };
        self.tick_fields.iter().flat_map(|fields| &fields.0).filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_found_in_any_row_and_at_any_depth() {
        let mut fields = TickFields::default();
        fields.add(br#"{"at": null, "nanos": 1767225600000000000}"#);
        fields.add(br#"{"at": "639028224000000000", "a": {"b": 626000000000000000, "c": [639028224000000000]}}"#);
        assert_eq!(Vec::from_iter(fields.0), ["a.b", "a.c.[]", "at"]);
    }

    #[test]
    fn the_remedy_keeps_the_source_of_an_existing_rule() {
        assert_eq!(remedy("a.b", &[]).unwrap(), "use --map a_b=a.b::ticks");
        assert_eq!(remedy("seen", &["seen=a.b?".to_owned()]).unwrap(), "use --map 'seen=a.b?::ticks'");
        assert_eq!(remedy(&quoted("a b"), &[]).unwrap(), r#"use --map '"a b"="a b"::ticks'"#);
        assert_eq!(remedy("a.b", &["seen=a.b::ticks".to_owned()]), None);
        assert_eq!(remedy("at", &[r#"at="a::b""#.to_owned()]).unwrap(), r#"use --map 'at="a::b"::ticks'"#);
    }
}
