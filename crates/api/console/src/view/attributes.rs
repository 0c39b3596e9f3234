//! Shows the headers of a record, its producer's time, and what only records of Kafka have.

use maud::{Html, html};
use thalweg_types::{AttributeView, Marks, OriginalKey, UnixMillis};

use super::parts::{self, fact};
use super::{text, units};

/// The end of the year 9999. A later time is shown as its number.
const TIME_MS_MAX: i64 = 253_402_000_000_000;
/// Most rows of the table of headers. A record may have a hundred thousand.
const HEADERS_SHOWN_MAX: usize = 1_000;

/// Entries for a list of facts.
pub(crate) fn facts(attributes: AttributeView<'_>) -> Html {
    let Marks { producer_time_ms, key, is_tombstone } = attributes.marks();
    html! {
        @match producer_time_ms {
            Some(time @ 0..=TIME_MS_MAX) => { (fact("Producer timestamp", units::exact_instant(UnixMillis(time.cast_unsigned())))) }
            Some(time) => { (fact("Producer timestamp", format!("{time} ms since 1970"))) }
            None => {}
        }
        @match key {
            OriginalKey::Binary(key) => { (fact("Kafka key", value(Some(key)))) }
            OriginalKey::Null => { (fact("Kafka key", value(None))) }
            OriginalKey::PartitionKey => {}
        }
        @if is_tombstone { (fact("Kafka value", value(None))) }
    }
}

/// A table of the headers, if there are any.
pub(crate) fn headers(attributes: AttributeView<'_>) -> Html {
    let hidden = attributes.headers().skip(HEADERS_SHOWN_MAX).count();
    let rows = html! {
        @for header in attributes.headers().take(HEADERS_SHOWN_MAX) {
            tr { th.wrap scope="row" { (text::line(header.name)) } td.wrap { (value(header.value)) } }
        }
        @if hidden > 0 {
            tr { td.faint colspan="2" { (hidden) " more headers are not shown. Use " code { "thalweg tail" } " to see all." } }
        }
    };
    html! { @if attributes.headers().next().is_some() { (parts::table("Headers", &["Header", "Value"], rows)) } }
}

fn value(bytes: Option<&[u8]>) -> Html {
    html! {
        @match bytes.map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)) {
            Some(Ok(value)) => { (text::line(value)) }
            Some(Err(bytes)) => { span.faint { "bytes " } code { @for byte in bytes { (format!("{byte:02x} ")) } } }
            None => { span.faint { "null" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{Attributes, Header};

    use super::*;

    #[test]
    fn headers_cannot_become_markup_and_bytes_are_shown_in_hex() {
        let given = [Header::new("<b>", "<i>\u{202e}"), Header::new("id", b"\xff\0")];
        let shown = headers(Attributes::new(Marks::default(), given).unwrap().view()).into_string();
        for part in ["&lt;b&gt;", "&lt;i&gt;", "U+202E", "ff 00"] {
            assert!(shown.contains(part), "{part} in {shown}");
        }
        assert_eq!(headers(AttributeView::default()).into_string(), "");
    }
}
