//! The endings of a lease, against a leader that fails or replicates late.

use std::cell::Cell;
use std::future::pending;

use thalweg_client::CallError;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{ShardId, UnixMillis};
use tokio::time::sleep;

use super::*;
use crate::work::progress::{Delivery, Form};

const SECOND: Duration = Duration::from_secs(1);

fn number(index: u64) -> SequenceNumber {
    SequenceNumber::new(UnixMillis(1_000), ShardId(0), index, 0, UnixMillis(1_000))
}

/// A lease that has delivered the records 1 to 3, and the leader of its shard.
struct Fixture {
    progress: Mutex<Progress>,
    changed: Notify,
    outbox: Outbox,
    /// The leader's next answers, the last one first: an error, or `None` to accept a position without replicating it.
    setbacks: Mutex<Vec<Option<Reason>>>,
    replicated: Cell<Option<SequenceNumber>>,
}

impl Fixture {
    fn new(setbacks: &[Option<Reason>]) -> Fixture {
        let mut progress = Progress::default();
        let records =
            (1..=3).map(|index| Delivery { place: (number(index), 0), form: Form::Record, bytes: 10, arrived_ms: 0 });
        progress.deliver(records, 0, Instant::now());
        Fixture {
            progress: Mutex::new(progress),
            changed: Notify::new(),
            outbox: Outbox::new().0,
            setbacks: Mutex::new(setbacks.to_vec()),
            replicated: Cell::default(),
        }
    }

    fn checkpointer(&self) -> Checkpointer<'_> {
        Checkpointer { lease: 1, progress: &self.progress, changed: &self.changed, outbox: &self.outbox }
    }

    fn acknowledge(&self, index: u64) {
        self.progress.lock().acknowledge((number(index), 0)).unwrap();
        self.changed.notify_one();
    }

    async fn save(&self, due: Due) -> Saved {
        sleep(SECOND).await;
        let setback = self.setbacks.lock().pop();
        match setback {
            Some(Some(reason)) => return Err(SaveError::of(CallError::Refused(WireError::new(reason, "no")), true)),
            Some(None) => {}
            None => self.replicated.set(due.done),
        }
        Ok(self.replicated.get())
    }

    async fn run(&self, delivering: impl Future<Output = String>) -> LeaseEnd {
        self.checkpointer().run(None, delivering, |due| self.save(due)).await
    }
}

/// What is replicated in the end if a lease is stopped after record 2 was acknowledged.
async fn replicated_after(stop: Stop, setbacks: &[Option<Reason>]) -> Option<SequenceNumber> {
    let lease = Fixture::new(setbacks);
    lease.acknowledge(2);
    lease.checkpointer().stop(stop);
    lease.run(pending()).await;
    lease.replicated.get()
}

#[tokio::test(start_paused = true)]
async fn a_read_error_lets_the_client_finish_its_records_and_saves_them() {
    let lease = Fixture::new(&[]);
    lease.acknowledge(2);
    let client = async {
        sleep(5 * SECOND).await;
        lease.acknowledge(3);
    };
    let (end, ()) = tokio::join!(lease.run(async { "cannot read".to_owned() }), client);
    assert_eq!(end, LeaseEnd::Released("cannot read".to_owned()));
    assert_eq!(lease.replicated.get(), Some(number(3)));
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_cannot_read_pauses_before_its_shard_is_claimed_again() {
    let lease = Fixture::new(&[]);
    lease.acknowledge(3);
    let began = Instant::now();
    let save_at_once = |due: Due| std::future::ready(Ok(due.done));
    let end = lease.checkpointer().run(None, async { "cannot read".to_owned() }, save_at_once).await;
    assert_eq!(end, LeaseEnd::Released("cannot read".to_owned()));
    assert_eq!(began.elapsed(), RETRY_PAUSE);
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_survive_a_disconnect_during_an_election() {
    assert_eq!(replicated_after(Stop::Disconnected, &[Some(Reason::NotLeader); 5]).await, Some(number(2)));
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_does_not_leave_acknowledgements_in_the_memory_of_the_leader() {
    assert_eq!(replicated_after(Stop::Disconnected, &[None]).await, Some(number(2)));
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_survive_a_node_that_does_not_know_the_shard_yet() {
    let setbacks = [Some(Reason::ShardNotFound), Some(Reason::StreamNotFound)];
    assert_eq!(replicated_after(Stop::Released, &setbacks).await, Some(number(2)));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_saved_after_a_takeover_or_a_seek() {
    assert_eq!(replicated_after(Stop::Released, &[Some(Reason::TakenOver)]).await, None);
    assert_eq!(replicated_after(Stop::Void, &[]).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_disconnected_lease_with_nothing_to_save_does_not_wait_for_a_leader() {
    let lease = Fixture::new(&[Some(Reason::NotLeader); 5]);
    lease.checkpointer().stop(Stop::Disconnected);
    let began = Instant::now();
    assert_eq!(lease.run(pending()).await, LeaseEnd::Over);
    assert_eq!(began.elapsed(), SECOND);
}
