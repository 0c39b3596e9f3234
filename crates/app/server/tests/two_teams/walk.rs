//! Walks all operations of all APIs with the key of team A, and with the names of team B in every member that takes one.
//!
//! The operations and their members come from the descriptors and shapes that the node itself uses. So a new operation
//! is either refused here, or has to be listed as one that names nothing.

use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;

use super::world::{Team, World, is_denied, read_into};
use super::{aws_requests, grpc_requests};

/// How long an answer is read that may be served, and so may stream without an end.
const READ_FOR: Duration = Duration::from_secs(1);

pub(super) enum Message {
    Grpc(Vec<u8>),
    Aws(Value),
}

/// No answer may have a secret of B, and no call may change what B has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Expected {
    /// The request names nothing. The answer has something of A, and no name of B.
    OwnEntries,
    /// The request asks for a list of what B has.
    NoEntries,
    /// The request names something of B.
    Denied,
    /// The name of B may be a mere text here, or contradict another member.
    Harmless,
}

pub(super) struct Attempt {
    pub(super) operation: String,
    /// The member that has a name of B.
    pub(super) member: String,
    pub(super) message: Message,
    pub(super) expected: Expected,
}

impl Attempt {
    /// What is wrong with the answer.
    async fn fault(&self, team: &Team) -> Option<String> {
        let Attempt { operation, member, message, expected } = self;
        let response = match message {
            Message::Grpc(message) => team.grpc(operation, message.clone()).await,
            Message::Aws(body) => team.aws(operation, body).await,
        };
        let mut answer = String::new();
        let limit = if *expected == Expected::Harmless { READ_FOR } else { Duration::MAX };
        let _ = tokio::time::timeout(limit, read_into(response, &mut answer)).await;
        let has_any = |names: [&str; 2]| names.iter().any(|name| answer.contains(name));
        let is_right = match expected {
            Expected::OwnEntries => has_any(["a-x", "a-hose"]) && !has_any(["b-x", "b-hose"]),
            Expected::NoEntries => is_denied(&answer) || !has_any(["b-x", "b-hose"]),
            Expected::Denied => is_denied(&answer),
            Expected::Harmless => true,
        };
        (!is_right || answer.contains("b-secret"))
            .then(|| format!("{operation} {member}: not {expected:?}: {answer:?}"))
    }

    /// Calls that may change what A has come late, and those that may delete it last.
    fn turn(&self) -> (Expected, bool) {
        (self.expected, self.operation.contains("Delete") || self.operation.contains("Deregister"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_of_any_api_reaches_or_lists_what_another_team_has() {
    let world = World::start().await;
    let ((team, a), (_, b)) = tokio::join!(world.furnished("a"), world.furnished("b"));
    let before = world.state_of_b().await;
    let mut attempts = grpc_requests::attempts(&a, &b);
    attempts.extend(aws_requests::attempts(&a, &b));
    attempts.sort_by_key(Attempt::turn);
    let mut faults = Vec::new();
    for turn in attempts.chunk_by(|one, other| one.turn() == other.turn()) {
        faults.extend(join_all(turn.iter().map(|attempt| attempt.fault(&team))).await.into_iter().flatten());
    }
    assert!(faults.is_empty(), "{} of {} attempts:\n{}", faults.len(), attempts.len(), faults.join("\n"));
    assert_eq!(world.state_of_b().await, before);
    world.cluster.shutdown().await;
}
