//! The JSON that a decoder has written so far, with the limits on its size and depth.

use thalweg_formats::Json;

use crate::Allowance;
use crate::value::logical::Logical;
use crate::value::spelling::{self, shown};
use crate::value::types::Purpose;

/// The largest size of a record after decoding and mapping.
pub const ROW_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A few bytes can declare billions of empty values, so a small record has a lower limit.
const BASE_BYTES: usize = 256 * 1024;
const EXPANSION_MAX: usize = 512;
/// Below the 128 levels that `serde_json` parses.
pub(super) const DEPTH_MAX: usize = 100;

pub(super) struct Output<'a> {
    pub(super) text: String,
    purpose: Purpose,
    bytes_max: usize,
    allowance: &'a Allowance,
    depth: usize,
}

/// The limit for the JSON of a record of this size.
pub(super) fn bytes_max(record_bytes: usize) -> usize {
    (BASE_BYTES + record_bytes * EXPANSION_MAX).min(ROW_BYTES_MAX)
}

pub(super) fn too_large(bytes_max: usize) -> String {
    format!("it exceeds the maximum of {bytes_max} bytes when decoded")
}

pub(super) fn too_deep() -> String {
    format!("it is nested more than {DEPTH_MAX} levels deep")
}

/// Adds the innermost field to an error.
pub(super) fn in_field(name: &str, why: String) -> String {
    if why.starts_with("in field ") { why } else { format!("in field `{}`, {why}", shown(name)) }
}

impl<'a> Output<'a> {
    pub(super) fn new(record_bytes: usize, purpose: Purpose, allowance: &'a Allowance) -> Output<'a> {
        Output { text: String::new(), purpose, bytes_max: bytes_max(record_bytes), allowance, depth: 0 }
    }

    pub(super) fn push(&mut self, json: &str) -> Result<(), String> {
        if self.text.len() + json.len() > self.bytes_max {
            return Err(too_large(self.bytes_max));
        }
        self.allowance.check(self.text.len() + json.len())?;
        self.text.push_str(json);
        Ok(())
    }

    pub(super) fn open(&mut self, bracket: &str) -> Result<(), String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(too_deep()) } else { self.push(bracket) }
    }

    pub(super) fn close(&mut self, bracket: &str) -> Result<(), String> {
        self.depth -= 1;
        self.push(bracket)
    }

    pub(super) fn begin_element(&mut self) -> Result<(), String> {
        if self.text.ends_with(['[', '{']) { Ok(()) } else { self.push(",") }
    }

    pub(super) fn begin_field(&mut self, name: &str) -> Result<(), String> {
        self.begin_element()?;
        self.push(&spelling::string(name))?;
        self.push(":")
    }

    pub(super) fn push_decimal(&mut self, digits: &str) -> Result<(), String> {
        if self.purpose == Purpose::Query { self.push(&spelling::string(digits)) } else { self.push(digits) }
    }

    /// Writes what the JSON `encoded` means.
    pub(super) fn push_logical(&mut self, logical: Logical, encoded: &str) -> Result<(), String> {
        let converted = Json::parse(encoded).ok().and_then(|value| logical.convert(value));
        let json = converted.ok_or_else(|| format!("{} is not a valid {}", shown(encoded), logical.postgres_type()))?;
        if let Logical::Decimal { .. } = logical { self.push_decimal(&json) } else { self.push(&json) }
    }
}
