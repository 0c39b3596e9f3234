//! The records that the command has taken from its worker and that are not done.
//!
//! All are in one lane, because the handler answers in the order of its input.
//!
//! Holds: each unanswered record is one open task of the lane.

use std::collections::VecDeque;
use std::time::Duration;

use thalweg_client::dead_letters::is_permanent;
use thalweg_client::{
    CallError, DeadLetter, DeadLetters, GroupBatch, LeaseId, RecordPlace, SequenceNumber, StreamName, UserRecord,
    Worker,
};
use thalweg_lanes::{Answer, GivenUp, Incoming, Lanes, Rules, Task, Work};
use thalweg_types::{Clock, SystemClock};
use tokio::time::Instant;

use super::surplus_line;
use crate::commands::tail;
use crate::exit::Failure;
use crate::output::tell;

/// Where dead letters go, and where they come from.
pub(super) struct Letters {
    pub(super) to: DeadLetters,
    pub(super) stream: StreamName,
    pub(super) group: String,
}

pub(super) struct Backlog {
    lanes: Lanes<(), LeaseId, RecordPlace, UserRecord>,
    /// The records that the handler has, in the order in which it got them.
    unanswered: VecDeque<SequenceNumber>,
    letters: Option<Letters>,
    began: Instant,
}

impl Backlog {
    pub(super) fn new(rules: Rules, letters: Option<Letters>) -> Backlog {
        Backlog { lanes: Lanes::new(rules), unanswered: VecDeque::new(), letters, began: Instant::now() }
    }

    pub(super) fn add(&mut self, batch: GroupBatch) {
        let (source, now, time) = (batch.lease, self.began.elapsed(), SystemClock.now());
        for record in batch.into_user_records() {
            let (position, bytes) = (RecordPlace::from(&record), record.data.len() + record.attributes.counted_bytes());
            let age = Duration::from_millis(time.0.saturating_sub(record.arrived.0));
            self.lanes.add(Incoming { lane: (), source, position, bytes, age, record }, now);
        }
    }

    pub(super) fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    pub(super) fn oldest_unanswered(&self) -> Option<SequenceNumber> {
        self.unanswered.front().copied()
    }

    /// Whether records wait that the handler does not have.
    pub(super) fn holds_back(&self) -> bool {
        self.lanes.records() > self.unanswered.len()
    }

    /// Resolves when [`Backlog::due_lines`] has something to do.
    pub(super) async fn due(&self) {
        match self.lanes.due_at() {
            Some(at) => tokio::time::sleep(at.saturating_sub(self.began.elapsed())).await,
            None => std::future::pending().await,
        }
    }

    /// The lines that the handler gets now. If a record is given up, writes its dead letter instead.
    pub(super) async fn due_lines(&mut self, worker: &Worker) -> anyhow::Result<String> {
        let mut lines = String::new();
        while let Some(Task { source, work, .. }) = self.lanes.start(self.began.elapsed()) {
            match work {
                _ if !worker.holds(source) => self.lanes.abandon(&()),
                Work::Handle(records) => {
                    self.unanswered.extend(records.iter().map(|record| record.sequence_number));
                    lines.extend(records.iter().map(|record| format!("{}\n", tail::object(record))));
                }
                Work::GiveUp(records) => {
                    let answer = self.write(records).await?;
                    self.finish(answer, worker);
                    break;
                }
            }
        }
        Ok(lines)
    }

    async fn write(&self, records: Vec<GivenUp<UserRecord>>) -> anyhow::Result<Answer> {
        let Some(Letters { to, stream, group }) = &self.letters else {
            anyhow::bail!("no dead-letter stream is configured")
        };
        let letters: Vec<_> = records.into_iter().map(|record| DeadLetter::new(stream, group, record)).collect();
        let said = |letter: &DeadLetter| {
            let (number, cause) = (letter.record.sequence_number, letter.cause_name());
            format!("record {number} was dead-lettered to `{}` ({cause})", to.stream())
        };
        let said: Vec<String> = letters.iter().map(said).collect();
        match to.write(letters).await {
            Ok(()) => {
                said.iter().for_each(|line| tell(line));
                Ok(Answer::Done)
            }
            Err(error) if is_permanent(&error) => Err(CallError::Refused(error).into()),
            Err(error) => {
                tell(&format!("{error}; trying again"));
                Ok(Answer::Later { reason: String::new(), pause: Duration::ZERO })
            }
        }
    }

    /// Takes an answer for the oldest record.
    pub(super) fn acknowledge(&mut self, worker: &Worker) -> Result<(), Failure> {
        if self.unanswered.pop_front().is_none() {
            return Err(surplus_line());
        }
        self.finish(Answer::Done, worker);
        Ok(())
    }

    fn finish(&mut self, answer: Answer, worker: &Worker) {
        if let Some((lease, place)) = self.lanes.finish(&(), answer, self.began.elapsed()).position {
            worker.done_up_to(lease, place);
        }
    }

    /// Notes that the handler has not seen the newest records that it was given.
    pub(super) fn take_back(&mut self, records: usize) {
        for _ in 0..records.min(self.unanswered.len()) {
            self.unanswered.pop_back();
            self.lanes.take_back(&());
        }
    }

    /// Notes that the handler has ended without an answer. Returns whether the work can go on with a new one.
    pub(super) fn fail(&mut self, reason: String) -> bool {
        let finished = self.lanes.finish(&(), Answer::Failed(reason), self.began.elapsed());
        let goes_on = !finished.gives_up || self.letters.is_some();
        if goes_on {
            self.unanswered.clear();
        }
        goes_on
    }
}
