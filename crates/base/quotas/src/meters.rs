//! The rates of all quotas on one node, and the reports that nodes exchange about them.
//!
//! Holds: a quota applies from the moment at which the node's catalog contains it, also to calls that are already open.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use thalweg_catalog::{Catalog, Quota, QuotaSubject};
use thalweg_proto::v1::{QuotaReport, QuotaTraffic};
use thalweg_types::{NodeId, StreamName};
use tokio::sync::watch;

use crate::rate::Rate;
use crate::{Flow, Totals};

/// How often a node calls [`Meters::report`] while the cluster has quotas.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// The state of all quotas on one node.
pub struct Meters {
    catalog: watch::Receiver<Arc<Catalog>>,
    index: RwLock<Index>,
}

/// One direction of one quota.
pub(crate) struct Limiter {
    pub(crate) quota: Arc<str>,
    pub(crate) flow: Flow,
    pub(crate) rate: Mutex<Rate>,
    /// Orders the callers that wait.
    pub(crate) queue: tokio::sync::Mutex<()>,
    /// Orders the readers that have credit, and are charged after they have read.
    pub(crate) credit_queue: tokio::sync::Mutex<()>,
}

/// The limiters of a quota, in the order of [`Flow::ALL`].
type Limiters = [Arc<Limiter>; 2];

#[derive(Default)]
struct Index {
    revision: Option<u64>,
    by_name: BTreeMap<String, Limiters>,
    by_key: BTreeMap<String, Limiters>,
    by_prefix: BTreeMap<String, Limiters>,
}

/// The runtime's clock, which the simulation controls.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

impl Meters {
    /// Applies the quotas of the newest `catalog`.
    pub fn new(catalog: watch::Receiver<Arc<Catalog>>) -> Arc<Meters> {
        Arc::new(Meters { catalog, index: RwLock::default() })
    }

    /// Ends a reporting interval, and returns the reports for the other nodes. Idle quotas have none.
    pub fn report(&self) -> Vec<QuotaReport> {
        let report = |(quota, limiters): (&String, &Limiters)| {
            let [write, read] = limiters.each_ref().map(|limiter| limiter.rate.lock().report(now()));
            (write.is_some() || read.is_some()).then(|| QuotaReport { quota: quota.clone(), write, read })
        };
        self.index().by_name.iter().filter_map(report).collect()
    }

    /// Accepts the reports of another node.
    pub fn receive(&self, node: NodeId, reports: Vec<QuotaReport>) {
        let index = self.index();
        for QuotaReport { quota, write, read } in reports {
            for (limiter, demand) in index.by_name.get(&quota).into_iter().flatten().zip([write, read]) {
                limiter.rate.lock().receive(node, demand.unwrap_or_default(), now());
            }
        }
    }

    /// The recent traffic of a quota in the whole cluster.
    pub fn traffic(&self, quota: &str, flow: Flow) -> QuotaTraffic {
        self.named(quota, flow).map(|limiter| limiter.rate.lock().traffic(now())).unwrap_or_default()
    }

    /// A quota that has recently throttled reads of this stream, on any node.
    pub fn throttling_reads_of(&self, stream: &StreamName) -> Option<Arc<str>> {
        let index = self.index();
        let mut limiters = index.by_name.values().map(|limiters| &limiters[Flow::Read as usize]);
        limiters.find(|limiter| limiter.rate.lock().has_throttled(stream)).map(|limiter| limiter.quota.clone())
    }

    /// What this node has counted for a quota.
    pub fn totals(&self, quota: &str, flow: Flow) -> Totals {
        self.named(quota, flow).map(|limiter| limiter.rate.lock().totals()).unwrap_or_default()
    }

    fn named(&self, quota: &str, flow: Flow) -> Option<Arc<Limiter>> {
        self.index().by_name.get(quota).map(|limiters| limiters[flow as usize].clone())
    }

    /// The limiters of the key and of the stream, in this order, which is also the order in which they are locked.
    pub(crate) fn matching(&self, key: Option<&str>, flow: Flow, stream: &StreamName) -> Vec<Arc<Limiter>> {
        if !self.catalog.borrow().has_quotas() {
            return Vec::new();
        }
        let Some(name) = Quota::compared_name(stream) else { return Vec::new() };
        let index = self.index();
        // Prefixes are not nested, so only the last one before the name can match.
        let nearest = index.by_prefix.range::<str, _>((Unbounded, Included(name))).next_back();
        let of_stream = nearest.filter(|(prefix, _)| name.starts_with(*prefix)).map(|(_, limiters)| limiters);
        let of_key = key.and_then(|key| index.by_key.get(key));
        of_key.into_iter().chain(of_stream).map(|limiters| limiters[flow as usize].clone()).collect()
    }

    fn index(&self) -> RwLockReadGuard<'_, Index> {
        let revision = self.catalog.borrow().revision();
        let index = self.index.read();
        if index.revision == Some(revision) {
            return index;
        }
        drop(index);
        let mut index = self.index.write();
        let catalog = self.catalog.borrow().clone();
        index.update(&catalog);
        RwLockWriteGuard::downgrade(index)
    }
}

impl Index {
    fn update(&mut self, catalog: &Catalog) {
        let mut previous = std::mem::take(self).by_name;
        self.revision = Some(catalog.revision());
        for quota in catalog.quotas() {
            let new = |flow| {
                let rate = Mutex::new(Rate::unlimited(now()));
                let (queue, credit_queue) = Default::default();
                Arc::new(Limiter { quota: quota.name.as_str().into(), flow, rate, queue, credit_queue })
            };
            let limiters = previous.remove(&quota.name).unwrap_or_else(|| Flow::ALL.map(new));
            for limiter in &limiters {
                limiter.rate.lock().set_limit(limiter.flow.limit(&quota.limits), now());
            }
            match &quota.subject {
                QuotaSubject::Prefix(prefix) => self.by_prefix.insert(prefix.clone(), limiters.clone()),
                QuotaSubject::AccessKey(id) => self.by_key.insert(id.clone(), limiters.clone()),
            };
            self.by_name.insert(quota.name.clone(), limiters);
        }
        // Callers may still be waiting for a quota that was deleted.
        previous.values().flatten().for_each(|limiter| limiter.rate.lock().set_limit(None, now()));
    }
}
