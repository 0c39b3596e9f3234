//! `PutMedia`: Matroska flows in while acknowledgements flow out.
//!
//! Holds: no input is read while a fragment is written, so a producer that is too fast waits. A broken connection never
//! completes a fragment.

use std::pin::Pin;
use std::time::Duration;

use ::http::Response;
use ::http::header::EXPECT;
use ::http::request::Parts;
use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures::stream::Peekable;
use futures::{Stream, StreamExt};
use thalweg_access::Flow;
use thalweg_aws_protocol::ErrorKind;
use thalweg_memory::{Purpose, Reservation};
use thalweg_types::UnixMillis;
use thalweg_video::media::Cutting;
use thalweg_video::{Ack, Timecodes, Upload, UploadError, UploadOptions};
use tokio::time::{Instant, timeout};

use super::ack::{self, ErrorId, Failure};
use super::input::Time;
use super::outflow::{self, End, Outflow};
use super::{Exception, Target};
use crate::http::PIECE_BYTES;
use crate::http::query::header;

const IDLE_INTERVAL: Duration = Duration::from_secs(3);
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Longer than an election, and shorter than producers wait for an acknowledgement.
const WRITE_DEADLINE: Duration = Duration::from_secs(15);
/// The connection sends `100 Continue` only if the body is awaited before the answer begins.
const CONTINUE_WAIT: Duration = Duration::from_millis(100);
/// How long input is still read after an error.
const DISCARD_FOR: Duration = Duration::from_secs(10);

type Inflow = Peekable<BodyDataStream>;

/// Reads on for a while. Otherwise a client that is still sending would see a broken connection in place of its error.
pub(super) fn discard(mut input: impl Stream<Item = Result<Bytes, axum::Error>> + Send + Unpin + 'static) {
    tokio::spawn(timeout(DISCARD_FOR, async move { while let Some(Ok(_)) = input.next().await {} }));
}

/// The time from which the timestamps of clusters count.
pub(super) fn origin(parts: &Parts, now: UnixMillis) -> Result<UnixMillis, Exception> {
    match (header(parts, "x-amzn-fragment-timecode-type"), header(parts, "x-amzn-producer-start-timestamp")) {
        (Some("ABSOLUTE"), _) => Ok(UnixMillis(0)),
        (Some("RELATIVE"), None) => Ok(now),
        (Some("RELATIVE"), Some(start)) => {
            let dated = || Some(start.parse::<jiff::Timestamp>().ok()?.as_duration().as_secs_f64());
            let time = start.parse().ok().or_else(dated).and_then(|seconds: f64| Time::try_from(seconds).ok());
            let text = "x-amzn-producer-start-timestamp must be a time in seconds or in ISO 8601, from 1970 to 9999.";
            time.map(|time| time.0).ok_or_else(|| Exception::invalid(text))
        }
        _ => Err(Exception::invalid("The header x-amzn-fragment-timecode-type must be ABSOLUTE or RELATIVE.")),
    }
}

/// An upload that was accepted.
pub(super) struct Uploading {
    target: Target,
    upload: Upload,
    wants_progress: bool,
    _slot: Reservation,
    signed_body: Reservation,
}

impl Uploading {
    /// `signed_bytes` are in memory already, because the signature covers them.
    pub(super) fn accept(target: Target, parts: &Parts, signed_bytes: usize) -> Result<Uploading, Exception> {
        target.check_serves()?;
        target.check_quota(Flow::Write)?;
        if parts.headers.contains_key("x-amz-decoded-content-length") {
            return Err(Exception::invalid(
                "PutMedia does not accept an aws-chunked body: send plain Matroska as UNSIGNED-PAYLOAD.",
            ));
        }
        let Target { gateway, call, stream, tenant, .. } = &target;
        let memory = gateway.config().memory.share(Purpose::VideoUploads).for_tenant(tenant);
        let options = UploadOptions {
            cutting: Cutting::AtClusters,
            timecodes: Timecodes::Since(origin(parts, call.now)?),
            deadline: WRITE_DEADLINE,
            random: gateway.ids().hash_key(),
            memory: memory.clone(),
        };
        let full = |why: String| {
            gateway.video().count_error(ErrorId::Archival);
            Exception::too_many_connections(why)
        };
        let _slot = gateway.video().uploads.take(tenant).map_err(|error| full(error.message))?;
        let lacking = || {
            full(
                "The signed body does not fit in the memory budget for uploads: send it as UNSIGNED-PAYLOAD."
                    .to_owned(),
            )
        };
        let signed_body = memory.reserve_or_refuse(signed_bytes).ok_or_else(lacking)?;
        let upload = Upload::new(gateway.client(), &stream.name, stream.id, options);
        let wants_progress = !matches!(header(parts, "x-amzn-fragment-acknowledgment-required"), Some("0" | "false"));
        Ok(Uploading { target, upload, wants_progress, _slot, signed_body })
    }

    pub(super) async fn answer(self, parts: &Parts, body: Body) -> Response<Body> {
        let mut input = body.into_data_stream().peekable();
        if parts.headers.contains_key(EXPECT) {
            let _ = timeout(CONTINUE_WAIT, Pin::new(&mut input).peek()).await;
        }
        let memory = self.signed_body.share().clone();
        outflow::spawn("application/json", memory, |out| self.run(input, out))
    }

    async fn run(mut self, mut input: Inflow, mut out: Outflow) -> End {
        let target = self.target.clone();
        let outcome = tokio::select! {
            biased;
            error = target.interruption() => Err(error.into()),
            outcome = self.receive(&mut input, &mut out) => outcome,
        };
        let Err(Failure { id, cause }) = outcome else { return End::Complete };
        target.gateway.video().count_error(id);
        target.note_failure(&cause);
        let line = ack::error(id, self.upload.timecode());
        drop(self);
        discard(input);
        out.send_line(&line).await.into()
    }

    async fn receive(&mut self, input: &mut Inflow, out: &mut Outflow) -> Result<(), Failure> {
        let lost = |why: String| Failure::from(Exception::new(ErrorKind::RequestTimeout, why));
        let mut idle_since = Instant::now();
        loop {
            match timeout(IDLE_INTERVAL, input.next()).await {
                Ok(Some(Ok(bytes))) => {
                    let arrived = self.target.gateway.now();
                    for piece in bytes.chunks(PIECE_BYTES) {
                        self.upload.push(piece, Some(arrived))?;
                        self.acknowledge(out).await?;
                    }
                    idle_since = Instant::now();
                }
                Ok(Some(Err(error))) => return Err(lost(format!("the upload was interrupted: {error}"))),
                Ok(None) => {
                    self.upload.end();
                    self.acknowledge(out).await?;
                    let ending = self.upload.ending();
                    return self.upload.finish(ending).await.map_err(|error| UploadError::Write(error).into());
                }
                Err(_) if idle_since.elapsed() < IDLE_MAX => out.send_line(ack::IDLE).await?,
                Err(_) if self.upload.timecode().is_none() => return Ok(()),
                Err(_) => return Err(lost(format!("the upload stalled for {IDLE_MAX:?} in the middle of a fragment"))),
            }
        }
    }

    /// Writes the fragments that are whole.
    async fn acknowledge(&mut self, out: &mut Outflow) -> Result<(), Failure> {
        while let Some(ack) = self.upload.next_ack().await? {
            if let Ack::Persisted(fragment) = &ack {
                self.target.charge(Flow::Write, fragment.bytes as usize);
                self.target.gateway.video().count(|counts| {
                    counts.fragments += 1;
                    counts.incoming_bytes += u64::from(fragment.bytes);
                });
            }
            if self.wants_progress {
                out.send_line(&ack::progress(&ack, self.upload.timecode())).await?;
            }
            if matches!(ack, Ack::Buffering) {
                self.target.await_quota(Flow::Write).await;
            }
        }
        Ok(())
    }
}
