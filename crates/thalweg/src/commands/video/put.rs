//! `thalweg video put`: cuts Matroska at its key frames, and writes the fragments.
//!
//! Holds: a stream is created only for input that has a frame. The exit code is 0 only if all of the input is durable.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::FutureExt;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use thalweg_cli::signals::Signals;
use thalweg_client::sizes::{SizeLimit, WhenFull};
use thalweg_client::{CallError, CreateStream, Reason, StreamDescription, StreamSettings, VideoSettings};
use thalweg_input::duration;
use thalweg_memory::Share;
use thalweg_types::{Clock, SystemClock, UnixMillis};
use thalweg_video::media::{Cutting, Header, MatroskaError, Movie, NewFragment};
use thalweg_video::{Ack, Ending, Reader, Timecodes, Upload, UploadError, UploadOptions};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::input::{Input, Piece};
use super::{CHECK_TIMEOUT, MEMORY_BYTES, find, said_length, said_tracks, warn_of_unplayed_tracks, with_video};
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::human::{self, Size, parse_hours};
use crate::names::StreamArg;
use crate::output::{print_facts, tell};

/// About as long as the buffer of the input lasts.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(120);
/// After so long without input, the frames of the open fragment are written.
const STALL: Duration = Duration::from_secs(3);
/// After so long without input, the command warns.
const SILENCE: Duration = Duration::from_secs(30);
/// How long a pipe is read after a signal. An encoder gets the same Ctrl-C, and then writes its last frames.
const PIPE_GRACE: Duration = Duration::from_secs(3);
/// How long the command then waits for the cluster before it prints that it does.
const SILENT_WAIT: Duration = Duration::from_secs(1);

/// Arguments of `thalweg video put`.
#[derive(Args, Debug)]
#[command(after_help = "\
H.264, H.265 and AAC tracks can be played back; other tracks are only stored. Nothing is transcoded. A 4 Mbit/s \
camera writes 43 GB per day to each replica, so set --max-size for a new stream. On Ctrl-C, the command writes the \
frames that it has read; a second Ctrl-C stops it immediately.

Examples:
  ffmpeg -i rtsp://camera -c:v copy -c:a aac -f matroska - | thalweg video put door --max-size 50GB
  thalweg video put door recording.mkv")]
pub(crate) struct PutArgs {
    /// The stream
    stream: StreamArg,
    /// A Matroska file [default: standard input]
    file: Option<PathBuf>,
    /// For a new stream: how long video is kept, 24h to 365d [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = parse_hours)]
    retention: Option<u32>,
    /// For a new stream: the size per replica at which the oldest video is deleted, such as 50GB
    #[arg(long, value_name = "SIZE")]
    max_size: Option<Size>,
    /// How long to retry each write; falls back to --timeout if that is set [default: 2m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    deadline: Option<Duration>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// What is durable so far.
#[derive(Default)]
struct Written {
    fragments: u64,
    bytes: u64,
    duration_ms: u64,
}

/// What signals have done to the input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Interruption {
    None,
    /// The input may still end by itself.
    Asked,
    /// The rest of the input is not read.
    InputCut,
}

pub(super) async fn run(args: PutArgs) -> anyhow::Result<ExitCode> {
    let name = args.stream.as_str();
    if args.file.is_none() && name.ends_with(".mkv") && Path::new(name).is_file() {
        return Err(Failure::usage(format!(
            "`{name}` is a file: specify the stream first, as in `thalweg video put door {name}`"
        ))
        .into());
    }
    let input = Input::open(args.file.as_deref()).await?;
    let interruption = Cell::new(Interruption::None);
    let grace = if input.is_pipe { PIPE_GRACE } else { Duration::ZERO };
    let given_up = second_signal(Signals::listen(), input.task.clone(), grace, &interruption);
    let mut written = Written::default();
    let outcome = tokio::select! {
        outcome = record(&args, input, &mut written) => outcome,
        () = given_up => Err(Failure::new(Exit::Interrupted, "interrupted; the remaining video is lost").into()),
    };
    let Written { fragments, bytes, duration_ms } = written;
    let is_interrupted = interruption.get() != Interruption::None;
    let is_complete = match outcome {
        Ok(()) => interruption.get() != Interruption::InputCut,
        Err(error) if is_interrupted && is_cut(&error) => false,
        Err(error) if is_interrupted && fragments == 0 => {
            return Err(Failure::new(Exit::Interrupted, format!("no video was written: {error:#}")).into());
        }
        Err(error) if fragments == 0 => return Err(error),
        Err(error) => return Err(error.context(format!("stopped after writing {} of video", said_length(duration_ms)))),
    };
    let facts =
        [("stream", args.stream.to_string()), ("written", said_length(duration_ms)), ("size", human::bytes(bytes))];
    let object =
        json!({ "stream": args.stream.as_str(), "fragments": fragments, "bytes": bytes, "duration_ms": duration_ms });
    print_facts(args.output.format(), &facts, &object)?;
    Ok(if is_complete { ExitCode::SUCCESS } else { Exit::Interrupted.into() })
}

fn is_cut(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(UploadError::Input(MatroskaError::Cut)))
}

/// Ends the input soon after the first signal, and returns at the second.
async fn second_signal(mut signals: Signals, reading: AbortHandle, grace: Duration, interruption: &Cell<Interruption>) {
    signals.next().await;
    interruption.set(Interruption::Asked);
    if timeout(grace, signals.next()).await.is_ok() {
        return;
    }
    if !reading.is_finished() {
        interruption.set(Interruption::InputCut);
        reading.abort();
    }
    if timeout(SILENT_WAIT, signals.next()).await.is_err() {
        tell("writing the video that has been read; press Ctrl-C again to stop immediately");
        signals.next().await;
    }
}

async fn record(args: &PutArgs, mut input: Input, written: &mut Written) -> anyhow::Result<()> {
    let cluster = args.connect.open_for(&args.stream).await?;
    let found = find(&cluster, &args.stream).await?;
    let stored_until = match &found {
        Some(stream) => stored_until(&cluster, stream).await.unwrap_or_default(),
        None => UnixMillis(0),
    };
    let mut beginning = warn_of_silence(input.beginning()).await?;
    let now = SystemClock.now();
    let follows_stored = stored_until > now && !input.seems_live(&mut beginning).await?;
    let options = UploadOptions {
        cutting: Cutting::AtKeyFrames,
        timecodes: Timecodes::FirstAt(if follows_stored { stored_until } else { now }),
        deadline: args.connect.patience(args.deadline, DEADLINE_DEFAULT),
        random: StdRng::from_os_rng().random(),
        memory: Share::new(MEMORY_BYTES),
    };
    let stream = match found {
        Some(stream) => stream,
        None => create(&cluster, args).await?,
    };
    warn_of_settings(&stream, args);
    let upload = Upload::new(cluster.watcher(), &stream.name, stream.id, options);
    let recording =
        Recording { upload, header: None, has_frames: false, has_warned: false, written }.write_all(beginning, input);
    cluster.attend(format!("writing to `{}`", args.stream), recording).await
}

/// Where the producer times of a stream end, which after a file is in the future. `None` for a key that may only write.
async fn stored_until(cluster: &Connection, stream: &StreamDescription) -> Option<UnixMillis> {
    let reader = Reader::new(cluster.watcher(), &stream.name, stream.id, Share::new(MEMORY_BYTES));
    let newest = timeout(CHECK_TIMEOUT, reader.newest(1)).await.ok()?.ok()?.pop()?;
    Some(UnixMillis(newest.producer_time.0 + newest.duration_ms()))
}

async fn create(cluster: &Connection, args: &PutArgs) -> anyhow::Result<StreamDescription> {
    let name = &args.stream;
    let size_limit = args.max_size.map(|Size(bytes)| SizeLimit { bytes, when_full: WhenFull::DropOldest });
    let settings = StreamSettings { video: Some(VideoSettings::default()), size_limit, ..StreamSettings::default() };
    let wanted = CreateStream { retention_hours: args.retention, settings, ..CreateStream::default() };
    let streams = cluster.watcher().streams();
    let creating = async {
        match streams.create(name, wanted).await {
            // Another writer may have been faster. The producer waits for a shard that is still opening.
            Err(CallError::Refused(error)) if error.reason == Reason::AlreadyExists || error.is_under_way() => {
                streams.describe(name).await
            }
            created => created.inspect(|stream| {
                tell(&format!("created `{name}`, which keeps video for {}", human::hours(stream.retention_hours)));
            }),
        }
    };
    Ok(with_video(cluster.change(format!("creating `{name}`"), "thalweg video ls", creating).await?)?)
}

fn warn_of_settings(stream: &StreamDescription, args: &PutArgs) {
    let name = &stream.name;
    let limit = stream.settings.size_limit;
    let change = format!("thalweg stream change {name}");
    if args.retention.is_some_and(|hours| hours != stream.retention_hours)
        || args.max_size.is_some_and(|Size(bytes)| bytes != limit.map_or(0, |limit| limit.bytes))
    {
        tell(&format!(
            "warning: `{name}` already exists with a different retention or size limit; use `{change}` to change it"
        ));
    }
    match limit.map(|limit| limit.when_full) {
        None => tell(&format!(
            "warning: `{name}` has no size limit, and a full disk stops writes to all streams: set one with \
             `{change} --max-size SIZE --when-full drop-oldest`"
        )),
        Some(WhenFull::Refuse) => tell(&format!(
            "warning: the recording will stop when `{name}` is full; to keep recording, run `{change} --when-full \
             drop-oldest`"
        )),
        Some(WhenFull::DropOldest) => {}
    }
}

async fn warn_of_silence<T>(reading: impl Future<Output = T>) -> T {
    let mut reading = std::pin::pin!(reading);
    if let Ok(read) = timeout(SILENCE, &mut reading).await {
        return read;
    }
    tell(&format!("warning: no video has arrived for {}; still waiting", duration::format(SILENCE)));
    reading.await
}

struct Recording<'a> {
    upload: Upload,
    /// That of the last fragment.
    header: Option<Arc<Header>>,
    /// Whether a frame has arrived, and whether a warning about frames was printed, since the tracks last changed.
    has_frames: bool,
    has_warned: bool,
    written: &'a mut Written,
}

impl Recording<'_> {
    async fn write_all(mut self, beginning: Vec<Piece>, mut input: Input) -> anyhow::Result<()> {
        let mut ctrl_c = signal(SignalKind::interrupt())?;
        let outcome = self.write_input(beginning, &mut input).await;
        if ctrl_c.recv().now_or_never().is_some() && outcome.as_ref().err().is_none_or(is_cut) {
            self.upload.finish(Ending::OnPurpose).await?;
        } else if outcome.is_ok() {
            self.upload.finish(self.upload.ending()).await?;
        }
        outcome
    }

    async fn write_input(&mut self, beginning: Vec<Piece>, input: &mut Input) -> anyhow::Result<()> {
        let mut beginning = beginning.into_iter();
        let mut next = Ok(beginning.next());
        while let Ok(Some((bytes, arrived))) = &next {
            self.upload.push(bytes, input.is_pipe.then_some(*arrived))?;
            self.write_whole_fragments().await?;
            if let Some(piece) = beginning.next() {
                next = Ok(Some(piece));
                continue;
            }
            next = match timeout(STALL, input.next()).await {
                Ok(next) => next,
                Err(_) => {
                    self.upload.flush();
                    self.write_whole_fragments().await?;
                    warn_of_silence(input.next()).await
                }
            };
        }
        // The frames before a failed read are written too.
        self.upload.end();
        next.and(self.write_whole_fragments().await)
    }

    fn warn_unless_playable(&mut self, NewFragment { header, facts, content, .. }: NewFragment) {
        if self.header.as_ref().is_none_or(|last| last.tracks() != header.tracks()) {
            tell(&format!("recording {}", said_tracks(&header)));
            warn_of_unplayed_tracks(&header);
            if header.lead().has_rare_profile() {
                tell("warning: many browsers and players cannot decode this H.264 profile (ffmpeg: -pix_fmt yuv420p)");
            }
            self.has_frames = false;
            self.has_warned = false;
        }
        self.header = Some(header);
        if !self.has_frames && facts.duration_ticks > 0 {
            self.has_frames = true;
            if !facts.starts_with_key_frame {
                tell("warning: the video does not begin with a key frame, and cannot be played before the first one");
            }
        }
        if !self.has_warned
            && let Ok(Err(error)) = Movie::new(&content).map(|movie| movie.check_frames(&facts))
        {
            tell(&format!("warning: clips cannot be created from this video: {error}"));
            self.has_warned = true;
        }
    }

    async fn write_whole_fragments(&mut self) -> anyhow::Result<()> {
        loop {
            match self.upload.next_ack().await {
                Ok(None) => return Ok(()),
                Ok(Some(Ack::Buffering)) => {}
                Ok(Some(Ack::Received(fragment))) => self.warn_unless_playable(fragment),
                Ok(Some(Ack::Persisted(fragment))) => {
                    self.written.fragments += 1;
                    self.written.bytes += u64::from(fragment.bytes);
                    self.written.duration_ms += fragment.duration_ms();
                }
                // The exit code follows from the client's error.
                Err(UploadError::Write(error)) => return Err(error.into()),
                Err(error) => return Err(error.into()),
            }
        }
    }
}
