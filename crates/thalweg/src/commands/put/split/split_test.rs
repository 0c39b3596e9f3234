//! Files of each format, fed in pieces of any size.

use std::path::Path;

use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

const BYTES_MAX: usize = 200;

fn parts(split: Split, file: &[u8], piece: usize) -> Vec<Part> {
    let mut splitter = Splitter::new(split, SavedAs::Marked, BYTES_MAX);
    file.chunks(piece).chain([&[][..]]).flat_map(|bytes| splitter.feed(bytes).unwrap()).collect()
}

/// Each record after its line number, with `!` for an error.
fn records(name: &str, file: impl AsRef<[u8]>) -> Vec<String> {
    let split = detect(Path::new(name), file.as_ref(), true, SavedAs::Marked);
    let shown = |Part { line, data }| format!("{line} {}", String::from_utf8_lossy(data.as_deref().unwrap_or(b"!")));
    parts(split, file.as_ref(), 3).into_iter().map(shown).collect()
}

#[test]
fn a_csv_row_keeps_its_quoted_line_break() {
    for name in ["a.CSV", "a.txt"] {
        let found = records(name, "id;note\r\n1;\"a\r\n\"\"b\"\"\"\r\n2;5\" nail\r\n\r\n3;x");
        assert_eq!(found, ["1 id;note", "2 1;\"a\r\n\"\"b\"\"\"", "4 2;5\" nail", "5 ", "6 3;x"]);
    }
}

#[test]
fn a_lone_carriage_return_ends_rows_only_in_a_file_without_line_feeds() {
    assert_eq!(records("a.csv", "a\r\"b\rc\"\r"), ["1 a", "2 \"b\rc\""]);
    assert_eq!(records("a.csv", "a\nb\rc\n"), ["1 a", "2 b\rc"]);
}

#[test]
fn a_stray_quote_merges_no_rows_silently() {
    assert_eq!(records("a.csv", "1,\"a\n2,\"b\"\n3,c\n4,\"d\n5,e\n"), ["1 !", "3 3,c", "4 !"]);
}

#[test]
fn json_documents_become_records_with_their_digits() {
    let file = "\u{feff}[\n  {\"b\": 1.10, \"a\": \"x ,]\\\"\"},\n  [1e400],\n  null\n]\n";
    let expected = [r#"2 {"b":1.10,"a":"x ,]\""}"#, "3 [1e400]", "4 null"];
    assert_eq!(records("a", file), expected);
    assert_eq!(records("a", file.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()), expected);
    assert_eq!(records("a", "{\n \"a\": 1\n}\n{\n}"), [r#"1 {"a":1}"#, "4 {}"]);
    assert_eq!(records("a.json", "[]"), [""; 0]);
}

#[test]
fn damaged_or_oversized_elements_are_reported() {
    let file = format!("[1 2,\n\"{}\",\n3,\n45", "x".repeat(BYTES_MAX));
    assert_eq!(records("a.json", file), ["1 !", "2 !", "3 3", "4 !"]);
    assert_eq!(records("a.json", "```json\n[\n1\n]"), ["1 !", "3 1"]);
}

#[test]
fn a_json_lines_file_that_holds_one_document_is_not_cut_silently() {
    assert_eq!(records("a.jsonl", "[\n  {\"a\": 1},\n  {\"a\": 2}\n]\n"), ["2 {\"a\":1}", "3 {\"a\":2}"]);
    assert_eq!(records("a.ndjson", "{\n  \"a\": 1\n}\n"), ["1 {\"a\":1}"]);
    assert_eq!(records("a.jsonl", "[\n{\"a\":1},\n]\n"), ["2 {\"a\":1}"], "a trailing comma loses nothing");
    assert!(records("a.jsonl", "[\n{\"a\":1},\n").last().unwrap().ends_with('!'), "the end is missing");
    let is_doubtful = |text: &str, is_whole| doubt(text.as_bytes(), is_whole, SavedAs::Marked).is_some();
    assert!(is_doubtful("[{\"a\": 1}, {\"a\": 2}]\n", true) && is_doubtful("[\n  {\"a\": 1},\n", false));
    for lines in ["[{\"a\": 1}]\n[{\"a\": 2}]\n", "{\"a\": 1}\n{\"a\"", "[INFO] up\n[INFO] down\n", "1\n2\n", ""] {
        assert!(!is_doubtful(lines, true) && !is_doubtful(lines, false), "{lines}");
    }
}

#[test]
fn json_lines_and_logs_stay_lines() {
    for (name, file) in [
        ("a.jsonl", "{\"a\":\n{\"a\": 1}\n"),
        ("a.json", "[1, 2]\n[3]\n"),
        ("a.jsonl", "[1, 2]\n"),
        ("a.json", "{\"a\": 1}\n"),
        ("a.json", "{\"a\":\n{\"a\": 1}\n"),
        ("a.txt", "[INFO] up\n[2026] down\n"),
        ("a.log", "a,\"b\nc\"\n"),
        ("a.tsv", "1\t\"Weird\n2\tx\n3\t12\"\n"),
        ("a.tsv", "1\t\"Weird\n2\tx\n"),
    ] {
        assert_eq!(detect(Path::new(name), file.as_bytes(), true, SavedAs::Marked), Split::Lines, "{file}");
    }
}

proptest! {
    #[test]
    fn any_input_splits_the_same_in_any_pieces(file in r#"[\[\]{}",:\\ \r\n1a]{0,40}"#, piece in 1..9_usize) {
        for split in [Split::Lines, Split::Csv, Split::Json] {
            prop_assert_eq!(parts(split, file.as_bytes(), piece), parts(split, file.as_bytes(), 99));
        }
    }

    #[test]
    fn rows_and_elements_come_back_as_written(texts in vec(r#"[\[\]{}",\\ \r\né]{0,8}"#, 0..5)) {
        let split = |split, file: String| -> Vec<String> {
            let found = parts(split, file.as_bytes(), 5);
            found.into_iter().map(|part| String::from_utf8(part.data.unwrap()).unwrap()).collect()
        };
        let rows: Vec<_> = texts.iter().map(|text| format!("1,\"{}\"", text.replace('"', "\"\""))).collect();
        prop_assert_eq!(split(Split::Csv, rows.join("\r\n")), rows);
        let values: Vec<_> = texts.iter().map(|text| json!({text: [text, 1]})).collect();
        let compact: Vec<_> = values.iter().map(Value::to_string).collect();
        prop_assert_eq!(split(Split::Json, serde_json::to_string_pretty(&values).unwrap()), compact);
    }
}
