//! The work of a trigger on one shard: reading, calling and saving, side by side.
//!
//! Holds: a position is saved only after [`Lanes`] has reported it. It moves past a packed record when all records in that
//! one are finished.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_client::{DeadLetter, UserRecord};
use thalweg_groups::{HeldShard, Progress};
use thalweg_lanes::{Answer, GivenUp, Incoming, Lanes, Task, Work};
use thalweg_types::{HashKey, HashRange, SequenceNumber, ShardId};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::feed::{Feed, Page, Reservation, record_bytes};
use crate::work::{Setup, Subject};

/// The shortest time between two saves. If the node dies, the records of this time are called again.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a shard could not be read.
const READ_PAUSE: Duration = Duration::from_secs(1);

/// A record with the room that it takes.
type Held = Arc<(UserRecord, Arc<Reservation>)>;

/// One claim of a shard.
pub(crate) struct ShardWork {
    pub(crate) setup: Arc<Setup>,
    pub(crate) shard: ShardId,
    pub(crate) held: HeldShard,
    /// Once true, no call begins, and the work ends after the open ones.
    pub(crate) stop: watch::Receiver<bool>,
}

/// The records that are read and not finished.
struct Unfinished {
    lanes: Lanes<u32, (), Option<SequenceNumber>, Held>,
    /// The last record that was read.
    read: Option<SequenceNumber>,
    is_all_read: bool,
    began: Instant,
}

impl ShardWork {
    /// Works until the shard is finished or lost, or the work is stopped.
    pub(crate) async fn run(self) {
        let (pages, fed) = mpsc::channel(1);
        let (progress, mut unsaved) = watch::channel(Progress { done: self.held.done, ..Progress::default() });
        let mut saved = unsaved.borrow().clone();
        tokio::select! {
            () = self.read(pages) => {}
            () = self.call_all(fed, &progress) => {}
            () = self.save_all(&mut unsaved, &mut saved) => return,
        }
        let last = unsaved.borrow().clone();
        if last != saved {
            self.save(last).await;
        }
    }

    /// Never ends.
    async fn read(&self, pages: mpsc::Sender<(Page, Reservation)>) {
        let (setup, shard, (stream, _)) = (&*self.setup, self.shard, self.setup.member.image());
        let position = setup.member.position(&self.held);
        let range = stream.visible_shard(shard).map_or(HashRange::FULL, |shard| shard.range);
        let (client, room, held) = (&setup.node.client, &setup.room, watch::Sender::new(0));
        let mut feed =
            Feed { client, room, stream: (&stream.name, stream.id), shard: (shard, range), position, held, pages };
        loop {
            match feed.advance().await {
                Ok(true) => return std::future::pending().await,
                Ok(false) => {}
                Err(error) => {
                    setup.note(shard, Subject::Reading, Some(error));
                    tokio::time::sleep(READ_PAUSE).await;
                }
            }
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
        saved.inspect_err(|error| tracing::debug!(trigger = self.setup.name, %error, "a position is not saved")).is_ok()
    }

    /// Hands the records to the receiver. Ends after a stop.
    async fn call_all(&self, mut fed: mpsc::Receiver<(Page, Reservation)>, progress: &watch::Sender<Progress>) {
        let lanes = Lanes::new(self.setup.definition.rules());
        let mut unfinished = Unfinished { lanes, read: self.held.done, is_all_read: false, began: Instant::now() };
        let (mut open, mut is_stopping) = (FuturesUnordered::new(), false);
        while !is_stopping || !open.is_empty() {
            while !is_stopping && let Some(Task { lane, work, .. }) = unfinished.lanes.start(unfinished.began.elapsed())
            {
                open.push(async move { (lane, self.perform(work).await) });
            }
            let due_at = unfinished.lanes.due_at().filter(|_| !is_stopping);
            let pause = due_at.map(|at| at.saturating_sub(unfinished.began.elapsed()));
            let done = tokio::select! {
                Some((page, room)) = fed.recv() => self.add(page, room, &mut unfinished),
                Some((lane, answer)) = open.next() => {
                    self.setup.note(self.shard, Subject::Lane(lane), problem_of(&answer));
                    let finished = unfinished.lanes.finish(&lane, answer, unfinished.began.elapsed());
                    finished.position.and_then(|((), done)| done)
                }
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => None,
                () = self.stopped(), if !is_stopping => {
                    is_stopping = true;
                    None
                }
            };
            let is_finished = unfinished.is_all_read && unfinished.lanes.records() == 0;
            progress.send_if_modified(|known| {
                let newest = Progress { done: done.max(known.done), is_finished, ..Progress::default() };
                std::mem::replace(known, newest.clone()) != newest
            });
            if let Some(done) = done {
                self.setup.member.note_done(self.shard, &self.held, done);
            }
        }
    }

    async fn stopped(&self) {
        let _ = self.stop.clone().wait_for(|stop| *stop).await;
    }

    /// Returns the new position if records at the front were dropped by the filters.
    fn add(&self, page: Page, room: Reservation, unfinished: &mut Unfinished) -> Option<SequenceNumber> {
        let (setup, room, lanes) = (&*self.setup, Arc::new(room), &mut unfinished.lanes);
        let (now, time) = (unfinished.began.elapsed(), setup.node.clock.now());
        let (mut done, mut filtered) = (None, 0);
        setup.note(self.shard, Subject::Reading, None);
        for (number, records) in page.records {
            for record in records {
                if !setup.filters.passes(&record.data) {
                    filtered += 1;
                    continue;
                }
                let lane =
                    (HashKey::of_partition_key(&record.partition_key).0 % u128::from(setup.definition.lanes)) as u32;
                let (bytes, age) =
                    (record_bytes(&record), Duration::from_millis(time.0.saturating_sub(record.arrived.0)));
                let record = Arc::new((record, room.clone()));
                lanes.add(Incoming { lane, source: (), position: unfinished.read, bytes, age, record }, now);
            }
            // The position reaches this number when all user records with it are finished.
            unfinished.read = Some(number);
            done = lanes.pass(&(), Some(number)).flatten().or(done);
        }
        unfinished.is_all_read = page.is_last;
        setup.node.counts.count(&setup.name, |counts| counts.filtered += filtered);
        done
    }

    async fn perform(&self, work: Work<Held>) -> Answer {
        match work {
            Work::Handle(records) => self.call(&records).await,
            Work::GiveUp(records) => self.give_up(records).await,
        }
    }

    async fn call(&self, records: &[Held]) -> Answer {
        let setup = &*self.setup;
        let _turn = tokio::select! {
            biased;
            () = self.stopped() => return Answer::Later { reason: String::new(), pause: Duration::ZERO },
            turn = setup.calls.acquire() => turn,
        };
        let records: Vec<&UserRecord> = records.iter().map(|held| &held.0).collect();
        let answer = setup.receiver.call(&records).await;
        let taken = match answer {
            Answer::Done => records.len(),
            Answer::FailedAt(index, _) => index,
            _ => 0,
        };
        setup.node.counts.count(&setup.name, |counts| {
            counts.calls += 1;
            counts.failed_calls += u64::from(answer != Answer::Done);
            counts.records += taken as u64;
        });
        answer
    }

    async fn give_up(&self, records: Vec<GivenUp<Held>>) -> Answer {
        let (setup, count) = (&*self.setup, records.len() as u64);
        let later = |reason| Answer::Later { reason, pause: Duration::ZERO };
        let Some(stream) = &setup.definition.dead_letters else { return later("no stream takes dead letters".into()) };
        let letter =
            |record: GivenUp<Held>| DeadLetter::new(&setup.stream, &setup.group, record.map(|held| held.0.clone()));
        match setup.node.client.dead_letters(stream).write(records.into_iter().map(letter).collect()).await {
            Ok(()) => {
                setup.node.counts.count(&setup.name, |counts| counts.dead_letters += count);
                Answer::Done
            }
            Err(error) => later(error.message),
        }
    }
}

fn problem_of(answer: &Answer) -> Option<String> {
    let (Answer::Later { reason, .. } | Answer::Failed(reason) | Answer::FailedAt(_, reason) | Answer::Refused(reason)) =
        answer
    else {
        return None;
    };
    Some(reason.clone()).filter(|reason| !reason.is_empty())
}
