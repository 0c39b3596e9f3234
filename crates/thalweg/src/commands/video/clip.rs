//! `thalweg video clip`: the fragments of a period as one file of MP4.
//!
//! Holds: a file is created only if there is video for it. A clip that ends before the stored video of its period is an error.

use std::fs::File;
use std::io::{IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use thalweg_cli::signals::asked_to_end;
use thalweg_types::{Clock, SystemClock};
use thalweg_video::media::RegularMp4;
use thalweg_video::{Clip, RegularClip, Selection};
use tokio::io::AsyncWriteExt;

use super::period::{PeriodArgs, Stored, VideoClock, said_empty};
use super::ranges::Ranges;
use super::{reader, said_length, warn_of_unplayed_tracks};
use crate::cli::ConnectArgs;
use crate::exit::{Exit, Failure};
use crate::human::{self, instant};
use crate::names::StreamArg;
use crate::output::tell;

/// Times of arrival vary, so a clip may differ from its period by so much without a remark.
const TOLERANCE_MS: u64 = 3_000;
const FAILED: &str = "cannot write the clip";

/// Arguments of `thalweg video clip`.
#[derive(Args, Debug)]
#[command(mut_arg("from", |from| from.required(true)), after_help = "\
A clip begins at the preceding key frame and consists of whole fragments, so it may be longer than requested. Gaps are \
skipped. The clip is fragmented MP4, unless you add --regular.
Examples:
  thalweg video clip door --from 14:05 --for 2m --regular -o visitor.mp4
  thalweg video clip door --from 'yesterday 22:00+01:00' --until 23:00+01:00 -o night.mp4
  thalweg video clip door --from -30s | ffplay -")]
pub(crate) struct ClipArgs {
    /// The stream
    stream: StreamArg,
    #[command(flatten)]
    period: PeriodArgs,
    /// The file to write [default: standard output]
    #[arg(short, long, alias = "file", value_name = "FILE", value_parser = parse_path)]
    output: Option<PathBuf>,
    /// Write a regular MP4 file, which video editors and simple players need; requires -o
    #[arg(long)]
    regular: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn parse_path(given: &str) -> Result<PathBuf, &'static str> {
    let is_other = ["json", "table"].contains(&given)
        || [".mkv", ".webm", ".avi", ".ts", ".gif"].iter().any(|end| given.ends_with(end));
    if is_other { Err("a clip is always MP4: use a file name such as clip.mp4") } else { Ok(given.into()) }
}

/// What a clip has so far.
#[derive(Default)]
struct Covered {
    ranges: Ranges,
    /// A regular file that still lacks its index.
    regular: Option<(RegularClip, File)>,
    bytes: u64,
}

pub(super) async fn run(args: ClipArgs) -> anyhow::Result<()> {
    let mut covered = Covered::default();
    let outcome = tokio::select! {
        outcome = cut(&args, &mut covered) => outcome,
        () = asked_to_end() => Err(Failure::new(Exit::Interrupted, "interrupted").into()),
    };
    // A clip that ends early needs its index too.
    covered.write_index().context(FAILED)?;
    let Some(range) = covered.ranges.total() else { return outcome.map(drop) };
    let said = format!(
        "{} of video from {} until {}",
        said_length(range.duration_ms),
        instant(range.from),
        instant(range.until)
    );
    let selection = outcome.with_context(|| format!("the clip ends early, with {said}"))?;
    tell(&format!("wrote {said}, {}", human::bytes(covered.bytes)));
    let gaps = covered.ranges.all.len() - 1;
    if gaps > 0 {
        tell(&format!("gaps skipped: {gaps}; `thalweg video ls {}` shows them", args.stream));
    }
    let missing_before = range.from.0.saturating_sub(selection.from.0);
    let missing_after = selection.until.map_or(0, |until| until.0.saturating_sub(range.until.0));
    for (side, missing_ms) in [("first", missing_before), ("last", missing_after)] {
        if missing_ms > TOLERANCE_MS {
            tell(&format!("there is no video for the {side} {} of the period", said_length(missing_ms)));
        }
    }
    let is_dense = range.duration_ms > range.until.0.saturating_sub(range.from.0) + TOLERANCE_MS;
    if is_dense && selection.until.is_some() && args.period.clock == VideoClock::Server {
        tell("this video was uploaded faster than real time: to cut it by its own timestamps, add `--clock producer`");
    }
    Ok(())
}

/// Writes the clip, and returns its period.
async fn cut(args: &ClipArgs, covered: &mut Covered) -> anyhow::Result<Selection> {
    let now = SystemClock.now();
    let name = &args.stream;
    let clock = args.period.clock;
    let path = args.output.as_deref().filter(|path| *path != Path::new("-"));
    if args.regular && path.is_none_or(|path| path.metadata().is_ok_and(|found| !found.is_file())) {
        return Err(Failure::usage("regular MP4 cannot be streamed: name a file, as in `--regular -o clip.mp4`").into());
    }
    if path.is_none() && std::io::stdout().is_terminal() {
        return Err(Failure::usage("a terminal cannot show MP4: add `-o clip.mp4`, or pipe it into a player").into());
    }
    let cluster = args.connect.open_for(name).await?;
    let reader = reader(&cluster, name).await?;
    let doing = format!("reading `{name}`");
    let stored = cluster.wait(&doing, Stored::read(&reader, clock)).await?;
    let stored = stored.ok_or_else(|| Failure::new(Exit::NotFound, said_empty(name)))?;
    let selection = args.period.selection(&stored, stored.from, now)?;
    let clip = cluster.wait(&doing, async { Clip::open(reader.select_playable(selection).await?).await }).await?;
    let mut clip = clip.ok_or_else(|| Failure::new(Exit::NotFound, stored.said_instead(name)))?;
    warn_of_unplayed_tracks(&clip.init.header);
    let file = match path {
        Some(path) => File::create(path).with_context(|| format!("cannot create `{}`", path.display()))?,
        None => File::from(std::io::stdout().as_fd().try_clone_to_owned()?),
    };
    if args.regular {
        cluster.wait(&doing, covered.copy_regular(&mut clip, file, clock)).await?;
    } else {
        cluster.wait(&doing, covered.copy(&mut clip, file.into(), clock)).await?;
    }
    let Some(changed) = clip.changed_at else { return Ok(selection) };
    let text = format!(
        "the codecs or the resolution change at that point: export the rest to another file with `{}`",
        clock.resume_option(&changed)
    );
    Err(Failure::new(Exit::Conflict, text).into())
}

impl Covered {
    /// The writes block, so that a signal cannot leave a fragment in the index that is not in the file.
    async fn copy_regular(&mut self, clip: &mut Clip, file: File, clock: VideoClock) -> anyhow::Result<()> {
        let (regular, file) = self.regular.insert((RegularClip::new(clip), file));
        file.write_all(&RegularMp4::head(0)).context(FAILED)?;
        while let Some((placed, frames)) = regular.next_frames(clip).await? {
            file.write_all(&frames).context(FAILED)?;
            self.ranges.add(placed.fragment, clock);
        }
        Ok(())
    }

    fn write_index(&mut self) -> anyhow::Result<()> {
        let Some((regular, mut file)) = self.regular.take() else { return Ok(()) };
        file.write_all_at(&RegularMp4::head(regular.data_bytes()), 0)?;
        file.write_all(&regular.index()?)?;
        self.bytes = file.metadata()?.len();
        Ok(())
    }

    async fn copy(&mut self, clip: &mut Clip, mut file: tokio::fs::File, clock: VideoClock) -> anyhow::Result<()> {
        self.write(&mut file, &clip.init.bytes).await.context(FAILED)?;
        while let Some((placed, segment)) = clip.next_segment().await? {
            self.write(&mut file, &segment).await.context(FAILED)?;
            self.ranges.add(placed.fragment, clock);
        }
        Ok(())
    }

    async fn write(&mut self, file: &mut tokio::fs::File, bytes: &[u8]) -> std::io::Result<()> {
        self.bytes += bytes.len() as u64;
        file.write_all(bytes).await?;
        file.flush().await
    }
}
