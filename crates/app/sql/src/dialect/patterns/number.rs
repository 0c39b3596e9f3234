//! Postgres' patterns of numbers, such as `FM999,990.00`. Pure.

use datafusion::common::exec_err;
use datafusion::error::Result;

#[derive(Default)]
pub(super) struct NumberPattern {
    /// `FM`: without padding.
    is_compact: bool,
    /// `S`: with a plus.
    is_signed: bool,
    prefix: String,
    /// `9`, `0` and `,`.
    whole: String,
    /// `9` and `0`, if there is a point.
    fraction: Option<String>,
    suffix: String,
}

impl NumberPattern {
    pub(super) fn parse(text: &str) -> Result<NumberPattern> {
        let mut pattern = NumberPattern::default();
        let mut is_quoted = false;
        let mut letters = text.chars().peekable();
        while let Some(letter) = letters.next() {
            let has_begun = !pattern.whole.is_empty() || pattern.fraction.is_some();
            let has_ended = !pattern.suffix.is_empty();
            match letter.to_ascii_uppercase() {
                '"' => is_quoted = !is_quoted,
                other if is_quoted || !(other.is_ascii_alphanumeric() || matches!(other, '.' | ',')) => {
                    if has_begun { &mut pattern.suffix } else { &mut pattern.prefix }.push(letter);
                }
                'F' if letters.next_if(|next| next.eq_ignore_ascii_case(&'M')).is_some() => pattern.is_compact = true,
                'S' if !has_begun => pattern.is_signed = true,
                '9' | '0' if !has_ended => pattern.fraction.as_mut().unwrap_or(&mut pattern.whole).push(letter),
                ',' | 'G' if has_begun && !has_ended && pattern.fraction.is_none() => pattern.whole.push(','),
                '.' | 'D' if !has_ended && pattern.fraction.is_none() => pattern.fraction = Some(String::new()),
                _ => return exec_err!("`{text}` is not a supported numeric pattern: use one such as 'FMS999,990.00'"),
            }
        }
        Ok(pattern)
    }

    pub(super) fn scale(&self) -> usize {
        self.fraction.as_ref().map_or(0, String::len)
    }

    /// Writes a number that is rounded to [`NumberPattern::scale`].
    pub(super) fn write(&self, number: &str) -> String {
        let unsigned = number.trim_start_matches('-');
        let sign = match number.starts_with('-') {
            true => "-",
            false if self.is_signed => "+",
            false => "",
        };
        let places = self.fraction.as_ref().map_or(self.whole.clone(), |fraction| format!("{}.{fraction}", self.whole));
        let digits = self.digits(unsigned).unwrap_or_else(|| places.replace(['9', '0'], "#"));
        let width = if self.is_compact { 0 } else { places.len() + 1 };
        format!("{}{:>width$}{}", self.prefix, format!("{sign}{digits}"), self.suffix)
    }

    /// `None` if the number does not fit.
    fn digits(&self, number: &str) -> Option<String> {
        let (whole, mut fraction) = number.split_once('.').unwrap_or((number, ""));
        if self.is_compact {
            let demanded = self.fraction.as_ref().and_then(|places| places.rfind('0')).map_or(0, |last| last + 1);
            fraction = fraction.get(..fraction.trim_end_matches('0').len().max(demanded))?;
        }
        let whole = if whole == "0" && !fraction.is_empty() { "" } else { whole };
        let padded_from = self.whole.find('0').unwrap_or(usize::MAX);
        let mut left = whole.chars().rev().peekable();
        let mut reversed = Vec::new();
        for (index, place) in self.whole.char_indices().rev() {
            if left.peek().is_some() || index >= padded_from {
                reversed.push(if place == ',' { ',' } else { left.next().unwrap_or('0') });
            }
        }
        let point = if self.fraction.is_some() { "." } else { "" };
        left.next().is_none().then(|| format!("{}{point}{fraction}", reversed.iter().rev().collect::<String>()))
    }
}
