//! SubscribeToShard: pushes the records of a shard to one consumer, as frames of an event stream.
//!
//! The shard's leader ensures that a consumer has only one subscription to the shard, so that this holds
//! whichever node answers the request. Frames are created when the connection has room for them: a stalled
//! reader keeps one page in memory until its subscription would have ended, and does not delay other readers.

use std::time::Duration;

use thalweg_access::{Flow, Throttle};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, texts};
use thalweg_catalog::{FanOutConsumer, FeatureLevel, Shard, Stream};
use thalweg_client::internal::{PageAtRest, failing_without_key, next_page_at_rest, omitting_records};
use thalweg_client::{Position, Subscriber, Tail, TailError, TailOptions};
use tokio::time::Instant;

use super::get_shard_iterator::RequestedStart;
use crate::authorization::authorize::revocation;
use crate::call::Call;
use crate::conversions::{page, read};
use crate::output::HandlerOutput;
use crate::resources::{resource, target};
use crate::subscription::{EventMemory, Subscription};
use crate::{Gateway, failure, limits};

/// How long the shard's leader may take to accept the subscription.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum size of the batches in one event.
const EVENT_BYTES: u32 = 512 * 1024;

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: Struct) -> Result<HandlerOutput, ApiError> {
    let revoked = revocation(gateway, call, &input);
    let arn = input.text("ConsumerARN").unwrap_or("").parse().map_err(target::bad_arn)?;
    let (stream, consumer) = resource::consumer(gateway, call, &arn)?;
    let shard = target::shard(call, &stream, input.text("ShardId").unwrap_or(""))?;
    let position = starting_position(gateway, call, &stream, shard, &input).await?;
    call.end_dry_run(input.flag("DryRun"))?;
    let subscriber = Subscriber {
        name: format!("{}/{}:{}", stream.id.0, consumer.name, consumer.created_at.secs()),
        id: gateway.ids().number(),
    };
    let max_bytes = limits::fan_out_rate(&stream).map_or(EVENT_BYTES, event_bytes);
    let meter = limits::meter(gateway, call);
    let over_quota = |throttle: Throttle| limits::over_quota(ErrorKind::LimitExceeded, &throttle);
    // Checked first, so that a refused call does not take over the consumer's running subscription.
    meter.check(Flow::Read, &stream.name).map_err(over_quota)?;
    let max_bytes = meter.page_bytes(&stream.name, max_bytes as usize) as u32;
    let (incarnation, subscriber) = (Some(stream.id), Some(subscriber));
    let mut options = TailOptions { incarnation, subscriber, max_bytes, heartbeats: true };
    let open = |options| gateway.client().tail(&stream.name, shard.id, position, options);
    // A tail without the name can use any replica, and can close instead of reading ahead for a slow consumer.
    let has_claim = gateway.catalog().feature_level() >= FeatureLevel::ZONE_READS;
    let mut claim = has_claim.then(|| omitting_records(open(options.clone())));
    if let Some(claim) = &mut claim {
        accepted(call, &stream, shard, &consumer, claim).await?;
        options.subscriber = None;
    }
    let mut tail = failing_without_key(open(options)).beginning_at_home();
    let first = accepted(call, &stream, shard, &consumer, &mut tail).await?;
    meter.admit(Flow::Read, &stream.name, page::total_bytes(&first)).map_err(over_quota)?;
    let subscription = Subscription::begin(gateway.clone(), &stream, shard.id, consumer, tail, first, Instant::now());
    Ok(HandlerOutput::Events(
        subscription.with_claim(claim).metered(meter).frames(EventMemory::of(gateway, call), revoked),
    ))
}

/// The event size for a consumer with a rate limit: the bytes of one second, if batches are that small.
fn event_bytes(bytes_per_second: u64) -> u32 {
    u32::try_from(bytes_per_second).unwrap_or(EVENT_BYTES).clamp(1, EVENT_BYTES)
}

async fn starting_position(
    gateway: &Gateway,
    call: &Call,
    stream: &Stream,
    shard: &Shard,
    input: &Struct,
) -> Result<Position, ApiError> {
    let Some(start) = input.structure("StartingPosition") else {
        return Err(ApiError::new(ErrorKind::InvalidArgument, "StartingPosition must be provided."));
    };
    let start = RequestedStart {
        kind: start.text("Type").unwrap_or(""),
        number: start.text("SequenceNumber"),
        time: start.time("Timestamp"),
    };
    let position = start.position(gateway, call, stream, shard).await?;
    Ok(position.map_or(Position::Latest, |position| read::position(shard, position)))
}

/// Returns the first page, which arrives when the leader has accepted the subscription. A refusal
/// becomes the answer to the call, not an event.
async fn accepted(
    call: &Call,
    stream: &Stream,
    shard: &Shard,
    consumer: &FanOutConsumer,
    tail: &mut Tail,
) -> Result<PageAtRest, ApiError> {
    match tokio::time::timeout(ACCEPT_TIMEOUT, next_page_at_rest(tail)).await {
        Ok(Some(Ok(page))) => Ok(page),
        Ok(Some(Err(TailError::AlreadySubscribed { .. }))) => {
            Err(texts::subscription_active(shard.id, &stream.name, &call.account, &consumer.name))
        }
        Ok(Some(Err(error))) => Err(failure::of_tail(&error)),
        Err(_) if stream.settings.keep_local_secs.is_some() => {
            let text = "the shard's leader or the storage of its tiered records did not respond in time";
            Err(ApiError::new(ErrorKind::InternalFailure, text))
        }
        Ok(None) | Err(_) => {
            Err(ApiError::new(ErrorKind::InternalFailure, "the shard's leader did not accept the subscription in time"))
        }
    }
}
