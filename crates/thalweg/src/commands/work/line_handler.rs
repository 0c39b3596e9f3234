//! A program that gets one record of a queue at a time, and answers each with a line.
//!
//! A handler reads its next record microseconds after its last line, so a look at the pipes comes too late to tell which
//! was first. An epoll instance tells it, because it reports files in the order in which they became ready. The input has
//! room for one page, and so becomes ready when the handler has read that.
//!
//! Holds: a line that was written before the handler read a record is no answer to that record. With `--ack`, the
//! first output may be a log message, so the order proves nothing, and only a record that is still unread is protected.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use thalweg_client::internal::exclude_startup;
use tokio::io::AsyncWriteExt;
use tokio::process::{ChildStdin, Command};

use super::answers::Answers;
use super::guarded::Guarded;
use super::input::{PIPE_BYTES, watched};
use super::{END_TIMEOUT, cannot_start};
use crate::exit::Failure;

const INPUT: Token = Token(0);
const OUTPUT: Token = Token(1);
/// How long a handler may take to read its first record, if the time limit is shorter.
const STARTUP_LIMIT: Duration = Duration::from_secs(60);
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What a handler has done with a record.
pub(super) enum Reply {
    Answer,
    /// It wrote a line before it read the record.
    Surplus,
    /// It has ended without an answer.
    Ended {
        status: ExitStatus,
        has_read: bool,
    },
    /// It has closed its output, and goes on running.
    Closed,
    /// It has not read its first record within this time.
    NotStarted(Duration),
}

/// One run of the program.
pub(super) struct LineHandler {
    process: Guarded,
    /// `None` when it is closed.
    input: Option<ChildStdin>,
    answers: Answers,
    /// How many records it has answered.
    pub(super) answered: u64,
}

impl LineHandler {
    pub(super) fn start(words: &[String], ack: Option<&str>) -> Result<LineHandler, Failure> {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Guarded::spawn(&mut command).map_err(|error| cannot_start(words, error))?;
        let input = process.child.stdin.take().expect("it is piped");
        let answers = Answers::of(&mut process.child, ack);
        rustix::pipe::fcntl_setpipe_size(&input, PIPE_BYTES).map_err(|error| cannot_start(words, error))?;
        Ok(LineHandler { process, input: Some(input), answers, answered: 0 })
    }

    pub(super) async fn ask(&mut self, line: &[u8]) -> io::Result<Reply> {
        let LineHandler { process, input: Some(input), answers, answered } = self else {
            return Ok(Reply::Ended { status: self.process.child.wait().await?, has_read: false });
        };
        let (head, rest) = line.split_at(line.len().min(PIPE_BYTES));
        if answers.take_written().await? {
            return Ok(Reply::Surplus);
        }
        let order = if answers.allows_logs() {
            None
        } else {
            answers.forget_text();
            Some(observe(input, answers)?)
        };
        let is_given = input.write_all(head).await.is_ok();
        let unread = (*answered == 0).then(|| input.as_fd().try_clone_to_owned()).transpose()?;
        let exchange = async {
            if let Some(order) = order
                && is_output_first(order).await?
                && answers.take_written().await?
            {
                return Ok(None);
            }
            // A handler may write while it reads, and may end without reading all.
            tokio::join!(input.write_all(rest), answers.next(&mut process.child)).1.map(Some)
        };
        let exchanged = tokio::select! {
            biased;
            exchanged = exchange => exchanged?,
            Err(waited) = await_startup(unread, head.len()) => return Ok(Reply::NotStarted(waited)),
        };
        let Some(is_answered) = exchanged else { return Ok(Reply::Surplus) };
        let has_read = is_given && (!rest.is_empty() || rustix::io::ioctl_fionread(input)? < head.len() as u64);
        if is_answered {
            return Ok(if answers.allows_logs() && !has_read { Reply::Surplus } else { Reply::Answer });
        }
        Ok(match self.end().await {
            Some(status) if has_read && self.answers.ends_with_answer(status) => Reply::Answer,
            Some(status) => Reply::Ended { status, has_read },
            None => Reply::Closed,
        })
    }

    /// Ends its input, and waits until it has ended.
    pub(super) async fn end(&mut self) -> Option<ExitStatus> {
        self.input = None;
        tokio::time::timeout(END_TIMEOUT, self.answers.until_exit(&mut self.process.child)).await.ok()?.ok()
    }
}

/// Delays the job's time limit until a new handler has read some of the `bytes` in its `input`.
async fn await_startup(input: Option<OwnedFd>, bytes: usize) -> Result<(), Duration> {
    let Some(input) = input else { return Ok(()) };
    let first_read = async {
        while rustix::io::ioctl_fionread(&input).is_ok_and(|unread| unread == bytes as u64) {
            tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
        }
    };
    exclude_startup(STARTUP_LIMIT, first_read).await
}

/// Notes from now on when the handler empties its input, and when it writes.
fn observe(input: &ChildStdin, answers: &Answers) -> io::Result<Poll> {
    let mut poll = Poll::new()?;
    poll.registry().register(&mut SourceFd(&input.as_raw_fd()), INPUT, Interest::WRITABLE)?;
    // The empty pipe is ready.
    poll.poll(&mut Events::with_capacity(1), Some(Duration::ZERO))?;
    poll.registry().register(&mut SourceFd(&answers.pipe()), OUTPUT, Interest::READABLE)?;
    Ok(poll)
}

async fn is_output_first(observed: Poll) -> io::Result<bool> {
    let mut events = Events::with_capacity(1);
    let mut observed = watched(observed, tokio::io::Interest::READABLE)?;
    loop {
        let mut ready = observed.readable_mut().await?;
        ready.get_inner_mut().poll(&mut events, Some(Duration::ZERO))?;
        match events.iter().next() {
            Some(first) => return Ok(first.token() == OUTPUT),
            None => ready.clear_ready(),
        }
    }
}
