//! Matches texts with wildcards, and fills in policy variables.

use super::facts::{Fact, Key, PolicyContext};
use super::truth::Truth;

/// Whether a text matches a pattern, in which `*` stands for any text and `?` for one character. The
/// time is at worst proportional to the product of both lengths.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let (pattern, text): (Vec<char>, Vec<char>) = (pattern.chars().collect(), text.chars().collect());
    let (mut p, mut t, mut star) = (0, 0, None);
    while t < text.len() {
        match pattern.get(p) {
            Some('*') => {
                star = Some((p, t));
                p += 1;
            }
            Some(c) if *c == '?' || *c == text[t] => {
                p += 1;
                t += 1;
            }
            _ => match star {
                Some((at, from)) => {
                    star = Some((at, from + 1));
                    p = at + 1;
                    t = from + 1;
                }
                None => return false,
            },
        }
    }
    pattern[p..].iter().all(|c| *c == '*')
}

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
