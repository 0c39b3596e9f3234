//! `thalweg video`: records cameras into video streams, and cuts clips from them.
//!
//! [`put`] writes what [`input`] has read ahead. [`ls`] and [`clip`] read the fragments of a [`period`], and describe them
//! as [`ranges`]. [`sources`] reports the cameras that have stopped.

mod clip;
mod input;
mod ls;
mod period;
mod put;
mod ranges;
pub(super) mod sources;

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use thalweg_cli::signals::interruptible;
use thalweg_client::{Client, RoutingError, StreamDescription, StreamName};
use thalweg_input::duration;
use thalweg_memory::Share;
use thalweg_types::visible;
use thalweg_video::Reader;
use thalweg_video::media::{Header, Track, TrackKind};

use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::tell;

/// Enough for the largest fragment, the largest frame behind it, and their copies.
const MEMORY_BYTES: usize = 512 << 20;
/// The longest time for which a command for records waits to learn whether its stream has video.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// What to do with video.
#[derive(Debug, Subcommand)]
pub(crate) enum VideoCommand {
    /// Write Matroska from a pipe or a file into a video stream, which is created if it is missing
    Put(put::PutArgs),
    /// List the video streams, or the recorded periods of one stream
    #[command(visible_alias = "list")]
    Ls(ls::LsArgs),
    /// Export a period of video as MP4
    Clip(clip::ClipArgs),
    /// Mark a recording as finished, so that its camera is no longer reported as stopped
    Finish(sources::FinishArgs),
}

/// Runs the command.
pub(crate) async fn run(command: VideoCommand) -> anyhow::Result<ExitCode> {
    match command {
        VideoCommand::Put(args) => put::run(args).await,
        VideoCommand::Ls(args) => interruptible(ls::run(args)).await,
        VideoCommand::Finish(args) => interruptible(sources::finish(args)).await,
        VideoCommand::Clip(args) => clip::run(args).await.map(|()| ExitCode::SUCCESS),
    }
}

/// Keeps a command for records from a video stream. If the cluster does not answer soon, the command goes on and reports that
/// in its own way.
pub(super) async fn refuse_records(client: &Client, name: &StreamName, remedy: &str) -> Result<(), Failure> {
    let image = client.routing(name).known(CHECK_TIMEOUT.min(client.request_timeout() / 10)).await;
    if image.is_ok_and(|image| image.stream().settings.video.is_some()) {
        return Err(Failure::new(Exit::Conflict, format!("`{name}` is a video stream: {remedy}")));
    }
    Ok(())
}

/// The video stream, or `None` if the name is free. It asks for the routing, which a key for writing or reading may see.
async fn find(cluster: &Connection, name: &StreamName) -> anyhow::Result<Option<StreamDescription>> {
    let routing = cluster.watcher().routing(name);
    match cluster.wait(format!("looking for `{name}`"), routing.known(cluster.watcher().request_timeout())).await {
        Err(RoutingError::StreamNotFound { .. }) => Ok(None),
        image => Ok(Some(with_video(image?.stream().clone())?)),
    }
}

fn with_video(stream: StreamDescription) -> Result<StreamDescription, Failure> {
    if stream.settings.video.is_some() {
        return Ok(stream);
    }
    let text = format!(
        "`{}` is not a video stream, and cannot be converted: `thalweg video ls` lists the video streams, and \
         `thalweg video put` creates one under a new name",
        stream.name
    );
    Err(Failure::new(Exit::Conflict, text))
}

async fn existing(cluster: &Connection, name: &StreamName) -> anyhow::Result<StreamDescription> {
    let missing = format!("stream `{name}` does not exist: `thalweg video ls` lists the video streams");
    Ok(find(cluster, name).await?.ok_or(Failure::new(Exit::NotFound, missing))?)
}

async fn reader(cluster: &Connection, name: &StreamName) -> anyhow::Result<Reader> {
    let stream = existing(cluster, name).await?;
    Ok(Reader::new(cluster.watcher(), name, stream.id, Share::new(MEMORY_BYTES)))
}

/// Such as `H.264 1920x1080, AAC`.
fn said_tracks(header: &Header) -> String {
    header.tracks().iter().map(said_track).collect::<Vec<_>>().join(", ")
}

fn said_track(track: &Track) -> String {
    let codec = visible(track.codec_name());
    match track.kind {
        TrackKind::Video { width, height } if width > 0 => format!("{codec} {width}x{height}"),
        _ => codec.to_string(),
    }
}

fn warn_of_unplayed_tracks(header: &Header) {
    if let Err(error) = header.check_playable() {
        tell(&format!("warning: clips cannot be created from this video: {error}"));
    }
    for track in header.tracks().iter().filter(|track| !header.played_tracks().any(|played| played == *track)) {
        tell(&format!(
            "warning: the track {} is stored, but not played: players get only the first video track and the first \
             AAC audio track (ffmpeg: -c:a aac)",
            said_track(track)
        ));
    }
}

/// To the second, unless it is shorter.
fn said_length(millis: u64) -> String {
    duration::format_millis(if millis < 1_000 { millis } else { (millis + 500) / 1_000 * 1_000 })
}
