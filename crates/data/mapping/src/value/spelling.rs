//! Reads and writes the JSON for strings, bytes and numbers.

use std::fmt::Debug;

use base64_simd::STANDARD as BASE64;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use thalweg_formats::Json;
use thalweg_types::visible;

/// Enough for PostgreSQL's largest `numeric`. The time to print a number grows faster than its length.
const DECIMAL_BYTES_MAX: usize = 64 * 1024;
const DECIMAL_SCALE_MAX: u64 = 128 * 1024;
/// How many characters of a value an error message repeats.
const SHOWN_CHARS: usize = 64;

pub(crate) fn string(text: &str) -> String {
    serde_json::to_string(text).expect("every string can be written as JSON")
}

pub(crate) fn object<'f>(fields: impl IntoIterator<Item = (&'f str, &'f str)>) -> String {
    let mut text = String::from("{");
    for (name, value) in fields {
        text.extend([if text.len() > 1 { "," } else { "" }, &string(name), ":", value]);
    }
    text + "}"
}

/// `\x` and hex digits, as in PostgreSQL.
pub(crate) fn hex(bytes: &[u8]) -> String {
    format!("\\x{}", base16ct::lower::encode_string(bytes))
}

pub(crate) fn bytes(bytes: &[u8]) -> String {
    format!("\"\\{}\"", hex(bytes))
}

/// The reverse of [`bytes()`].
pub(crate) fn read_bytes(value: Json<'_>) -> Option<Vec<u8>> {
    base16ct::mixed::decode_vec(value.text()?.strip_prefix("\\x")?).ok()
}

pub(crate) fn read_base64(value: Json<'_>) -> Option<Vec<u8>> {
    BASE64.decode_to_vec(value.text()?.as_bytes()).ok()
}

/// Reads either spelling of bytes. They cannot be confused, because base64 has no backslash.
pub(crate) fn read_binary(value: Json<'_>) -> Option<Vec<u8>> {
    read_bytes(value).or_else(|| read_base64(value))
}

/// An integer, which may be in a string.
pub(crate) fn read_integer(value: Json<'_>) -> Option<i64> {
    value.text().as_deref().unwrap_or(value.as_written()).parse().ok()
}

/// The shortest digits that identify the number within its type.
pub(crate) fn float(number: impl Into<f64> + Copy + Debug) -> String {
    match number.into() {
        f64::INFINITY => string("Infinity"),
        f64::NEG_INFINITY => string("-Infinity"),
        wide if wide.is_nan() => string("NaN"),
        _ => format!("{number:?}"),
    }
}

/// `unscaled` is a big-endian integer in two's complement.
pub(crate) fn decimal(unscaled: &[u8], scale: i64) -> Option<String> {
    if unscaled.len() > DECIMAL_BYTES_MAX || scale.unsigned_abs() > DECIMAL_SCALE_MAX {
        return None;
    }
    // Zero with a negative scale would otherwise be printed as `000`, which is not JSON.
    Some(BigDecimal::new(BigInt::from_signed_bytes_be(unscaled), scale).with_scale(scale.max(0)).to_plain_string())
}

/// The beginning of a user's text, for an error message.
pub(crate) fn shown(text: &str) -> String {
    visible(&text.chars().take(SHOWN_CHARS).collect::<String>()).to_string()
}
