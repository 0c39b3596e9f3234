//! The order of values whose bytes are not in order: times in texts, and intervals. Pure.
//!
//! JSON has no type for times, so their columns are texts. Such a text is ordered as if it were written in UTC with all digits.
//! Other texts are their own keys, so the order is total.

use std::borrow::Cow;
use std::sync::Arc;

use chrono::SecondsFormat;
use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type};
use datafusion::error::Result;
use datafusion::logical_expr::Expr;

use super::Zone;
use super::function::{Function, as_texts, strictly};
use super::times::{self, DAYS_PER_MONTH, Moment, NANOS_PER_DAY};

/// Conditions on the first three spare reading only as they are written.
const NEVER_TIMES: [&str; 4] = ["_key", "_shard", "_seq", "_data"];
const KEY_BYTES: usize = "2026-12-28T13:05:00.000000000Z".len();

/// Whether values of this type may need a [`key`].
pub(super) fn needs_key(value: &Expr, kind: &DataType) -> bool {
    let is_plain = matches!(value, Expr::Column(column) if NEVER_TIMES.contains(&column.name.as_str()));
    (kind.is_string() && !is_plain) || *kind == times::INTERVAL
}

/// What is compared in place of a value.
pub(super) fn key(value: Expr, kind: &DataType, zone: &Zone) -> Expr {
    if kind.is_string() {
        let zone = zone.clone();
        return mapping("time_order", kind, move |text| key_of(text, &zone)).call([value]);
    }
    const NANOS: DataType = DataType::Decimal128(38, 0);
    let length = Function::new("interval_order", NANOS, |values| {
        let nanos = times::intervals(&values[0])?.unary::<_, Decimal128Type>(|span| {
            let days = i128::from(span.months) * i128::from(DAYS_PER_MONTH) + i128::from(span.days);
            days * i128::from(NANOS_PER_DAY) + i128::from(span.nanoseconds)
        });
        Ok(Arc::new(nanos.with_data_type(NANOS)))
    });
    length.call([value])
}

/// Puts its key before each time, so that `min` and `max` find the right text.
pub(super) fn with_key(kind: &DataType, zone: &Zone) -> Function {
    let zone = zone.clone();
    mapping("with_time_order", kind, move |text| Some(format!("{}\0{text}", key_of(text, &zone)?)))
}

/// The reverse of [`with_key`].
pub(super) fn without_key(kind: &DataType, zone: &Zone) -> Function {
    let zone = zone.clone();
    mapping("without_time_order", kind, move |keyed| {
        let (key, rest) = keyed.split_at_checked(KEY_BYTES)?;
        let text = rest.strip_prefix('\0')?;
        (key_of(text, &zone)? == key).then(|| text.to_owned())
    })
}

fn key_of(text: &str, zone: &Zone) -> Option<String> {
    let key = Moment::of_iso(text)?.instant(zone).to_rfc3339_opts(SecondsFormat::Nanos, true);
    (key.len() == KEY_BYTES).then_some(key)
}

/// Replaces the texts for which `map` has another one. A batch without any is not copied.
fn mapping(
    name: &'static str,
    kind: &DataType,
    map: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
) -> Function {
    Function::new(name, kind.clone(), move |values| -> Result<ArrayRef> {
        let texts = as_texts(&values[0])?;
        if texts.iter().flatten().all(|text| map(text).is_none()) {
            return Ok(values[0].clone());
        }
        let mapped = texts.iter().map(|text| text.map(|text| map(text).map_or(Cow::Borrowed(text), Cow::Owned)));
        strictly(&(Arc::new(mapped.collect::<StringArray>()) as ArrayRef), values[0].data_type())
    })
}
