//! Which records a viewer looks for. Pure.

use std::collections::HashMap;
use std::fmt::Write;

use regex::bytes::{Regex, RegexBuilder};
use serde_json::value::RawValue;

use crate::answer::PageError;

const TEXT_BYTES_MAX: usize = 1_024;
const PATH_DEPTH_MAX: usize = 8;

/// All conditions must hold.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    key: Option<String>,
    /// A word of the key.
    word: Option<String>,
    text: Option<Text>,
}

/// Is found anywhere in the key or the data, or else as a member of JSON.
#[derive(Debug)]
struct Text {
    anywhere: Regex,
    member: Option<Member>,
}

/// `customer.id = 42`
#[derive(Debug)]
struct Member {
    path: Vec<String>,
    value: String,
    /// Spares most records the parser.
    name: Regex,
}

/// Finds these bytes, with ASCII letters in either case.
fn literal(text: &str) -> Regex {
    let pattern = text.bytes().fold(String::new(), |mut pattern, byte| {
        write!(pattern, "\\x{byte:02x}").expect("a string takes everything");
        pattern
    });
    RegexBuilder::new(&pattern).unicode(false).case_insensitive(true).build().expect("escaped bytes are a pattern")
}

/// Whether `word` is in `key`, in either case, and not as a part of a longer number or word: `42` in `customer-42`.
pub(crate) fn has_word(key: &str, word: &str) -> bool {
    let (key, word) = (key.as_bytes(), word.trim().as_bytes());
    let continues = |outside: Option<&u8>, inside: Option<&u8>| {
        let is_both = |is: fn(&u8) -> bool| outside.is_some_and(is) && inside.is_some_and(is);
        is_both(u8::is_ascii_digit) || is_both(u8::is_ascii_alphabetic)
    };
    !word.is_empty()
        && key.windows(word.len()).enumerate().any(|(at, part)| {
            part.eq_ignore_ascii_case(word)
                && !continues(key[..at].last(), word.first())
                && !continues(key.get(at + word.len()), word.last())
        })
}

impl Filter {
    pub(crate) fn new(key: Option<&str>, text: Option<&str>) -> Result<Filter, PageError> {
        if text.is_some_and(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(PageError::invalid(format!(
                "the text may have {TEXT_BYTES_MAX} bytes: search for a part of it"
            )));
        }
        let text = text.map(|text| Text { anywhere: literal(text), member: Member::parse(text) });
        Ok(Filter { key: key.map(str::to_owned), word: None, text })
    }

    /// For the keys that a viewer may have meant by this word.
    pub(crate) fn of_word(word: &str) -> Filter {
        Filter { word: Some(word.to_owned()), ..Filter::default() }
    }

    pub(crate) fn is_search(&self) -> bool {
        self.key.is_some() || self.word.is_some() || self.text.is_some()
    }

    pub(super) fn accepts(&self, key: &str, data: &[u8]) -> bool {
        let has_text = |text: &Text| {
            let is_anywhere = text.anywhere.is_match(data) || text.anywhere.is_match(key.as_bytes());
            is_anywhere || text.member.as_ref().is_some_and(|member| member.is_in(data))
        };
        self.key.as_ref().is_none_or(|wanted| wanted == key)
            && self.word.as_ref().is_none_or(|word| has_word(key, word))
            && self.text.as_ref().is_none_or(has_text)
    }

    /// Where in the data the text is first, so that a row can show that part.
    pub(super) fn place_in(&self, data: &[u8]) -> Option<usize> {
        let text = self.text.as_ref()?;
        Some(text.anywhere.find(data).or_else(|| text.member.as_ref()?.name.find(data))?.start())
    }
}

impl Member {
    fn parse(text: &str) -> Option<Member> {
        let (path, value) = text.split_once('=')?;
        let path: Vec<String> = path.trim().split('.').map(str::to_owned).collect();
        let value = value.strip_prefix('=').unwrap_or(value).trim();
        let unquoted = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
        let name = literal(&format!("\"{}\"", path.last()?));
        (path.len() <= PATH_DEPTH_MAX).then(|| Member { path, value: unquoted.unwrap_or(value).to_owned(), name })
    }

    /// Numbers are compared as they are written, so that long ones stay whole.
    fn is_in(&self, data: &[u8]) -> bool {
        let Some(text) = self.name.is_match(data).then(|| std::str::from_utf8(data).ok()).flatten() else {
            return false;
        };
        let found = self.path.iter().try_fold(text, |object, name| {
            Some(serde_json::from_str::<HashMap<String, &RawValue>>(object).ok()?.remove(name)?.get())
        });
        found.is_some_and(|found| serde_json::from_str::<String>(found).as_deref().unwrap_or(found) == self.value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn finds(text: &str, data: &str) -> bool {
        Filter::new(None, Some(text)).unwrap().accepts("customer-7", data.as_bytes())
    }

    #[test]
    fn a_member_is_compared_whole_and_text_is_found_anywhere() {
        let order =
            r#"{"customer": {"id": 42, "name": "Zo\u00eb"}, "total": 123456789012345678901234567890, "a=b": 1}"#;
        for text in [
            "customer.id = 42",
            "customer.name == 'Zoë'",
            "total=123456789012345678901234567890",
            "TOTAL",
            "a=b",
            "mer-7",
        ] {
            assert!(finds(text, order), "{text}");
        }
        for text in ["customer.id = 4", "id = 42", "total = 123456789012345678901234567891", ".*", "= 42"] {
            assert!(!finds(text, order), "{text}");
        }
    }

    #[test]
    fn a_word_of_a_key_is_no_part_of_a_longer_number() {
        assert!(["customer-42", "c42", "42/eu", "142-42"].iter().all(|key| has_word(key, " 42")));
        assert!(!["customer-420", "142", "4-2"].iter().any(|key| has_word(key, "42")));
    }

    proptest! {
        #[test]
        fn any_text_is_found_as_itself(text in "(?s).{1,30}", around: (String, String)) {
            let data = format!("{}{text}{}", around.0, around.1);
            prop_assert!(finds(&text, &data));
        }
    }
}
