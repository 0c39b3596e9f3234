//! Pipelined batches arrive in separate calls, so one may arrive just before the batch that it follows.
//!
//! At feature level 6, a replica that starts from a snapshot has no producers, and would reject an entry that names a
//! trimmed predecessor. The leader then waits until the predecessor is stored, and proposes an entry that names none.

use std::time::Duration;

use thalweg_catalog::FeatureLevel;

use super::Appender;
use crate::append::AppendError;
use crate::command::{ProducerTag, ShardCommand};

/// After this time the batch is refused, and its sender waits for the outcome of the predecessor instead.
const PREDECESSOR_WAIT_MAX: Duration = Duration::from_millis(250);
/// Nothing is applied when Raft refuses a predecessor, so its successor looks again after this time.
const OUTCOME_POLL: Duration = Duration::from_millis(20);

impl Appender {
    /// Waits briefly until the batches that these follow are proposed. The caller must not have reserved bytes yet, because
    /// a predecessor may need them.
    pub(super) async fn wait_for_predecessors(&self, tags: &[ProducerTag]) {
        let arrival = async {
            for tag in tags {
                loop {
                    let proposed = self.proposed.notified();
                    if !self.expects_predecessor(*tag) {
                        break;
                    }
                    proposed.await;
                }
            }
        };
        let _ = tokio::time::timeout(PREDECESSOR_WAIT_MAX, arrival).await;
        if self.avoids_pipelined_entries() {
            let mut applied = self.group.applied();
            while tags.iter().any(|tag| self.has_predecessor_in_flight(*tag)) {
                let _ = tokio::time::timeout(OUTCOME_POLL, applied.changed()).await;
            }
        }
    }

    /// Refuses batches that could be proposed only with their predecessors. They arrived while this replica was taking over.
    pub(super) fn check_predecessors(&self, mut tags: impl Iterator<Item = ProducerTag>) -> Result<(), AppendError> {
        if self.avoids_pipelined_entries() && !tags.all(|tag| self.is_predecessor_stored(tag)) {
            return Err(AppendError::Unavailable { reason: "the preceding batch is not stored yet".to_owned() });
        }
        Ok(())
    }

    /// The command without its predecessors, if replicas might reject it for them. They must have been checked.
    pub(super) fn without_predecessors(&self, command: ShardCommand) -> ShardCommand {
        if !self.avoids_pipelined_entries() {
            return command;
        }
        match command {
            ShardCommand::Append { arrived, record_count, tag } => {
                ShardCommand::Append { arrived, record_count, tag: tag.map(ProducerTag::without_predecessor) }
            }
            ShardCommand::AppendMerged { arrived, batches } => {
                ShardCommand::AppendMerged { arrived, batches: batches.without_predecessors() }
            }
            other => other,
        }
    }

    fn avoids_pipelined_entries(&self) -> bool {
        (FeatureLevel::PIPELINED_APPENDS..FeatureLevel::AGREEMENT).contains(&self.node.feature_level())
    }

    fn is_predecessor_stored(&self, tag: ProducerTag) -> bool {
        let stored = || self.state.with(|state| state.producers().last_sequence(tag.producer));
        tag.predecessor().is_none_or(|previous| stored() >= Some(previous))
    }

    fn has_predecessor_in_flight(&self, tag: ProducerTag) -> bool {
        let is_open = self.status.borrow().leading && self.state.with(|state| state.sealed().is_none());
        is_open && !self.is_predecessor_stored(tag) && !self.expects_predecessor(tag)
    }

    fn expects_predecessor(&self, tag: ProducerTag) -> bool {
        let Some(previous) = tag.predecessor() else { return false };
        let is_leading = self.status.borrow().leading;
        let in_flight = self.in_flight.lock();
        is_leading
            && self
                .state
                .with(|state| state.sealed().is_none() && !in_flight.has_reached(tag.producer, previous, state))
    }
}
