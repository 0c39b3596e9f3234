//! The TieringService: setting the storage, and what the nodes know of their tiered shards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use thalweg_backup::tiered::{ObjectAddress, PROBES, ShardKey};
use thalweg_catalog::{CatalogOperation, FeatureLevel, OwnedLocation, Refusal, StorageAddress, TieringChange};
use thalweg_ownership::OwnershipError;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::v1::tiering_service_server::TieringService;
use thalweg_proto::v1::{
    AbandonTieredObjectRequest, AbandonTieredObjectResponse, ClaimTieringRequest, ClaimTieringResponse,
    DescribeTieringRequest, DescribeTieringResponse, InspectTieredObjectRequest, InspectTieredObjectResponse,
    ListTieredShardsRequest, ListTieredShardsResponse, ProbeTieringRequest, ProbeTieringResponse, RemoveTieringRequest,
    RemoveTieringResponse, SetTieringRequest, SetTieringResponse, TieredShard, TieringStorage,
};
use thalweg_types::{NodeId, ShardId, StreamId, trim_invisible};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};

use crate::claim::{self, Marker, OWNER, Verdict};
use crate::storage::{Storage, TierError};
use crate::{Tiering, lost, upload};

/// A node that takes longer is left out of a survey.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long storage may take for a probe. A wrong address must be refused before the caller gives up.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// Storage may be silent after its start, so a caller that has the time asks again.
const SILENT: &str = "the storage did not respond";
const DELETE_AFTER_SECS: u64 = 24 * 3_600;

type Answer<T> = Result<Response<T>, Status>;

/// What the nodes that answer know.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) shards: BTreeMap<ShardKey, TieredShard>,
    problems: BTreeSet<String>,
}

fn invalid(text: impl ToString) -> WireError {
    WireError::new(Reason::InvalidArgument, text.to_string())
}

fn address(storage: &TieringStorage) -> StorageAddress {
    let connection = Some(trim_invisible(&storage.connection).to_owned()).filter(|name| !name.is_empty());
    StorageAddress { url: trim_invisible(&storage.url).trim_end_matches('/').to_owned(), connection }
}

pub(crate) async fn in_time<T>(call: impl Future<Output = Result<T, TierError>>) -> Result<T, String> {
    match timeout(PROBE_TIMEOUT, call).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("{SILENT} within {PROBE_TIMEOUT:?}; check the connection's address")),
    }
}

impl Tiering {
    /// The other nodes that this one reaches, with their public addresses.
    fn peers(&self) -> Vec<(NodeId, String)> {
        let catalog = self.storages.catalog();
        let others = catalog.nodes().filter(|node| node.id != self.host.node_id() && self.host.reaches(node.id));
        others.map(|node| (node.id, node.public_address.clone())).collect()
    }

    async fn shards_here(&self) -> ListTieredShardsResponse {
        let now = self.node.clock.now();
        // An upload that starts after this line uses that location or a later one.
        let current = self.storages.catalog().tiering().map_or(0, |tiering| tiering.generation);
        let shards = self.host.led_logs().await.into_iter().map(|log| {
            let is_empty = log.awaits_first_batch();
            let ((stream, shard), extent) = (upload::key_of(&log), log.extent());
            TieredShard {
                stream_id: stream.0,
                shard: shard.0,
                horizon: extent.kept_first(),
                total_records: extent.tiered.map_or(0, |tiered| tiered.records),
                total_bytes: extent.tiered.map_or(0, |tiered| tiered.bytes),
                last_arrived_ms: extent.tiered.map_or(0, |tiered| tiered.last.arrived.0),
                generation: if is_empty { current } else { extent.generation },
                next_index: extent.tiered_next(),
                tiered_bytes: extent.tiered_bytes(),
                behind_seconds: self.report.behind((stream, shard), now).as_secs(),
            }
        });
        ListTieredShardsResponse { shards: shards.collect(), problems: self.report.problems() }
    }

    /// Asks all nodes. Around an election two may answer for a shard; both say only what is committed.
    pub(crate) async fn survey(&self) -> Survey {
        let (calls, deadline, peers) = (self.node.client.tiering(), Instant::now() + NODE_TIMEOUT, self.peers());
        let answers = join_all(peers.iter().map(|(_, address)| calls.shards_at(address, deadline))).await;
        let mut survey = Survey::default();
        for answer in answers.into_iter().flatten().chain([self.shards_here().await]) {
            survey.problems.extend(answer.problems);
            for shard in answer.shards {
                let known = survey.shards.entry((StreamId(shard.stream_id), ShardId(shard.shard))).or_insert(shard);
                if (known.generation, known.horizon, known.next_index)
                    < (shard.generation, shard.horizon, shard.next_index)
                {
                    *known = shard;
                }
            }
        }
        survey
    }

    async fn change(&self, change: TieringChange) -> Result<(), WireError> {
        if !self.node.has_level(FeatureLevel::MANAGED_JOBS).await {
            return Err(not_upgraded(Reason::InUse, "tiered streams"));
        }
        (self.node.change)(CatalogOperation::ChangeTiering { change }).await.map(drop)
    }

    async fn set(&self, wanted: TieringStorage) -> Result<(), WireError> {
        if !self.node.has_level(FeatureLevel::MANAGED_JOBS).await {
            return Err(not_upgraded(Reason::InUse, "tiered streams"));
        }
        let storage = address(&wanted);
        let has_place =
            |catalog: &thalweg_catalog::Catalog| storage.place().is_none_or(|name| catalog.place(name).is_some());
        let catalog = thalweg_node_handles::catalog_with(&self.node.catalog, has_place).await;
        let current = catalog.tiering();
        let is_move = current.is_some_and(|current| current.storage != storage && catalog.uses_tiering())
            && catalog.feature_level() >= FeatureLevel::OWNERSHIP;
        if let Some(previous) =
            current.and_then(|current| current.moving_from.as_ref()).filter(|it| is_move && **it != storage)
        {
            let text = format!(
                "the cluster is still copying tiered objects from {previous}; wait until `thalweg tiering describe` no \
                 longer shows that location, or switch back to that location"
            );
            return Err(WireError::new(Reason::InUse, text));
        }
        if current.is_none_or(|current| current.storage != storage) {
            let refused = |why: String| {
                let reason = if why.contains(SILENT) { Reason::Unavailable } else { Reason::InvalidArgument };
                WireError::new(reason, format!("cannot use {storage} for tiered records: {why}"))
            };
            let opened = self.storages.at(&storage).map_err(|error| refused(error.to_string()))?;
            self.probe_everywhere(&opened, &wanted).await.map_err(refused)?;
            if current.is_some_and(|current| current.claim.is_used()) {
                self.check_move(&opened).await.map_err(refused)?;
            }
        }
        let kept = current.map_or(DELETE_AFTER_SECS, |current| current.delete_after_secs);
        let delete_after_secs = Some(wanted.delete_after_seconds).filter(|secs| *secs > 0).unwrap_or(kept);
        match is_move {
            true => self.change(TieringChange::Move { storage, delete_after_secs }).await,
            false => self.change(TieringChange::Store { storage, delete_after_secs }).await,
        }
    }

    /// Writes, lists and deletes a file, which all nodes have to find in between. That also refuses a folder of one node.
    async fn probe_everywhere(&self, storage: &Storage, wanted: &TieringStorage) -> Result<(), String> {
        let probe = self.draw_token();
        let name = probe.to_string();
        in_time(async { Ok(storage.objects.put_file(PROBES, &name, Bytes::from_static(b"probe\n")).await?) }).await?;
        let (calls, deadline) = (self.node.client.tiering(), Instant::now() + PROBE_TIMEOUT + NODE_TIMEOUT);
        let request = ProbeTieringRequest { storage: Some(wanted.clone()), probe, allow_missing: false };
        let asked = self.peers().into_iter().map(async |(node, address)| {
            let answer = calls.probe_at(&address, request.clone(), deadline).await;
            answer.map_err(|error| format!("node {node}: {}", error.message))
        });
        let (here, there) = tokio::join!(find_probe(storage, &request), join_all(asked));
        let deleted = in_time(async { Ok(storage.objects.delete_file(PROBES, &name).await?) }).await;
        [here.map(drop), deleted].into_iter().chain(there).collect()
    }

    /// Checks that another storage has a copy of the objects, and takes the cluster's token there.
    async fn check_move(&self, storage: &Storage) -> Result<(), String> {
        let markers = claim::markers(storage).await.map_err(|error| error.to_string())?;
        if claim::judge(&markers, self.storages.claim()) == Verdict::Rival {
            return Err(claim::DISPLACED.to_string());
        }
        self.check_copy(storage, !markers.is_empty()).await?;
        let marker = Marker::of(self.storages.claim()).name();
        storage.objects.put_file(OWNER, &marker, Bytes::new()).await.map_err(|error| error.to_string())
    }

    async fn describe(&self, settings_only: bool) -> DescribeTieringResponse {
        let catalog = self.storages.catalog();
        let Some(tiering) = catalog.tiering() else { return DescribeTieringResponse::default() };
        let survey = if settings_only { Survey::default() } else { self.survey().await };
        DescribeTieringResponse {
            storage: Some(TieringStorage {
                url: tiering.storage.url.clone(),
                connection: tiering.storage.connection.clone().unwrap_or_default(),
                delete_after_seconds: tiering.delete_after_secs,
            }),
            folder: format!("tiered/{}", tiering.folder),
            tiered_bytes: survey.shards.values().map(|shard| shard.tiered_bytes).sum(),
            behind_seconds: survey.shards.values().map(|shard| shard.behind_seconds).max().unwrap_or(0),
            problems: survey.problems.into_iter().collect(),
            gaps: if settings_only { Vec::new() } else { lost::gaps(&catalog, self.storages.current().ok().as_ref()) },
            generation: Some(tiering.generation),
            moving_from: tiering.moving_from.as_ref().map(|previous| previous.url.clone()).unwrap_or_default(),
        }
    }

    async fn claim(&self) -> Result<bool, WireError> {
        if self.storages.catalog().tiering().is_none() {
            return Err(invalid(Refusal::NoTiering));
        }
        self.owner().take(OwnedLocation::Tiering).await.map_err(|error| match error {
            OwnershipError::Catalog(error) => error,
            OwnershipError::Store(error) => WireError::new(Reason::Unavailable, error.to_string()),
            error => invalid(error),
        })
    }
}

async fn find_probe(storage: &Storage, request: &ProbeTieringRequest) -> Result<ProbeTieringResponse, String> {
    let name = request.probe.to_string();
    let found = in_time(async {
        let is_listed = storage.objects.files(PROBES).await?.contains(&name);
        Ok(is_listed && storage.objects.get_file(PROBES, &name).await?.is_some())
    });
    let is_missing = !found.await?;
    if is_missing && !request.allow_missing {
        return Err("it cannot find an object that was just written; all nodes need the same storage".to_owned());
    }
    Ok(ProbeTieringResponse { is_missing })
}

#[tonic::async_trait]
impl TieringService for Tiering {
    async fn set_tiering(&self, request: Request<SetTieringRequest>) -> Answer<SetTieringResponse> {
        self.set(request.into_inner().storage.unwrap_or_default()).await?;
        Ok(Response::new(SetTieringResponse {}))
    }

    async fn describe_tiering(&self, request: Request<DescribeTieringRequest>) -> Answer<DescribeTieringResponse> {
        Ok(Response::new(self.describe(request.get_ref().settings_only).await))
    }

    async fn remove_tiering(&self, _: Request<RemoveTieringRequest>) -> Answer<RemoveTieringResponse> {
        self.change(TieringChange::Remove).await?;
        Ok(Response::new(RemoveTieringResponse {}))
    }

    async fn claim_tiering(&self, _: Request<ClaimTieringRequest>) -> Answer<ClaimTieringResponse> {
        Ok(Response::new(ClaimTieringResponse { changed: self.claim().await? }))
    }

    async fn abandon_tiered_object(
        &self,
        request: Request<AbandonTieredObjectRequest>,
    ) -> Answer<AbandonTieredObjectResponse> {
        Ok(Response::new(self.abandon(request.into_inner()).await?))
    }

    async fn probe_tiering(&self, request: Request<ProbeTieringRequest>) -> Answer<ProbeTieringResponse> {
        let request = request.into_inner();
        let address = address(&request.storage.clone().unwrap_or_default());
        let has_place =
            |catalog: &thalweg_catalog::Catalog| address.place().is_none_or(|name| catalog.place(name).is_some());
        thalweg_node_handles::catalog_with(&self.node.catalog, has_place).await;
        let storage = self.storages.at(&address).map_err(invalid)?;
        Ok(Response::new(find_probe(&storage, &request).await.map_err(invalid)?))
    }

    async fn inspect_tiered_object(
        &self,
        request: Request<InspectTieredObjectRequest>,
    ) -> Answer<InspectTieredObjectResponse> {
        let folder = self.storages.catalog().tiering().map(|tiering| tiering.folder.clone());
        let object = ObjectAddress::parse(&request.get_ref().object).filter(|object| object.folder == folder);
        self.cold.suspect(object.ok_or_else(|| invalid("that is not the address of a tiered object of this cluster"))?);
        Ok(Response::new(InspectTieredObjectResponse {}))
    }

    async fn list_tiered_shards(&self, _: Request<ListTieredShardsRequest>) -> Answer<ListTieredShardsResponse> {
        Ok(Response::new(self.shards_here().await))
    }
}
