//! A second site: the schedule on which a cluster backs itself up, and a standby that loads those backups.
//!
//! The nodes do the work, so a call returns before it is done. Holds: each call can be repeated.

use std::time::Duration;

use thalweg_catalog::FeatureLevel;
pub use thalweg_catalog::ScheduleSettings;
use thalweg_proto::v1;
pub use thalweg_proto::v1::{
    BackupFailure, BackupLocation, BackupScheduleDescription, SourceStream, StaleStream, StaleStreams,
    StandbyDescription, StandbyState,
};
use thalweg_types::{ShardId, StreamId, StreamName};
use tonic::{Response, Status};

use crate::Client;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::stub;
use crate::transport::version::{self, or_default as question};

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

fn change<T>(answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
    version::or_not_upgraded(answer, "scheduled backups and standbys")
}

macro_rules! call {
    ($self:ident, $repeat:ident, $kind:ident, $method:ident, $request:expr) => {
        call!($self, $repeat, $kind, $method, $request, None)
    };
    ($self:ident, $repeat:ident, $kind:ident, $method:ident, $request:expr, $needs:expr) => {{
        let request = &$request;
        let call = |line: CallChannel| async move {
            $kind(stub::standby(version::checked(line, $needs).await?).$method(request.to_owned()).await)
        };
        $self.client.call(Idempotency::$repeat, call).await
    }};
}

fn present<T>(described: Option<T>) -> Result<T, CallError> {
    described.ok_or_else(|| CallError::BadAnswer("the description is missing from the response".to_owned()))
}

/// Rounds up, because 0 asks for the default.
fn secs(duration: Option<Duration>) -> u32 {
    duration.map_or(0, |given| u32::try_from(given.as_millis().div_ceil(1000)).unwrap_or(u32::MAX).max(1))
}

fn schedule(to: BackupLocation, every: Option<Duration>, keep: Option<Duration>) -> v1::SetBackupScheduleRequest {
    v1::SetBackupScheduleRequest {
        location: Some(to),
        every_secs: secs(every),
        keep_secs: secs(keep),
        unless_in_use: false,
    }
}

impl Standby {
    /// Lets the cluster back itself up, by default every 30 seconds and for one day back.
    pub async fn set_schedule(
        &self,
        to: BackupLocation,
        every: Option<Duration>,
        keep: Option<Duration>,
    ) -> Result<BackupScheduleDescription, CallError> {
        present(call!(self, IdempotentAndSlow, change, set_backup_schedule, schedule(to, every, keep))?.schedule)
    }

    /// As [`Standby::set_schedule`], but if the location is new to the cluster and another one is writing there, the schedule
    /// is suspended until a [takeover](crate::ownership::Ownership::take_over). A node of an earlier version does not check.
    pub async fn set_schedule_unless_in_use(
        &self,
        to: BackupLocation,
        every: Option<Duration>,
        keep: Option<Duration>,
    ) -> Result<BackupScheduleDescription, CallError> {
        let request = v1::SetBackupScheduleRequest { unless_in_use: true, ..schedule(to, every, keep) };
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
        self.begin_open_with_offset_gap(force, None).await
    }

    /// As [`Standby::begin_open`]. With a gap, that many Kafka offsets stay unused in each partition, instead of all that the
    /// source can have used.
    pub async fn begin_open_with_offset_gap(
        &self,
        force: bool,
        offset_gap: Option<u64>,
    ) -> Result<StandbyDescription, CallError> {
        let request = v1::OpenStandbyRequest { force, offset_gap };
        let needs = offset_gap.map(|_| (FeatureLevel::OWNERSHIP, "small gaps in Kafka offsets"));
        present(call!(self, IdempotentAndSlow, change, open_standby, request, needs)?.standby)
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
