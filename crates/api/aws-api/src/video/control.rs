//! The operations that create, describe, change and delete video streams, and `GetDataEndpoint`.

use std::collections::{BTreeMap, BTreeSet};

use ::http::Response;
use ::http::request::Parts;
use ::http::uri::Authority;
use axum::body::Body;
use serde_json::{Value, json};
use thalweg_access::Peer;
use thalweg_aws_protocol::ErrorKind;
use thalweg_aws_protocol::token::Listing;
use thalweg_catalog::{Refusal, Stream, StreamPatch, StreamSettings, VideoPatch, VideoSettings};
use thalweg_client::{CallError, CreateStream};
use thalweg_types::StreamName;
use thalweg_types::limits::{RETENTION_HOURS_MAX, RETENTION_HOURS_MIN};

use super::input::{Direction, plain_base64, required, seconds, within};
use super::target::{actions, arn, deleted, stream_name};
use super::{Answer, Exception, Input, Target, VideoOperation, present, respond};
use crate::actions::{delete_stream, encryption, started};
use crate::authorization::permit::{is_listed, permit};
use crate::call::Call;
use crate::conversions::page_tokens;
use crate::http::query::header;
use crate::resources::freshness::bring_up_to_date;
use crate::{Gateway, GatewayConfig, failure};

/// Streams that a request may ask for, and that a page has.
const RESULTS_MAX: u32 = 10_000;
const PAGE_STREAMS_MAX: u32 = 1_000;
const API_NAMES: [&str; 6] = [
    "PUT_MEDIA",
    "GET_MEDIA",
    "LIST_FRAGMENTS",
    "GET_MEDIA_FOR_FRAGMENT_LIST",
    "GET_HLS_STREAMING_SESSION_URL",
    "GET_CLIP",
];

fn version_mismatch() -> Exception {
    Exception::new(
        ErrorKind::ConcurrentModification,
        "CurrentVersion does not match the stream's version: call DescribeStream to get the current version.",
    )
}

fn refused(call: &Call, error: &CallError) -> Exception {
    let usual = Exception::from(failure::of_call(call, error));
    match error.refusal() {
        Some(Refusal::VideoVersion { .. }) => version_mismatch(),
        Some(Refusal::TooManyTags { .. }) => usual.named("TagsPerResourceExceededLimitException"),
        Some(Refusal::ShardLimit { .. } | Refusal::QuotaExceeded { .. }) => {
            usual.named("AccountStreamLimitExceededException")
        }
        Some(Refusal::StreamExists { .. }) => {
            Exception::new(usual.kind, usual.message + " Video streams and data streams share one namespace.")
        }
        _ => usual,
    }
}

fn done<T>(call: &Call, outcome: Result<T, CallError>) -> Answer {
    outcome.map(|_| respond(json!({}))).map_err(|error| refused(call, &error))
}

pub(super) async fn create(gateway: &Gateway, call: &Call, input: &Input) -> Answer {
    let name = stream_name(call, required("StreamName", input.stream_name.as_deref())?)?;
    permit(gateway, call, &[actions(VideoOperation::CreateStream, input)], Some(&name))?;
    let hours = within("DataRetentionInHours", input.data_retention_in_hours.unwrap_or(0), 0..=RETENTION_HOURS_MAX)?;
    let video = VideoSettings {
        device_name: input.device_name.clone().unwrap_or_default(),
        media_type: input.media_type.clone().unwrap_or_default(),
        retention_hours: Some(hours),
        ..VideoSettings::default()
    };
    let settings = StreamSettings {
        video: Some(video),
        tags: input.tags.clone().unwrap_or_default(),
        encryption_key: input.kms_key_id.clone().filter(|key| !key.is_empty()),
        ..StreamSettings::default()
    };
    let wanted =
        CreateStream { retention_hours: Some(hours.max(RETENTION_HOURS_MIN)), settings, ..CreateStream::default() };
    let former = gateway.catalog().stream(&name).map(|stream| stream.id);
    let new = || gateway.catalog().stream(&name).filter(|stream| Some(stream.id) != former).cloned();
    let streams = gateway.client().streams();
    started::settled(streams.create(&name, wanted), || new().is_some()).await.map_err(|error| refused(call, &error))?;
    if new().is_none() {
        bring_up_to_date(gateway).await?;
    }
    let stream = new().ok_or_else(deleted)?;
    Ok(respond(json!({"StreamARN": arn(call, &stream)})))
}

fn info(gateway: &Gateway, call: &Call, stream: &Stream, video: &VideoSettings) -> Value {
    present(json!({
        "StreamName": stream.name.local(),
        "StreamARN": arn(call, stream),
        "DeviceName": Some(&video.device_name).filter(|text| !text.is_empty()),
        "MediaType": Some(&video.media_type).filter(|text| !text.is_empty()),
        "KmsKeyId": encryption::key_id(gateway, stream),
        "DataRetentionInHours": stream.asked_retention_hours(),
        "Version": video.version.to_string(),
        "Status": stream.status.as_str(),
        "CreationTime": seconds(stream.created_at),
    }))
}

pub(super) fn describe(Target { gateway, call, stream, video, .. }: &Target) -> Response<Body> {
    respond(json!({"StreamInfo": info(gateway, call, stream, video)}))
}

pub(super) fn list(gateway: &Gateway, call: &Call, input: &Input) -> Answer {
    let action = actions(VideoOperation::ListStreams, input);
    permit(gateway, call, &[action], None)?;
    let limit = within("MaxResults", input.max_results.unwrap_or(RESULTS_MAX), 1..=RESULTS_MAX)?.min(PAGE_STREAMS_MAX);
    let condition = input.stream_name_condition.as_ref();
    if condition.and_then(|it| it.comparison_operator.as_deref()).is_some_and(|operator| operator != "BEGINS_WITH") {
        return Err(Exception::invalid("ComparisonOperator must be BEGINS_WITH."));
    }
    let prefix = condition.and_then(|it| it.comparison_value.as_deref()).unwrap_or_default();
    let token =
        input.page_token().map(|token| page_tokens::opened(gateway, call, Listing::Streams, &token)).transpose()?;
    let after: Option<StreamName> = token.and_then(|token| token.after.parse().ok());
    let is_wanted = |name: &StreamName| {
        Some(name) > after.as_ref() && name.local().starts_with(prefix) && is_listed(gateway, call, action[0], name)
    };
    let catalog = gateway.catalog();
    let videos = catalog.streams().filter_map(|stream| Some((stream, stream.settings.video.as_ref()?)));
    let mut wanted = videos.filter(|(stream, _)| is_wanted(&stream.name));
    let page: Vec<_> = wanted.by_ref().take(limit as usize).collect();
    let last = wanted.next().and(page.last()).map(|(stream, _)| stream.name.to_string());
    let next = page_tokens::next(gateway, call, (Listing::Streams, None), last, Vec::new())?;
    let infos: Value = page.iter().map(|(stream, video)| info(gateway, call, stream, video)).collect();
    Ok(respond(json!({"StreamInfoList": infos, "NextToken": next.map(plain_base64)})))
}

/// The version of the stream, if the request names it.
fn current_version(target: &Target, input: &Input) -> Result<u64, Exception> {
    let seen = required("CurrentVersion", input.current_version.as_deref())?;
    seen.parse().ok().filter(|seen| *seen == target.video.version).ok_or_else(version_mismatch)
}

async fn change(Target { gateway, call, stream, .. }: &Target, video: VideoPatch) -> Answer {
    let patch = StreamPatch { video: Some(video), ..StreamPatch::default() };
    done(call, gateway.client().streams().incarnation(stream.id).update(&stream.name, &patch).await)
}

pub(super) async fn update(target: &Target, input: &Input) -> Answer {
    let patch = VideoPatch {
        expected_version: Some(current_version(target, input)?),
        device_name: input.device_name.clone(),
        media_type: input.media_type.clone(),
        retention_hours: None,
    };
    change(target, patch).await
}

pub(super) async fn change_retention(target: &Target, input: &Input) -> Answer {
    const MEMBER: &str = "DataRetentionChangeInHours";
    let expected_version = Some(current_version(target, input)?);
    let by = within(MEMBER, required(MEMBER, input.data_retention_change_in_hours)?, 1..=RETENTION_HOURS_MAX)?;
    let now = target.stream.asked_retention_hours();
    let hours = match required("Operation", input.operation)? {
        Direction::Increase => Some(now + by).filter(|hours| *hours <= RETENTION_HOURS_MAX),
        Direction::Decrease => now.checked_sub(by),
    };
    let hours = hours.ok_or_else(|| {
        Exception::invalid(format!(
            "The retention is currently {now} hours, and must stay between 0 and {RETENTION_HOURS_MAX}."
        ))
    })?;
    change(target, VideoPatch { expected_version, retention_hours: Some(hours), ..VideoPatch::default() }).await
}

pub(super) async fn delete(target: &Target, input: &Input) -> Answer {
    let Target { gateway, call, stream, .. } = target;
    required("StreamARN", input.stream_arn.as_ref())?;
    if input.current_version.is_some() {
        current_version(target, input)?;
    }
    delete_stream::check_unused(call, stream)?;
    done(call, gateway.client().streams().incarnation(stream.id).delete(&stream.name).await)
}

pub(super) async fn tag(target: &Target, input: &Input) -> Answer {
    change_tags(target, required("Tags", input.tags.clone())?, BTreeSet::new()).await
}

pub(super) async fn untag(target: &Target, input: &Input) -> Answer {
    change_tags(target, BTreeMap::new(), required("TagKeyList", input.tag_key_list.clone())?).await
}

async fn change_tags(target: &Target, set: BTreeMap<String, String>, remove: BTreeSet<String>) -> Answer {
    let Target { gateway, call, stream, .. } = target;
    done(call, gateway.client().streams().incarnation(stream.id).tag(&stream.name, set, remove).await)
}

pub(super) fn tags(target: &Target) -> Response<Body> {
    respond(json!({"Tags": target.stream.settings.tags}))
}

pub(super) fn get_endpoint(input: &Input, endpoint: &str) -> Answer {
    match required("APIName", input.api_name.as_deref())? {
        name if API_NAMES.contains(&name) => Ok(respond(json!({"DataEndpoint": endpoint}))),
        name @ ("GET_IMAGES" | "GET_DASH_STREAMING_SESSION_URL") => Err(Exception::unsupported(name)),
        _ => Err(Exception::invalid(format!("APIName must be one of {}.", API_NAMES.join(", ")))),
    }
}

/// Where the caller reaches this node. A host without a port does not tell, because AWS's producers leave the port out.
pub(super) fn data_endpoint(config: &GatewayConfig, parts: &Parts) -> String {
    if let Some(endpoint) = &config.video_endpoint {
        return endpoint.trim_end_matches('/').to_owned();
    }
    let named = parts.uri.authority().cloned().or_else(|| header(parts, "host")?.parse().ok());
    let host = named.as_ref().filter(|named| named.port().is_some()).map_or(&*config.public_address, Authority::as_str);
    let is_secure = parts.extensions.get::<Peer>().is_some_and(|peer| peer.secure);
    format!("{}://{host}", if is_secure { "https" } else { "http" })
}
