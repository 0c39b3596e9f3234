//! Node to node: two long-lived bidirectional streams for each ordered pair of nodes.
//!
//! The calling node has two [`PeerStream`](peer_stream::PeerStream)s to each peer, one for data and one for
//! control. So votes, heartbeats and pings never wait behind data. The requests of all groups leave on
//! them, and each reply names the number of its request. A stream begins with the names of both nodes, see
//! [`identity`]. Nodes detect each other's failure on the control
//! stream: a ping stays unanswered, or the stream breaks. Large bodies of entries are sent without a copy.
//! A third connection opens when a replica on the peer has to [catch up](catch_up).
//!
//! ```text
//! network ─► PeerStream (data)    ══► service ─► request_stream ─► group ─► openraft
//!        └─► PeerStream (control) ══► service ─► request_stream ─► group ─► openraft (votes, heartbeats)
//! ```

#[cfg(test)]
mod callee;
mod catch_up;
pub(crate) mod checksum;
mod commit_news;
mod connect;
mod frame;
mod frame_reader;
mod frame_writer;
mod identity;
mod message;
mod peer_stream;
mod peers;
mod ping_timeout;

#[cfg(test)]
pub(crate) use callee::Callee;
pub use catch_up::CatchUpCounts;
pub(crate) use catch_up::{CatchUpLink, GAIN, LinkUser, Turn};
pub use connect::{Connector, TcpConnector, look_up};
pub(crate) use frame::Frame;
pub(crate) use frame_reader::FrameReader;
pub(crate) use frame_writer::FrameWriter;
pub(crate) use identity::{Identities, PeerIdentity, PeerRefusal};
pub use identity::{Run, RunKeeper, named_sender};
pub(crate) use message::{AppendResult, PingAnswer, Reply, Request};
pub(crate) use peer_stream::EXCHANGE;
pub use peers::PeerRecord;
pub(crate) use peers::{CallError, PeerEvent, Peers};

/// The streams to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum StreamKind {
    /// Entries and snapshots.
    Data,
    /// Votes, heartbeats, pings and hibernation.
    Control,
    /// Old entries for replicas that lag.
    CatchUp,
}
