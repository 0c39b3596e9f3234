//! CreateChannel, DescribeChannel, ListChannels, UpdateChannel and DeleteChannel, and the tags of channels.
//!
//! A channel is the delivery `channel.NAME`. The rules for requests and the form of answers are in the `kinesis` crate.

pub(crate) mod find;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_access::NamedUse;
use thalweg_aws_protocol::channel::{self, Channel};
use thalweg_aws_protocol::token::Listing;
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value, texts};
use thalweg_catalog::{JobKind, Stream, is_reserved_tag};
use thalweg_client::{GroupStart, Refusal, StreamMode};

use crate::authorization::permit::{is_listed, permit, permit_uses};
use crate::call::Call;
use crate::conversions::{page_tokens, present};
use crate::output::HandlerOutput;
use crate::resources::{freshness, target};
use crate::{Gateway, failure};
use find::Found;
use settings::{delivery_name, settings};

/// Default and maximum number of channels on a page.
const CHANNELS_MAX: usize = 100;

fn arn(call: &Call, channel: &Channel) -> String {
    format!("arn:aws:kinesis:{}:{}:channel/{}", call.region, call.account, channel.id)
}

fn identifier(call: &Call, stream: &Stream) -> Struct {
    let arn = present::stream_arn(call, stream).to_string();
    Struct::new().with("StreamARN", arn).with("StreamCreationTimestamp", stream.created_at)
}

fn described(call: &Call, stream: &Stream, channel: &Channel) -> HandlerOutput {
    Struct::new().with("ChannelDescription", channel.describe(arn(call, channel), identifier(call, stream))).into()
}

fn named(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Found, ApiError> {
    let arn = find::arn_in(input).unwrap_or_default();
    find::by_arn(&gateway.catalog(), call, arn).ok_or_else(|| {
        ApiError::new(ErrorKind::ResourceNotFound, format!("Channel {arn} under account {} not found.", call.account))
    })
}

pub(crate) async fn create(gateway: &Gateway, call: &Call, input: Struct) -> Result<HandlerOutput, ApiError> {
    let name = target::name_in(call, channel::stream_arn(&input).unwrap_or_default())?;
    permit(gateway, call, &[&["UsePlace"]], Some(&name))?;
    let channel = Channel::requested(input, format!("{:016x}", gateway.ids().number()), call.now)?;
    check_tags(&channel.tags())?;
    if channel.table().is_some() {
        // The place of its catalog may have been stored at another node a moment ago.
        freshness::bring_up_to_date(gateway).await?;
    }
    let (catalog, stream) = (gateway.catalog(), target::stream_named(gateway, call, &name)?);
    let (settings, delivery) = (settings(&catalog, &name, &channel)?, delivery_name(channel.name()));
    permit_uses(gateway, call, &name, &NamedUse::of_delivery(&settings), &[])?;
    let exists = || {
        let text = format!("Channel {} under account {} already exists.", channel.name(), call.account);
        ApiError::new(ErrorKind::ResourceInUse, text)
    };
    if stream.settings.mode != StreamMode::OnDemand {
        return Err(texts::stream_provisioned(&name, &call.account));
    }
    if catalog.find_job(JobKind::Deliver, &delivery).is_some() {
        return Err(exists());
    }
    let kind = channel.destination_type();
    if find::of_stream(&stream).any(|found| found.channel.destination_type() == kind) {
        let text = format!(
            "Stream {} already has a channel to {kind}; use `thalweg deliver create` to add more deliveries.",
            name.local()
        );
        return Err(ApiError::new(ErrorKind::LimitExceeded, text));
    }
    match gateway.client().deliveries().create(&delivery, &name, settings, GroupStart::Latest).await {
        Ok(created) => {
            let mut channel = channel;
            channel.created_at.0 = created.created_ms;
            Ok(described(call, &stream, &channel))
        }
        Err(error) if matches!(error.refusal(), Some(Refusal::JobExists { .. })) => Err(exists()),
        Err(error) => Err(failure::of_call(call, &error)),
    }
}

pub(crate) fn describe(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    named(gateway, call, input).map(|found| described(call, &found.stream, &found.channel))
}

pub(crate) fn list(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let limit = input.int("MaxResults").map_or(CHANNELS_MAX, |limit| (limit as usize).min(CHANNELS_MAX));
    let token = input.text("NextToken").map(|token| page_tokens::opened(gateway, call, Listing::Channels, token));
    let after = token.transpose()?.map(|token| token.after).unwrap_or_default();
    let is_wanted = target::stream_filter(call, input)?;
    let mut found: Vec<Found> = find::all(&gateway.catalog(), call).collect();
    found.retain(|found| found.channel.name() > after.as_str() && is_wanted(&found.stream));
    found.retain(|found| is_listed(gateway, call, &call.operation, &found.stream.name));
    found.sort_by(|one, other| one.channel.name().cmp(other.channel.name()));
    let last = (found.len() > limit).then(|| found[limit - 1].channel.name().to_owned());
    let summary = |found: &Found| found.channel.summary(arn(call, &found.channel), identifier(call, &found.stream));
    let summaries: Value = found.iter().take(limit).map(summary).collect();
    let next = page_tokens::next(gateway, call, (Listing::Channels, None), last, Vec::new())?;
    Ok(Struct::new().with("ChannelSummaries", summaries).with_some("NextToken", next).into())
}

pub(crate) async fn update(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let found = named(gateway, call, input)?;
    let changed = found.channel.updated(input)?;
    replace(gateway, call, &found, &changed).await.map(|()| described(call, &found.stream, &changed))
}

pub(crate) async fn delete(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let delivery = delivery_name(named(gateway, call, input)?.channel.name());
    let deleted = gateway.client().deliveries().delete(&delivery).await;
    deleted.map(|()| HandlerOutput::Empty).map_err(|error| failure::of_call(call, &error))
}

pub(super) fn tags(gateway: &Gateway, call: &Call, input: &Struct) -> Result<BTreeMap<String, String>, ApiError> {
    named(gateway, call, input).map(|found| found.channel.tags())
}

/// Removes tags, then sets others.
pub(super) async fn tag(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
    set: BTreeMap<String, String>,
    remove: BTreeSet<String>,
) -> Result<(), ApiError> {
    let found = named(gateway, call, input)?;
    check_tags(&set)?;
    let kept = found.channel.tags().into_iter().filter(|(key, _)| !remove.contains(key));
    replace(gateway, call, &found, &found.channel.with_tags(kept.chain(set).collect())?).await
}

fn check_tags(tags: &BTreeMap<String, String>) -> Result<(), ApiError> {
    if tags.keys().any(|key| is_reserved_tag(key)) { Err(texts::tag_reserved()) } else { Ok(()) }
}

async fn replace(gateway: &Gateway, call: &Call, found: &Found, changed: &Channel) -> Result<(), ApiError> {
    let mut settings = settings(&gateway.catalog(), &found.stream.name, changed)?;
    found.places.keep_in(&mut settings);
    settings.hold_ms = found.hold_ms;
    let delivery = delivery_name(changed.name());
    permit_uses(gateway, call, &found.stream.name, &NamedUse::of_delivery(&settings), &found.uses)?;
    let replaced = gateway.client().deliveries().update(&delivery, settings, found.revision).await;
    replaced.map(drop).map_err(|error| failure::of_call(call, &error))
}
