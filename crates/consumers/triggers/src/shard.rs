//! The work of a trigger on one shard: reading, calling and saving, side by side.
//!
//! Holds: a position is saved only after the lanes have reported it. It moves past a packed record when all records in that
//! one are finished.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_client::{DeadLetter, UserRecord};
use thalweg_consumer_groups::{HeldShard, Progress};
use thalweg_lanes::{Answer, GivenUp, Task, Work};
use thalweg_memory::Loan;
use thalweg_types::{HashRange, ReaderCounts, ReaderError, SequenceNumber, ShardId, Tally};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::Instant;

use crate::feed::Feed;
use crate::outage::is_ambiguous;
use crate::unfinished::{CALL_BYTES_PER_BYTE, Held, Unfinished};
use crate::work::{Setup, Subject};

/// The shortest time between two saves. If the node dies, the records of this time are called again.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);

/// One claim of a shard.
pub(crate) struct ShardWork {
    pub(crate) setup: Arc<Setup>,
    pub(crate) shard: ShardId,
    pub(crate) held: HeldShard,
    /// Once true, no call begins, and the work ends after the open ones.
    pub(crate) stop: watch::Receiver<bool>,
}

/// How a task has ended.
struct Ended {
    answer: Answer,
    /// The duration of its call, without the wait for a turn; `None` if it made no call.
    took: Option<Duration>,
}

impl Ended {
    fn without_call(answer: Answer) -> Ended {
        Ended { answer, took: None }
    }
}

impl ShardWork {
    /// Works until the shard is finished or lost, or the work is stopped.
    pub(crate) async fn run(self) {
        let (progress, mut unsaved) = watch::channel(Progress { done: self.held.done, ..Progress::default() });
        let mut saved = unsaved.borrow().clone();
        tokio::select! {
            () = self.call_all(&progress) => {}
            () = self.save_all(&mut unsaved, &mut saved) => return,
        }
        let last = unsaved.borrow().clone();
        if last != saved {
            self.save(last).await;
        }
    }

    /// Saves the newest progress again and again. Ends when the shard is finished or lost.
    async fn save_all(&self, unsaved: &mut watch::Receiver<Progress>, saved: &mut Progress) {
        while unsaved.changed().await.is_ok() {
            let progress = unsaved.borrow_and_update().clone();
            if !self.save(progress.clone()).await || progress.is_finished {
                return;
            }
            *saved = progress;
            tokio::time::sleep(SAVE_INTERVAL).await;
        }
    }

    /// Returns false if the node has lost the shard.
    async fn save(&self, progress: Progress) -> bool {
        let saved = self.setup.member.save(self.shard, &self.held, progress).await;
        saved
            .inspect_err(|error| tracing::debug!(trigger = self.setup.name, %error, "cannot save the position"))
            .is_ok()
    }

    /// Reads the records, and hands them to the receiver. Ends after a stop.
    async fn call_all(&self, progress: &watch::Sender<Progress>) {
        let (setup, shard) = (&*self.setup, self.shard);
        let range = setup.member.image().0.visible_shard(shard).map_or(HashRange::FULL, |shard| shard.range);
        let reader = setup.node.read_ahead.enter(setup.stream_id, shard);
        let (feed, mut pages) = (Feed { setup, shard, range, end: &reader.end }, None);
        let mut unfinished = Unfinished::new(setup, self.held.done, setup.member.position(&self.held));
        let (mut open, mut is_stopping) = (FuturesUnordered::new(), false);
        while !is_stopping || !open.is_empty() {
            while !is_stopping && let Some(Task { lane, work, .. }) = unfinished.lanes.start(unfinished.now()) {
                let called = Instant::now();
                open.push(async move { (lane, called, self.perform(feed, work).await) });
            }
            // A feed that is not wanted is dropped, and its tail with it.
            pages = (!is_stopping && unfinished.wants_page())
                .then(|| pages.take().unwrap_or_else(|| feed.pages(unfinished.next).boxed()));
            let due_at = unfinished.lanes.due_at().filter(|_| !is_stopping);
            let pause = due_at.map(|at| at.saturating_sub(unfinished.now()));
            let (gives_room_at, mut done) = (unfinished.gives_room_at(!open.is_empty()), None);
            tokio::select! {
                Some((page, room)) = async { pages.as_mut()?.next().await } => {
                    setup.note(shard, Subject::Reading, None);
                    unfinished.add(page, room);
                }
                Some((lane, called, ended)) = open.next() => done = self.finish(&mut unfinished, lane, called, ended),
                Some(()) = self.room_wanted(gives_room_at) => unfinished.give_room(),
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                () = self.stopped(), if !is_stopping => is_stopping = true,
            }
            let done = unfinished.fill_lanes().or(done);
            self.report(progress, done, unfinished.is_shard_finished());
        }
    }

    /// Ends the task of a lane, which began at `called`. Returns the new position, if it has moved.
    fn finish(
        &self,
        unfinished: &mut Unfinished<'_>,
        lane: u32,
        called: Instant,
        Ended { answer, took }: Ended,
    ) -> Option<SequenceNumber> {
        if let Some(took) = took {
            unfinished.lanes.note_duration(&lane, &answer, took, unfinished.now());
        }
        let now = Instant::now();
        let mut outage = self.setup.outage.lock();
        let answer = outage.judge(answer, called, now);
        let counts = is_ambiguous(&answer) && !self.setup.definition.is_mapping();
        self.setup.note(self.shard, Subject::Lane(lane), problem_of(&answer));
        unfinished.taken_at = (answer == Answer::Done).then_some(now);
        let finished = unfinished.lanes.finish(&lane, answer, unfinished.now());
        if counts && finished.gives_up {
            outage.note_given_up(now);
        }
        finished.position.and_then(|((), done)| done)
    }

    fn report(&self, progress: &watch::Sender<Progress>, done: Option<SequenceNumber>, is_finished: bool) {
        progress.send_if_modified(|known| {
            let newest = Progress { done: done.max(known.done), is_finished, ..Progress::default() };
            std::mem::replace(known, newest.clone()) != newest
        });
        if let Some(done) = done {
            self.setup.member.note_done(self.shard, &self.held, done);
        }
    }

    /// Ends when a page waits for room, but not before `from`.
    async fn room_wanted(&self, from: Option<Instant>) -> Option<()> {
        let (from, room) = (from?, &self.setup.node.read_ahead.memory);
        room.wanted().await;
        tokio::time::sleep_until(from).await;
        room.wanted().await;
        Some(())
    }

    async fn stopped(&self) {
        let _ = self.stop.clone().wait_for(|stop| *stop).await;
    }

    async fn perform(&self, feed: Feed<'_>, work: Work<Held>) -> Ended {
        let ended = match work {
            Work::Handle(records) => self.handle(feed, &records).await,
            Work::GiveUp(records) => self.give_up(feed, records).await.map(Ended::without_call),
        };
        ended.unwrap_or_else(|reason| Ended::without_call(Answer::Later { reason, pause: Duration::ZERO }))
    }

    /// Waits for one of `turns` and for memory, and gets the records of a task. One that has expired meanwhile is `None`.
    /// After a stop the error is empty.
    async fn begin<'a>(
        &self,
        (feed, turns): (Feed<'_>, &'a Semaphore),
        held: Vec<&Held>,
    ) -> Result<(Vec<Option<UserRecord>>, SemaphorePermit<'a>, Loan), String> {
        let bytes = held.iter().map(|held| held.bytes).sum::<usize>() * CALL_BYTES_PER_BYTE;
        let admitted = async {
            let turn = turns.acquire().await.expect("it is never closed");
            (turn, self.setup.call_memory.borrow(bytes).await)
        };
        let (turn, loan) = tokio::select! {
            biased;
            () = self.stopped() => return Err(String::new()),
            admitted = admitted => admitted,
        };
        let mut records: Vec<_> = held.into_iter().map(Held::get).collect();
        feed.read_again(&mut records).await?;
        // A record that a trim has deleted may still be in memory.
        let dropped_until = self.setup.member.image().0.dropped_until.unwrap_or_default();
        let kept = records.into_iter().map(|(_, record)| record.filter(|record| record.arrived >= dropped_until));
        Ok((kept.collect(), turn, loan))
    }

    async fn handle(&self, feed: Feed<'_>, held: &[Held]) -> Result<Ended, String> {
        let (records, _turn, loan) = self.begin((feed, &self.setup.calls), held.iter().collect()).await?;
        let (places, records): (Vec<usize>, Vec<UserRecord>) =
            records.into_iter().enumerate().filter_map(|(place, record)| Some((place, record?))).unzip();
        if records.is_empty() {
            return Ok(Ended::without_call(Answer::Done));
        }
        let began = Instant::now();
        let answer = match self.call(records, loan).await {
            Answer::FailedAt(index, reason) => Answer::FailedAt(places[index.min(places.len() - 1)], reason),
            answer => answer,
        };
        Ok(Ended { answer, took: Some(began.elapsed()) })
    }

    async fn call(&self, mut records: Vec<UserRecord>, loan: Loan) -> Answer {
        let setup = &*self.setup;
        let answer = match &setup.node.stand_in {
            Some(stand_in) => stand_in.call(&Vec::from_iter(&records)).await,
            None => setup.receiver.call(&mut records, loan).await,
        };
        let taken = match answer {
            Answer::Done => records.len(),
            Answer::FailedAt(index, _) => index,
            _ => 0,
        };
        if taken > 0 {
            setup.outage.lock().note_success(Instant::now());
        }
        setup.node.counts.count(&setup.name, |counts| {
            counts.calls += 1;
            counts.failed_calls += u64::from(answer != Answer::Done);
            counts.records += taken as u64;
        });
        setup.member.count(self.shard, &self.held, |now| ReaderCounts {
            done: Tally::new(taken as u64, now),
            error: problem_of(&answer).map(|problem| ReaderError::new(&problem, now)),
            ..ReaderCounts::default()
        });
        answer
    }

    async fn give_up(&self, feed: Feed<'_>, given_up: Vec<GivenUp<Held>>) -> Result<Answer, String> {
        let setup = &*self.setup;
        let stream = setup.definition.dead_letters.as_ref().ok_or("the trigger has no dead-letter stream")?;
        let held = given_up.iter().map(|given_up| &given_up.record).collect();
        let (records, _turn, loan) = self.begin((feed, &setup.letter_writes), held).await?;
        let letter = |(given_up, record): (GivenUp<Held>, Option<UserRecord>)| {
            record.map(|record| DeadLetter::new(&setup.stream, &setup.group, given_up.map(|_| record)))
        };
        let letters: Vec<DeadLetter> = given_up.into_iter().zip(records).filter_map(letter).collect();
        let count = letters.len() as u64;
        let written = loan.during(setup.node.client.dead_letters(stream).write(letters)).await;
        written.map_err(|recalled| recalled.to_string())?.map_err(|error| error.message)?;
        setup.node.counts.count(&setup.name, |counts| counts.dead_letters += count);
        setup
            .member
            .count(self.shard, &self.held, |now| ReaderCounts { dead: Tally::new(count, now), ..Default::default() });
        Ok(Answer::Done)
    }
}

fn problem_of(answer: &Answer) -> Option<String> {
    Some(answer.reason().to_owned()).filter(|reason| !reason.is_empty())
}
