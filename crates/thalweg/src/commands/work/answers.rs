//! The standard output of a handler that answers with lines. [`OutputLines`] decides which lines are answers.
//!
//! Holds: text without a line break is an answer only if the handler then ends with success.

use std::io::{self, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::process::ExitStatus;
use std::sync::Once;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout};

use super::output_lines::{Output, OutputLines};
use crate::output::tell;

pub(super) struct Answers {
    output: BufReader<ChildStdout>,
    lines: OutputLines,
}

impl Drop for Answers {
    fn drop(&mut self) {
        if self.allows_logs() {
            pass_on(self.lines.end_line());
        }
    }
}

impl Answers {
    /// `ack` is the value of `--ack`.
    pub(super) fn of(process: &mut Child, ack: Option<&str>) -> Answers {
        Answers { output: BufReader::new(process.stdout.take().expect("it is piped")), lines: OutputLines::new(ack) }
    }

    pub(super) fn allows_logs(&self) -> bool {
        self.lines.allows_logs()
    }

    pub(super) fn pipe(&self) -> RawFd {
        self.output.get_ref().as_raw_fd()
    }

    /// Reads an answer. Returns false if none can come any more. The call may be dropped, and nothing is lost.
    pub(super) async fn next(&mut self, process: &mut Child) -> io::Result<bool> {
        // A child of a handler that has crashed may keep the output open.
        let has_crashed = async { process.wait().await.is_ok_and(|status| !status.success()) };
        tokio::select! {
            biased;
            read = self.read_answer() => read,
            true = has_crashed => self.take_written().await,
        }
    }

    /// Reads an answer if it is written already.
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
    pub(super) fn ends_with_answer(&mut self, status: ExitStatus) -> bool {
        status.success() && pass_on(self.lines.end_line())
    }

    /// The text so far is no part of an answer.
    pub(super) fn forget_text(&mut self) {
        self.lines.end_line();
    }

    /// Waits for a handler that has no record left to exit, and passes on its last log messages.
    pub(super) async fn until_exit(&mut self, process: &mut Child) -> io::Result<ExitStatus> {
        if !self.allows_logs() {
            return process.wait().await;
        }
        let status = loop {
            tokio::select! {
                status = process.wait() => break status?,
                Ok(true) = self.read_answer() => {}
            }
        };
        while self.take_written().await? {}
        Ok(status)
    }

    async fn read_answer(&mut self) -> io::Result<bool> {
        while !self.take_buffered() {
            if self.output.fill_buf().await?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn take_buffered(&mut self) -> bool {
        while let Some(piece) = self.output.buffer().split_inclusive(|byte| *byte == b'\n').next() {
            let taken = piece.len();
            let output = self.lines.push(piece);
            self.output.consume(taken);
            if pass_on(output) {
                return true;
            }
        }
        false
    }
}

/// Prints what the user should see of this output. Returns whether it is an answer.
fn pass_on(output: Output) -> bool {
    static WARNING: Once = Once::new();
    match &output {
        Output::Nothing | Output::Ack => {}
        Output::DoubtfulAck => WARNING.call_once(|| {
            tell(
                "warning: the handler wrote text to standard output, where every line acknowledges a record, even \
                 a log message. Use --ack LINE, so that only that line counts as an acknowledgement",
            );
        }),
        // A closed output must not stop the work.
        Output::Log(log) => drop(io::stdout().write_all(log)),
    }
    matches!(output, Output::Ack | Output::DoubtfulAck)
}
