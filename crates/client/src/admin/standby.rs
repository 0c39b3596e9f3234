//! A second site: the schedule on which a cluster backs itself up, and a standby that loads those backups.
//!
//! The nodes do the work, so a call returns before it is done. Holds: each call can be repeated.

use std::time::Duration;

pub use thalweg_catalog::ScheduleSettings;
use thalweg_proto::errors::{Reason, is_unknown_method, not_upgraded};
use thalweg_proto::v1;
pub use thalweg_proto::v1::{
    BackupFailure, BackupLocation, BackupScheduleDescription, SourceStream, StandbyDescription, StandbyState,
};
use thalweg_types::{ShardId, StreamId, StreamName};
use tonic::{Response, Status};

use crate::Client;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::stub;

/// Calls about scheduled backups and standbys. Made by [`Client::standby`].
#[derive(Clone, Debug)]
pub struct Standby {
    client: Client,
}

impl Client {
    /// Calls about scheduled backups and standbys.
    pub fn standby(&self) -> Standby {
        Standby { client: self.clone() }
    }
}

/// A node of an earlier version cannot carry out a change.
fn change<T>(answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
    match answer {
        Err(status) if is_unknown_method(&status) => {
            Err(not_upgraded(Reason::InUse, "scheduled backups and standbys").into())
        }
        answer => answer,
    }
}

/// The cluster of such a node has no schedule, and is no standby.
fn question<T: Default>(answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
    match answer {
        Err(status) if is_unknown_method(&status) => Ok(Response::new(T::default())),
        answer => answer,
    }
}

macro_rules! call {
    ($self:ident, $repeat:ident, $kind:ident, $method:ident, $request:expr) => {{
        let request = &$request;
        let call = |line: CallChannel| async move { $kind(stub::standby(line).$method(request.to_owned()).await) };
        $self.client.call(Idempotency::$repeat, call).await
    }};
}

fn present<T>(described: Option<T>) -> Result<T, CallError> {
    described.ok_or_else(|| CallError::BadAnswer("the description is missing".to_owned()))
}

/// Rounds up, because 0 asks for the default.
fn secs(duration: Option<Duration>) -> u32 {
    duration.map_or(0, |given| u32::try_from(given.as_millis().div_ceil(1000)).unwrap_or(u32::MAX).max(1))
}

impl Standby {
    /// Lets the cluster back itself up, by default every 30 seconds and for one day back.
    pub async fn set_schedule(
        &self,
        to: BackupLocation,
        every: Option<Duration>,
        keep: Option<Duration>,
    ) -> Result<BackupScheduleDescription, CallError> {
        let request =
            v1::SetBackupScheduleRequest { location: Some(to), every_secs: secs(every), keep_secs: secs(keep) };
        present(call!(self, IdempotentAndSlow, change, set_backup_schedule, request)?.schedule)
    }

    /// Ends the scheduled backups. Those that were made stay.
    pub async fn delete_schedule(&self) -> Result<(), CallError> {
        call!(self, IdempotentAndSlow, change, delete_backup_schedule, v1::DeleteBackupScheduleRequest {}).map(drop)
    }

    /// The schedule, if the cluster has one.
    pub async fn schedule(&self) -> Result<Option<BackupScheduleDescription>, CallError> {
        Ok(call!(self, Idempotent, question, describe_backup_schedule, v1::DescribeBackupScheduleRequest {})?.schedule)
    }

    /// Makes the cluster a standby of the one with the id `source`, or of the only one that has backups there.
    pub async fn follow(&self, from: BackupLocation, source: Option<&str>) -> Result<StandbyDescription, CallError> {
        let source_cluster = source.unwrap_or_default().to_owned();
        let request = v1::FollowBackupsRequest { location: Some(from), source_cluster };
        present(call!(self, IdempotentAndSlow, change, follow_backups, request)?.standby)
    }

    /// Deletes what the standby has loaded. One that is open keeps its streams, and forgets its source.
    pub async fn stop(&self) -> Result<(), CallError> {
        call!(self, IdempotentAndSlow, change, stop_standby, v1::StopStandbyRequest {}).map(drop)
    }

    /// Begins to open the standby; with `force` even if records of the backups cannot be loaded.
    pub async fn begin_open(&self, force: bool) -> Result<StandbyDescription, CallError> {
        present(call!(self, IdempotentAndSlow, change, open_standby, v1::OpenStandbyRequest { force })?.standby)
    }

    /// The standby, if the cluster is or was one.
    pub async fn describe(&self) -> Result<Option<StandbyDescription>, CallError> {
        let request = v1::DescribeStandbyRequest { with_streams: false };
        Ok(call!(self, Idempotent, question, describe_standby, request)?.standby)
    }

    /// What an open standby has of the streams of its source.
    pub async fn source_streams(&self) -> Result<Vec<SourceStream>, CallError> {
        let request = v1::DescribeStandbyRequest { with_streams: true };
        Ok(call!(self, Idempotent, change, describe_standby, request)?.streams)
    }

    /// Notes that the records of a shard of the source below the log index `end` were put into the stream `name`.
    pub async fn note_remainder(
        &self,
        source: StreamId,
        name: &StreamName,
        shard: ShardId,
        end: u64,
    ) -> Result<(), CallError> {
        let request =
            v1::NoteRemainderRequest { source_stream_id: source.0, name: name.to_string(), shard: shard.0, end };
        call!(self, IdempotentAndSlow, change, note_remainder, request).map(drop)
    }
}
