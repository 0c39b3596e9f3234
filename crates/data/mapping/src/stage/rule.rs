//! Parses the rules of `--map`.

use thalweg_formats::RecordColumn;

use super::conversion::Conversion;
use crate::OptionsError;

const RULES_MAX: usize = 500;
const PATH_LENGTH_MAX: usize = 32;
const SYNTAX: &str = "expected COLUMN=SOURCE, as in city=address.city, tenant=header('tenant') or id=_key; a name with \
    spaces or punctuation needs double quotes";

#[derive(Debug)]
pub(super) struct Rule {
    pub(super) column: String,
    pub(super) source: Source,
    pub(super) conversion: Option<Conversion>,
    /// Whether the source ends with `?`, so that its absence is never an error.
    pub(super) is_optional: bool,
}

impl Rule {
    /// The top-level field that the rule moves to its column.
    pub(super) fn renamed(&self) -> Option<&str> {
        match &self.source {
            Source::Field(name, path) if path.is_empty() => Some(name),
            _ => None,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The rule drops the field.
    Nothing,
    /// A top-level field, and a path within it.
    Field(String, Vec<String>),
    /// A path within the decoded key.
    Key(Vec<String>),
    /// The bytes of the key.
    RawKey,
    Header(String),
    ArrivalTime,
    ProducerTime,
}

/// Whether two names identify the same column.
pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || (!one.is_ascii() && one.to_lowercase() == other.to_lowercase())
}

pub(super) fn parse_all(texts: &[String]) -> Result<Vec<Rule>, OptionsError> {
    if texts.len() > RULES_MAX {
        return Err(OptionsError::Usage("--map may be given at most 500 times"));
    }
    let mut rules = Vec::<Rule>::new();
    for text in texts {
        let invalid = |why| OptionsError::Rule(text.clone(), why);
        let rule = parse(thalweg_types::trim_invisible(text)).map_err(invalid)?;
        if rules.iter().any(|earlier| is_same_name(&earlier.column, &rule.column)) {
            return Err(invalid("an earlier rule already sets this column"));
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// The `--map` rule that sets the column or reads the field at `path`, and whether it has a conversion. The path is spelt as
/// in a rule.
pub fn rule_for<'r>(path: &str, rules: &'r [String]) -> Option<(&'r str, bool)> {
    let field = Cursor(path).source()?;
    rules.iter().find_map(|text| {
        let rule = parse(thalweg_types::trim_invisible(text)).ok()?;
        let sets_it =
            matches!(&field, Source::Field(name, inner) if inner.is_empty() && is_same_name(name, &rule.column));
        (sets_it || rule.source == field).then_some((text.as_str(), rule.conversion.is_some()))
    })
}

fn parse(text: &str) -> Result<Rule, &'static str> {
    let mut rest = Cursor(text);
    let column = rest.name().filter(|_| rest.skip("=")).ok_or(SYNTAX)?;
    if rest.0.is_empty() {
        return Ok(Rule { column, source: Source::Nothing, conversion: None, is_optional: false });
    }
    if RecordColumn::named(&column).is_some() {
        return Err("the delivery fills this column itself: choose another name");
    }
    let mut source = rest.source().ok_or(SYNTAX)?;
    let is_optional = rest.skip("?");
    let conversion = match rest.skip("::") {
        true => Some(rest.0.parse::<Conversion>()?),
        false if rest.0.is_empty() => None,
        false => return Err(SYNTAX),
    };
    if source == Source::Key(Vec::new()) && conversion.is_some_and(Conversion::reads_raw_key) {
        source = Source::RawKey;
    }
    Ok(Rule { column, source, conversion, is_optional })
}

struct Cursor<'t>(&'t str);

impl Cursor<'_> {
    fn source(&mut self) -> Option<Source> {
        let is_quoted = self.0.starts_with('"');
        let first = self.name()?;
        if first.eq_ignore_ascii_case("header") && self.skip("(") {
            // The shell may have removed the quotes.
            let name = self.quoted('\'').or_else(|| self.quoted('"')).or_else(|| self.take_while(|c| c != ')'))?;
            return self.skip(")").then_some(Source::Header(name));
        }
        let mut path = Vec::new();
        while path.len() < PATH_LENGTH_MAX {
            if self.skip(".") {
                path.push(self.name()?);
            } else if self.skip("[") {
                path.push(self.take_while(|c| c.is_ascii_digit()).filter(|_| self.skip("]"))?);
            } else {
                break;
            }
        }
        Some(match first.to_lowercase().as_str() {
            _ if is_quoted => Source::Field(first, path),
            "_key" => Source::Key(path),
            "_time" if path.is_empty() => Source::ArrivalTime,
            "_producer_time" if path.is_empty() => Source::ProducerTime,
            "_seq" | "_shard" | "_data" | "_headers" | "$" => return None,
            _ => Source::Field(first, path),
        })
    }

    fn name(&mut self) -> Option<String> {
        let name = self.quoted('"').or_else(|| self.take_while(|c| c.is_alphanumeric() || "_-$@#".contains(c)));
        name.filter(|name| !name.is_empty())
    }

    /// As in SQL, two quotes within the text stand for one.
    fn quoted(&mut self, quote: char) -> Option<String> {
        let (mut parts, mut rest) = (Vec::new(), self.0);
        while parts.is_empty() || rest.starts_with(quote) {
            let (part, after) = rest.strip_prefix(quote)?.split_once(quote)?;
            parts.push(part);
            rest = after;
        }
        self.0 = rest;
        Some(parts.join(&quote.to_string()))
    }

    fn take_while(&mut self, is_part: fn(char) -> bool) -> Option<String> {
        let (taken, rest) = self.0.split_at(self.0.find(|c| !is_part(c)).unwrap_or(self.0.len()));
        self.0 = rest;
        (!taken.is_empty()).then(|| taken.to_owned())
    }

    fn skip(&mut self, token: &str) -> bool {
        let rest = self.0.trim_start().strip_prefix(token);
        self.0 = rest.map_or(self.0, str::trim_start);
        rest.is_some()
    }
}
