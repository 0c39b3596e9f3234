//! Reads the body of a `PutMetricData` request. Pure.
//!
//! Holds: the limits of a request are CloudWatch's, and a compressed body is unpacked only up to a bound.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;

use flate2::read::GzDecoder;
use serde::{Deserialize, Deserializer, de};
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};

use super::Protocol;
use crate::http::query::fields;

/// Most bytes of a body, as it is sent and when it is unpacked.
pub(super) const BODY_BYTES_MAX: usize = 1024 * 1024;
const DATA_MAX: usize = 1_000;
const DIMENSIONS_MAX: usize = 30;
const VALUES_MAX: usize = 150;
const NAMESPACE_BYTES_MAX: usize = 255;

/// The members of a request that have a meaning here.
#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct MetricData {
    pub(super) namespace: String,
    pub(super) metric_data: Vec<Datum>,
}

/// Measurements of one metric: a single value, values with their counts, or statistics.
#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Datum {
    // Without a default, so that a body of empty maps takes no memory.
    pub(super) metric_name: String,
    #[serde(default)]
    dimensions: Vec<Dimension>,
    value: Option<Number>,
    #[serde(default)]
    values: Vec<Number>,
    #[serde(default)]
    counts: Vec<Number>,
    statistic_values: Option<Statistics>,
}

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(rename_all = "PascalCase")]
struct Dimension {
    name: String,
    value: String,
}

/// Measurements in summary.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Statistics {
    pub(super) sample_count: Number,
    pub(super) sum: Number,
    pub(super) maximum: Number,
}

/// A double. SDKs write whole ones as integers, and `NaN` as text.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Number(pub(super) f64);

impl Datum {
    /// The value of a dimension.
    pub(super) fn dimension(&self, name: &str) -> Option<&str> {
        self.dimensions.iter().find(|dimension| dimension.name == name).map(|dimension| &*dimension.value)
    }

    /// The measurements in whichever way they were sent; `None` if there are none.
    pub(super) fn statistics(&self) -> Option<Statistics> {
        let counts = self.counts.iter().copied().chain(std::iter::repeat(Number(1.0)));
        let each = self.values.iter().copied().chain(self.value).zip(counts);
        let each = each.map(|(value, count)| Statistics {
            sample_count: count,
            sum: Number(value.0 * count.0),
            maximum: value,
        });
        each.chain(self.statistic_values).reduce(|one, other| Statistics {
            sample_count: Number(one.sample_count.0 + other.sample_count.0),
            sum: Number(one.sum.0 + other.sum.0),
            maximum: Number(one.maximum.0.max(other.maximum.0)),
        })
    }
}

/// The body without the compression that its `Content-Encoding` names.
pub(super) fn unpacked<'b>(encoding: Option<&[u8]>, body: &'b [u8]) -> Result<Cow<'b, [u8]>, ApiError> {
    let body = match encoding {
        None => Cow::Borrowed(body),
        Some(name) if name.eq_ignore_ascii_case(b"gzip") => {
            let mut unpacked = Vec::new();
            let read = GzDecoder::new(body).take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut unpacked);
            read.map_err(|error| malformed(format!("invalid gzip data: {error}")))?;
            Cow::Owned(unpacked)
        }
        Some(other) => {
            let name = excerpt(String::from_utf8_lossy(other));
            return Err(malformed(format!("the content encoding `{name}` is not supported; use gzip or none")));
        }
    };
    if body.len() > BODY_BYTES_MAX {
        let text = format!("the request exceeds the maximum of {BODY_BYTES_MAX} bytes; put fewer metrics in a request");
        return Err(ApiError::new(ErrorKind::RequestEntityTooLarge, text));
    }
    Ok(body)
}

/// Parses and checks a body.
pub(super) fn parse(protocol: Protocol, body: &[u8]) -> Result<MetricData, ApiError> {
    let data: MetricData = match protocol {
        Protocol::Query => parse_form(body)?,
        Protocol::Json => serde_json::from_slice(body).map_err(malformed)?,
        Protocol::Cbor => ciborium::from_reader(body).map_err(malformed)?,
    };
    let is_printable = data.namespace.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if !is_printable || !(1..=NAMESPACE_BYTES_MAX).contains(&data.namespace.len()) {
        return Err(invalid(format!("Namespace must have 1 to {NAMESPACE_BYTES_MAX} printable ASCII characters")));
    }
    at_most(data.metric_data.len(), DATA_MAX, "MetricData")?;
    for datum in &data.metric_data {
        at_most(datum.dimensions.len(), DIMENSIONS_MAX, "Dimensions")?;
        at_most(datum.values.len().max(datum.counts.len()), VALUES_MAX, "Values")?;
        let is_finite = |all: Statistics| [all.sample_count, all.sum, all.maximum].iter().all(|one| one.0.is_finite());
        if !datum.statistics().is_none_or(is_finite) {
            return Err(invalid(format!("the values of `{}` must be finite numbers", excerpt(&datum.metric_name))));
        }
    }
    Ok(data)
}

fn parse_form(body: &[u8]) -> Result<MetricData, ApiError> {
    let (mut namespace, mut data) = (String::new(), BTreeMap::<usize, Datum>::new());
    for (name, value) in fields(body) {
        // The longest name with a meaning has seven parts.
        match name.splitn(8, '.').collect::<Vec<_>>()[..] {
            ["Namespace"] => namespace = value,
            ["MetricData", "member", number, ref path @ ..] => {
                set(data.entry(place(number, DATA_MAX, "MetricData")?).or_default(), path, value)?;
            }
            _ => {}
        }
    }
    Ok(MetricData { namespace, metric_data: data.into_values().collect() })
}

/// Sets the member of a datum that a field of a form names.
fn set(datum: &mut Datum, path: &[&str], value: String) -> Result<(), ApiError> {
    let number = || value.parse().map(Number).map_err(|_| invalid(format!("`{}` is not a number", excerpt(&value))));
    match *path {
        ["MetricName"] => datum.metric_name = value,
        ["Value"] => datum.value = Some(number()?),
        ["Values", "member", at] => *member(&mut datum.values, place(at, VALUES_MAX, "Values")?) = number()?,
        ["Counts", "member", at] => *member(&mut datum.counts, place(at, VALUES_MAX, "Counts")?) = number()?,
        ["StatisticValues", "SampleCount"] => datum.statistic_values.get_or_insert_default().sample_count = number()?,
        ["StatisticValues", "Sum"] => datum.statistic_values.get_or_insert_default().sum = number()?,
        ["StatisticValues", "Maximum"] => datum.statistic_values.get_or_insert_default().maximum = number()?,
        ["Dimensions", "member", at, part] => {
            let dimension = member(&mut datum.dimensions, place(at, DIMENSIONS_MAX, "Dimensions")?);
            match part {
                "Name" => dimension.name = value,
                "Value" => dimension.value = value,
                _ => {}
            }
        }
        _ => {}
    }
    Ok(())
}

/// The index of the member with this number. Forms count from 1.
fn place(number: &str, max: usize, list: &str) -> Result<usize, ApiError> {
    let number = number.parse().ok().filter(|number| (1..=max).contains(number));
    number
        .map(|number: usize| number - 1)
        .ok_or_else(|| invalid(format!("the member indexes of {list} must be between 1 and {max}")))
}

fn member<T: Default>(list: &mut Vec<T>, place: usize) -> &mut T {
    list.resize_with(list.len().max(place + 1), T::default);
    &mut list[place]
}

fn at_most(members: usize, max: usize, list: &str) -> Result<(), ApiError> {
    if members <= max {
        Ok(())
    } else {
        Err(invalid(format!("{list} has {members} members, which exceeds the maximum of {max}")))
    }
}

fn invalid(text: String) -> ApiError {
    ApiError::new(ErrorKind::Validation, text)
}

fn malformed(why: impl fmt::Display) -> ApiError {
    ApiError::new(ErrorKind::Serialization, format!("the body cannot be read: {}", excerpt(why)))
}

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Number, D::Error> {
        from.deserialize_any(NumberVisitor).map(Number)
    }
}

struct NumberVisitor;

impl de::Visitor<'_> for NumberVisitor {
    type Value = f64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number")
    }

    fn visit_f64<E>(self, number: f64) -> Result<f64, E> {
        Ok(number)
    }

    fn visit_i64<E>(self, number: i64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_u64<E>(self, number: u64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<f64, E> {
        text.parse().map_err(|_| E::invalid_type(de::Unexpected::Other("text"), &self))
    }
}
