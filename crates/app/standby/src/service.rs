//! StandbyService: changes and describes the schedule of backups and the standby.
//!
//! Holds: a location that this node cannot use is refused before the catalog has it.

use std::time::Duration;

use thalweg_backup::{BackupError, scheduled, tables};
use thalweg_catalog::{
    FeatureLevel, OFFSET_GAP_MAX, ScheduleChange, ScheduleSettings, StandbyChange, StandbyPhase, StorageAddress,
};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::v1::standby_service_server::StandbyService;
use thalweg_proto::v1::*;
use thalweg_types::{ShardId, StreamId};
use tonic::{Request, Response, Status};

use crate::{Failure, Site, report};

/// How long the check of a location may take. A caller usually waits for ten seconds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(6);

type Answer<T> = Result<Response<T>, Status>;

fn address(location: Option<BackupLocation>) -> StorageAddress {
    let BackupLocation { url, connection } = location.unwrap_or_default();
    StorageAddress { url, connection: Some(connection).filter(|name| !name.is_empty()) }
}

fn invalid(text: String) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

/// The outcome of a check of a location. If the storage is silent, a caller that has the time asks again.
async fn checked<T>(at: &StorageAddress, check: impl Future<Output = Result<T, Failure>>) -> Result<T, WireError> {
    let told = |why: &str| format!("the nodes cannot use `{}`: {why}", at.url.escape_debug());
    let silent =
        |_| WireError::new(Reason::Unavailable, told("it does not respond; check the address of its connection"));
    tokio::time::timeout(CHECK_TIMEOUT, check).await.map_err(silent)?.map_err(|failure| invalid(told(&failure.0.text)))
}

impl Site {
    async fn must_be_upgraded(&self) -> Result<(), WireError> {
        let is_upgraded = self.node.has_level(FeatureLevel::MANAGED_JOBS).await;
        if is_upgraded { Ok(()) } else { Err(not_upgraded(Reason::InUse, "scheduled backups and standbys")) }
    }

    async fn described_schedule(&self) -> Result<Option<BackupScheduleDescription>, WireError> {
        let catalog = self.node.confirmed_catalog().await?;
        Ok(report::schedule(&catalog, &self.terms(), self.node.clock.now()))
    }

    /// Another cluster that is writing to a location which is new to this one.
    async fn other_owner(&self, to: &StorageAddress) -> Result<Option<String>, Failure> {
        let is_known = self.catalog().backup_schedule().is_some_and(|known| known.settings.to.url == to.url);
        if is_known || !self.node.has_level(FeatureLevel::OWNERSHIP).await {
            return Ok(None);
        }
        let writers = self.other_writers(&self.store(to)?).await?;
        Ok(writers.into_iter().find(|writer| writer.is_writing).map(|writer| writer.cluster))
    }

    fn described_standby(&self) -> Option<StandbyDescription> {
        report::standby(&self.catalog(), self.node.clock.now())
    }

    async fn delete_tables(&self, names: &[String]) -> Result<(), WireError> {
        let failed =
            |error: BackupError| WireError::new(Reason::Unavailable, format!("cannot delete a lease table: {error}"));
        for name in names {
            tables::delete(&self.client(), name).await.map_err(failed)?;
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl StandbyService for Site {
    async fn set_backup_schedule(
        &self,
        request: Request<SetBackupScheduleRequest>,
    ) -> Answer<SetBackupScheduleResponse> {
        let SetBackupScheduleRequest { location, every_secs, keep_secs, unless_in_use } = request.into_inner();
        let or = |given, default| if given == 0 { default } else { given };
        let settings = ScheduleSettings {
            to: address(location),
            every_secs: or(every_secs, ScheduleSettings::EVERY_SECS_DEFAULT),
            keep_secs: or(keep_secs, ScheduleSettings::KEEP_SECS_DEFAULT),
        };
        settings.check().map_err(|refusal| invalid(refusal.to_string()))?;
        self.must_be_upgraded().await?;
        // Its connection may have been created at another node a moment ago.
        self.node.confirmed_catalog().await?;
        checked(&settings.to, async { Ok(scheduled::check_access(&self.store(&settings.to)?).await?) }).await?;
        let owner = if unless_in_use { checked(&settings.to, self.other_owner(&settings.to)).await? } else { None };
        let change = match owner {
            Some(yields_to) => ScheduleChange::SetSuspended { settings, yields_to },
            None => ScheduleChange::Set(settings),
        };
        self.change_schedule(change).await?;
        Ok(Response::new(SetBackupScheduleResponse { schedule: self.described_schedule().await? }))
    }

    async fn delete_backup_schedule(
        &self,
        _: Request<DeleteBackupScheduleRequest>,
    ) -> Answer<DeleteBackupScheduleResponse> {
        self.must_be_upgraded().await?;
        self.change_schedule(ScheduleChange::Delete).await?;
        Ok(Response::new(DeleteBackupScheduleResponse {}))
    }

    async fn describe_backup_schedule(
        &self,
        _: Request<DescribeBackupScheduleRequest>,
    ) -> Answer<DescribeBackupScheduleResponse> {
        Ok(Response::new(DescribeBackupScheduleResponse { schedule: self.described_schedule().await? }))
    }

    async fn follow_backups(&self, request: Request<FollowBackupsRequest>) -> Answer<FollowBackupsResponse> {
        let FollowBackupsRequest { location, source_cluster } = request.into_inner();
        let from = address(location);
        self.must_be_upgraded().await?;
        let catalog = self.node.confirmed_catalog().await?;
        if catalog.cluster().is_some_and(|own| own.id == source_cluster) {
            return Err(invalid(format!("this is cluster {source_cluster}: run the command at the other site")).into());
        }
        let named = Some(source_cluster).filter(|id| !id.is_empty());
        let known = named.or_else(|| catalog.closed_standby()?.cluster.clone());
        let source = async {
            let store = self.store(&from)?;
            match known {
                Some(known) => Ok((Some(known), thalweg_backup::manifest::exist(&store).await?)),
                None => self.find_source(&store).await.map(|found| match found {
                    Some(writer) => (Some(writer.cluster), writer.last_backup.is_some()),
                    None => (None, false),
                }),
            }
        };
        let (cluster, has_backups) = checked(&from, source).await?;
        if !has_backups
            && catalog.closed_standby().is_some_and(|standby| standby.loaded.is_some() && standby.from != from)
        {
            let url = from.url.escape_debug();
            return Err(
                invalid(format!("`{url}` has no backup: check the address, or wait for the first backup")).into()
            );
        }
        self.change_standby(StandbyChange::Follow { from, cluster }).await?;
        Ok(Response::new(FollowBackupsResponse { standby: self.described_standby() }))
    }

    async fn stop_standby(&self, _: Request<StopStandbyRequest>) -> Answer<StopStandbyResponse> {
        self.must_be_upgraded().await?;
        let catalog = self.node.confirmed_catalog().await?;
        let loading = catalog.standby().filter(|standby| standby.phase < StandbyPhase::Sealing);
        let tables = Vec::from_iter(loading.into_iter().flat_map(|standby| standby.tables.iter().cloned()));
        // Before, so that a repeated call still knows them. After, because the follower may have loaded them again.
        self.delete_tables(&tables).await?;
        self.change_standby(StandbyChange::Stop).await?;
        self.delete_tables(&tables).await?;
        Ok(Response::new(StopStandbyResponse {}))
    }

    async fn open_standby(&self, request: Request<OpenStandbyRequest>) -> Answer<OpenStandbyResponse> {
        self.must_be_upgraded().await?;
        let OpenStandbyRequest { force, offset_gap } = request.into_inner();
        if let Some(offset_gap) = offset_gap {
            if offset_gap > OFFSET_GAP_MAX {
                return Err(invalid(format!("offset gap {offset_gap} exceeds the maximum of {OFFSET_GAP_MAX}")).into());
            }
            if !self.node.has_level(FeatureLevel::OWNERSHIP).await {
                return Err(not_upgraded(Reason::InUse, "small gaps in Kafka offsets").into());
            }
            self.change_standby(StandbyChange::SetOffsetGap { offset_gap }).await?;
        }
        self.change_standby(StandbyChange::Open { force }).await?;
        Ok(Response::new(OpenStandbyResponse { standby: self.described_standby() }))
    }

    async fn describe_standby(&self, request: Request<DescribeStandbyRequest>) -> Answer<DescribeStandbyResponse> {
        let catalog = self.node.confirmed_catalog().await?;
        let streams = if request.get_ref().with_streams { report::source_streams(&catalog) } else { Vec::new() };
        Ok(Response::new(DescribeStandbyResponse {
            standby: report::standby(&catalog, self.node.clock.now()),
            streams,
        }))
    }

    async fn note_remainder(&self, request: Request<NoteRemainderRequest>) -> Answer<NoteRemainderResponse> {
        let NoteRemainderRequest { source_stream_id, name, shard, end } = request.into_inner();
        self.must_be_upgraded().await?;
        let (source, name, shard) = (StreamId(source_stream_id), stream_name(&name)?, ShardId(shard));
        self.change_standby(StandbyChange::Put { source, name, shard, end }).await?;
        Ok(Response::new(NoteRemainderResponse {}))
    }
}
