//! The standard output of a handler that answers with lines. Their text does not matter, and is not kept.
//!
//! Holds: text without a line break is an answer only if the handler then ends with success.

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::process::ExitStatus;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout};

pub(super) struct Answers {
    output: BufReader<ChildStdout>,
    is_within_line: bool,
}

impl Answers {
    pub(super) fn of(process: &mut Child) -> Answers {
        Answers { output: BufReader::new(process.stdout.take().expect("it is piped")), is_within_line: false }
    }

    pub(super) fn pipe(&self) -> RawFd {
        self.output.get_ref().as_raw_fd()
    }

    /// Reads a line. Returns false if none can come any more. The call may be dropped, and nothing is lost.
    pub(super) async fn next(&mut self, process: &mut Child) -> io::Result<bool> {
        // A child of a handler that has crashed may keep the output open.
        let has_crashed = async { process.wait().await.is_ok_and(|status| !status.success()) };
        tokio::select! {
            biased;
            read = self.read_line() => read,
            true = has_crashed => self.take_written().await,
        }
    }

    /// Reads a line if it is written already.
    pub(super) async fn take_written(&mut self) -> io::Result<bool> {
        while !self.take_buffered() {
            if rustix::io::ioctl_fionread(self.output.get_ref())? == 0 {
                return Ok(false);
            }
            self.output.fill_buf().await?;
        }
        Ok(true)
    }

    /// Whether the last text of a handler that has ended answers a record.
    pub(super) fn ends_with_answer(&self, status: ExitStatus) -> bool {
        self.is_within_line && status.success()
    }

    /// The text so far is no part of an answer.
    pub(super) fn forget_text(&mut self) {
        self.is_within_line = false;
    }

    async fn read_line(&mut self) -> io::Result<bool> {
        while !self.take_buffered() {
            if self.output.fill_buf().await?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn take_buffered(&mut self) -> bool {
        let buffer = self.output.buffer();
        let end = buffer.iter().position(|byte| *byte == b'\n');
        self.is_within_line = end.is_none() && (self.is_within_line || !buffer.is_empty());
        let taken = end.map_or(buffer.len(), |end| end + 1);
        self.output.consume(taken);
        end.is_some()
    }
}
