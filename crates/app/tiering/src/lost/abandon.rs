//! `thalweg tiering abandon`: gives up the records of one lost object.
//!
//! Holds: an object is abandoned only if the storage has just answered, belongs to this cluster, and has no intact copy.

use thalweg_backup::tiered::ObjectAddress;
use thalweg_catalog::{Catalog, FeatureLevel, LostObject, Refusal, Stream, StreamTiering, TieredStreamChange};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::v1::{AbandonTieredObjectRequest, AbandonTieredObjectResponse, TieredGap};
use thalweg_types::visible;

use super::{Inspection, address, recorded_at};
use crate::service::in_time;
use crate::storage::{Storage, TierError};
use crate::{Tiering, claim};

fn invalid(text: String) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

fn unchecked(error: TierError) -> WireError {
    WireError::new(Reason::Unavailable, format!("cannot check whether the object is lost: {error}"))
}

fn to_gap(storage: Option<&Storage>, stream: &Stream, lost: &LostObject) -> TieredGap {
    TieredGap {
        stream_name: stream.name.to_string(),
        shard: lost.shard.0,
        object: storage.map_or_else(|| lost.name.clone(), |storage| address(storage, stream.id, lost)),
        problem: lost.problem.clone(),
        records: lost.records,
        is_exact: lost.is_exact,
        after_ms: lost.after.0,
        until_ms: lost.until.0,
        first_index: lost.first_index,
        summary: lost.to_string(),
    }
}

/// The abandoned objects of all streams.
pub(crate) fn gaps(catalog: &Catalog, storage: Option<&Storage>) -> Vec<TieredGap> {
    let all = catalog.streams().flat_map(|stream| stream.tiering.lost.iter().map(move |lost| (stream, lost)));
    all.filter(|(_, lost)| lost.is_abandoned).map(|(stream, lost)| to_gap(storage, stream, lost)).collect()
}

impl Tiering {
    pub(crate) async fn abandon(
        &self,
        request: AbandonTieredObjectRequest,
    ) -> Result<AbandonTieredObjectResponse, WireError> {
        if !self.node.has_level(FeatureLevel::OWNERSHIP).await {
            return Err(not_upgraded(Reason::InUse, "abandoned objects"));
        }
        let catalog = self.node.confirmed_catalog().await?;
        let settings = catalog.tiering().ok_or_else(|| invalid(Refusal::NoTiering.to_string()))?;
        let storage = self.storages.at(&settings.storage).map_err(unchecked)?;
        let given = visible(&request.object);
        let object = ObjectAddress::parse(&request.object).ok_or_else(|| {
            invalid(format!(
                "`{given}` is not the address of a tiered object; copy the address from `thalweg tiering describe` or \
                 from the error of a reader"
            ))
        })?;
        if object.folder.as_ref().is_some_and(|folder| *folder != settings.folder) {
            return Err(invalid(format!(
                "{given} belongs to another cluster; this one uses {}",
                storage.objects.root()
            )));
        }
        let stream = catalog.stream_by_id(object.shard.0).filter(|stream| stream.shards.get(object.shard.1).is_some());
        let stream = stream.ok_or_else(|| invalid(format!("the stream or the shard of {given} does not exist")))?;
        let answer = |lost: &LostObject, was_abandoned| AbandonTieredObjectResponse {
            gap: Some(to_gap(Some(&storage), stream, lost)),
            was_abandoned,
        };
        if let Some(gap) = recorded_at(&catalog, object.shard, object.last_index).filter(|lost| lost.is_abandoned) {
            return Ok(answer(gap, true));
        }
        let lost =
            LostObject { is_abandoned: true, ..self.confirm_lost(&catalog, &storage, &object, &request.object).await? };
        if !stream.tiering.has_space(true) {
            let text = format!(
                "stream `{}` already has the maximum of {} abandoned objects; delete the oldest with `thalweg stream trim`",
                stream.name,
                StreamTiering::ABANDONED_MAX
            );
            return Err(WireError::new(Reason::LimitExceeded, text));
        }
        if lost.first_index < request.first_index_min {
            let text = format!(
                "the loss has grown to {lost}, so nothing was abandoned; run the command again to \
                confirm the larger loss"
            );
            return Err(WireError::new(Reason::InUse, text));
        }
        if !request.dry_run {
            self.change_stream(stream.id, TieredStreamChange::Lose(Box::new(lost.clone()))).await.map_err(unchecked)?;
            if !recorded_at(&self.storages.catalog(), object.shard, object.last_index).is_some_and(|it| it.is_abandoned)
            {
                let text =
                    format!("{given} overlaps an abandoned object, or its shard has expired; nothing was abandoned");
                return Err(WireError::new(Reason::InUse, text));
            }
            self.show_recorded();
        }
        Ok(answer(&lost, false))
    }

    /// Examines the storage, and refuses unless the object is lost.
    async fn confirm_lost(
        &self,
        catalog: &Catalog,
        storage: &Storage,
        object: &ObjectAddress,
        given: &str,
    ) -> Result<LostObject, WireError> {
        let given = visible(given);
        // With a wrong connection, every object would seem to be missing.
        claim::check(self, storage).await.map_err(unchecked)?;
        let (key, index) = (object.shard, object.last_index);
        let leaderless =
            || WireError::new(Reason::Unavailable, format!("{} has no leader; see `thalweg status`", key.1));
        let shard = self.survey().await.shards.remove(&key).ok_or_else(leaderless)?;
        if index < shard.horizon {
            return Err(invalid(format!("the records of {given} have expired, so there is nothing to abandon")));
        }
        if index >= shard.next_index {
            return Err(invalid(format!(
                "{} has not tiered the records of {given}, so there is nothing to abandon",
                key.1
            )));
        }
        let inspection = Inspection { tiering: self, storage, key, shard };
        let intact = |text| WireError::new(Reason::InUse, text);
        let lost = inspection.lost_at(index).await.map_err(unchecked)?;
        let lost = lost
            .ok_or_else(|| intact(format!("{given} is intact; only a missing or damaged object can be abandoned")))?;
        // If the previous location does not answer, abandoning is the only way to end the move.
        if let Some(previous) = catalog.tiering().and_then(|tiering| tiering.moving_from.as_ref())
            && let Ok(storage) = &self.storages.at(previous)
            && in_time(async { Ok(storage.objects.page_after(key, index, 1).await?) }).await.is_ok()
            && let Ok(there) = (Inspection { storage, ..inspection }).lost_at(index).await
            && there.is_none_or(|there| there.indexes() != lost.indexes())
        {
            return Err(intact(format!(
                "the records of {given} are still being copied from {previous}; try again later"
            )));
        }
        Ok(lost)
    }
}
