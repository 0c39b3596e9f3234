//! `to_char`, `to_date` and `to_timestamp` with the patterns of Postgres. A pattern of a time with `%` is one of `strftime`.

mod number;
mod time;

use std::fmt::Write;
use std::sync::Arc;

use chrono::format::{Item, StrftimeItems};
use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::arrow::util::display::{ArrayFormatter, DurationFormat, FormatOptions};
use datafusion::common::exec_datafusion_err;
use datafusion::error::Result;

use self::number::NumberPattern;
use self::time::TimePattern;
use super::function::{Function, as_texts, strictly};
use super::{SessionZone, Zone, times};

pub(super) fn to_char(zone: SessionZone) -> Function {
    let compute = move |values: &[ArrayRef]| -> Result<ArrayRef> {
        let zone = zone.get();
        let texts = by_pattern(values, |values, pattern| match values.data_type() {
            kind if kind.is_numeric() => write_numbers(values, &NumberPattern::parse(pattern)?),
            kind if times::is_span(kind) => write_spans(values, pattern),
            _ => write_times(values, pattern, &zone),
        })?;
        Ok(Arc::new(StringArray::from(texts)))
    };
    Function::new("to_char", DataType::Utf8, compute).with_arguments(2)
}

/// The function from a text and a pattern to a time of this type.
pub(super) fn parser(kind: DataType, zone: Zone) -> Function {
    Function::new("parse_time", kind.clone(), move |values| {
        let moments = by_pattern(values, |texts, pattern| {
            let parsed = TimePattern::parse(pattern);
            each(&as_texts(texts)?, |text| {
                parsed
                    .read(text)
                    .ok_or_else(|| exec_datafusion_err!("`{text}` does not match the time pattern `{pattern}`"))
            })
        })?;
        times::array(moments, &kind, &zone)
    })
    .named_by_type()
}

/// Calls `convert` for each run of rows with the same pattern.
fn by_pattern<T: Clone>(
    arguments: &[ArrayRef],
    convert: impl Fn(&ArrayRef, &str) -> Result<Vec<Option<T>>>,
) -> Result<Vec<Option<T>>> {
    let patterns = as_texts(&arguments[1])?;
    let mut results = Vec::new();
    for run in patterns.iter().collect::<Vec<_>>().chunk_by(|one, other| one == other) {
        let values = arguments[0].slice(results.len(), run.len());
        results.extend(run[0].map_or_else(|| Ok(vec![None; run.len()]), |pattern| convert(&values, pattern))?);
    }
    Ok(results)
}

fn each<V, T>(values: impl IntoIterator<Item = Option<V>>, convert: impl Fn(V) -> Result<T>) -> Result<Vec<Option<T>>> {
    values.into_iter().map(|value| value.map(&convert).transpose()).collect()
}

fn write_numbers(values: &ArrayRef, pattern: &NumberPattern) -> Result<Vec<Option<String>>> {
    let scale = pattern.scale();
    if values.data_type().is_floating() {
        let doubles = strictly(values, &DataType::Float64)?;
        return each(doubles.as_primitive::<Float64Type>(), |number| Ok(pattern.write(&format!("{number:.scale$}"))));
    }
    let rounded = strictly(values, &DataType::Decimal256(76, i8::try_from(scale).unwrap_or(i8::MAX)))?;
    each(&as_texts(&rounded)?, |number| Ok(pattern.write(number)))
}

fn write_spans(values: &ArrayRef, pattern: &str) -> Result<Vec<Option<String>>> {
    let style = match pattern {
        "ISO8601" => DurationFormat::ISO8601,
        _ if pattern == "pretty" || pattern.contains('%') => DurationFormat::Pretty,
        _ => {
            let parsed = TimePattern::parse(pattern);
            return each(&times::intervals(values)?, |span| parsed.write_span(span));
        }
    };
    let formatter = ArrayFormatter::try_new(values, &FormatOptions::new().with_duration_format(style))?;
    Ok((0..values.len()).map(|row| values.is_valid(row).then(|| formatter.value(row).to_string())).collect())
}

fn write_times(values: &ArrayRef, pattern: &str, zone: &Zone) -> Result<Vec<Option<String>>> {
    let moments = times::moments(values, zone)?;
    if !pattern.contains('%') {
        let parsed = TimePattern::parse(pattern);
        return each(moments, |moment| parsed.write(moment, zone));
    }
    let items: Vec<Item<'_>> = StrftimeItems::new(pattern).collect();
    each(moments, |moment| {
        let written = match moment {
            times::Moment::Instant(instant) => zone.at(instant).format_with_items(items.iter()),
            times::Moment::Local(local) => local.format_with_items(items.iter()),
        };
        let mut text = String::new();
        write!(text, "{written}")
            .map_err(|_| exec_datafusion_err!("`{pattern}` is not a valid strftime pattern for this value"))?;
        Ok(text)
    })
}
