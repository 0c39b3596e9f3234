//! A program that gets one record of a queue at a time, and answers each with a line.
//!
//! A handler reads its next record microseconds after its last line, so a look at the pipes comes too late to tell which
//! was first. An epoll instance tells it, because it reports files in the order in which they became ready. The input has
//! room for one page, and so becomes ready when the handler has read that.
//!
//! Holds: a line that was written before the handler read a record is no answer to that record.

use std::io;
use std::os::fd::AsRawFd;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::input::{PIPE_BYTES, watched};
use super::{END_TIMEOUT, cannot_start};
use crate::exit::Failure;

const INPUT: Token = Token(0);
const OUTPUT: Token = Token(1);

/// What a handler has done with a record.
pub(super) enum Reply {
    Answer,
    /// It wrote a line before it read the record.
    Surplus,
    /// Its output has ended.
    None,
}

/// One run of the program.
pub(super) struct LineHandler {
    process: Child,
    input: ChildStdin,
    answers: BufReader<ChildStdout>,
    pub(super) has_answered: bool,
}

impl LineHandler {
    pub(super) fn start(words: &[String]) -> Result<LineHandler, Failure> {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().map_err(|error| cannot_start(words, error))?;
        let input = process.stdin.take().expect("it is piped");
        let answers = BufReader::new(process.stdout.take().expect("it is piped"));
        rustix::pipe::fcntl_setpipe_size(&input, PIPE_BYTES).map_err(|error| cannot_start(words, error))?;
        Ok(LineHandler { process, input, answers, has_answered: false })
    }

    pub(super) async fn ask(&mut self, line: &[u8]) -> io::Result<Reply> {
        let (head, rest) = line.split_at(line.len().min(PIPE_BYTES));
        if self.has_line().await? || (self.writes_before_it_reads(head).await? && self.has_line().await?) {
            return Ok(Reply::Surplus);
        }
        let mut answer = Vec::new();
        // A handler may write while it reads, and may end without reading all.
        let (_, read) = tokio::join!(self.input.write_all(rest), self.answers.read_until(b'\n', &mut answer));
        Ok(if read? > 0 { Reply::Answer } else { Reply::None })
    }

    /// Whether the end of a line is in the output now.
    async fn has_line(&mut self) -> io::Result<bool> {
        while !self.answers.buffer().contains(&b'\n') {
            self.answers.consume(self.answers.buffer().len());
            if rustix::io::ioctl_fionread(self.answers.get_ref())? == 0 {
                return Ok(false);
            }
            self.answers.fill_buf().await?;
        }
        Ok(true)
    }

    async fn writes_before_it_reads(&mut self, page: &[u8]) -> io::Result<bool> {
        let mut poll = Poll::new()?;
        let mut events = Events::with_capacity(1);
        poll.registry().register(&mut SourceFd(&self.input.as_raw_fd()), INPUT, Interest::WRITABLE)?;
        // The empty pipe is ready.
        poll.poll(&mut events, Some(Duration::ZERO))?;
        poll.registry().register(&mut SourceFd(&self.answers.get_ref().as_raw_fd()), OUTPUT, Interest::READABLE)?;
        // If the handler has closed its input, the output is first.
        let _ = self.input.write_all(page).await;
        let mut poll = watched(poll, tokio::io::Interest::READABLE)?;
        loop {
            let mut ready = poll.readable_mut().await?;
            ready.get_inner_mut().poll(&mut events, Some(Duration::ZERO))?;
            match events.iter().next() {
                Some(first) => return Ok(first.token() == OUTPUT),
                None => ready.clear_ready(),
            }
        }
    }

    /// Ends its input, and waits until it has ended.
    pub(super) async fn end(self) -> Option<ExitStatus> {
        let LineHandler { mut process, input, .. } = self;
        drop(input);
        tokio::time::timeout(END_TIMEOUT, process.wait()).await.ok()?.ok()
    }
}
