//! Takes a standby through its phases. [`super::standby_streams`] has the changes of its streams.
//!
//! Holds: a node that has lost the lead of the controller cannot undo newer work. Each change names the backup that it
//! comes from, or is possible in certain phases only.

use std::collections::BTreeSet;
use std::ops::RangeBounds;
use std::sync::Arc;

use thalweg_types::{NodeId, StreamId, StreamName, UnixMillis};

use crate::StandbyPhase::{Following, Open, Opening, Sealing};
use crate::{
    Applied, Catalog, Outcome, Refusal, SiteProblem, SourceWriter, StaleStreams, Standby, StandbyChange, StandbyPhase,
    StorageAddress, StreamStatus,
};

/// More than the id of a cluster has.
const CLUSTER_ID_BYTES_MAX: usize = 128;

impl Catalog {
    pub(super) fn change_standby(
        &mut self,
        change: &StandbyChange,
        placement: &[Vec<NodeId>],
        now: UnixMillis,
    ) -> Outcome {
        match change {
            StandbyChange::Follow { from, cluster } => self.follow(from, cluster.as_deref(), now),
            StandbyChange::Stop => self.stop_following(),
            StandbyChange::Open { force } => self.edit_standby(.., |standby| {
                if standby.phase != Open {
                    standby.phase = standby.phase.max(Opening);
                    standby.is_forced |= *force;
                    standby.trouble = None;
                }
            }),
            StandbyChange::SetOffsetGap { offset_gap } if self.standby_in(..)?.offset_gap == Some(*offset_gap) => {
                Ok(Applied::Unchanged)
            }
            StandbyChange::SetOffsetGap { offset_gap } => {
                self.edit_standby(..Sealing, |standby| standby.offset_gap = Some(*offset_gap))
            }
            StandbyChange::NoteStale { backup, stale } => {
                self.loading_from(*backup)?;
                self.edit_standby(.., |standby| standby.stale = stale.clone())
            }
            StandbyChange::NotePositions { backup, warning } => {
                self.loading_from(*backup)?;
                self.edit_standby(.., |standby| standby.position_warning.clone_from(warning))
            }
            StandbyChange::NoteRefusal { backup, why } => {
                if self.loading_from(*backup)?.loaded.as_ref().is_some_and(|loaded| loaded.created_at >= *backup) {
                    return Ok(Applied::Unchanged);
                }
                self.edit_standby(.., |standby| standby.refusal = Some(why.clone()))
            }
            StandbyChange::NoteWriter { backup, writer } => {
                let known = self.loading_from(*backup)?.writer;
                if known.is_some_and(|known| known.current == *writer) {
                    return Ok(Applied::Unchanged);
                }
                let next = SourceWriter { current: *writer, former: known.map(|known| known.current) };
                self.edit_standby(.., |standby| standby.writer = Some(next))
            }
            StandbyChange::Begin { cluster, backup } => {
                check_cluster(self.loading_from(*backup)?, Some(cluster))?;
                self.edit_standby(.., |standby| {
                    standby.cluster = Some(cluster.clone());
                    standby.begun = *backup;
                })
            }
            StandbyChange::Define { backup, definition, sha256, positions } => {
                self.loading_from(*backup)?;
                self.define_followed(definition, sha256, positions, placement)
            }
            StandbyChange::Forget { backup, source } => {
                self.loading_from(*backup)?;
                self.forget_followed(*source)
            }
            StandbyChange::Move { source } => {
                self.standby_in(..Open)?;
                self.move_followed(*source, placement)
            }
            StandbyChange::Loaded { backup, tables, moves } => {
                self.loading_from(backup.created_at)?;
                self.edit_standby(.., |standby| {
                    standby.loaded = Some(backup.clone());
                    standby.tables = tables.clone();
                    standby.refusal = None;
                    standby.reloading_from.take_if(|_| standby.moves == *moves);
                })
            }
            StandbyChange::Note { trouble } => self.edit_standby(..Open, |standby| standby.trouble = trouble.clone()),
            StandbyChange::Seal { unread } => {
                let standby = self.standby_in(Opening..)?;
                if standby.phase != Opening {
                    return Ok(Applied::Unchanged);
                }
                if (!standby.is_complete() || standby.refusal.is_some()) && !standby.is_forced {
                    return Err(SiteProblem::Incomplete.into());
                }
                self.edit_standby(.., |standby| {
                    standby.phase = Sealing;
                    standby.trouble = None;
                    standby.unread = unread.clone();
                })
            }
            StandbyChange::OpenStream { source, ends } => {
                self.standby_in(Sealing..)?;
                self.open_followed(*source, ends, placement, now)
            }
            StandbyChange::Opened => {
                if self.standby_streams().any(|(source, _)| self.followed_stream(source).is_some()) {
                    return Err(SiteProblem::Incomplete.into());
                }
                self.edit_standby(Sealing.., |standby| {
                    standby.phase = Open;
                    standby.trouble = None;
                    standby.opened_at.get_or_insert(now);
                })
            }
            StandbyChange::Put { source, name, shard, end } => {
                self.standby_in(Open..)?;
                self.note_put(*source, name, *shard, *end)
            }
        }
    }

    /// Refuses streams of its own to a standby that is not open: they would take names and ids of its source.
    pub(super) fn check_not_standby(&self) -> Result<(), Refusal> {
        self.closed_standby().map_or(Ok(()), |_| Err(SiteProblem::NotOpen.into()))
    }

    /// Refuses to delete what a standby has loaded: it would open without the stream, if it cannot load it again.
    pub(super) fn check_not_followed(&self, name: &StreamName) -> Result<(), Refusal> {
        let mut followed = self.standby_streams().filter_map(|(source, _)| self.followed_stream(source));
        if followed.any(|stream| stream.name == *name) { self.check_not_standby() } else { Ok(()) }
    }

    fn follow(&mut self, from: &StorageAddress, cluster: Option<&str>, now: UnixMillis) -> Outcome {
        from.check()?;
        if let Some(standby) = self.closed_standby() {
            check_cluster(standby, cluster)?;
            return self.edit_standby(.., |standby| {
                standby.from = from.clone();
                standby.cluster = standby.cluster.take().or(cluster.map(str::to_owned));
            });
        }
        let own = self.streams().filter(|stream| !stream.name.is_internal() && stream.status != StreamStatus::Deleting);
        if let streams @ 1.. = own.count() {
            return Err(SiteProblem::HasStreams { streams }.into());
        }
        let standby = Standby {
            from: from.clone(),
            cluster: cluster.map(str::to_owned),
            since: now,
            phase: Following,
            is_forced: false,
            loaded: None,
            begun: UnixMillis(0),
            reloading_from: None,
            moves: 0,
            tables: BTreeSet::new(),
            unused_ids: BTreeSet::new(),
            trouble: None,
            unread: None,
            opened_at: None,
            offset_gap: None,
            stale: StaleStreams::default(),
            writer: None,
            position_warning: None,
            refusal: None,
        };
        check_cluster(&standby, cluster)?;
        self.standby = Some(Arc::new(standby));
        self.standby_streams.clear();
        Arc::make_mut(&mut self.ownership).is_source_running = false;
        Ok(Applied::Changed)
    }

    fn stop_following(&mut self) -> Outcome {
        match self.standby().map(|standby| standby.phase) {
            None => return Ok(Applied::Unchanged),
            Some(Sealing) => return Err(SiteProblem::Phase { phase: Sealing }.into()),
            Some(Following | Opening | Open) => {}
        }
        let sources: Vec<StreamId> = self.standby_streams.keys().copied().collect();
        for source in sources {
            self.forget_followed(source)?;
        }
        self.standby = None;
        Ok(Applied::Changed)
    }

    fn standby_in(&self, phases: impl RangeBounds<StandbyPhase>) -> Result<&Standby, Refusal> {
        let standby = self.standby().ok_or(SiteProblem::NoStandby)?;
        if phases.contains(&standby.phase) {
            Ok(standby)
        } else {
            Err(SiteProblem::Phase { phase: standby.phase }.into())
        }
    }

    /// The standby, if it may load from the backup of this time.
    fn loading_from(&self, backup: UnixMillis) -> Result<&Standby, Refusal> {
        let standby = self.standby_in(..Sealing)?;
        if backup < standby.begun { Err(SiteProblem::OlderBackup.into()) } else { Ok(standby) }
    }

    /// Changes the standby, if it is in one of these phases.
    pub(super) fn edit_standby(
        &mut self,
        phases: impl RangeBounds<StandbyPhase>,
        edit: impl FnOnce(&mut Standby),
    ) -> Outcome {
        let known = self.standby_in(phases)?;
        let mut changed = known.clone();
        edit(&mut changed);
        if changed == *known {
            return Ok(Applied::Unchanged);
        }
        self.standby = Some(Arc::new(changed));
        Ok(Applied::Changed)
    }
}

fn check_cluster(standby: &Standby, cluster: Option<&str>) -> Result<(), Refusal> {
    match (standby.cluster.as_deref(), cluster) {
        (_, Some(id)) if !(1..=CLUSTER_ID_BYTES_MAX).contains(&id.len()) => Err(SiteProblem::ClusterId.into()),
        (Some(follows), Some(id)) if follows != id => {
            Err(SiteProblem::OtherCluster { follows: follows.to_owned() }.into())
        }
        _ => Ok(()),
    }
}
