//! Reads the input of `video put` ahead, so that an encoder does not stall while the cluster elects a leader.
//!
//! Holds: the buffer is bounded. When it is full, the encoder waits, and nothing is dropped here.

use std::io::IsTerminal;
use std::os::fd::AsFd;
use std::path::Path;

use anyhow::Context;
use thalweg_memory::{Reservation, Share};
use thalweg_video::media::{Cutting, Fragmenter};
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::exit::Failure;

/// About two minutes of a camera with 4 Mbit/s.
const PIPE_BUFFER_BYTES: usize = 64 << 20;
const FILE_BUFFER_BYTES: usize = 1 << 20;
const CHUNK_BYTES: usize = 64 * 1024;
/// Most bytes up to the end of the first frame.
const BEGINNING_BYTES_MAX: usize = 64 << 20;
const EXAMPLE: &str = "`ffmpeg -i SOURCE -c:v copy -c:a aac -f matroska - | thalweg video put NAME`";

/// Bytes that wait, with their part of the buffer.
type Chunk = std::io::Result<(Vec<u8>, Reservation)>;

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
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Vec<u8>>> {
        Ok(self.chunks.recv().await.transpose().context("cannot read the input")?.map(|(bytes, _)| bytes))
    }

    /// Reads until it has a frame of Matroska, and returns all that it has read.
    pub(super) async fn beginning(&mut self) -> anyhow::Result<Vec<u8>> {
        let mut fragmenter = Fragmenter::new(Cutting::AtKeyFrames);
        let mut beginning = Vec::new();
        while beginning.len() < BEGINNING_BYTES_MAX
            && let Some(bytes) = self.next().await?
        {
            fragmenter.push(&bytes);
            beginning.extend(bytes);
            if fragmenter.next_step().map_err(|error| Failure::usage(error.to_string()))?.is_some() {
                return Ok(beginning);
            }
        }
        let problem = match beginning.len() {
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
            Ok(count) => Ok((bytes[..count].to_vec(), buffer.reserve(count + size_of::<Chunk>()).await)),
            Err(error) => Err(error),
        };
        let has_failed = chunk.is_err();
        if chunks.send(chunk).is_err() || has_failed {
            return;
        }
    }
}
