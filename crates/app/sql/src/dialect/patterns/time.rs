//! Postgres' patterns of times, such as `YYYY-MM-DD HH24:MI`. Pure.

use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{Datelike, NaiveDateTime, Timelike};
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::exec_err;
use datafusion::error::Result;

use crate::dialect::Zone;
use crate::dialect::times::Moment;

/// A keyword stands before those with which it begins.
const KEYWORDS: &str = "A.D. A.M. AD AM B.C. BC CC DAY DDD DD DY D FF1 FF2 FF3 FF4 FF5 FF6 HH24 HH12 HH IDDD ID IW \
     IYYY IYY IY I J MI MM MONTH MON MS OF P.M. PM Q RM SSSSS SSSS SS TZH TZM TZ US WW W Y,YYY YYYY YYY YY Y";
const NAMES: [&str; 4] = ["Day", "Dy", "Month", "Mon"];
/// The Julian day before the first one of the year 1.
const JULIAN_DAY_ZERO: i64 = 1_721_425;

pub(super) struct TimePattern<'a>(Vec<Part<'a>>);

enum Part<'a> {
    Text(&'a str),
    Field(Field<'a>),
}

struct Field<'a> {
    keyword: &'static str,
    /// As in the pattern, whose case a name gets.
    written: &'a str,
    /// `FM`: without padding.
    is_compact: bool,
    /// `TH` or `th`.
    ordinal: Option<&'static str>,
}

/// Removes one of these prefixes.
fn strip(rest: &mut &str, prefixes: &[&'static str]) -> Option<&'static str> {
    let found = prefixes.iter().find(|prefix| rest.starts_with(**prefix))?;
    *rest = &rest[found.len()..];
    Some(found)
}

impl<'a> TimePattern<'a> {
    pub(super) fn parse(mut rest: &'a str) -> TimePattern<'a> {
        let mut parts = Vec::new();
        loop {
            strip(&mut rest, &["FX", "fx"]);
            let is_compact = strip(&mut rest, &["FM", "fm", "TM", "tm"]).is_some();
            let Some(first) = rest.chars().next() else { return TimePattern(parts) };
            let found = KEYWORDS.split(' ').find_map(|keyword| {
                let (written, after) = rest.split_at_checked(keyword.len())?;
                let is_meant = written.eq_ignore_ascii_case(keyword)
                    && (written == keyword || written == keyword.to_lowercase() || NAMES.contains(&written));
                is_meant.then_some((keyword, written, after))
            });
            if let Some((keyword, written, after)) = found {
                rest = after;
                parts.push(Part::Field(Field {
                    keyword,
                    written,
                    is_compact,
                    ordinal: strip(&mut rest, &["TH", "th"]),
                }));
                continue;
            }
            let (text, after) = match rest.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
                None => rest.split_at(first.len_utf8()),
            };
            parts.push(Part::Text(text));
            rest = after;
        }
    }

    fn join(&self, write: impl Fn(&Field<'_>) -> Option<String>) -> Result<String> {
        let mut out = String::new();
        for part in &self.0 {
            match part {
                Part::Text(text) => out += text,
                Part::Field(field) => match write(field) {
                    Some(text) => out += &text,
                    None => {
                        return exec_err!(
                            "to_char() does not support `{}` for this value: put literal text in double quotes",
                            field.written
                        );
                    }
                },
            }
        }
        Ok(out)
    }

    pub(super) fn write(&self, moment: Moment, zone: &Zone) -> Result<String> {
        let local = moment.local(zone);
        let micros = i64::from(local.num_seconds_from_midnight()) * 1_000_000 + i64::from(local.nanosecond() / 1_000);
        let offset = || moment.zoned(zone).format("%:z").to_string();
        let name = |pattern| local.format(pattern).to_string();
        self.join(|field| {
            Some(match field.keyword {
                "MONTH" => field.name(&name("%B"), 9),
                "MON" => field.name(&name("%b"), 0),
                "DAY" => field.name(&name("%A"), 9),
                "DY" => field.name(&name("%a"), 0),
                "AM" | "PM" => field.name(&name("%p"), 0),
                "A.M." | "P.M." => field.name(&name("%p").replace('M', ".M."), 0),
                "TZ" if matches!(moment, Moment::Local(_)) => String::new(),
                "TZ" => field.name(&zone.abbreviation(moment.instant(zone)), 0),
                "OF" => offset().trim_end_matches(":00").to_owned(),
                "TZH" => offset().split_once(':')?.0.to_owned(),
                "TZM" => offset().split_once(':')?.1.to_owned(),
                keyword => {
                    let (number, width) = of_clock(keyword, micros).or_else(|| of_calendar(keyword, local))?;
                    field.number(number, width)
                }
            })
        })
    }

    pub(super) fn write_span(&self, span: IntervalMonthDayNano) -> Result<String> {
        self.join(|field| {
            let (number, width) = match field.keyword {
                "YYYY" => ((span.months / 12).into(), 4),
                "MM" => ((span.months % 12).into(), 2),
                "DD" => (span.days.into(), 2),
                keyword => of_clock(keyword, span.nanoseconds / 1_000)?,
            };
            Some(field.number(number, width))
        })
    }

    /// `None` if the text does not have this pattern, or the pattern has a field that cannot be read.
    pub(super) fn read(&self, text: &str) -> Option<Moment> {
        let mut found = Parsed::new();
        let mut rest = text.trim();
        for part in &self.0 {
            rest = match part {
                _ if rest.is_empty() => break,
                // Any separator matches any other.
                Part::Text(text) => {
                    rest.strip_prefix(text).or_else(|| rest.strip_prefix(|first: char| !first.is_alphanumeric()))?
                }
                Part::Field(field) => field.read(rest.trim_start(), &mut found)?,
            };
        }
        // A field that has been read refuses these defaults.
        if found.ordinal().is_none() && found.isoweek().is_none() {
            let _ = (found.set_month(1), found.set_day(1));
        }
        let _ = (found.set_ampm(false), found.set_hour12(12), found.set_minute(0), found.set_second(0));
        let moment = match found.offset() {
            Some(_) => Moment::Instant(found.to_datetime().ok()?.to_utc()),
            None => Moment::Local(found.to_naive_datetime_with_offset(0).ok()?),
        };
        // As in Postgres, the pattern of a date also reads the beginning of a time.
        (!rest.starts_with(|first: char| first.is_ascii_digit())).then_some(moment)
    }
}

impl Field<'_> {
    fn name(&self, name: &str, width: usize) -> String {
        let name = match self.written {
            written if NAMES.contains(&written) => name.to_owned(),
            written if written == self.keyword => name.to_uppercase(),
            _ => name.to_lowercase(),
        };
        if self.is_compact { name } else { format!("{name:width$}") }
    }

    fn number(&self, number: i64, width: usize) -> String {
        let width = if self.is_compact && fraction_digits(self.keyword).is_none() {
            0
        } else {
            width + usize::from(number < 0)
        };
        let ending = match (number % 100, number % 10) {
            _ if self.ordinal.is_none() => "",
            (11..=13, _) => "th",
            (_, 1) => "st",
            (_, 2) => "nd",
            (_, 3) => "rd",
            _ => "th",
        };
        let text = format!("{number:0width$}{ending}");
        if self.ordinal == Some("TH") { text.to_uppercase() } else { text }
    }

    /// Notes its value, and returns the rest of the text.
    fn read<'t>(&self, text: &'t str, found: &mut Parsed) -> Option<&'t str> {
        let pattern = match self.keyword {
            "YYYY" => "%Y",
            "YY" => "%y",
            "MM" => "%m",
            "MONTH" | "MON" => "%B",
            "DAY" | "DY" => "%A",
            "DD" => "%d",
            "DDD" => "%j",
            "IYYY" => "%G",
            "IW" => "%V",
            "ID" => "%u",
            "HH24" => "%H",
            "HH12" | "HH" => "%I",
            "AM" | "PM" => "%p",
            "MI" => "%M",
            "SS" => "%S",
            "OF" | "TZH" => "%#z",
            keyword => {
                let most = fraction_digits(keyword)?;
                let (digits, rest) = text.split_at(text.bytes().take(most).take_while(u8::is_ascii_digit).count());
                return found.set_nanosecond(format!("{digits:0<9}").parse().ok()?).ok().map(|()| rest);
            }
        };
        parse_and_remainder(found, text, StrftimeItems::new(pattern)).ok()?.get(self.ordinal.map_or(0, str::len)..)
    }
}

fn fraction_digits(keyword: &str) -> Option<usize> {
    match keyword {
        "MS" => Some(3),
        "US" => Some(6),
        _ => keyword.strip_prefix("FF")?.parse().ok(),
    }
}

/// The number for a keyword, and its width.
fn of_clock(keyword: &str, micros: i64) -> Option<(i64, usize)> {
    let seconds = micros / 1_000_000;
    Some(match keyword {
        "HH24" => (seconds / 3_600, 2),
        "HH12" | "HH" => ((seconds / 3_600 + 11) % 12 + 1, 2),
        "MI" => (seconds / 60 % 60, 2),
        "SS" => (seconds % 60, 2),
        "SSSS" | "SSSSS" => (seconds, 1),
        _ => fraction_digits(keyword).map(|digits| (micros % 1_000_000 / 10_i64.pow(6 - digits as u32), digits))?,
    })
}

/// As [`of_clock`].
fn of_calendar(keyword: &str, day: NaiveDateTime) -> Option<(i64, usize)> {
    let last_digits = |year: i32| (i64::from(year) % 10_i64.pow(keyword.len() as u32), keyword.len());
    Some(match keyword {
        "YYYY" => (day.year().into(), 4),
        "YYY" | "YY" | "Y" => last_digits(day.year()),
        "IYYY" | "IYY" | "IY" | "I" => last_digits(day.iso_week().year()),
        "CC" => (((day.year() + 99) / 100).into(), 2),
        "Q" => ((day.month0() / 3 + 1).into(), 1),
        "MM" => (day.month().into(), 2),
        "IW" => (day.iso_week().week().into(), 2),
        "WW" => ((day.ordinal0() / 7 + 1).into(), 2),
        "W" => ((day.day0() / 7 + 1).into(), 1),
        "IDDD" => ((day.iso_week().week0() * 7 + day.weekday().number_from_monday()).into(), 3),
        "DDD" => (day.ordinal().into(), 3),
        "DD" => (day.day().into(), 2),
        "D" => (day.weekday().number_from_sunday().into(), 1),
        "ID" => (day.weekday().number_from_monday().into(), 1),
        "J" => (i64::from(day.num_days_from_ce()) + JULIAN_DAY_ZERO, 1),
        _ => return None,
    })
}
