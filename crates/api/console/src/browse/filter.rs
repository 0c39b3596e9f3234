//! Which records a viewer looks for. Pure.

use std::fmt::Write;

use regex::bytes::{Regex, RegexBuilder};
use thalweg_client::PartitionOffset;
use thalweg_sql_filter::{Filter as Condition, FilterError};
use thalweg_types::RecordView;

use crate::answer::PageError;

const TEXT_BYTES_MAX: usize = 1_024;
const SIGNS: [char; 3] = ['=', '<', '>'];
const COMPARING_WORDS: [&str; 4] = ["LIKE", "IN", "BETWEEN", "IS"];
const JOINING_WORDS: [&str; 3] = ["AND", "OR", "NOT"];

/// All conditions must hold.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    key: Option<String>,
    /// A word of the key.
    word: Option<String>,
    text: Option<Text>,
    /// A partition of a topic, with the lowest offset.
    first: Option<PartitionOffset>,
}

/// A record passes if it has the text in its key or data, or meets it as a condition.
#[derive(Debug)]
struct Text {
    anywhere: Regex,
    /// An error if the text looks like a condition and is none.
    condition: Result<Option<Condition>, FilterError>,
    /// The first member that the condition names.
    member: Option<Regex>,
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
                "the search text exceeds the maximum of {TEXT_BYTES_MAX} bytes: search for a part of it"
            )));
        }
        let text = text.map(Text::new);
        Ok(Filter { key: key.map(str::to_owned), word: None, text, first: None })
    }

    /// For the keys that a viewer may have meant by this word.
    pub(crate) fn of_word(word: &str) -> Filter {
        Filter { word: Some(word.to_owned()), ..Filter::default() }
    }

    /// Also requires a record to be in this partition, at this offset or a higher one.
    pub(crate) fn in_partition(self, first: Option<PartitionOffset>) -> Filter {
        Filter { first, ..self }
    }

    pub(super) fn accepts_offset(&self, at: Option<PartitionOffset>) -> bool {
        self.first.is_none_or(|first| at.is_some_and(|at| at.partition == first.partition && at.offset >= first.offset))
    }

    /// Whether much may have to be read for few results.
    pub(crate) fn is_selective(&self) -> bool {
        self.is_search() || self.first.is_some()
    }

    pub(crate) fn is_search(&self) -> bool {
        self.key.is_some() || self.word.is_some() || self.text.is_some()
    }

    /// The condition as which the text is understood.
    pub(crate) fn condition(&self) -> Option<&str> {
        self.text.as_ref()?.condition.as_ref().ok()?.as_ref().map(Condition::text)
    }

    /// Why the text is no condition, if it looks like one.
    pub(crate) fn mistake(&self) -> Option<&FilterError> {
        self.text.as_ref()?.condition.as_ref().err()
    }

    pub(super) fn accepts(&self, record: RecordView<'_>) -> bool {
        let key = record.partition_key;
        let has_text = |text: &Text| {
            let is_anywhere = text.anywhere.is_match(record.data) || text.anywhere.is_match(key.as_bytes());
            is_anywhere || matches!(&text.condition, Ok(Some(condition)) if condition.passes(record))
        };
        self.key.as_ref().is_none_or(|wanted| wanted == key)
            && self.word.as_ref().is_none_or(|word| has_word(key, word))
            && self.text.as_ref().is_none_or(has_text)
    }

    /// Where in the data the text is first, so that a row can show that part.
    pub(super) fn place_in(&self, data: &[u8]) -> Option<usize> {
        let text = self.text.as_ref()?;
        Some(text.anywhere.find(data).or_else(|| text.member.as_ref()?.find(data))?.start())
    }
}

impl Text {
    fn new(text: &str) -> Text {
        let condition = condition_of(text);
        let path = text.split([' ', '!', '=', '<', '>']).next().filter(|_| matches!(condition, Ok(Some(_))));
        let member = path.and_then(|path| path.rsplit('.').next()).map(|name| literal(&format!("\"{name}\"")));
        Text { anywhere: literal(text), condition, member }
    }
}

/// `failed` and `not found` are conditions of SQL too, but a viewer means them as text.
fn condition_of(text: &str) -> Result<Option<Condition>, FilterError> {
    let words = || text.split(|character: char| character.is_whitespace() || character == '(');
    let is_meant =
        text.contains(SIGNS) || words().any(|word| COMPARING_WORDS.contains(&word) || JOINING_WORDS.contains(&word));
    let compares = words().skip(1).any(|word| COMPARING_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word)));
    match text.parse::<Condition>() {
        Ok(condition) => Ok((is_meant || compares).then_some(condition)),
        Err(error) if is_meant => loose_equality(text).map(Some).ok_or(error),
        Err(_) => Ok(None),
    }
}

/// `item = lamp` and `order-id = "a 7"`, which lack the quotes of SQL.
fn loose_equality(text: &str) -> Option<Condition> {
    let (path, value) = text.split_once('=')?;
    let value = value.strip_prefix('=').unwrap_or(value).trim();
    let is_word = |word: &str| !word.is_empty() && !word.contains([' ', '\'', '"', '!', '(', '=', '<', '>']);
    let unquoted = ['"', '\'']
        .iter()
        .find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote).filter(|inner| !inner.contains(*quote)));
    let value = unquoted.or(is_word(value).then_some(value))?.replace('\'', "''");
    let path = Some(path.trim()).filter(|path| is_word(path))?;
    let quoted = format!("\"{}\"", path.replace('.', "\".\""));
    [path, &quoted].iter().find_map(|path| format!("{path} = '{value}'").parse().ok())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::{ShardId, UnixMillis};

    use super::*;

    fn finds(text: &str, data: &str) -> bool {
        let record = RecordView {
            shard: ShardId(0),
            arrived: UnixMillis(0),
            partition_key: "customer-7",
            attributes: Default::default(),
            data: data.as_bytes(),
        };
        Filter::new(None, Some(text)).unwrap().accepts(record)
    }

    #[test]
    fn a_condition_is_evaluated_and_a_broken_one_is_named() {
        let order = r#"{"total": 80.5, "item": "lamp", "order-id": 7, "found": false}"#;
        for text in
            ["total > 80", "item in ('lamp') and _key like '%-7'", "item = lamp", "item=\"lamp\"", "order-id = 7"]
        {
            assert!(finds(text, order), "{text}");
        }
        assert!(!finds("total > 81", order) && !finds("not found", order));
        let is_mistake = |text: &&str| Filter::new(None, Some(text)).unwrap().mistake().is_some();
        assert!(["total >", "total >= x", "total = 1 AND", "item = 'lamp", "item LIKE lamp"].iter().all(is_mistake));
        assert!(!["lamp", "it is in stock", "o'clock"].iter().any(is_mistake));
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
