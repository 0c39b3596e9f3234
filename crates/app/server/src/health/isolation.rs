//! Whether this node is so cut off from its cluster that its clients should continue at another node.
//!
//! A node cannot tell a partition from the loss of most nodes. In the second case its clients come back, and it serves them
//! as far as it can.

use std::time::Duration;

use tokio::time::Instant;

use super::readiness::{Contact, Reach};

/// Shorter than the time after which the node becomes unready, because a client loses little by reconnecting.
const SEND_AWAY_AFTER: Duration = Duration::from_secs(2);

/// How far a node is cut off, from least to most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolation {
    /// It has contact with its cluster, or is still starting.
    #[default]
    None,
    /// It has just lost contact, so its view of the cluster may be outdated.
    Suspected,
    /// It is cut off, but reaches the leaders of a few shards.
    Partial,
    /// It is cut off, and reaches no leader.
    Total,
}

impl Isolation {
    pub(super) fn of(contact: Contact, reach: Reach, now: Instant) -> Isolation {
        match contact {
            Contact::NotYet | Contact::Made => Isolation::None,
            Contact::Lost(since) if now < since + SEND_AWAY_AFTER => Isolation::Suspected,
            Contact::Lost(_) if reach.led > 0 => Isolation::Partial,
            Contact::Lost(_) => Isolation::Total,
        }
    }

    pub(crate) fn sends_clients_away(&self) -> bool {
        *self >= Isolation::Partial
    }
}
