//! Gives a development cluster its first contents, and returns it to them on request.
//!
//! Holds: one reset runs at a time, and to its end also if its caller hangs up. A caller gets the result of a reset that
//! began after its call. `/health` answers 200 only while the last set-up is complete.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use thalweg_aws_api::Reset;
use thalweg_catalog::{Catalog, Function};
use thalweg_client::Client;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::DevCluster;

/// Most callers that wait for the next reset.
const WAITING_MAX: usize = 256;
/// Time limit of each call of a set-up, and of the deletions of a reset together. It only ends what hangs.
const PATIENCE: Duration = Duration::from_secs(120);

type Reply = oneshot::Sender<Result<(), String>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    SetUp,
    /// A reset is running, or the last one has failed.
    Resetting,
}

/// What a node knows of the development cluster that it is in.
#[derive(Clone)]
pub(crate) struct DevLink {
    /// The size of the cluster, which is not meant to grow.
    pub(crate) nodes: u32,
    phase: Arc<Mutex<Phase>>,
    requests: mpsc::Sender<Reply>,
}

impl DevLink {
    pub(crate) fn is_set_up(&self) -> bool {
        *self.phase.lock() == Phase::SetUp
    }

    pub(crate) fn reset(&self) -> Reset {
        let link = self.clone();
        Arc::new(move || link.clone().request().boxed())
    }

    async fn request(self) -> Result<(), String> {
        if *self.phase.lock() == Phase::Starting {
            return Err("the cluster is still starting: wait until /health returns 200".to_owned());
        }
        let (reply, result) = oneshot::channel();
        self.requests.try_send(reply).map_err(|_| "too many reset requests are pending: try again")?;
        result.await.map_err(|_| "the cluster is shutting down")?
    }
}

/// The cluster's end of its [`DevLink`]s.
pub(super) struct Resets {
    phase: Arc<Mutex<Phase>>,
    requests: tokio::sync::Mutex<mpsc::Receiver<Reply>>,
    /// The functions that the set-up made. A reset keeps the unchanged ones, because a deletion ends their runtimes.
    functions: Mutex<Vec<Arc<Function>>>,
}

impl Resets {
    pub(super) fn new(nodes: u32) -> (Resets, DevLink) {
        let phase = Arc::new(Mutex::new(Phase::Starting));
        let (requests, received) = mpsc::channel(WAITING_MAX);
        let resets = Resets { phase: phase.clone(), requests: received.into(), functions: Mutex::default() };
        (resets, DevLink { nodes, phase, requests })
    }
}

impl DevCluster {
    /// Lets `create` make the contents of the cluster. Afterwards all nodes show them, and `/health` answers 200.
    pub async fn set_up<E>(&self, create: impl AsyncFnOnce(&Client) -> Result<(), E>) -> Result<(), E> {
        let before = self.agreed_catalog().await;
        create(&self.client()).await?;
        let after = self.agreed_catalog().await;
        let mut own = self.resets.functions.lock();
        let is_own = |function: &&Arc<Function>| before.function(&function.name).is_none() || own.contains(function);
        *own = after.functions().filter(is_own).cloned().collect();
        *self.resets.phase.lock() = Phase::SetUp;
        Ok(())
    }

    /// Performs the resets that clients ask for: each deletes everything, and lets `create` make the contents again.
    /// Runs as long as the nodes.
    pub async fn serve_resets<E: Display>(&self, create: impl AsyncFn(&Client) -> Result<(), E>) {
        let mut requests = self.resets.requests.lock().await;
        let mut callers = Vec::new();
        while requests.recv_many(&mut callers, WAITING_MAX).await > 0 {
            let result =
                self.reset(&create).await.map_err(|why| format!("the reset is incomplete, so run it again: {why}"));
            for caller in callers.drain(..) {
                let _ = caller.send(result.clone());
            }
        }
    }

    async fn reset<E: Display>(&self, create: impl AsyncFnOnce(&Client) -> Result<(), E>) -> Result<(), String> {
        *self.resets.phase.lock() = Phase::Resetting;
        let kept = self.resets.functions.lock().clone();
        let cleared = timeout(PATIENCE, self.clear(&kept)).await;
        cleared
            .map_err(|_| format!("the deletions took more than {PATIENCE:?}"))?
            .map_err(|error| error.to_string())?;
        self.set_up(create).await.map_err(|error| format!("{error:#}"))
    }

    pub(super) fn client(&self) -> Client {
        self.nodes[0].client().with_request_timeout(PATIENCE)
    }

    /// The newest catalog of any node, once all nodes have it.
    pub(super) async fn agreed_catalog(&self) -> Arc<Catalog> {
        let catalogs = self.nodes.iter().map(|node| node.image().borrow().catalog.clone());
        let newest = catalogs.max_by_key(|catalog| catalog.revision()).expect("a cluster has a node");
        self.until_all_show(|catalog| catalog.revision() >= newest.revision()).await;
        newest
    }

    /// Waits until the catalog of each running node meets a condition.
    pub(super) async fn until_all_show(&self, condition: impl Fn(&Catalog) -> bool) {
        for node in &self.nodes {
            let _ = node.image().wait_for(|image| condition(&image.catalog)).await;
        }
    }
}
