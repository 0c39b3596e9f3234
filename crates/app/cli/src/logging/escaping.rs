//! Escapes control characters in the log, so that text from a client can neither forge a line nor drive a terminal.

use std::fmt::{self, Write};

use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Wraps the format of the fields for text, and that of whole events for JSON, which escapes only some characters.
pub(super) struct Escaping<F>(pub(super) F);

impl<'w, F: for<'any> FormatFields<'any>> FormatFields<'w> for Escaping<F> {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        self.0.format_fields(Writer::new(&mut text), fields)?;
        write_escaped(&mut writer, &text)
    }
}

impl<S, N, F> FormatEvent<S, N> for Escaping<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = String::new();
        self.0.format_event(context, Writer::new(&mut line), event)?;
        write_escaped(&mut writer, line.trim_end_matches('\n'))?;
        writer.write_char('\n')
    }
}

/// The escapes are those of JSON.
fn write_escaped(to: &mut impl Write, text: &str) -> fmt::Result {
    text.chars().try_for_each(|character| match character {
        '\n' => to.write_str("\\n"),
        // Line separators, and the characters that change the direction of text.
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => write!(to, "\\u{:04x}", u32::from(character)),
        _ if character.is_control() => write!(to, "\\u{:04x}", u32::from(character)),
        _ => to.write_char(character),
    })
}
