//! The QuotaService, and the reports from which the nodes compute their shares of each rate.
//!
//! Holds: a node sends reports only for quotas that have had traffic recently, and does nothing without quotas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use thalweg_access::{ADMINISTER, Access, Auth};
use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, Quota, QuotaChange, QuotaCounts};
use thalweg_controller::ClusterImage;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::quotas;
use thalweg_proto::v1::quota_service_server::QuotaService;
use thalweg_proto::v1::{
    DeleteQuotaRequest, DeleteQuotaResponse, ListQuotasRequest, ListQuotasResponse, PutQuotaRequest, PutQuotaResponse,
    QuotaReport, QuotaUsage, ReportQuotasRequest, ReportQuotasResponse,
};
use thalweg_quotas::{Flow, Meter, REPORT_INTERVAL};
use thalweg_shard::ShardHost;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::{Request, Response, Status};

/// A report that takes longer is outdated.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const KEYS_NOT_REQUIRED: &str = "this cluster does not require access keys, so a client can avoid the quota of a key: \
    set `auth = \"required\"`, or use a quota for a prefix";

/// The quotas of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Quotas {
    pub(crate) node: NodeHandles,
    pub(crate) access: Arc<Access>,
    pub(crate) host: ShardHost,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
}

impl Quotas {
    /// Reports this node's traffic while the node runs. A slow node does not delay the reports to the others.
    pub(crate) async fn report_traffic(self) {
        let mut catalogs = self.node.catalog.clone();
        let mut sending = FuturesUnordered::new();
        let mut busy = BTreeSet::new();
        loop {
            // The report after the deletion of the last quota releases the callers that wait for it.
            let has_quotas = catalogs.borrow_and_update().has_quotas();
            let reports = self.access.meters().report();
            if !has_quotas {
                match catalogs.changed().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
            for node in self.other_nodes() {
                if !reports.is_empty() && busy.insert(node) {
                    sending.push(self.send(node, reports.clone()));
                }
            }
            let next = Instant::now() + REPORT_INTERVAL;
            while let Ok(Some(node)) = tokio::time::timeout_at(next, sending.next()).await {
                busy.remove(&node);
            }
            sleep_until(next).await;
        }
    }

    fn other_nodes(&self) -> Vec<NodeId> {
        let catalog = self.access.catalog();
        let others = catalog.nodes().filter(|node| node.is_alive() && node.id != self.host.node_id());
        others.map(|node| node.id).collect()
    }

    async fn send(&self, to: NodeId, reports: Vec<QuotaReport>) -> NodeId {
        let image = self.image.borrow().clone();
        let Some(address) = image.public_address(to) else { return to };
        let request = ReportQuotasRequest { node_id: self.host.node_id().0, reports };
        if let Err(error) = self.node.client.quotas().report(address, request, Instant::now() + REPORT_TIMEOUT).await {
            tracing::debug!(node = %to, %error, "cannot report the traffic of quotas to a node");
        }
        to
    }

    async fn change(&self, change: QuotaChange, expected_version: Option<u64>) -> Result<(), WireError> {
        if !self.node.has_level(FeatureLevel::OWNERSHIP).await {
            return Err(not_upgraded(Reason::InUse, "quotas"));
        }
        if self.access.catalog().closed_standby().is_some() {
            let text = "this cluster is a standby, and loads its quotas from the other site: change them there, or \
                        promote this cluster first with `thalweg standby open`";
            return Err(WireError::new(Reason::InUse, text));
        }
        let level = self.access.catalog().feature_level();
        (self.node.change)(CatalogOperation::ChangeQuota(change).expecting(expected_version, level)).await.map(drop)
    }

    fn usage(&self, catalog: &Catalog, quota: &Quota, permit: &CallerPermit, meter: &Meter) -> QuotaUsage {
        let [write, read] = Flow::ALL.map(|flow| {
            let mut traffic = self.access.meters().traffic(&quota.name, flow);
            traffic.throttled_streams.retain(|name| has_name(permit, name));
            Some(traffic)
        });
        let QuotaCounts { streams, shards } = catalog.quota_counts(quota);
        let warning = match quota.access_key() {
            Some(_) if self.access.auth() != Auth::Required => KEYS_NOT_REQUIRED.to_owned(),
            Some(id) if catalog.access_key(id).is_none() => {
                format!("there is no access key or role `{id}`; the quota applies once it is created")
            }
            _ => String::new(),
        };
        QuotaUsage {
            quota: Some(quotas::to_quota(quota)),
            write,
            read,
            stored_bytes: self.host.size_gate().quotas.stored_bytes(&quota.name),
            streams,
            shards,
            warning,
            version: quota.version(),
            applies_to_caller: !meter.is_exempt() && quota.access_key().is_none_or(|id| meter.key() == Some(id)),
        }
    }
}

/// Whether the patterns of the caller's key cover this name. A resource policy does not reveal another team's usage.
fn has_name(permit: &CallerPermit, name: &str) -> bool {
    permit.covers(Shown::Application(name))
}

fn is_own(catalog: &Catalog, quota: &Quota, permit: &CallerPermit, meter: &Meter) -> bool {
    let has_stream = || catalog.streams_of_quota(quota).iter().any(|stream| has_name(permit, stream.name.as_str()));
    match quota.prefix() {
        Some(prefix) => has_name(permit, prefix) || has_stream(),
        None => quota.access_key() == meter.key(),
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl QuotaService for Quotas {
    async fn put_quota(&self, request: Request<PutQuotaRequest>) -> Answer<PutQuotaResponse> {
        let PutQuotaRequest { quota, expected_version } = request.into_inner();
        let quota = quotas::quota(quota)?;
        if quota.access_key().is_some() && self.access.auth() != Auth::Required {
            return Err(WireError::new(Reason::InvalidArgument, KEYS_NOT_REQUIRED).into());
        }
        self.change(QuotaChange::Put(Box::new(quota)), expected_version).await?;
        Ok(Response::new(PutQuotaResponse {}))
    }

    async fn delete_quota(&self, request: Request<DeleteQuotaRequest>) -> Answer<DeleteQuotaResponse> {
        self.change(QuotaChange::Delete(request.into_inner().name), None).await?;
        Ok(Response::new(DeleteQuotaResponse {}))
    }

    async fn list_quotas(&self, request: Request<ListQuotasRequest>) -> Answer<ListQuotasResponse> {
        let permit = CallerPermit::of(&request);
        let meter = Meter::of(request.extensions());
        let administers = permit.covers(Shown::Action(ADMINISTER, None));
        if request.get_ref().require_all && !administers {
            let text = "only an administrator can manage quotas: use the operator's access key, or one created with \
                        `thalweg admin access-key create --admin`";
            return Err(WireError::new(Reason::PermissionDenied, text).into());
        }
        let catalog = self.access.catalog();
        let visible = catalog.quotas().filter(|quota| administers || is_own(&catalog, quota, &permit, &meter));
        let quotas = visible.map(|quota| self.usage(&catalog, quota, &permit, &meter)).collect();
        Ok(Response::new(ListQuotasResponse { quotas }))
    }

    async fn report_quotas(&self, request: Request<ReportQuotasRequest>) -> Answer<ReportQuotasResponse> {
        let ReportQuotasRequest { node_id, reports } = request.into_inner();
        if self.access.catalog().node(NodeId(node_id)).is_some() {
            self.access.meters().receive(NodeId(node_id), reports);
        }
        Ok(Response::new(ReportQuotasResponse {}))
    }
}
