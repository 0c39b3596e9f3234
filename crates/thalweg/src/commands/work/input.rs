//! The standard input of a handler: a pipe with room for one page, which is written when the handler has read everything.
//!
//! ```text
//!   write ──► newest lines ──► pipe ──► handler
//!     ▲                          │
//!     └──────── is_read ◄────────┘  empty: the handler may want more
//! ```
//! Holds: lines that the handler has not begun to read can be taken back.

use std::io::{PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsRawFd;

use rustix::fs::{Mode, OFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The smallest pipe. While it has content, it takes no more, so it can be written only when it is empty.
pub(super) const PIPE_BYTES: usize = 4096;

/// Lets the runtime wait for a file.
#[expect(deprecated, reason = "its successor is unsafe, for types that may change their file; ours do not")]
pub(super) fn watched<F: AsRawFd>(file: F, interest: Interest) -> std::io::Result<AsyncFd<F>> {
    AsyncFd::with_interest(file, interest)
}

/// Writes to the handler.
pub(super) struct Input {
    pipe: AsyncFd<PipeWriter>,
    /// The newest lines.
    newest: Vec<u8>,
    /// Where each of them begins.
    starts: Vec<usize>,
    /// How many of their bytes are written.
    written: usize,
}

impl Input {
    /// The pipe's other end is for the handler.
    pub(super) fn new() -> std::io::Result<(Input, PipeReader)> {
        let (reader, writer) = std::io::pipe()?;
        // Where the system refuses it, the handler gets some lines ahead.
        let _ = rustix::pipe::fcntl_setpipe_size(&writer, PIPE_BYTES);
        rustix::io::ioctl_fionbio(&writer, true)?;
        let pipe = watched(writer, Interest::WRITABLE)?;
        Ok((Input { pipe, newest: Vec::new(), starts: Vec::new(), written: 0 }, reader))
    }

    /// Gives the handler lines. To be called when [`Self::is_read`] has returned.
    pub(super) fn write(&mut self, lines: Vec<u8>) {
        self.starts = (0..lines.len()).filter(|at| *at == 0 || lines[at - 1] == b'\n').collect();
        (self.newest, self.written) = (lines, 0);
    }

    /// Returns when the handler has read all lines. The call may be dropped, and nothing is lost.
    pub(super) async fn is_read(&mut self) {
        loop {
            let Ok(mut room) = self.pipe.writable().await else { return std::future::pending().await };
            let rest = &self.newest[self.written..];
            if rest.is_empty() {
                return;
            }
            match room.get_inner().write(rest) {
                Ok(written) => self.written += written,
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                // The handler has closed its input. The end of its output shows when it has ended.
                Err(_) => return std::future::pending().await,
            }
            room.clear_ready();
        }
    }

    /// Takes the lines back that the handler has not begun to read, and returns their number. The handler gets the rest
    /// of the one that it has begun.
    pub(super) fn take_back(&mut self) -> usize {
        let mut unread = self.unread();
        unread.extend_from_slice(&self.newest[self.written..]);
        let read = &self.newest[..self.newest.len().saturating_sub(unread.len())];
        let is_within_line = read.last().is_some_and(|byte| *byte != b'\n');
        let begun =
            if is_within_line { unread.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1) } else { 0 };
        let taken = unread.split_off(begun);
        self.write(unread);
        self.starts.clear();
        taken.iter().filter(|byte| **byte == b'\n').count()
    }

    /// Whether the handler has not begun to read any of so many last lines.
    pub(super) fn has_unread(&self, lines: usize) -> bool {
        let Some(start) = self.starts.len().checked_sub(lines).and_then(|first| self.starts.get(first)) else {
            return false;
        };
        let in_pipe = rustix::io::ioctl_fionread(self.pipe.get_ref()).unwrap_or(0) as usize;
        self.written <= start + in_pipe
    }

    /// Empties the pipe.
    fn unread(&self) -> Vec<u8> {
        // Opened anew, because the handler shares the flags of its own end, and must be able to wait there.
        let path = format!("/proc/self/fd/{}", self.pipe.get_ref().as_raw_fd());
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut unread = Vec::new();
        if let Ok(end) = rustix::fs::open(path, flags, Mode::empty()) {
            // Ends with an error, because the pipe is empty and not closed.
            let _ = std::fs::File::from(end).read_to_end(&mut unread);
        }
        unread
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn is_read_soon(input: &mut Input) -> bool {
        tokio::time::timeout(Duration::from_millis(100), input.is_read()).await.is_ok()
    }

    fn read(handler: &mut PipeReader, bytes: usize) -> Vec<u8> {
        let mut read = vec![0; bytes];
        handler.read_exact(&mut read).unwrap();
        read
    }

    #[tokio::test]
    async fn a_line_counts_as_read_when_the_handler_has_read_all_of_it() {
        let (mut input, mut handler) = Input::new().unwrap();
        assert!(is_read_soon(&mut input).await, "there is none yet");
        for _ in 0..3 {
            input.write(b"one\n".to_vec());
            assert!(!is_read_soon(&mut input).await);
            read(&mut handler, 3);
            assert!(!is_read_soon(&mut input).await);
            read(&mut handler, 1);
            assert!(is_read_soon(&mut input).await);
        }
    }

    #[tokio::test]
    async fn a_line_that_is_larger_than_the_pipe_arrives_whole() {
        let (mut input, mut handler) = Input::new().unwrap();
        let line: Vec<u8> = (0..100_000u32).map(|at| at as u8).collect();
        input.write(line.clone());
        let reading = tokio::task::spawn_blocking(move || read(&mut handler, 100_000));
        input.is_read().await;
        assert_eq!(reading.await.unwrap(), line);
    }

    #[tokio::test]
    async fn lines_that_the_handler_has_not_begun_are_taken_back() {
        for (bytes, begun, taken) in
            [(10, 0, 3), (10, 1, 2), (10, 10, 2), (10, 11, 1), (9_000, 0, 3), (9_000, 5_000, 2)]
        {
            let (mut input, mut handler) = Input::new().unwrap();
            let line = format!("{}\n", "x".repeat(bytes - 1));
            input.write(line.repeat(3).into_bytes());
            let mut got = 0;
            while !is_read_soon(&mut input).await && got < begun {
                got += read(&mut handler, (begun - got).min(PIPE_BYTES)).len();
            }
            assert_eq!(input.take_back(), taken, "{begun} bytes of lines of {bytes}");
            let rest = (3 - taken) * bytes - begun;
            let reading = tokio::task::spawn_blocking(move || read(&mut handler, rest));
            input.is_read().await;
            assert!(reading.await.unwrap().ends_with(if rest > 0 { b"\n" } else { b"" }));
        }
    }
}
