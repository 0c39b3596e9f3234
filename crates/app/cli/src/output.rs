//! Results on stdout: aligned columns for people, one JSON object a line for programs.
//!
//! Holds: all output is flushed before the command ends. A failed write returns an error, so that a
//! broken pipe ends the command without a panic. On a terminal the output fits the width: long texts are
//! wrapped between words, and the last columns of a listing are left out if they have no room.

use std::io::{IsTerminal, Write};

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
use serde_json::Value;

use crate::args::{Format, OutputArgs};

impl OutputArgs {
    /// The given format, or else a table on a terminal and JSON lines otherwise.
    pub fn format(self) -> Format {
        let suited = if std::io::stdout().is_terminal() { Format::Table } else { Format::Json };
        self.output.unwrap_or(suited)
    }
}

/// Rows of one kind, as table cells and as JSON objects.
pub struct Listing {
    header: Vec<String>,
    rows: Vec<Vec<String>>,
    objects: Vec<Value>,
}

impl Listing {
    /// A listing with these columns.
    pub fn new(header: &[impl AsRef<str>]) -> Listing {
        let header = header.iter().map(|name| name.as_ref().to_owned()).collect();
        Listing { header, rows: Vec::new(), objects: Vec::new() }
    }

    /// Adds a row: its cells and its object.
    pub fn push(&mut self, cells: Vec<String>, object: Value) {
        self.rows.push(cells);
        self.objects.push(object);
    }

    /// Prints it to stdout.
    pub fn print(&self, format: Format) -> std::io::Result<()> {
        match format {
            Format::Json => print_text(&self.lines()),
            Format::Table => {
                let widths = self.widths(terminal_width());
                print_text(&self.render(&widths))?;
                let left_out = &self.header[widths.len()..];
                if !left_out.is_empty() {
                    tell(&format!("columns not shown: {}; widen the terminal, or use -o json", left_out.join(", ")));
                }
                Ok(())
            }
        }
    }

    /// An object a line.
    fn lines(&self) -> String {
        self.objects.iter().map(json_line).collect()
    }

    /// Widths of the columns that fit into `room` characters, or of all columns without a bound.
    fn widths(&self, room: Option<usize>) -> Vec<usize> {
        let cells = |column: usize| {
            let cells = self.rows.iter().filter_map(move |row| row.get(column)).map(String::as_str);
            cells.chain([self.header[column].as_str()])
        };
        let widest = |column: usize| cells(column).flat_map(str::lines).map(chars).max().unwrap_or(0);
        let wanted: Vec<usize> = (0..self.header.len()).map(widest).collect();
        let Some(room) = room else { return wanted };
        let longest_word = |column: usize| cells(column).flat_map(str::split_whitespace).map(chars).max().unwrap_or(0);
        let mut left = room;
        let mut widths = Vec::new();
        for (column, wanted) in wanted.iter().enumerate() {
            let needed = (*wanted).min(longest_word(column).max(WRAPPED_CHARS_MIN));
            let gap = if column == 0 { 0 } else { GAP };
            let Some(rest) = left.checked_sub(needed + gap) else { break };
            left = rest;
            widths.push(needed);
        }
        // Show the first column even if it is wider than the terminal.
        if widths.is_empty() {
            return wanted.into_iter().take(1).collect();
        }
        for (width, wanted) in widths.iter_mut().zip(wanted) {
            let more = (wanted - *width).min(left);
            *width += more;
            left -= more;
        }
        widths
    }

    /// A table of the first columns in these widths.
    fn render(&self, widths: &[usize]) -> String {
        let mut table = plain_table();
        table.set_header(self.header.iter().take(widths.len()));
        table.add_rows(self.rows.iter().map(|row| row.iter().take(widths.len())));
        table.set_constraints(widths.iter().map(|width| {
            let padded = u16::try_from(width + GAP).unwrap_or(u16::MAX);
            ColumnConstraint::Absolute(Width::Fixed(padded))
        }));
        format!("{}\n", trimmed(&table))
    }
}

/// Blanks between two columns.
const GAP: usize = 2;
/// Cells up to this width are never wrapped.
const WRAPPED_CHARS_MIN: usize = 24;

fn chars(text: &str) -> usize {
    text.chars().count()
}

/// Whether a terminal may act on a character instead of showing it. That includes changes of the text direction.
pub fn is_control(character: char) -> bool {
    character.is_control() && character != '\t'
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A value as one line of JSON. It also escapes the control characters that JSON allows in strings.
pub fn json_line(value: &Value) -> String {
    let line = value.to_string() + "\n";
    if line.is_ascii() && !line.contains('\u{7f}') {
        return line;
    }
    let mut escaped = String::with_capacity(line.len());
    for character in line.chars() {
        if character != '\n' && is_control(character) {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// One thing and its facts: a fact a line for people, one object for programs.
pub fn print_facts(format: Format, facts: &[(&str, String)], object: &Value) -> std::io::Result<()> {
    print_text(&match format {
        Format::Json => json_line(object),
        Format::Table => render_facts(facts, terminal_width()),
    })
}

/// Names and values in two columns. Values are wrapped between words to fit into `room` characters. A longer word stays
/// whole, so that it can be copied.
pub fn render_facts(facts: &[(&str, String)], room: Option<usize>) -> String {
    let names = facts.iter().map(|(name, _)| chars(name)).max().unwrap_or(0);
    let room = room.map_or(usize::MAX, |room| room.saturating_sub(names + GAP).max(WRAPPED_CHARS_MIN));
    let mut text = String::new();
    for (name, value) in facts {
        let lines = value.lines().flat_map(|line| wrapped(line, room));
        for (number, line) in lines.enumerate() {
            let name = if number == 0 { name } else { "" };
            text += format!("{name:names$}{:GAP$}{line}", "").trim_end();
            text.push('\n');
        }
        if value.is_empty() {
            text += &format!("{name}\n");
        }
    }
    text
}

/// A line in parts of at most `room` characters, if its words allow that.
fn wrapped(line: &str, room: usize) -> Vec<String> {
    if chars(line) <= room {
        return vec![line.to_owned()];
    }
    let mut parts: Vec<String> = Vec::new();
    for word in line.split_whitespace() {
        match parts.last_mut().filter(|part| chars(part) + 1 + chars(word) <= room) {
            Some(part) => *part += &format!(" {word}"),
            None => parts.push(word.to_owned()),
        }
    }
    parts
}

/// Characters of a line, if stdout is a terminal that knows its width.
pub fn terminal_width() -> Option<usize> {
    plain_table().width().filter(|width| *width > 0).map(usize::from)
}

/// Writes text to stdout.
pub fn print_text(text: &str) -> std::io::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}

/// Writes a line for people to stderr. If that fails, the command continues.
pub fn tell(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}

fn plain_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table
}

/// The table without the blanks that pad its first and last column.
fn trimmed(table: &Table) -> String {
    let lines = table.lines().map(|line| line.trim_end().strip_prefix(' ').unwrap_or(line.trim_end()).to_owned());
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn listing() -> Listing {
        let mut listing = Listing::new(&["NAME", "SHARDS"]);
        listing.push(vec!["orders".to_owned(), "4".to_owned()], json!({"name": "orders", "shards": 4}));
        listing.push(vec!["a".to_owned(), "16".to_owned()], json!({"name": "a", "shards": 16}));
        listing
    }

    fn table(listing: &Listing, room: Option<usize>) -> String {
        listing.render(&listing.widths(room))
    }

    #[test]
    fn people_get_aligned_columns_without_trailing_blanks() {
        assert_eq!(table(&listing(), None), "NAME    SHARDS\norders  4\na       16\n");
        assert_eq!(table(&listing(), Some(14)), table(&listing(), None));
    }

    #[test]
    fn programs_get_one_object_a_line() {
        assert_eq!(listing().lines(), "{\"name\":\"orders\",\"shards\":4}\n{\"name\":\"a\",\"shards\":16}\n");
    }

    #[test]
    fn json_has_no_raw_control_characters_and_keeps_its_value() {
        for character in '\0'..'\u{2100}' {
            let text = format!("\\{character}");
            let value = json!({ &text: &text });
            let line = json_line(&value);
            assert!(!line.strip_suffix('\n').unwrap().contains(is_control), "{line:?}");
            assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
        }
    }

    #[test]
    fn a_column_without_room_is_left_out() {
        assert_eq!(table(&listing(), Some(13)), "NAME\norders\na\n");
        assert_eq!(table(&listing(), Some(1)), "NAME\norders\na\n");
    }

    #[test]
    fn facts_are_wrapped_between_words_beside_their_names() {
        let policy = "{\"Version\":\"2012-10-17\",\"Statement\":[]}";
        let tags = "team=billing, stage=production, owner=anna";
        let facts = [("stream", "orders".to_owned()), ("tags", tags.to_owned()), ("policy", policy.to_owned())];
        let on_terminal = format!(
            "stream  orders\ntags    team=billing,\n        stage=production,\n        owner=anna\npolicy  {policy}\n"
        );
        assert_eq!(render_facts(&facts, Some(32)), on_terminal);
        assert_eq!(render_facts(&facts, None), format!("stream  orders\ntags    {tags}\npolicy  {policy}\n"));
    }

    #[test]
    fn long_texts_are_wrapped_between_words() {
        let mut events = Listing::new(&["EVENT", "WHY"]);
        let what = "split shardId-000000000003 into shardId-000000000004 and shardId-000000000005";
        events.push(vec![what.to_owned(), "812 KiB/s for 3 min".to_owned()], json!({}));
        let expected = "EVENT                                 WHY\n\
                        split shardId-000000000003 into       812 KiB/s for 3 min\n\
                        shardId-000000000004 and\n\
                        shardId-000000000005\n";
        assert_eq!(table(&events, Some(57)), expected);
    }

    #[test]
    fn no_line_is_wider_than_the_terminal_and_no_word_is_broken() {
        let mut nodes = Listing::new(&["NODE", "STATE", "PUBLIC", "PEER", "ADMIN", "NOTE"]);
        let address = |port: u32| format!("thalweg-0.thalweg.default.svc:{port}");
        let note = "its replicas are being rebuilt on other nodes".to_owned();
        let state = "active, silent".to_owned();
        nodes.push(vec!["1".to_owned(), state, address(4567), address(4568), address(4569), note], json!({}));
        for room in 60..200 {
            let table = table(&nodes, Some(room));
            assert!(table.lines().all(|line| chars(line) <= room), "{room}:\n{table}");
            assert!(table.contains("active, silent") && table.contains(&address(4567)), "{room}:\n{table}");
        }
    }
}
