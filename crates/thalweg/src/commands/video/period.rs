//! The options that choose a period of a video stream, and the times that the stream has.

use std::time::Duration;

use clap::{Args, ValueEnum};
use thalweg_cli::moment::resolve;
use thalweg_input::duration;
use thalweg_input::time::{self, Moment};
use thalweg_types::{StreamName, UnixMillis};
use thalweg_video::{Fragment, Reader, Selection, TimeSource, VideoError};

use crate::exit::Failure;
use crate::human::instant;

/// A period.
#[derive(Args, Debug)]
pub(super) struct PeriodArgs {
    /// Start of the period: oldest, -10m, 14:05, "yesterday 3pm" or 2026-12-20T14:05+01:00; times without an offset are
    /// UTC
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, requires = "stream", value_parser = time::parse)]
    pub(super) from: Option<Moment>,
    /// Length of the period, such as 2m [default: up to the newest video]
    #[arg(long = "for", value_name = "DURATION", requires = "from", value_parser = duration::parse)]
    length: Option<Duration>,
    /// End of the period, in the same format as --from
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time::parse)]
    #[arg(requires = "from", conflicts_with = "length")]
    until: Option<Moment>,
    /// Which timestamps to use
    #[arg(long, value_enum, default_value_t = VideoClock::Server)]
    pub(super) clock: VideoClock,
}

/// Whose times count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum VideoClock {
    /// When the video arrived
    Server,
    /// When the video was captured, according to its producer; use this for files and for video that arrived late
    Producer,
}

impl VideoClock {
    pub(super) fn start(self, fragment: &Fragment) -> UnixMillis {
        self.end(fragment).minus_ms(fragment.duration_ms())
    }

    pub(super) fn end(self, fragment: &Fragment) -> UnixMillis {
        match self {
            VideoClock::Server => fragment.server_time,
            VideoClock::Producer => UnixMillis(fragment.producer_time.0 + fragment.duration_ms()),
        }
    }

    /// The option for a period that begins with this fragment, and not with the one before it.
    pub(super) fn resume_option(self, fragment: &Fragment) -> String {
        match self {
            VideoClock::Server => format!("--from {}", instant(fragment.server_time)),
            VideoClock::Producer => format!("--clock producer --from {}", instant(self.end(fragment).minus_ms(1))),
        }
    }
}

impl PeriodArgs {
    /// Without `--from`, the period begins at `default`.
    pub(super) fn selection(
        &self,
        stored: &Stored,
        default: UnixMillis,
        now: UnixMillis,
    ) -> Result<Selection, Failure> {
        let from = match self.from {
            None => default,
            Some(Moment::Oldest) => stored.from,
            Some(from) => resolve("from", from, now),
        };
        let until = self.until.map(|until| resolve("until", until.after(from), now));
        let until = until.or(self.length.map(|length| UnixMillis(from.0.saturating_add(length.as_millis() as u64))));
        if until.is_some_and(|until| until <= from) {
            return Err(Failure::usage(format!("the period must end after its beginning, {}", instant(from))));
        }
        let source = if self.clock == VideoClock::Server { TimeSource::Server } else { TimeSource::Producer };
        Ok(Selection { source, from, until: until.map(|until| until.minus_ms(1)), overlapping: true })
    }
}

/// From when until when a stream has video.
pub(super) struct Stored {
    pub(super) from: UnixMillis,
    pub(super) until: UnixMillis,
    pub(super) newest: Fragment,
}

impl Stored {
    /// `None` if it has none.
    pub(super) async fn read(reader: &Reader, clock: VideoClock) -> Result<Option<Stored>, VideoError> {
        let oldest = if clock == VideoClock::Producer { reader.earliest().await? } else { reader.oldest().await? };
        let ends = oldest.zip(reader.newest(1).await?.pop());
        Ok(ends.map(|(oldest, newest)| Stored { from: clock.start(&oldest), until: clock.end(&newest), newest }))
    }

    /// For a period without video.
    pub(super) fn said_instead(&self, name: &StreamName) -> String {
        format!(
            "`{name}` has no video in this period: its recordings range from {} to {}; `thalweg video ls {name}` \
             shows the gaps",
            instant(self.from),
            instant(self.until)
        )
    }
}

pub(super) fn said_empty(name: &StreamName) -> String {
    format!("`{name}` has no video: none was written, or all of it has expired")
}
