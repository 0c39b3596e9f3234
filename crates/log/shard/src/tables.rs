//! Lease tables as the replicated state of a shard. One shard of a cluster has them, and it takes no records.
//!
//! The rules are in the `tables` crate. [`state`] applies entries and decides when the log is trimmed. This file has the
//! leader's part.
//!
//! Holds: conditions are checked when an entry is applied, so no leader decides from a stale state. A read waits until a
//! majority has confirmed its leader, and relies on no clock.

pub(crate) mod state;

use std::time::Duration;

use bytes::Bytes;
use thalweg_lease_tables::limits::REQUEST_BYTES_MAX;
use thalweg_lease_tables::{Answer, Read, RecentActivity, Tables, Write};
use thalweg_proto::v1::{TableAnswer, WriteTablesResponse};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::append::AppendError;
use crate::command::ShardCommand;
use crate::read::ReadError;
use crate::replica::Replica;

impl Replica {
    /// The lease tables as this replica has applied them.
    pub fn tables(&self) -> Tables {
        self.state().tables()
    }

    pub(crate) async fn read_tables(&self, read: &Read, recent: &RecentActivity) -> Result<Answer, ReadError> {
        self.read_barrier().await?;
        Ok(self.tables().read_with(read, recent))
    }

    /// Puts the writes into one entry, and returns their answers.
    pub(crate) async fn write_tables(
        &self,
        writes: Vec<Write>,
        limit: Duration,
    ) -> Result<Vec<TableAnswer>, AppendError> {
        let body = Bytes::from(Write::encode_all(&writes));
        let count = writes.len();
        drop(writes);
        // An entry that cannot be read would stop every replica.
        decoding(body.len(), || Write::decode_all(&body))
            .map_err(|error| AppendError::Unavailable { reason: error.to_string() })?;
        // Any of these entries may trim the log.
        let vouched = tokio::time::timeout(limit, self.vouch()).await.map_err(|elapsed| elapsed.to_string());
        vouched
            .and_then(|vouched| vouched.map_err(|error| error.to_string()))
            .map_err(|reason| AppendError::Unavailable { reason })?;
        let response = self.commit_within(limit, ShardCommand::Tables { at: self.node().clock.now() }, body).await?;
        let response = thalweg_proto::decode::<WriteTablesResponse>(&response).ok();
        let answers = response.map(|response| response.answers).filter(|answers| answers.len() == count);
        answers.ok_or_else(|| AppendError::OutcomeUnknown { reason: "a snapshot has replaced the entry".to_owned() })
    }
}

/// Runs work on so many bytes of JSON. A whole table takes so long that the other tasks of the thread have to move.
pub(crate) fn decoding<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let has_threads =
        || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if bytes > REQUEST_BYTES_MAX && has_threads() { tokio::task::block_in_place(work) } else { work() }
}

/// An answer as it travels.
pub(crate) fn to_message(answer: Answer) -> TableAnswer {
    TableAnswer { refused: answer.is_err(), body: answer.unwrap_or_else(|refusal| refusal.to_json()).into() }
}
