//! The catalog as a Raft state machine: applies commands and publishes images.
//!
//! A log entry's body is one encoded [`Command`]; the head would be too small for the placement of a
//! thousand shards. The proposer gets an encoded [`Answer`].
//!
//! An entry's head is the proposer's clock in eight bytes, followed by the name of the caller that asked for the
//! command. Both become part of the event that the command may cause. The event log is kept beside the catalog, by the
//! controller's replicas only: it is part of checkpoints and snapshots but of no image.
//!
//! Holds: the result of apply depends on the entry's bytes alone, and apply never panics. A replica stops at
//! bytes that this version cannot decode. A snapshot is the whole catalog after some command, so that a new voter
//! can start from it and the log below it can be trimmed. The larger the catalog, the more commands lie
//! between two snapshots, so the cost of snapshots for each command does not depend on the number of
//! streams.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_catalog::{Applied, Catalog, Command, DecodeError, EventLog, Outcome, Proposed};
use thalweg_raft::{Digest, Payload, RestoreError, StateMachine, UnknownCommand};
use thalweg_types::UnixMillis;
use tokio::sync::watch;

use crate::answer::Answer;
use crate::expected_answers::ExpectedAnswers;

/// Fewest commands between two snapshots.
const SNAPSHOT_COMMANDS: u64 = 200;
/// A snapshot is due only if it has at most this many bytes for each byte of commands since the previous one.
const SNAPSHOT_BYTES_PER_COMMAND_BYTE: u64 = 8;
/// Bytes in front of the catalog in a checkpoint: the applied index.
const INDEX_BYTES: usize = 8;
/// The one part of the digest. Versions may encode the same catalog differently, so only equal ones are compared.
const DIGEST_PART: &str = concat!("content in version ", env!("CARGO_PKG_VERSION"));

/// The entry that carries a command.
pub(crate) fn payload(command: &Command, proposed: &Proposed) -> Payload {
    let mut head = proposed.at.0.to_be_bytes().to_vec();
    head.extend_from_slice(proposed.caller.as_deref().unwrap_or_default().as_bytes());
    Payload { head: head.into(), body: command.encode().into() }
}

/// When an entry was proposed, and for which caller. The time is 0 in entries of versions that did not record it.
fn proposed(payload: &Payload) -> Proposed {
    let Some((millis, caller)) = payload.head.split_first_chunk() else { return Proposed::default() };
    let caller = std::str::from_utf8(caller).ok().filter(|caller| !caller.is_empty());
    Proposed { at: UnixMillis(u64::from_be_bytes(*millis)), caller: caller.map(str::to_owned) }
}

/// One replica of the catalog.
pub(crate) struct CatalogMachine {
    catalog: Catalog,
    /// The last published catalog: during an apply, the state before the command.
    published: Arc<Catalog>,
    log: EventLog,
    applied: u64,
    snapshot: Option<(u64, Bytes)>,
    /// Bytes of the commands since the snapshot.
    commands_bytes: u64,
    images: watch::Sender<Arc<Catalog>>,
    events: watch::Sender<Arc<EventLog>>,
    expected: Arc<ExpectedAnswers>,
    on_publish: Option<OnPublish>,
}

/// Is called with each catalog, whereas a watch may skip some.
type OnPublish = Box<dyn FnMut(&Catalog) + Send>;

impl CatalogMachine {
    /// An empty catalog that publishes each change to `images`, and each event to `events`.
    pub(crate) fn new(images: watch::Sender<Arc<Catalog>>, events: watch::Sender<Arc<EventLog>>) -> CatalogMachine {
        let (catalog, published, log) = (Catalog::new(), Arc::default(), EventLog::default());
        let expected = Arc::default();
        CatalogMachine {
            catalog,
            published,
            log,
            applied: 0,
            snapshot: None,
            commands_bytes: 0,
            images,
            events,
            expected,
            on_publish: None,
        }
    }

    /// Also passes the answers on to callers that expect them.
    pub(crate) fn telling(self, expected: Arc<ExpectedAnswers>) -> CatalogMachine {
        CatalogMachine { expected, ..self }
    }

    /// Also calls `on_publish` with the catalog of the checkpoint and after each change.
    pub(crate) fn calling(self, on_publish: impl FnMut(&Catalog) + Send + 'static) -> CatalogMachine {
        CatalogMachine { on_publish: Some(Box::new(on_publish)), ..self }
    }

    fn publish(&mut self) {
        self.on_publish.iter_mut().for_each(|call| call(&self.catalog));
        self.published = Arc::new(self.catalog.clone());
        self.images.send_replace(self.published.clone());
    }

    fn publish_events(&self) {
        self.events.send_replace(Arc::new(self.log.clone()));
    }

    fn execute(&mut self, command: &Command, proposed: Proposed) -> Outcome {
        let outcome = self.catalog.apply(command);
        if let Ok(applied) = &outcome {
            // Publish events first, so that a reader that has seen a change finds its event in the log.
            if self.log.note(&self.published, &self.catalog, command, applied, proposed) {
                self.publish_events();
            }
            if *applied != Applied::Unchanged {
                self.publish();
            }
        }
        outcome
    }

    fn wants_snapshot(&self, index: u64) -> bool {
        let (last, bytes) = self.snapshot.as_ref().map_or((0, 0), |(index, bytes)| (*index, bytes.len() as u64));
        index >= last + SNAPSHOT_COMMANDS && self.commands_bytes * SNAPSHOT_BYTES_PER_COMMAND_BYTE >= bytes
    }

    fn take_over(&mut self, index: u64, catalog: &[u8]) -> Result<(), RestoreError> {
        let decoded = Catalog::decode_with(catalog).map_err(|error| RestoreError(error.to_string()))?;
        (self.catalog, self.log) = decoded;
        self.applied = index;
        self.snapshot = (index > 0).then(|| (index, Bytes::copy_from_slice(catalog)));
        self.commands_bytes = 0;
        self.publish_events();
        self.publish();
        Ok(())
    }
}

impl StateMachine for CatalogMachine {
    fn apply(&mut self, index: u64, payload: &Payload) -> Result<Bytes, UnknownCommand> {
        let unknown = |error: DecodeError| UnknownCommand { index, reason: error.to_string() };
        let command = Command::decode(&payload.body).map_err(unknown)?;
        let outcome = self.execute(&command, proposed(payload));
        self.applied = index;
        self.commands_bytes += payload.body.len() as u64;
        if self.wants_snapshot(index) {
            self.snapshot = Some((index, self.catalog.encode_with(&self.log).into()));
            self.commands_bytes = 0;
        }
        let answer = Answer { revision: self.catalog.revision(), outcome }.encode();
        self.expected.applied(payload, &answer);
        Ok(answer)
    }

    /// Without the event log, whose texts depend on the version that applied each command.
    fn digest(&self) -> Option<Digest> {
        Some(Digest::from([(DIGEST_PART.to_owned(), self.catalog.digest())]))
    }

    fn checkpoint(&self) -> Bytes {
        let mut bytes = self.applied.to_be_bytes().to_vec();
        bytes.extend(self.catalog.encode_with(&self.log));
        bytes.into()
    }

    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), RestoreError> {
        let Some((index, catalog)) = checkpoint.split_first_chunk::<INDEX_BYTES>() else {
            return Err(RestoreError(format!("checkpoint of {} bytes has no index", checkpoint.len())));
        };
        self.take_over(u64::from_be_bytes(*index), catalog)
    }

    fn snapshot_index(&self) -> Option<u64> {
        self.snapshot.as_ref().map(|(index, _)| *index)
    }

    fn snapshot(&self) -> Bytes {
        self.snapshot.as_ref().map_or_else(|| Catalog::new().encode().into(), |(_, bytes)| bytes.clone())
    }

    fn install(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.expected.skipped();
        self.take_over(index, snapshot)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::NodeRegistration;
    use thalweg_types::{Incarnation, NodeId};

    use super::*;

    fn machine() -> CatalogMachine {
        CatalogMachine::new(watch::channel(Arc::default()).0, watch::channel(Arc::default()).0)
    }

    fn register(node: u64) -> Payload {
        let node_id = node;
        let node = NodeRegistration {
            id: NodeId(node),
            incarnation: Incarnation(node),
            peer_address: format!("node{node}:4568"),
            public_address: format!("node{node}:4567"),
            admin_address: format!("node{node}:4569"),
            zone: "a".to_owned(),
        };
        let proposed = Proposed { at: UnixMillis(1_000), caller: Some(format!("key{node_id}")) };
        payload(&Command::RegisterNode { node, now: UnixMillis(1_000) }, &proposed)
    }

    #[test]
    fn restored_and_installed_replicas_answer_like_the_one_that_went_on() {
        let mut whole = machine();
        (1..=250).for_each(|i| drop(whole.apply(i, &register(i))));
        let (mut restored, mut installed) = (machine(), machine());
        restored.restore(&whole.checkpoint()).unwrap();
        let from = whole.snapshot_index().unwrap();
        installed.install(from, &whole.snapshot()).unwrap();
        (from + 1..=250).for_each(|i| drop(installed.apply(i, &register(i))));
        let next = register(999);
        let answer = whole.apply(251, &next);
        assert_eq!((restored.apply(251, &next), installed.apply(251, &next)), (answer.clone(), answer));
        assert!(restored.snapshot_index() >= Some(from), "a snapshot index never falls");
        assert_eq!((&restored.log, &installed.log), (&whole.log, &whole.log));
        assert_eq!([restored.digest(), installed.digest()], [whole.digest(), whole.digest()]);
        restored.apply(252, &register(1_000)).unwrap();
        installed.apply(252, &register(1_001)).unwrap();
        assert_ne!(restored.digest(), installed.digest());
        assert_eq!((whole.log.last_number(), *whole.events.borrow() == Arc::new(whole.log.clone())), (251, true));
    }

    #[test]
    fn an_entry_of_an_earlier_version_has_no_caller() {
        let earlier = Payload { head: Bytes::copy_from_slice(&7u64.to_be_bytes()), body: Bytes::new() };
        assert_eq!(proposed(&earlier), Proposed { at: UnixMillis(7), caller: None });
        assert_eq!(proposed(&Payload { head: Bytes::new(), body: Bytes::new() }), Proposed::default());
        assert_eq!(proposed(&register(3)).caller.as_deref(), Some("key3"));
    }

    #[test]
    fn a_replica_stops_at_a_command_that_it_does_not_know() {
        let mut machine = machine();
        machine.apply(1, &register(1)).unwrap();
        let before = machine.catalog.clone();
        for unknown in ["", "{}", "\"RegisterNode\"", "{\"OfALaterVersion\":{}}", "\u{0}\u{ff}"] {
            let payload = Payload { head: Bytes::new(), body: unknown.as_bytes().to_vec().into() };
            assert_eq!(machine.apply(2, &payload).unwrap_err().index, 2);
        }
        assert_eq!(machine.applied, 1);
        assert_eq!(machine.catalog, before);
        assert!(machine.restore(b"short").is_err());
    }
}
