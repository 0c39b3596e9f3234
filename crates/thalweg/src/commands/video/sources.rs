//! The states of all cameras, for `thalweg status`, and `thalweg video finish`.

use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use serde_json::{Value, json};
use thalweg_client::{Client, ReadError, Reason, RoutingError, StreamDescription, StreamName, StreamStatus};
use thalweg_memory::Share;
use thalweg_types::{Clock, SystemClock};
use thalweg_video::{Reader, SourceState, VideoError, finish_recording};
use tokio::time::{Instant, timeout_at};

use super::{existing, said_length};
use crate::cli::{ConnectArgs, OutputArgs};
use crate::names::StreamArg;
use crate::output::print_facts;

const STREAMS_IN_FLIGHT: usize = 32;
const NAMED_STREAMS_MAX: usize = 5;
/// For all streams together, so that `status` stays quick during an outage.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `thalweg video finish`.
#[derive(Args, Debug)]
#[command(after_help = "\
Use this for a camera that you have switched off on purpose. Its video is kept, and the camera is monitored again as \
soon as it sends video.

Examples:
  thalweg video finish door")]
pub(crate) struct FinishArgs {
    /// The stream
    stream: StreamArg,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn finish(args: FinishArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open_for(&args.stream).await?;
    let StreamDescription { name, id, .. } = existing(&cluster, &args.stream).await?;
    let client = cluster.watcher();
    cluster.wait(format!("writing to `{name}`"), finish_recording(client, &name, id, client.request_timeout())).await?;
    let state = SourceState::Recorded.name();
    let facts = [("stream", name.to_string()), ("state", state.to_owned())];
    Ok(print_facts(args.output.format(), &facts, &json!({"stream": name.as_str(), "state": state}))?)
}

/// The video streams that the access key may list and read.
#[derive(Default)]
pub(crate) struct Sources {
    /// Each with the age of its newest fragment.
    streams: Vec<(StreamName, SourceState, u64)>,
    pub(crate) problems: Vec<String>,
}

impl Sources {
    pub(crate) async fn survey(client: &Client, is_restricted: bool, deadline: Instant) -> Sources {
        let deadline = deadline.min(Instant::now() + SURVEY_TIMEOUT);
        let mut sources = Sources::default();
        // A denied attempt would appear in the audit log.
        let is_denied = move |actions: &'static [&'static str], stream: Option<thalweg_types::StreamId>| async move {
            is_restricted
                && matches!(timeout_at(deadline, client.cluster().would_deny(actions, stream)).await, Ok(Ok(true)))
        };
        if is_denied(&["ListStreams"], None).await {
            return sources;
        }
        // Either the key may not list streams, or the cluster reports the cause among its own problems.
        let Ok(Ok(mut streams)) = timeout_at(deadline, client.streams().list()).await else { return sources };
        streams.retain(|stream| {
            stream.settings.video.is_some() && matches!(stream.status, StreamStatus::Active | StreamStatus::Updating)
        });
        let read = |stream: StreamDescription| async move {
            if is_denied(&["GetShardIterator", "GetRecords"], Some(stream.id)).await {
                return (stream.name, Ok(Ok(None)));
            }
            let reader = Reader::new(client, &stream.name, stream.id, Share::new(0));
            (stream.name, timeout_at(deadline, reader.source()).await)
        };
        let now = SystemClock.now();
        for (name, source) in
            futures::stream::iter(streams).map(read).buffered(STREAMS_IN_FLIGHT).collect::<Vec<_>>().await
        {
            match source {
                Ok(Ok(Some(source))) => sources.add(name, source.state(now), source.age_ms(now)),
                Ok(Ok(None)) => {}
                Ok(Err(error)) if is_hidden(&error) => {}
                Ok(Err(error)) => sources.problems.push(format!("cannot check the video stream `{name}`: {error}")),
                Err(_) => sources.problems.push(format!("cannot check the video stream `{name}`: the read timed out")),
            }
        }
        sources
    }

    fn add(&mut self, name: StreamName, state: SourceState, age_ms: u64) {
        if state == SourceState::Stopped {
            self.problems.push(format!(
                "the camera of `{name}` stopped sending video {} ago: check the camera and its upload, or run `thalweg \
                 video finish {name}` if that is intended",
                said_length(age_ms)
            ));
        }
        self.streams.push((name, state, age_ms));
    }

    /// Such as `2 live, 1 stopped`. It names streams that have ended, which are not among the problems. `None` without video.
    pub(crate) fn summary(&self) -> Option<String> {
        let states = [SourceState::Live, SourceState::Stopped, SourceState::Ended, SourceState::Recorded];
        let counted = states.into_iter().filter_map(|state| {
            let streams = self.streams.iter().filter(|(_, own, _)| *own == state);
            let names: Vec<&str> = streams.map(|(name, ..)| name.as_str()).collect();
            match (state, names.len()) {
                (_, 0) => None,
                (SourceState::Ended, count @ ..=NAMED_STREAMS_MAX) => {
                    Some(format!("{count} ended ({})", names.join(", ")))
                }
                (_, count) => Some(format!("{count} {}", state.name())),
            }
        });
        counted.reduce(|text, more| format!("{text}, {more}"))
    }

    pub(crate) fn object(&self) -> Value {
        let streams = self.streams.iter();
        streams
            .map(|(name, state, age_ms)| json!({"stream": name.as_str(), "state": state.name(), "age_ms": age_ms}))
            .collect()
    }
}

/// Whether the access key may not read the stream, or the stream has just been deleted.
fn is_hidden(error: &VideoError) -> bool {
    match error {
        VideoError::Read(ReadError::Routing(RoutingError::StreamNotFound { .. })) => true,
        VideoError::Read(ReadError::Refused { error, .. }) => error.reason == Reason::PermissionDenied,
        VideoError::Read(ReadError::Routing(RoutingError::Unreachable { refusal: Some(error), .. })) => {
            error.reason == Reason::PermissionDenied
        }
        _ => false,
    }
}
