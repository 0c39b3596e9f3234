//! The members of requests, and the forms of times, numbers and page tokens. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use ::http::request::Parts;
use serde::{Deserialize, Serialize};
use thalweg_aws_protocol::error::excerpt;
use thalweg_types::{SequenceNumber, UnixMillis};
use thalweg_video::{Selection, TimeSource};

use super::Exception;
use crate::http::query::header;

const REQUEST_BYTES_MAX: usize = 256 * 1024;
/// The end of the year 9999.
const SECONDS_MAX: f64 = 253_402_300_799.0;

/// The members of all operations. A handler asks for those that it needs.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", expecting = "an object")]
pub(super) struct Input {
    pub(super) stream_name: Option<String>,
    #[serde(rename = "StreamARN")]
    pub(super) stream_arn: Option<String>,
    pub(super) device_name: Option<String>,
    pub(super) media_type: Option<String>,
    pub(super) kms_key_id: Option<String>,
    pub(super) data_retention_in_hours: Option<u32>,
    pub(super) data_retention_change_in_hours: Option<u32>,
    pub(super) operation: Option<Direction>,
    pub(super) current_version: Option<String>,
    pub(super) tags: Option<BTreeMap<String, String>>,
    pub(super) tag_key_list: Option<BTreeSet<String>>,
    pub(super) max_results: Option<u32>,
    pub(super) next_token: Option<String>,
    pub(super) stream_name_condition: Option<NameCondition>,
    #[serde(rename = "APIName")]
    pub(super) api_name: Option<String>,
    pub(super) start_selector: Option<StartSelector>,
    pub(super) fragments: Option<Vec<SequenceNumber>>,
    #[serde(alias = "ClipFragmentSelector", alias = "HLSFragmentSelector")]
    pub(super) fragment_selector: Option<FragmentSelector>,
    pub(super) playback_mode: Option<PlaybackMode>,
    pub(super) container_format: Option<String>,
    pub(super) display_fragment_timestamp: Option<Shown>,
    pub(super) expires: Option<u32>,
    pub(super) max_media_playlist_fragment_results: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
pub(super) enum Direction {
    #[serde(rename = "INCREASE_DATA_RETENTION")]
    Increase,
    #[serde(rename = "DECREASE_DATA_RETENTION")]
    Decrease,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NameCondition {
    pub(super) comparison_operator: Option<String>,
    pub(super) comparison_value: Option<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct StartSelector {
    pub(super) start_selector_type: StartType,
    pub(super) after_fragment_number: Option<SequenceNumber>,
    pub(super) continuation_token: Option<SequenceNumber>,
    pub(super) start_timestamp: Option<Time>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum StartType {
    Earliest,
    Now,
    FragmentNumber,
    ContinuationToken,
    ServerTimestamp,
    ProducerTimestamp,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct FragmentSelector {
    fragment_selector_type: Option<SelectorType>,
    timestamp_range: Option<TimestampRange>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum SelectorType {
    ServerTimestamp,
    ProducerTimestamp,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TimestampRange {
    start_timestamp: Option<Time>,
    end_timestamp: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum PlaybackMode {
    Live,
    LiveReplay,
    OnDemand,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Shown {
    Always,
    Never,
}

/// A time that was given in seconds.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "f64")]
pub(super) struct Time(pub(super) UnixMillis);

impl TryFrom<f64> for Time {
    type Error = &'static str;

    fn try_from(seconds: f64) -> Result<Time, &'static str> {
        let time = Time(UnixMillis((seconds * 1e3).round() as u64));
        (0.0..=SECONDS_MAX)
            .contains(&seconds)
            .then_some(time)
            .ok_or("a timestamp must be in Unix seconds, between the years 1970 and 9999")
    }
}

/// A time for an answer.
pub(super) fn seconds(time: UnixMillis) -> f64 {
    time.0 as f64 / 1e3
}

/// The fragments that a request selects, as tokens keep them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TimeRange {
    pub(super) by_producer: bool,
    pub(super) from: Option<UnixMillis>,
    pub(super) until: Option<UnixMillis>,
}

impl TimeRange {
    pub(super) fn selection(self) -> Selection {
        let source = if self.by_producer { TimeSource::Producer } else { TimeSource::Server };
        Selection { source, from: self.from.unwrap_or_default(), until: self.until, overlapping: false }
    }

    /// Refuses a range that lacks an end.
    pub(super) fn closed(self) -> Result<TimeRange, Exception> {
        required("A TimestampRange with StartTimestamp and EndTimestamp", self.from.and(self.until)).map(|_| self)
    }
}

impl Input {
    pub(super) fn parse(body: &[u8]) -> Result<Input, Exception> {
        if body.len() > REQUEST_BYTES_MAX {
            return Err(Exception::invalid(format!("The request exceeds the maximum of {REQUEST_BYTES_MAX} bytes.")));
        }
        let invalid = |why: String| Exception::invalid(format!("The request is not valid: {why}"));
        let mut json = serde_json::Deserializer::from_slice(if body.is_empty() { b"{}" } else { body });
        let input = serde_path_to_error::deserialize(&mut json).map_err(|why| invalid(excerpt(why)))?;
        json.end().map(|()| input).map_err(|why| invalid(excerpt(why)))
    }

    /// `PutMedia` names its stream in headers.
    pub(super) fn of_headers(parts: &Parts) -> Input {
        let text = |name| header(parts, name).filter(|text| !text.is_empty()).map(str::to_owned);
        Input { stream_name: text("x-amzn-stream-name"), stream_arn: text("x-amzn-stream-arn"), ..Input::default() }
    }

    /// Without a selector, all fragments.
    pub(super) fn range(&self) -> Result<TimeRange, Exception> {
        let Some(selector) = self.fragment_selector else { return Ok(TimeRange::default()) };
        let from = selector.timestamp_range.and_then(|range| range.start_timestamp).map(|time| time.0);
        let until = selector.timestamp_range.and_then(|range| range.end_timestamp).map(|time| time.0);
        if until.is_some() && until < from {
            return Err(Exception::invalid("EndTimestamp must not be before StartTimestamp."));
        }
        Ok(TimeRange {
            by_producer: selector.fragment_selector_type == Some(SelectorType::ProducerTimestamp),
            from,
            until,
        })
    }

    /// `NextToken` as it was sealed: see [`plain_base64`].
    pub(super) fn page_token(&self) -> Option<String> {
        let token = self.next_token.as_deref().filter(|token| !token.is_empty())?;
        Some(token.trim_end_matches('=').replace('+', "-").replace('/', "_"))
    }
}

/// A sealed token in the alphabet that the API's model demands.
pub(super) fn plain_base64(token: String) -> String {
    token.replace('-', "+").replace('_', "/") + &"=".repeat(token.len().next_multiple_of(4) - token.len())
}

pub(super) fn required<T>(member: &str, value: Option<T>) -> Result<T, Exception> {
    value.ok_or_else(|| Exception::invalid(format!("{member} is required.")))
}

pub(super) fn within(member: &str, value: u32, bounds: RangeInclusive<u32>) -> Result<u32, Exception> {
    let text = || format!("{member} must be from {} to {}, but is {value}.", bounds.start(), bounds.end());
    bounds.contains(&value).then_some(value).ok_or_else(|| Exception::invalid(text()))
}
