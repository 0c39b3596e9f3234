//! `thalweg video clip`: the fragments of a period as one file of MP4.
//!
//! Holds: a file is created only if there is video for it. A clip that ends before the stored video of its period is an error.

use std::io::IsTerminal;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use thalweg_cli::signals::asked_to_end;
use thalweg_types::{Clock, SystemClock};
use thalweg_video::{Clip, Selection};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;

use super::period::{PeriodArgs, Stored, VideoClock, said_empty};
use super::ranges::Range;
use super::{reader, said_length, warn_of_unplayed_tracks};
use crate::cli::ConnectArgs;
use crate::exit::{Exit, Failure};
use crate::human::{self, instant};
use crate::names::StreamArg;
use crate::output::tell;

/// Times of arrival vary, so a clip may differ from its period by so much without a remark.
const TOLERANCE_MS: u64 = 3_000;

/// Arguments of `thalweg video clip`.
#[derive(Args, Debug)]
#[command(mut_arg("from", |from| from.required(true)), after_help = "\
A clip consists of whole fragments, so it may begin earlier and end later than requested. Gaps are skipped.
Examples:
  thalweg video clip door --from 14:05 --for 2m > visitor.mp4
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
    range: Option<Range>,
    gaps: u64,
    bytes: u64,
}

pub(super) async fn run(args: ClipArgs) -> anyhow::Result<()> {
    let mut covered = Covered::default();
    let outcome = tokio::select! {
        outcome = cut(&args, &mut covered) => outcome,
        () = asked_to_end() => Err(Failure::new(Exit::Interrupted, "interrupted").into()),
    };
    let Some(range) = covered.range else { return outcome.map(drop) };
    let said = format!(
        "{} of video from {} until {}",
        said_length(range.duration_ms),
        instant(range.from),
        instant(range.until)
    );
    let selection = outcome.with_context(|| format!("the clip ends early, with {said}"))?;
    tell(&format!("wrote {said}, {}", human::bytes(covered.bytes)));
    if covered.gaps > 0 {
        tell(&format!("gaps skipped: {}; `thalweg video ls {}` shows them", covered.gaps, args.stream));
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
    if path.is_none() && std::io::stdout().is_terminal() {
        return Err(Failure::usage("a terminal cannot show MP4: add `-o clip.mp4`, or pipe it into a player").into());
    }
    let cluster = args.connect.open_for(name).await?;
    let reader = reader(&cluster, name).await?;
    let doing = format!("reading `{name}`");
    let stored = cluster.wait(&doing, Stored::read(&reader, clock)).await?;
    let stored = stored.ok_or_else(|| Failure::new(Exit::NotFound, said_empty(name)))?;
    let selection = args.period.selection(&stored, stored.from, now)?;
    let clip = cluster.wait(&doing, async { Clip::open(reader.select(selection).await?).await }).await?;
    let mut clip = clip.ok_or_else(|| Failure::new(Exit::NotFound, stored.said_instead(name)))?;
    warn_of_unplayed_tracks(&clip.init.header);
    let file = match path {
        Some(path) => File::create(path).await.with_context(|| format!("cannot create `{}`", path.display()))?,
        None => File::from_std(std::io::stdout().as_fd().try_clone_to_owned()?.into()),
    };
    cluster.wait(&doing, covered.copy(&mut clip, file, clock)).await?;
    let Some(changed) = clip.changed_at else { return Ok(selection) };
    let text = format!(
        "the codecs or the resolution change at that point: export the rest to another file with `{}`",
        clock.resume_option(&changed)
    );
    Err(Failure::new(Exit::Conflict, text).into())
}

impl Covered {
    async fn copy(&mut self, clip: &mut Clip, mut file: File, clock: VideoClock) -> anyhow::Result<()> {
        const FAILED: &str = "cannot write the clip";
        self.write(&mut file, &clip.init.bytes).await.context(FAILED)?;
        while let Some((placed, segment)) = clip.next_segment().await? {
            self.write(&mut file, &segment).await.context(FAILED)?;
            let next = Range::of(&placed.fragment, clock);
            self.gaps += u64::from(self.range.is_some_and(|range| !range.is_continued_by(&next)));
            self.range = Some(self.range.map_or(next, |range| range.joined(next)));
        }
        Ok(())
    }

    async fn write(&mut self, file: &mut File, bytes: &[u8]) -> std::io::Result<()> {
        self.bytes += bytes.len() as u64;
        file.write_all(bytes).await?;
        file.flush().await
    }
}
