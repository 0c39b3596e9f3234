//! `thalweg video ls`: the video streams, or the recorded ranges of one.

use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use serde_json::json;
use thalweg_client::{StreamDescription, StreamName, StreamStatus};
use thalweg_memory::Share;
use thalweg_types::{Clock, SystemClock};
use thalweg_video::media::Header;
use thalweg_video::{Fragment, Reader, Selection, Source, Timeline, VideoError};

use super::period::{PeriodArgs, Stored, VideoClock, said_empty};
use super::ranges::{Range, Ranges};
use super::{MEMORY_BYTES, reader, said_length, said_tracks};
use crate::cli::{ConnectArgs, OutputArgs};
use crate::commands::stream::{and_tiered, said_size};
use crate::connection::Connection;
use crate::human::{self, instant};
use crate::names::StreamArg;
use crate::output::{Listing, tell};

/// Streams that are read at the same time.
const STREAMS_IN_FLIGHT: usize = 8;
const PERIOD_DEFAULT_MS: u64 = 3_600_000;
/// A little more than a day of the shortest fragments that `video put` cuts.
const FRAGMENTS_MAX: usize = 100_000;

/// Arguments of `thalweg video ls`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg video ls                       all video streams
  thalweg video ls door                  the last recorded hour, one line per continuous period
  thalweg video ls door --from yesterday --for 6h")]
pub(crate) struct LsArgs {
    /// The stream whose recorded periods to list
    stream: Option<StreamArg>,
    #[command(flatten)]
    period: PeriodArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: LsArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open_for_any(args.stream.as_ref()).await?;
    match &args.stream {
        Some(name) => list_ranges(&cluster, name, &args).await,
        None => list_streams(&cluster, &args).await,
    }
}

/// A stream that cannot be read is listed too, with a warning.
async fn list_streams(cluster: &Connection, args: &LsArgs) -> anyhow::Result<()> {
    let mut streams = cluster.wait("listing the streams", cluster.streams().list()).await?;
    streams.retain(|stream| stream.settings.video.is_some() && stream.status != StreamStatus::Deleting);
    let sizes = cluster.wait("fetching the stream sizes", cluster.streams().sizes()).await.unwrap_or_default();
    let memory = Share::new(MEMORY_BYTES);
    let read = |stream: &StreamDescription| {
        contents(Reader::new(&cluster.client(), &stream.name, stream.id, memory.clone()), args.period.clock)
    };
    let reading = futures::stream::iter(&streams).map(read).buffered(STREAMS_IN_FLIGHT).collect::<Vec<_>>();
    let mut listing = Listing::new(&["STREAM", "CODECS", "SIZE", "NEWEST", "OLDEST", "RETENTION", "STATE"]);
    for (stream, contents) in streams.iter().zip(cluster.wait("reading the streams", reading).await) {
        let error = contents.as_ref().err().map(ToString::to_string);
        if let Some(error) = &error {
            tell(&format!("warning: cannot read `{}`: {error}", stream.name));
        }
        let contents = contents.ok().flatten();
        let state = contents.as_ref().map(|(_, _, source)| source.state(SystemClock.now()).name());
        let (stored, codecs) = contents.map(|(stored, codecs, _)| (stored, codecs)).unzip();
        let (oldest, newest) = stored.map(|stored| (instant(stored.from), instant(stored.until))).unzip();
        let size = sizes.get(&stream.id);
        let limit = stream.settings.size_limit;
        let object = json!({
            "stream": stream.name.as_str(),
            "state": state,
            "oldest": oldest,
            "newest": newest,
            "codecs": codecs,
            "bytes": size.map(|size| size.bytes),
            "size_limit_bytes": limit.map(|limit| limit.bytes),
            "retention_hours": stream.retention_hours,
            "error": error,
        });
        let absent = if error.is_some() { "unknown" } else { "-" };
        let [codecs, newest, oldest] = [codecs, newest, oldest].map(|cell| cell.unwrap_or_else(|| absent.to_owned()));
        let size = said_size(size, limit) + if limit.is_none() { ", no limit" } else { "" } + &and_tiered(size);
        listing.push(
            vec![
                stream.name.to_string(),
                codecs,
                size,
                newest,
                oldest,
                human::hours(stream.retention_hours),
                state.unwrap_or(absent).to_owned(),
            ],
            object,
        );
    }
    if streams.is_empty() {
        tell("there are no video streams: create one with `thalweg video put NAME`");
    }
    Ok(listing.print(args.output.format())?)
}

/// The times of a stream, the tracks of its newest fragment, and its source.
async fn contents(reader: Reader, clock: VideoClock) -> anyhow::Result<Option<(Stored, String, Source)>> {
    let Some(stored) = Stored::read(&reader, clock).await? else { return Ok(None) };
    let header = Header::of_content(&reader.content(&stored.newest).await?)?;
    Ok(reader.source().await?.map(|source| (stored, said_tracks(&header), source)))
}

async fn list_ranges(cluster: &Connection, name: &StreamName, args: &LsArgs) -> anyhow::Result<()> {
    let clock = args.period.clock;
    let doing = format!("reading `{name}`");
    let reader = reader(cluster, name).await?;
    let Some(stored) = cluster.wait(&doing, Stored::read(&reader, clock)).await? else {
        tell(&said_empty(name));
        return Ok(());
    };
    let selection = args.period.selection(&stored, stored.until.minus_ms(PERIOD_DEFAULT_MS), SystemClock.now())?;
    let (ranges, unlisted) = cluster.wait(&doing, read_ranges(&reader, selection, clock)).await?;
    listing(&ranges).print(args.output.format())?;
    if let Some(next) = unlisted {
        tell(&format!("the list ends after {FRAGMENTS_MAX} fragments: continue with `{}`", clock.resume_option(&next)));
    } else if ranges.is_empty() {
        tell(&stored.said_instead(name));
    } else if args.period.from.is_none() && stored.from < selection.from {
        tell(&format!("this is the last recorded hour; --from lists earlier video, back to {}", instant(stored.from)));
    }
    Ok(())
}

/// The ranges, and the first fragment that exceeds the bound.
async fn read_ranges(
    reader: &Reader,
    selection: Selection,
    clock: VideoClock,
) -> Result<(Vec<Range>, Option<Fragment>), VideoError> {
    let mut cursor = reader.select_playable(selection).await?;
    let mut timeline = Timeline::default();
    let mut ranges = Ranges::default();
    for _ in 0..FRAGMENTS_MAX {
        let Some(fragment) = cursor.next(Duration::ZERO).await? else { return Ok((ranges.all, None)) };
        // The list shows what a clip would have.
        if timeline.place(fragment).is_some() && selection.has(&fragment) {
            ranges.add(fragment, clock);
        }
    }
    Ok((ranges.all, cursor.next(Duration::ZERO).await?))
}

fn listing(ranges: &[Range]) -> Listing {
    let mut listing = Listing::new(&["FROM", "UNTIL", "VIDEO", "GAP AFTER", "SIZE"]);
    for (index, range) in ranges.iter().enumerate() {
        let gap_ms = ranges.get(index + 1).map(|next| next.from.0.saturating_sub(range.until.0));
        let object = json!({
            "from": instant(range.from),
            "until": instant(range.until),
            "duration_ms": range.duration_ms,
            "gap_after_ms": gap_ms,
            "fragments": range.fragments,
            "bytes": range.bytes,
        });
        let gap = gap_ms.map_or_else(|| "-".to_owned(), said_length);
        let length = said_length(range.duration_ms);
        listing.push(vec![instant(range.from), instant(range.until), length, gap, human::bytes(range.bytes)], object);
    }
    listing
}
