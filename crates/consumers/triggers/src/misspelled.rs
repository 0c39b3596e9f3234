//! Detects a response that reports failed records in another form than the documented one. Pure.
//!
//! Holds: every field name is inspected, at any depth, without building a JSON value. Text that merely mentions
//! `batchItemFailures`, such as a log message or an echoed record, reports nothing.

/// How many layers of JSON inside JSON strings are decoded.
const ENCODINGS_MAX: u32 = 2;

/// Whether a response without entries in `batchItemFailures` reports failures all the same.
pub(crate) fn reports_failures(body: &[u8]) -> bool {
    inspect(body, ENCODINGS_MAX)
}

fn inspect(body: &[u8], encodings_left: u32) -> bool {
    // This also covers other formats, such as XML.
    if starts_with(body, "batchitemfailuresitemidentifier") {
        return true;
    }
    let mut rest = body;
    // The whole response may be encoded twice, or wrapped in the field `body` as for API Gateway.
    let mut may_be_encoded = true;
    let mut is_in_failures = false;
    while let Some((string, after)) = next_string(rest) {
        rest = after.trim_ascii_start();
        let decoded = serde_json::from_slice::<String>(string);
        let text = decoded.as_ref().map_or(string, |decoded| decoded.as_bytes());
        let Some(value) = rest.strip_prefix(b":").map(<[u8]>::trim_ascii_start) else {
            if may_be_encoded && encodings_left > 0 && inspect(text, encodings_left - 1) {
                return true;
            }
            continue;
        };
        let name = String::from_iter(letters(text).map(char::from));
        let names_failures = name.starts_with("batchitemfail") || (is_in_failures && name == "itemidentifier");
        if names_failures && !is_empty(value) {
            return true;
        }
        may_be_encoded = name == "body";
        if value.starts_with(b"[") {
            is_in_failures = name.contains("fail") && !is_empty(value);
        }
    }
    false
}

/// The next string with its quotes, and what follows it. Python prints a dictionary with single quotes.
fn next_string(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = &text[text.iter().position(|byte| matches!(byte, b'"' | b'\''))?..];
    let mut end = 1;
    while *text.get(end)? != text[0] {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    Some(text.split_at(end + 1))
}

fn letters(text: &[u8]) -> impl Iterator<Item = u8> {
    text.iter().filter(|byte| byte.is_ascii_alphabetic()).map(u8::to_ascii_lowercase)
}

fn starts_with(text: &[u8], word: &str) -> bool {
    letters(text).take(word.len()).eq(word.bytes())
}

/// Whether the value at the start of `text` lists nothing.
fn is_empty(text: &[u8]) -> bool {
    ["[]", "{}", "\"\"", "null", "None", "false", "0"].iter().any(|empty| {
        text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).take(empty.len()).eq(empty.bytes())
    })
}
