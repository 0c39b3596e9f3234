//! Finds and authorizes the video stream of a request.
//!
//! Holds: a handler gets a stream only as a [`Target`], and a caller without the right does not learn whether it exists.

use std::sync::Arc;

use thalweg_access::{Flow, Meter, OneOf, key_of_signer, tenant_name};
use thalweg_aws_protocol::ErrorKind;
use thalweg_aws_protocol::error::excerpt;
use thalweg_catalog::{Catalog, Stream, StreamStatus, VideoSettings};
use thalweg_memory::{Purpose, Reservation, Share};
use thalweg_types::{StreamId, StreamName, UnixMillis};
use thalweg_video::Reader;

use super::input::{Direction, required};
use super::{Exception, Input, SERVICE, VideoOperation};
use crate::Gateway;
use crate::authorization::permit::{permit, revocation};
use crate::call::Call;
use crate::pipeline::ApiFailure;
use crate::resources::freshness::bring_up_to_date;
use crate::resources::target::name_in;

pub(super) const READ: OneOf = &["GetRecords"];

/// The actions of which an operation needs one. They are those that the same needs in the other APIs.
pub(super) fn actions(operation: VideoOperation, input: &Input) -> OneOf {
    use VideoOperation::*;
    match operation {
        CreateStream => &["CreateStream"],
        DescribeStream => &["DescribeStream", "DescribeStreamSummary"],
        ListStreams => &["ListStreams"],
        UpdateStream => &["UpdateStream"],
        UpdateDataRetention if input.operation == Some(Direction::Increase) => &["IncreaseStreamRetentionPeriod"],
        UpdateDataRetention => &["DecreaseStreamRetentionPeriod"],
        DeleteStream => &["DeleteStream"],
        TagStream => &["AddTagsToStream", "TagResource"],
        UntagStream => &["RemoveTagsFromStream", "UntagResource"],
        ListTagsForStream => &["ListTagsForStream", "ListTagsForResource"],
        GetDataEndpoint => &["DescribeStream", "DescribeStreamSummary", "PutRecords", "GetRecords"],
        PutMedia => &["PutRecords"],
        GetMedia | GetMediaForFragmentList | ListFragments | GetClip | GetHLSStreamingSessionURL => READ,
    }
}

pub(super) fn arn(call: &Call, stream: &Stream) -> String {
    let Call { region, account, .. } = call;
    format!("arn:aws:{SERVICE}:{region}:{account}:stream/{}/{}", stream.name.local(), stream.created_at.0)
}

/// The catalog's name for a `StreamName`.
pub(super) fn stream_name(call: &Call, text: &str) -> Result<StreamName, Exception> {
    // Only the catalog's names have a region.
    let name = call.scope.name(text).ok().filter(|name| name.local() == text);
    name.ok_or_else(|| Exception::invalid("StreamName must have 1 to 128 characters of [a-zA-Z0-9_.-]."))
}

/// The stream of an ARN, and when it was created.
fn read_arn(call: &Call, text: &str) -> Result<(StreamName, UnixMillis), Exception> {
    let invalid = || {
        let form = format!("arn:aws:{SERVICE}:REGION:ACCOUNT:stream/NAME/CREATED");
        Exception::invalid(format!("`{}` is not the ARN of a video stream: expected {form}.", excerpt(text)))
    };
    let (stream, created) = text.rsplit_once('/').ok_or_else(invalid)?;
    let created = UnixMillis(created.parse().map_err(|_| invalid())?);
    let (partition, rest) = stream.split_once(&format!(":{SERVICE}:")).ok_or_else(invalid)?;
    match name_in(call, &format!("{partition}:kinesis:{rest}")) {
        Err(error) if error.kind == ErrorKind::Validation => Err(invalid()),
        name => Ok((name?, created)),
    }
}

fn serves(catalog: &Catalog, id: StreamId) -> bool {
    catalog.stream_by_id(id).is_some_and(|stream| stream.serves())
}

/// A request with the video stream for which it is authorized.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) gateway: Gateway,
    pub(super) call: Call,
    pub(super) stream: Arc<Stream>,
    pub(super) video: VideoSettings,
    pub(super) meter: Meter,
    pub(super) tenant: Arc<str>,
    actions: OneOf,
}

/// A request that counts among the readers of its node.
pub(super) struct Reading {
    pub(super) target: Target,
    pub(super) reader: Reader,
    pub(super) memory: Share,
    _slot: Reservation,
}

impl Target {
    /// The stream that a request names, whatever its status.
    pub(super) async fn of(
        gateway: &Gateway,
        call: &Call,
        operation: VideoOperation,
        input: &Input,
    ) -> Result<Target, Exception> {
        let by_name = input.stream_name.as_deref().map(|name| stream_name(call, name)).transpose()?;
        let (by_arn, created) = input.stream_arn.as_deref().map(|arn| read_arn(call, arn)).transpose()?.unzip();
        if by_name.is_some() && by_arn.is_some() && by_name != by_arn {
            return Err(Exception::invalid(
                "StreamName and StreamARN refer to different streams: specify only one of them.",
            ));
        }
        let name = required("StreamName or StreamARN", by_name.or(by_arn))?;
        let is_meant = |stream: &Stream| created.is_none_or(|created| created == stream.created_at);
        let is_known = gateway.catalog().stream(&name).is_some_and(|stream| stream.serves() && is_meant(stream));
        if !is_known {
            bring_up_to_date(gateway).await?;
        }
        let target = || Target::authorized(gateway, call, actions(operation, input), &name, is_meant);
        if input.current_version.is_some() && target().is_ok() {
            // Another node may have told the caller a version that this one lacks.
            bring_up_to_date(gateway).await?;
        }
        target()
    }

    /// The stream with this name in the catalog as it is, if it is the incarnation that is meant.
    pub(super) fn authorized(
        gateway: &Gateway,
        call: &Call,
        actions: OneOf,
        name: &StreamName,
        is_meant: impl Fn(&Stream) -> bool,
    ) -> Result<Target, Exception> {
        let stream = gateway.catalog().stream(name).filter(|stream| is_meant(stream)).cloned();
        permit(gateway, call, &[actions], Some(name))?;
        let name = name.local();
        let stream = stream.ok_or_else(|| Exception::not_found(format!("The video stream {name} does not exist.")))?;
        let video = stream.settings.video.clone().ok_or_else(|| {
            Exception::not_found(format!("The stream {name} is not a video stream: choose another name for video."))
        })?;
        let tenant = tenant_name(call.principal.as_deref(), call.peer).unwrap_or_default();
        let meter = gateway.access().meter(call.principal.as_deref().map(key_of_signer));
        Ok(Target { gateway: gateway.clone(), call: call.clone(), stream, video, meter, tenant, actions })
    }

    /// Refuses a stream that cannot be written and read.
    pub(super) fn check_serves(&self) -> Result<(), Exception> {
        match self.stream.status {
            StreamStatus::Active | StreamStatus::Updating => Ok(()),
            StreamStatus::Creating => {
                Err(Exception::new(ErrorKind::ServiceUnavailable, "The stream is not ACTIVE yet."))
            }
            StreamStatus::Deleting => Err(deleted()),
        }
    }

    /// Refuses a new request while a quota is exceeded.
    pub(super) fn check_quota(&self, flow: Flow) -> Result<(), Exception> {
        let checked = self.meter.check(flow, &self.stream.name);
        checked.map_err(|throttle| Exception::new(ErrorKind::Throttling, throttle.to_string()))
    }

    /// Slows an open request down to its quotas. Call it between fragments, when the request holds little memory.
    pub(super) async fn await_quota(&self, flow: Flow) {
        self.meter.wait(flow, &self.stream.name).await;
    }

    pub(super) fn charge(&self, flow: Flow, bytes: usize) {
        let _ = self.meter.charge(flow, &self.stream.name, bytes);
    }

    pub(super) fn read(self) -> Result<Reading, Exception> {
        self.check_serves()?;
        let Target { gateway, stream, .. } = &self;
        let _slot = gateway.video().readers.take(&self.tenant)?;
        let memory = gateway.config().memory.share(Purpose::VideoPlayback).for_tenant(&self.tenant);
        let reader = Reader::new(gateway.client(), &stream.name, stream.id, memory.clone());
        Ok(Reading { target: self, reader, memory, _slot })
    }

    /// Resolves when the request has to end: its stream is deleted, its caller has lost the right, or the node stops
    /// or is cut off.
    pub(super) async fn interruption(&self) -> Exception {
        let open = self.clone();
        let check = move || {
            let Some(caller) = open.call.caller() else { return Ok(()) };
            let access = open.gateway.access();
            access.authorize(&caller, &[open.actions], &access.resources(Some(&open.stream.name), None))
        };
        let revoked = revocation(&self.gateway, &self.call, check.clone());
        // The catalog may have changed since the request was authorized.
        if let Err(refused) = check() {
            return Exception::new(ErrorKind::AccessDenied, refused.to_string());
        }
        let mut catalogs = self.gateway.catalogs();
        let long_polls = self.gateway.long_polls();
        tokio::select! {
            biased;
            true = async { catalogs.wait_for(|catalog| !serves(catalog, self.stream.id)).await.is_ok() } => deleted(),
            error = revoked => error.into(),
            true = long_polls.until_stopped() => {
                Exception::new(ErrorKind::ServiceUnavailable, "This node is stopping or is cut off: continue on another node.")
            }
        }
    }

    /// Counts and logs an error that came after the answer had begun.
    pub(super) fn note_failure(&self, error: &Exception) {
        let why = format!("stream `{}`: {}", self.stream.name, error.message);
        self.gateway.note_late_failure(&self.call.operation, error.name(), &why);
    }
}

pub(super) fn deleted() -> Exception {
    Exception::not_found("The stream was deleted.")
}
