//! Matches texts with wildcards, and fills in policy variables.

pub(crate) use thalweg_types::matches_pattern as matches;

use super::facts::{Fact, Key, PolicyContext};
use super::truth::Truth;

/// Whether any of these texts matches after its variables (`${aws:username}`) are filled in. The result
/// for a text with a variable that is unknown for the request is `Unknown`.
pub(super) fn any(texts: &[String], context: &PolicyContext<'_>, fits: impl Fn(&str) -> bool) -> Truth {
    let one = |text: &String| match text.contains("${") {
        false => fits(text).into(),
        true => filled(text, context).map_or(Truth::Unknown, |filled| fits(&filled).into()),
    };
    texts.iter().map(one).max().unwrap_or(Truth::No)
}

fn filled(text: &str, context: &PolicyContext<'_>) -> Option<String> {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((before, variable)) = rest.split_once("${") {
        let (name, after) = variable.split_once('}')?;
        out.push_str(before);
        match Key::named(name)?.of(context) {
            Fact::Known(value) => out.push_str(&value),
            Fact::Absent | Fact::Unknown => return None,
        }
        rest = after;
    }
    Some(out + rest)
}
