//! CreateQueue, DescribeQueue, ListQueues, UpdateQueue and DeleteQueue, and the tags of queues.
//!
//! These are the queues of the native API. That API names a queue by its name, and this one by an ARN with its id, which
//! [`find`] resolves. [`rules`] converts requests and descriptions; [`receive`] and [`receipts`] work with records.

pub(crate) mod find;
pub(crate) mod receipts;
pub(crate) mod receive;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_access::READ_RECORDS;
use thalweg_aws_protocol::token::Listing;
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, Value, texts};
use thalweg_catalog::{JobKind, Stream};
use thalweg_client::queues::{CreateQueueRequest, UpdateQueueRequest};
use thalweg_client::{CallError, Queue, Refusal};
use thalweg_proto::wire;
use thalweg_types::UnixMillis;

use crate::authorization::permit::{is_listed, permit};
use crate::call::Call;
use crate::conversions::{page_tokens, settings};
use crate::output::HandlerOutput;
use crate::resources::freshness::bring_up_to_date;
use crate::resources::target;
use crate::{Gateway, failure};
use find::Found;
use rules::Status;

/// Default and maximum number of queues on a page.
const QUEUES_MAX: usize = 100;

fn described(call: &Call, queue: &Found, status: Status) -> HandlerOutput {
    Struct::new().with("QueueDescription", rules::description(call, queue, status)).into()
}

pub(crate) async fn create(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let name = input.text("QueueName").unwrap_or_default();
    let source = rules::source(input)?;
    let stream = target::stream_name(call, source)?;
    permit(gateway, call, &[&[&["AssociateStreamsWithQueue"][..]], READ_RECORDS].concat(), Some(&stream))?;
    let (start, attributes) = (rules::start(source)?, rules::attributes(input)?);
    // The native call succeeds if an equal queue exists, so the catalog has to show one that another node has created.
    bring_up_to_date(gateway).await?;
    let stream = target::stream_named(gateway, call, &stream)?;
    if !stream.serves() {
        return Err(texts::stream_not_active(&stream.name, &call.account, stream.status.as_str()));
    }
    let exists = || {
        let text = format!("Queue {name} under account {} already exists.", call.account);
        ApiError::new(ErrorKind::ResourceInUse, text)
    };
    if gateway.catalog().find_job(JobKind::Queue, name).is_some() {
        return Err(exists());
    }
    let request = CreateQueueRequest {
        queue: name.to_owned(),
        stream_name: stream.name.to_string(),
        settings: Some(attributes),
        start: Some(wire::to_group_start(start)),
        tags: settings::tags(input).into_iter().collect(),
        if_missing: false,
        timing: None,
    };
    let (created, _) = gateway.client().queues().create_with(request).await.map_err(|error| match error.refusal() {
        Some(Refusal::JobExists { .. }) => exists(),
        _ => failure::of_call(call, &error),
    })?;
    let queue = Found {
        stream,
        name: created.name,
        definition: rules::definition(created.id, created.settings.unwrap_or_default()),
        created_at: UnixMillis(created.created_ms),
        start,
        since: None,
    };
    Ok(described(call, &queue, Status::Creating))
}

pub(crate) fn describe(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    find::named(gateway, call, input).map(|queue| described(call, &queue, Status::Active))
}

pub(crate) fn list(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let limit = input.int("MaxResults").map_or(QUEUES_MAX, |limit| (limit as usize).min(QUEUES_MAX));
    let token = input.text("NextToken").map(|token| page_tokens::opened(gateway, call, Listing::Queues, token));
    let after = token.transpose()?.map(|token| token.after).unwrap_or_default();
    let is_wanted = target::stream_filter(call, input)?;
    let catalog = gateway.catalog();
    let streams =
        catalog.streams().filter(|stream| is_listed(gateway, call, &call.operation, &stream.name) && is_wanted(stream));
    let mut found: Vec<Found> = streams.flat_map(find::of_stream).filter(|queue| queue.name > after).collect();
    found.sort_by(|one, other| one.name.cmp(&other.name));
    let last = (found.len() > limit).then(|| found[limit - 1].name.clone());
    let summaries: Value = found.iter().take(limit).map(|queue| rules::summary(call, queue)).collect();
    let next = page_tokens::next(gateway, call, (Listing::Queues, None), last, Vec::new())?;
    Ok(Struct::new().with("QueueSummaries", summaries).with_some("NextToken", next).into())
}

pub(crate) async fn update(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let request = UpdateQueueRequest { settings: Some(rules::attributes(input)?), ..UpdateQueueRequest::default() };
    let queue = confirmed(gateway, call, input).await?;
    let changed = gateway.client().queues().update(UpdateQueueRequest { queue: queue.name.clone(), ..request }).await;
    let changed = changed.map_err(|error| failed(gateway, call, &queue, &error))?;
    let definition = rules::definition(changed.id, changed.settings.unwrap_or_default());
    Ok(described(call, &Found { definition, ..queue }, Status::Updating))
}

pub(crate) async fn delete(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let queue = confirmed(gateway, call, input).await?;
    let deleted = gateway.client().queues().delete(&queue.name).await;
    deleted.map(|()| HandlerOutput::Empty).map_err(|error| failed(gateway, call, &queue, &error))
}

/// Removes tags, then sets others.
pub(super) async fn tag(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
    set_tags: BTreeMap<String, String>,
    remove_tags: BTreeSet<String>,
) -> Result<(), ApiError> {
    let queue = confirmed(gateway, call, input).await?;
    let (set_tags, remove_tags) = (set_tags.into_iter().collect(), remove_tags.into_iter().collect());
    let request = UpdateQueueRequest { queue: queue.name.clone(), settings: None, set_tags, remove_tags, timing: None };
    let changed = gateway.client().queues().update(request).await;
    changed.map(drop).map_err(|error| failed(gateway, call, &queue, &error))
}

/// Refuses to delete a stream that has a queue.
pub(super) fn check_none(call: &Call, stream: &Stream) -> Result<(), ApiError> {
    let Some(queue) = stream.queues().find_map(|queue| queue.job_name()) else { return Ok(()) };
    let (stream, account) = (stream.name.local(), &call.account);
    let text = format!("Stream {stream} under account {account} has the queue {queue}. Delete it first.");
    Err(ApiError::new(ErrorKind::ResourceInUse, text))
}

/// The queue of a change. In a stale catalog, its name might be that of a later queue by now.
async fn confirmed(gateway: &Gateway, call: &Call, input: &Struct) -> Result<Found, ApiError> {
    find::named(gateway, call, input)?;
    bring_up_to_date(gateway).await?;
    find::named(gateway, call, input)
}

/// Whether an operation works on dead letters.
fn is_for_dead_letters(call: &Call) -> bool {
    call.operation.contains("DeadLetter")
}

/// The records that an operation works on.
fn records(gateway: &Gateway, call: &Call, queue: &Found) -> Queue {
    let records = gateway.client().queue(&queue.name).whole_records();
    if is_for_dead_letters(call) { records.dead_letters() } else { records }
}

fn failed(gateway: &Gateway, call: &Call, queue: &Found, error: &CallError) -> ApiError {
    match queue.is_in(&gateway.catalog()) {
        true => failure::of_queue(call, error),
        false => find::unknown(call, &queue.arn(call)),
    }
}
