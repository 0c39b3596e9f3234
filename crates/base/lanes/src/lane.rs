//! One lane: records that are finished one after the other, with their batches, failures and pauses.
//!
//! Holds: the open tasks cover the first records of the lane, without a gap. After a failure, the records that were
//! out keep their batches, and these go out one at a time, so that the next failure belongs to one batch. That batch
//! is halved until the failure belongs to one record.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::diagnosis::{Diagnosis, Step};
use crate::{Answer, Blame, Cause, GivenUp, Rules, Work};

/// Most probes after one attempt of the first batch.
const PROBES_MAX: u32 = 16;

/// An unfinished record.
#[derive(Debug)]
pub(crate) struct Entry<S, R> {
    pub(crate) number: u64,
    pub(crate) source: S,
    pub(crate) bytes: usize,
    record: R,
    added_at: Duration,
    /// Its age when it was added.
    age: Duration,
    /// Whether it was in a batch that has to go out again, and whether it is the last record of that batch.
    is_repeated: bool,
    ends_batch: bool,
    was_dropped: bool,
    attempts: u32,
    reason: Option<Arc<str>>,
    given_up: Option<Cause>,
}

impl<S, R> Entry<S, R> {
    pub(crate) fn new(number: u64, source: S, (record, bytes): (R, usize), age: Duration, now: Duration) -> Self {
        let (is_repeated, ends_batch, attempts, reason, given_up) = Default::default();
        Entry {
            number,
            source,
            bytes,
            record,
            added_at: now,
            age,
            is_repeated,
            ends_batch,
            was_dropped: false,
            attempts,
            reason,
            given_up,
        }
    }

    /// When the record has this age; not before it was added.
    fn reaches(&self, age: Duration) -> Duration {
        self.added_at.saturating_add(age.saturating_sub(self.age))
    }

    fn expires_at(&self, rules: &Rules) -> Duration {
        rules.age_max.map_or(Duration::MAX, |age| self.reaches(age))
    }
}

/// A pause that grows with each failure in a row.
#[derive(Debug, Default)]
struct Pause {
    failures: u32,
    until: Duration,
}

impl Pause {
    fn begin(&mut self, at_least: Duration, rules: &Rules, now: Duration) {
        self.until = now.saturating_add(rules.pause(self.failures).max(at_least));
        self.failures = self.failures.saturating_add(1);
    }
}

/// The search for a record that the handler takes: see [`Answer::Doubtful`].
#[derive(Debug, Default)]
struct Probes {
    /// The number of the record that is tried next.
    next: u64,
    /// How many follow before the first batch is tried again.
    left: u32,
    is_out: bool,
    not_before: Duration,
}

#[derive(Debug)]
pub(crate) struct Lane<S, R> {
    entries: VecDeque<Entry<S, R>>,
    /// The number of records in each open task, oldest first.
    open: VecDeque<usize>,
    /// Their sum.
    out: usize,
    /// Bytes of the entries that are not out.
    waiting_bytes: usize,
    handler_pause: Pause,
    /// The pause after dead letters could not be written.
    letters_pause: Pause,
    probes: Probes,
    /// Present while a proxy keeps returning errors for the first batch.
    diagnosis: Option<Diagnosis>,
    /// When the newest task was opened.
    started_at: Duration,
    /// The lane's key in the schedule, if it is in there.
    pub(crate) slot: Option<(Duration, u64)>,
}

impl<S: Clone + PartialEq, R: Clone> Lane<S, R> {
    pub(crate) fn new() -> Self {
        let (entries, open, out, waiting_bytes, handler_pause, letters_pause, slot) = Default::default();
        Lane {
            entries,
            open,
            out,
            waiting_bytes,
            handler_pause,
            letters_pause,
            probes: Probes::default(),
            diagnosis: None,
            started_at: Duration::ZERO,
            slot,
        }
    }

    pub(crate) fn push(&mut self, entry: Entry<S, R>) {
        self.waiting_bytes += entry.bytes;
        self.entries.push_back(entry);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn gives_up(&self) -> bool {
        self.entries.front().is_some_and(|first| first.given_up.is_some())
    }

    /// When the next task is due, and the number of its first record; `None` if it has to wait for an answer.
    pub(crate) fn due(&self, rules: &Rules) -> Option<(Duration, u64)> {
        let (first, next) = (self.entries.front()?, self.entries.get(self.out)?);
        if self.next_probe().is_some() {
            return (!self.probes.is_out).then_some((first.added_at.max(self.probes.not_before), first.number));
        }
        let goes_alone = |entry: &Entry<S, R>| entry.is_repeated || entry.given_up.is_some();
        if self.out > 0 && (self.open.len() >= rules.pipeline || goes_alone(first) || goes_alone(next)) {
            return None;
        }
        if next.given_up.is_some() {
            return Some((next.added_at.max(self.letters_pause.until), next.number));
        }
        let is_full = self.entries.len() - self.out >= rules.batch_records || self.waiting_bytes >= rules.batch_bytes;
        let ready_at = if is_full || next.is_repeated { next.added_at } else { next.reaches(rules.window) };
        Some((ready_at.max(self.handler_pause.until).min(next.expires_at(rules)), next.number))
    }

    /// Opens the task that is due. `None` if its records turn out too old, and have to wait for the open tasks.
    pub(crate) fn start(&mut self, rules: &Rules, now: Duration) -> Option<(S, Work<R>)> {
        if let Some(entry) = self.next_probe() {
            let task = (entry.source.clone(), Work::Handle(vec![entry.record.clone()]));
            self.probes = Probes { next: entry.number, is_out: true, ..self.probes };
            return Some(task);
        }
        let batch = self.next_batch(rules);
        let is_over = |entry: &&mut Entry<S, R>| entry.given_up.is_some() || entry.expires_at(rules) <= now;
        let mut given_up = Vec::new();
        for entry in self.entries.range_mut(batch.clone()).take_while(is_over) {
            let cause = *entry.given_up.get_or_insert(Cause::TooOld);
            let (record, reason) = (entry.record.clone(), entry.reason.clone().unwrap_or_default());
            given_up.push(GivenUp { record, cause, reason, attempts: entry.attempts });
        }
        let (count, work) = match given_up.len() {
            0 => (batch.len(), Work::Handle(self.entries.range(batch).map(|entry| entry.record.clone()).collect())),
            _ if self.out > 0 => return None,
            count => (count, Work::GiveUp(given_up)),
        };
        let source = self.entries.get(self.out)?.source.clone();
        self.waiting_bytes -= self.bytes_of(self.out..self.out + count);
        self.open.push_back(count);
        self.out += count;
        self.started_at = now;
        Some((source, work))
    }

    fn next_probe(&self) -> Option<&Entry<S, R>> {
        if self.probes.left == 0 {
            return None;
        }
        self.entries.get(self.entries.partition_point(|entry| entry.number < self.probes.next))
    }

    /// Continues where the last probes ended, after the first record has failed alone.
    fn begin_probes(&mut self, count: u32) {
        let first = self.entries[0].number + 1;
        self.probes.left = count;
        if self.probes.next < first || self.next_probe().is_none() {
            self.probes.next = first;
        }
        self.end_probes_at_last_record();
    }

    /// A record that comes later waits for the next attempt of the first batch, which may succeed.
    fn end_probes_at_last_record(&mut self) {
        if self.next_probe().is_none() {
            self.probes = Probes { next: self.probes.next, ..Probes::default() };
        }
    }

    fn finish_probe(&mut self, answer: &Answer, rules: &Rules, now: Duration) {
        let Probes { next, left, .. } = self.probes;
        self.probes = Probes { next, ..Probes::default() };
        match answer {
            Answer::Done => self.handler_pause = Pause::default(),
            Answer::Later { pause, .. } | Answer::ProxyFailed { pause, .. } | Answer::ProxyTimedOut { pause, .. } => {
                self.handler_pause.begin(*pause, rules, now)
            }
            Answer::Doubtful { probes: true, .. } | Answer::Invalid(_) => {
                self.probes = Probes { next: next + 1, left: left - 1, ..Probes::default() }
            }
            _ => self.probes.next += 1,
        }
        if let Some(diagnosis) = &mut self.diagnosis {
            let is_done = *answer == Answer::Done;
            self.probes.left = diagnosis.after_probe(is_done).into();
            // A probe that has failed may be a bad record too.
            self.probes.next = next + u64::from(!is_done);
        }
        self.end_probes_at_last_record();
    }

    /// The number of records in the oldest open task.
    pub(crate) fn open_batch_records(&self) -> Option<usize> {
        self.open.front().copied()
    }

    /// The bytes of the oldest open task, if it has several records.
    pub(crate) fn open_batch_bytes(&self) -> Option<usize> {
        self.open.front().filter(|count| **count > 1).map(|count| self.bytes_of(0..*count))
    }

    fn next_batch(&self, rules: &Rules) -> Range<usize> {
        let (mut end, mut bytes) = (self.out, 0_usize);
        for entry in self.entries.range(self.out..).take(rules.batch_records.max(1)) {
            bytes = bytes.saturating_add(entry.bytes);
            if end > self.out && (bytes > rules.batch_bytes || entry.source != self.entries[self.out].source) {
                break;
            }
            end += 1;
            if entry.ends_batch {
                break;
            }
        }
        self.out..end
    }

    fn bytes_of(&self, range: Range<usize>) -> usize {
        self.entries.range(range).map(|entry| entry.bytes).sum()
    }

    /// Ends the oldest open task, and returns the records that are finished. Any answer but `Done` ends the others too.
    pub(crate) fn finish(&mut self, answer: Answer, rules: &Rules, now: Duration) -> Vec<Entry<S, R>> {
        if self.probes.is_out {
            self.finish_probe(&answer, rules, now);
        }
        let Some(&count) = self.open.front() else { return Vec::new() };
        let (was_only_task, were_letters) = (self.open.len() == 1, self.gives_up());
        let diagnosis = self.diagnosis.take();
        if answer == Answer::Done {
            let last = self.entries[count - 1].number;
            self.diagnosis = diagnosis.and_then(|diagnosis| diagnosis.after_finished(last, !were_letters));
            *(if were_letters { &mut self.letters_pause } else { &mut self.handler_pause }) = Pause::default();
            self.open.pop_front();
            self.out -= count;
            return self.entries.drain(..count).collect();
        }
        self.repeat_open_tasks();
        if were_letters {
            self.letters_pause.begin(Duration::ZERO, rules, now);
            return Vec::new();
        }
        if let Answer::FailedAt(index, reason) = &answer {
            let done = self.finish_first(*index, count);
            self.note_reason(1, reason);
            self.fail_named(was_only_task && count == 1, rules, now);
            return done;
        }
        self.note_reason(count, answer.reason());
        match answer {
            Answer::ProxyFailed { pause, .. } | Answer::ProxyTimedOut { pause, .. }
                if pause.is_zero() && rules.diagnoses() =>
            {
                self.diagnose(diagnosis, count, rules, now)
            }
            Answer::Later { pause, .. } | Answer::ProxyFailed { pause, .. } | Answer::ProxyTimedOut { pause, .. } => {
                self.handler_pause.begin(pause, rules, now)
            }
            // A connection also breaks when the handler restarts, or closes it as idle.
            Answer::Dropped(_) if !self.entries[0].was_dropped => {
                self.entries.range_mut(..count).for_each(|entry| entry.was_dropped = true);
                self.handler_pause.begin(Duration::ZERO, rules, now);
            }
            // With other batches out, the handler may have failed at one of those.
            _ if !was_only_task => {}
            Answer::Failed(_) | Answer::TimedOut(_) | Answer::Invalid(_) if rules.blame == Blame::Batch => {
                self.fail(count, rules, now)
            }
            _ if count > 1 => self.entries[count / 2 - 1].ends_batch = true,
            answer => self.fail_alone(&answer, rules, now),
        }
        Vec::new()
    }

    /// Handles a proxy's error for the first `count` records.
    fn diagnose(&mut self, earlier: Option<Diagnosis>, count: usize, rules: &Rules, now: Duration) {
        let diagnosis = earlier.unwrap_or_else(|| Diagnosis::new(self.entries[count - 1].number, now));
        match self.diagnosis.insert(diagnosis).after_failure(count, now.saturating_sub(self.started_at), now) {
            Step::Wait => self.handler_pause.begin(Duration::ZERO, rules, now),
            Step::Halve => self.entries[count / 2 - 1].ends_batch = true,
            Step::Probe => {
                self.handler_pause.begin(Duration::ZERO, rules, now);
                self.begin_probes(1);
            }
            Step::ProbeLater => {
                self.handler_pause.begin(rules.pause_max, rules, now);
                self.probes.not_before = self.handler_pause.until.min(self.entries[0].expires_at(rules));
                self.begin_probes(1);
            }
            Step::Blame => self.fail(1, rules, now),
        }
    }

    /// Removes the records before `index` in a batch of `count` records, of which at least one has failed.
    fn finish_first(&mut self, index: usize, count: usize) -> Vec<Entry<S, R>> {
        let index = index.min(count - 1);
        self.waiting_bytes -= self.bytes_of(0..index);
        if index > 0 {
            self.handler_pause = Pause::default();
        }
        self.entries.drain(..index).collect()
    }

    /// Handles the failure of the first record, which the handler has named. A handler whose bulk write fails or whose time
    /// runs out names good records too, so such a failure uses up a retry, but never the last attempt.
    fn fail_named(&mut self, was_alone: bool, rules: &Rules, now: Duration) {
        let first = &mut self.entries[0];
        if rules.blame == Blame::Alone && !was_alone {
            first.ends_batch = true;
            if rules.retries.is_some_and(|retries| first.attempts >= retries) {
                return;
            }
        }
        self.fail(1, rules, now);
    }

    /// Handles the failure of the first record, which was the only one that the handler had.
    fn fail_alone(&mut self, answer: &Answer, rules: &Rules, now: Duration) {
        match answer {
            Answer::Doubtful { probes, .. } => {
                self.handler_pause.begin(Duration::ZERO, rules, now);
                if *probes {
                    self.begin_probes(self.handler_pause.failures.saturating_pow(2).min(PROBES_MAX));
                }
            }
            Answer::Refused(_) => {
                let first = &mut self.entries[0];
                first.attempts = first.attempts.saturating_add(1);
                first.given_up = Some(Cause::Refused);
                self.handler_pause = Pause::default();
            }
            _ => self.fail(1, rules, now),
        }
    }

    fn repeat_open_tasks(&mut self) {
        self.entries.range_mut(..self.out).for_each(|entry| entry.is_repeated = true);
        while let Some(last) = self.out.checked_sub(1) {
            self.entries[last].ends_batch = true;
            self.take_back();
        }
    }

    fn note_reason(&mut self, count: usize, reason: &str) {
        let reason: Arc<str> = reason.into();
        self.entries.range_mut(..count).for_each(|entry| entry.reason = Some(reason.clone()));
    }

    /// Counts a failure against the first records.
    fn fail(&mut self, count: usize, rules: &Rules, now: Duration) {
        for entry in self.entries.range_mut(..count) {
            entry.attempts = entry.attempts.saturating_add(1);
            if rules.retries.is_some_and(|retries| entry.attempts > retries) {
                entry.given_up = Some(Cause::Failed);
            }
        }
        match self.gives_up() {
            true => self.handler_pause = Pause::default(),
            false => self.handler_pause.begin(Duration::ZERO, rules, now),
        }
    }

    /// Closes the newest open task as if it had not begun. Returns where its records are.
    pub(crate) fn take_back(&mut self) -> Range<usize> {
        let end = self.out;
        self.out -= self.open.pop_back().unwrap_or(0);
        self.waiting_bytes += self.bytes_of(self.out..end);
        self.out..end
    }

    /// Removes the records of the newest open task.
    pub(crate) fn abandon(&mut self) -> Vec<Entry<S, R>> {
        let records = self.take_back();
        self.waiting_bytes -= self.bytes_of(records.clone());
        self.entries.drain(records).collect()
    }
}
