//! Patterns for times, as `java.time.format.DateTimeFormatter` has them, with English names and American weeks.

use std::fmt::Write;

use jiff::ToSpan;
use jiff::civil::{DateTime, Weekday};

/// The letters that a pattern may have.
pub(super) const LETTERS: &str = "y u Y M L Q q w W D d E e c a H h K k m s S";
/// The letters that Java knows beyond them.
const OTHER_LETTERS: &str = "GgFBAnNVvzOXxZp[]";
const DIGITS_MAX: usize = 19;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const QUARTERS: [&str; 4] = ["1st quarter", "2nd quarter", "3rd quarter", "4th quarter"];

/// A pattern that has been checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern(Vec<Item>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Item {
    Text(String),
    /// A letter and how often it follows itself.
    Field(char, usize),
}

/// Why a pattern is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatternError {
    /// Java refuses it too.
    Invalid,
    /// Only Java knows it.
    Unsupported,
}

impl Pattern {
    pub(super) fn parse(pattern: &str) -> Result<Pattern, PatternError> {
        let mut items = Vec::new();
        let mut rest = pattern;
        while let Some(first) = rest.chars().next() {
            let length = match first {
                '\'' => quoted(rest, &mut items)?,
                'a'..='z' | 'A'..='Z' => {
                    let count = rest.chars().take_while(|next| *next == first).count();
                    check(first, count)?;
                    items.push(Item::Field(first, count));
                    count
                }
                '[' | ']' => return Err(PatternError::Unsupported),
                '{' | '}' | '#' => return Err(PatternError::Invalid),
                other => {
                    items.push(Item::Text(other.to_string()));
                    other.len_utf8()
                }
            };
            rest = &rest[length..];
        }
        Ok(Pattern(items))
    }

    pub(super) fn format(&self, time: DateTime) -> String {
        let mut text = String::new();
        for item in &self.0 {
            match item {
                Item::Text(literal) => text.push_str(literal),
                Item::Field(letter, count) => field(&mut text, time, *letter, *count),
            }
        }
        text
    }
}

/// Adds the text that begins with a quote, and gives its length in the pattern. Two quotes stand for one.
fn quoted(rest: &str, items: &mut Vec<Item>) -> Result<usize, PatternError> {
    let mut end = 1;
    loop {
        end += rest[end..].find('\'').ok_or(PatternError::Invalid)?;
        if !rest[end..].starts_with("''") {
            let text = if end == 1 { "'".to_owned() } else { rest[1..end].replace("''", "'") };
            items.push(Item::Text(text));
            return Ok(end + 1);
        }
        end += 2;
    }
}

/// Whether a letter may follow itself so often.
fn check(letter: char, count: usize) -> Result<(), PatternError> {
    let most = match letter {
        'y' | 'u' | 'Y' => DIGITS_MAX,
        'M' | 'L' | 'Q' | 'q' | 'E' | 'e' | 'c' => 5,
        'S' => 9,
        'D' => 3,
        'd' | 'H' | 'h' | 'K' | 'k' | 'm' | 's' | 'w' => 2,
        'W' | 'a' => 1,
        other if OTHER_LETTERS.contains(other) => return Err(PatternError::Unsupported),
        _ => 0,
    };
    let is_valid = count <= most && (letter, count) != ('c', 2);
    if is_valid { Ok(()) } else { Err(PatternError::Invalid) }
}

fn field(out: &mut String, time: DateTime, letter: char, count: usize) {
    let hour = i64::from(time.hour());
    let sunday_based = i64::from(time.weekday().to_sunday_zero_offset());
    let quarter = (time.month() - 1) / 3;
    let number = match letter {
        'y' | 'u' => return year(out, time.year(), count),
        'Y' => return year(out, week_year(time).0, count),
        'M' | 'L' if count > 2 => return name(out, MONTHS[time.month() as usize - 1], count),
        'E' => return name(out, WEEKDAYS[sunday_based as usize], count),
        'e' | 'c' if count > 2 => return name(out, WEEKDAYS[sunday_based as usize], count),
        'Q' | 'q' if count == 3 => return out.extend(['Q', char::from(b'1' + quarter as u8)]),
        'Q' | 'q' if count == 4 => return out.push_str(QUARTERS[quarter as usize]),
        'Q' | 'q' if count == 5 => return out.push(char::from(b'1' + quarter as u8)),
        'a' => return out.push_str(if hour < 12 { "AM" } else { "PM" }),
        'S' => return out.push_str(&format!("{:09}", time.subsec_nanosecond())[..count]),
        'M' | 'L' => time.month().into(),
        'Q' | 'q' => i64::from(quarter) + 1,
        'e' | 'c' => sunday_based + 1,
        'w' => week_year(time).1,
        'W' => {
            let first = i64::from(time.date().first_of_month().weekday().to_sunday_zero_offset());
            (i64::from(time.day()) - 1 + first) / 7 + 1
        }
        'D' => time.day_of_year().into(),
        'd' => time.day().into(),
        'H' => hour,
        'k' => (hour + 23) % 24 + 1,
        'K' => hour % 12,
        'h' => (hour + 11) % 12 + 1,
        'm' => time.minute().into(),
        _ => time.second().into(),
    };
    write!(out, "{number:0count$}").expect("a string takes every text");
}

/// Two letters stand for two digits, others for at least as many digits.
fn year(out: &mut String, year: i16, count: usize) {
    let shown = if count == 2 { year.rem_euclid(100) } else { year };
    write!(out, "{shown:0count$}").expect("a string takes every text");
}

/// `Jan` for up to three letters, `January` for four, `J` for five.
fn name(out: &mut String, name: &str, count: usize) {
    out.push_str(match count {
        0..=3 => &name[..3],
        4 => name,
        _ => &name[..1],
    });
}

/// Year and number of the week. Weeks begin on Sunday, and the first one has 1 January in it.
fn week_year(time: DateTime) -> (i16, i64) {
    let days_left = time.weekday().until(Weekday::Saturday);
    let saturday = time.date().saturating_add(i64::from(days_left).days());
    (saturday.year(), (i64::from(saturday.day_of_year()) - 1) / 7 + 1)
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::civil::datetime;
    use jiff::tz::TimeZone;
    use proptest::prelude::*;

    use super::*;

    fn formatted(pattern: &str) -> String {
        let time = datetime(2026, 11, 9, 14, 5, 56, 123_000_000);
        Pattern::parse(pattern).unwrap().format(time)
    }

    #[test]
    fn patterns_mean_what_they_do_in_java() {
        for (pattern, expected) in [
            ("yyyy/MM/dd/HH", "2026/11/09/14"),
            ("yyyy-MM-dd'T'HH:mm:ss.SSS", "2026-11-09T14:05:56.123"),
            ("y yy yyy yyyyy u uuuu", "2026 26 2026 02026 2026 2026"),
            ("M L MMM MMMM MMMMM", "11 11 Nov November N"),
            ("d D DDD", "9 313 313"),
            ("h hh K k kk a", "2 02 2 14 14 PM"),
            ("E EEEE EEEEE e ee eee c cccc", "Mon Monday M 2 02 Mon 2 Monday"),
            ("Q QQ QQQ QQQQ", "4 04 Q4 4th quarter"),
            ("YYYY-'w'ww W", "2026-w46 2"),
            ("'year='yyyy'/o''clock'''''", "year=2026/o'clock''"),
            ("''yy''''", "'26'"),
        ] {
            assert_eq!(formatted(pattern), expected, "{pattern}");
        }
    }

    #[test]
    fn the_hours_around_midnight_and_noon_have_their_own_numbers() {
        let pattern = Pattern::parse("H k K h a").unwrap();
        let at = |hour| pattern.format(datetime(2026, 1, 1, hour, 0, 0, 0));
        assert_eq!([0, 12, 23].map(at), ["0 24 0 12 AM", "12 12 0 12 PM", "23 23 11 11 PM"]);
    }

    #[test]
    fn the_week_with_the_first_of_january_is_the_first_one() {
        let pattern = Pattern::parse("YYYY w").unwrap();
        let at = |year, month, day| pattern.format(datetime(year, month, day, 0, 0, 0, 0));
        assert_eq!(at(2026, 12, 26), "2026 52");
        assert_eq!(at(2026, 12, 27), "2027 1");
        assert_eq!(at(2027, 1, 3), "2027 2");
        assert_eq!(at(9999, 12, 31), "9999 53");
    }

    #[test]
    fn what_java_refuses_is_invalid() {
        for pattern in ["ddd", "aa", "cc", "MMMMMM", "DDDD", "SSSSSSSSSS", "yyyyyyyyyyyyyyyyyyyy", "T", "b", "'x", "{"]
        {
            assert_eq!(Pattern::parse(pattern), Err(PatternError::Invalid), "{pattern}");
        }
        for pattern in ["pH", "z", "XXX", "[HH]"] {
            assert_eq!(Pattern::parse(pattern), Err(PatternError::Unsupported), "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn every_pattern_is_refused_or_formats_every_time(pattern in "[a-zA-Z'/\\[ é-]{0,12}", at in any::<i64>()) {
            let time = Timestamp::from_second(at % 253_000_000_000).unwrap();
            if let Ok(pattern) = Pattern::parse(&pattern) {
                pattern.format(TimeZone::UTC.to_datetime(time));
            }
        }
    }
}
