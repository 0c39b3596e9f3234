//! Pipelined batches arrive in separate calls, so one may arrive just before the batch that it follows.

use std::time::Duration;

use super::Appender;
use crate::command::{Numbering, ProducerTag};

/// After this time the batch is refused, and its sender waits for the outcome of the predecessor instead.
const PREDECESSOR_WAIT_MAX: Duration = Duration::from_millis(250);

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
    }

    fn expects_predecessor(&self, tag: ProducerTag) -> bool {
        let Numbering::After { previous } = tag.numbering else { return false };
        let is_leading = self.status.borrow().leading;
        let in_flight = self.in_flight.lock();
        is_leading
            && self
                .state
                .with(|state| state.sealed().is_none() && !in_flight.has_reached(tag.producer, previous, state))
    }
}
