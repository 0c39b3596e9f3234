//! Applies commands. Each handler makes all checks first and changes the catalog last.
//!
//! Holds: a refused command changes nothing. No command can cause a panic. The result depends only on
//! the catalog and the command.
//!
//! [`commands`] lists all commands, with what each does and needs. There is one file for each subject: [`cluster`],
//! [`nodes`], [`streams`], [`reshards`], [`scaling`], [`restores`], [`rollback`], [`replicas`], [`settings`], [`consumers`],
//! [`groups`], [`account`], [`recovery`].

mod account;
mod ancestors;
mod backup_schedule;
mod cluster;
mod commands;
mod consumers;
mod encryption;
mod groups;
mod jobs;
mod nodes;
mod ownership;
mod partitions;
mod recovery;
mod replicas;
mod reshards;
mod restores;
mod rollback;
mod scaling;
mod settings;
mod standby;
mod standby_streams;
mod streams;
mod tiering;
mod topics;
mod transactions;

use std::sync::Arc;

pub use recovery::NewController;
use serde::{Deserialize, Serialize};
use thalweg_types::{ShardId, StreamId, StreamName, UnixMillis};

use crate::revisions::summary::Summary;
use crate::{Catalog, Command, Refusal, ReshardId, Shard, Stream, StreamStatus};

/// The effect of an applied command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// The catalog already had the requested state; the revision did not change.
    Unchanged,
    /// The catalog changed.
    Changed,
    /// A stream was created.
    StreamCreated {
        /// Its incarnation.
        id: StreamId,
    },
    /// A reshard started.
    ReshardPlanned {
        /// Its id.
        reshard: ReshardId,
        /// The shards it will open, by rising range.
        children: Vec<ShardId>,
    },
    /// A fan-out consumer was registered.
    ConsumerRegistered {
        /// Its creation time, whose second no other registration of the name has.
        created_at: UnixMillis,
    },
}

/// The result of a command.
pub type Outcome = Result<Applied, Refusal>;

impl Catalog {
    /// Applies a command, or refuses it and leaves the catalog unchanged.
    pub fn apply(&mut self, command: &Command) -> Outcome {
        let before = self.clone();
        let applied = self.carry_out(command)?;
        if applied != Applied::Unchanged {
            self.revision += 1;
            self.summary = Summary::after(&before, self);
        }
        Ok(applied)
    }
}

// Lookups that the handlers share, with their refusals.
impl Catalog {
    fn known_stream(&self, name: &StreamName) -> Result<&Arc<Stream>, Refusal> {
        self.streams.get(name).ok_or_else(|| Refusal::StreamUnknown { stream: name.clone() })
    }

    /// Checks that the stream is still the incarnation that the caller means.
    fn check_incarnation(&self, name: &StreamName, id: StreamId) -> Result<(), Refusal> {
        let current = self.known_stream(name)?.id;
        if current == id { Ok(()) } else { Err(Refusal::StreamIncarnation { stream: name.clone(), id, current }) }
    }

    fn serving_stream(&self, name: &StreamName) -> Result<&Arc<Stream>, Refusal> {
        let stream = self.known_stream(name)?;
        if stream.serves() { Ok(stream) } else { Err(wrong_status(stream, "ACTIVE or UPDATING")) }
    }

    fn active_stream(&self, name: &StreamName) -> Result<&Arc<Stream>, Refusal> {
        let stream = self.known_stream(name)?;
        if stream.status == StreamStatus::Active { Ok(stream) } else { Err(wrong_status(stream, "ACTIVE")) }
    }

    /// Mutable access to a stream. Its parts are shared with older images until they change.
    fn stream_mut(&mut self, name: &StreamName) -> Result<&mut Stream, Refusal> {
        let found = self.streams.get_mut(name);
        found.ok_or_else(|| Refusal::StreamUnknown { stream: name.clone() })
    }
}

fn known_shard(stream: &Stream, shard: ShardId) -> Result<&Shard, Refusal> {
    let unknown = || Refusal::ShardUnknown { stream: stream.name.clone(), shard };
    stream.shards.get(shard).ok_or_else(unknown)
}

fn wrong_status(stream: &Stream, wanted: &str) -> Refusal {
    Refusal::StreamStatus { stream: stream.name.clone(), status: stream.status, wanted: wanted.to_owned() }
}
