//! Reads the input of `video put` ahead, so that an encoder does not stall while the cluster elects a leader.
//!
//! Holds: the buffer is bounded. When it is full, the encoder waits, and nothing is dropped here.

use std::io::IsTerminal;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use thalweg_memory::{Reservation, Share};
use thalweg_types::{Clock, SystemClock, UnixMillis};
use thalweg_video::may_be_live;
use thalweg_video::media::{Cutting, Fragmenter, Step, TICKS_PER_SECOND};
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

use crate::exit::Failure;

/// About two minutes of a camera with 4 Mbit/s.
const PIPE_BUFFER_BYTES: usize = 64 << 20;
const FILE_BUFFER_BYTES: usize = 1 << 20;
const CHUNK_BYTES: usize = 64 * 1024;
/// Most bytes up to the end of the first frame.
const BEGINNING_BYTES_MAX: usize = 64 << 20;
/// How long a pipe is observed to tell a camera from a file.
const OBSERVE_FOR: Duration = Duration::from_secs(3);
const EXAMPLE: &str = "`ffmpeg -i SOURCE -c:v copy -c:a aac -f matroska - | thalweg video put NAME`";

/// Bytes, and when they were read.
pub(super) type Piece = (Vec<u8>, UnixMillis);

/// Bytes that wait, with their part of the buffer.
type Chunk = std::io::Result<(Piece, Reservation)>;

/// A pipe or a file that a task reads.
pub(super) struct Input {
    chunks: mpsc::UnboundedReceiver<Chunk>,
    /// After an abort, the input ends behind the bytes in the buffer.
    pub(super) task: AbortHandle,
    /// Whether another program writes it.
    pub(super) is_pipe: bool,
}

impl Input {
    /// Without a path, or with `-`, reads standard input.
    pub(super) async fn open(path: Option<&Path>) -> anyhow::Result<Input> {
        let file = match path.filter(|path| *path != Path::new("-")) {
            // The address of a camera often has a password, so the message does not repeat it.
            Some(path) if path.to_string_lossy().contains("://") => {
                return Err(Failure::usage(format!("this command cannot read from a URL: use {EXAMPLE}")).into());
            }
            Some(path) => File::open(path).await.with_context(|| format!("cannot open `{}`", path.display()))?,
            None => File::from_std(std::io::stdin().as_fd().try_clone_to_owned()?.into()),
        };
        if file.as_fd().is_terminal() {
            return Err(Failure::usage(format!("the input is a terminal: specify a file, or use {EXAMPLE}")).into());
        }
        let is_pipe = !file.metadata().await?.is_file();
        let buffer = Share::new(if is_pipe { PIPE_BUFFER_BYTES } else { FILE_BUFFER_BYTES });
        let (sender, chunks) = mpsc::unbounded_channel();
        Ok(Input { chunks, task: tokio::spawn(read_ahead(file, buffer, sender)).abort_handle(), is_pipe })
    }

    /// `None` at its end. Cancel safe.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Piece>> {
        Ok(self.chunks.recv().await.transpose().context("cannot read the input")?.map(|(bytes, _)| bytes))
    }

    /// Reads on for a moment after the `beginning`, and returns whether the video arrives no faster than a camera's.
    pub(super) async fn seems_live(&mut self, beginning: &mut Vec<Piece>) -> anyhow::Result<bool> {
        let deadline = Instant::now() + OBSERVE_FOR;
        let mut fragmenter = Fragmenter::new(Cutting::AtKeyFrames);
        beginning.iter().for_each(|(bytes, _)| fragmenter.push(bytes));
        let mut played_ms = 0;
        let mut read_bytes = 0;
        loop {
            while let Ok(Some(step)) = fragmenter.next_step() {
                if let Step::Whole(fragment) = step {
                    played_ms += u64::from(fragment.facts.duration_ticks / (TICKS_PER_SECOND / 1_000));
                }
            }
            if !self.is_pipe
                || read_bytes > BEGINNING_BYTES_MAX
                || !may_be_live(played_ms, OBSERVE_FOR.as_millis() as u64)
            {
                return Ok(false);
            }
            let Ok(next) = timeout_at(deadline, self.next()).await else { return Ok(true) };
            let Some((bytes, arrived)) = next? else { return Ok(false) };
            fragmenter.push(&bytes);
            read_bytes += bytes.len();
            beginning.push((bytes, arrived));
        }
    }

    /// Reads until it has a frame of Matroska, and returns all that it has read.
    pub(super) async fn beginning(&mut self) -> anyhow::Result<Vec<Piece>> {
        let mut fragmenter = Fragmenter::new(Cutting::AtKeyFrames);
        let mut beginning = Vec::new();
        let mut read_bytes = 0;
        while read_bytes < BEGINNING_BYTES_MAX
            && let Some((bytes, arrived)) = self.next().await?
        {
            fragmenter.push(&bytes);
            read_bytes += bytes.len();
            beginning.push((bytes, arrived));
            if fragmenter.next_step().map_err(|error| Failure::usage(error.to_string()))?.is_some() {
                return Ok(beginning);
            }
        }
        let problem = match read_bytes {
            0 => "the input is empty".to_owned(),
            bytes => format!("the input has no frame in its first {bytes} bytes"),
        };
        Err(Failure::usage(format!("{problem}: check whether the program that writes it has failed, or use {EXAMPLE}"))
            .into())
    }
}

async fn read_ahead(mut file: File, buffer: Share, chunks: mpsc::UnboundedSender<Chunk>) {
    let mut bytes = vec![0; CHUNK_BYTES];
    loop {
        let chunk = match file.read(&mut bytes).await {
            Ok(0) => return,
            Ok(count) => {
                Ok(((bytes[..count].to_vec(), SystemClock.now()), buffer.reserve(count + size_of::<Chunk>()).await))
            }
            Err(error) => Err(error),
        };
        let has_failed = chunk.is_err();
        if chunks.send(chunk).is_err() || has_failed {
            return;
        }
    }
}
