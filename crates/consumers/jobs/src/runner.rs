//! Starts and ends the work of this node as the catalog and the other nodes change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{Catalog, Job, JobKind, OutgoingSettings};
use thalweg_consumer_groups::{MemberError, NodeMember, Parts};
use thalweg_types::{NodeId, StreamId, StreamName};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::choose::is_chosen;

/// How often a node looks for jobs at most, and how often it does so if nothing changes.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a member tells the adviser that it works.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before a job is begun again that has ended by itself.
const REJOIN_PAUSE: Duration = Duration::from_secs(1);

/// What a node does for jobs of one kind.
pub trait Work: Send + Sync + 'static {
    /// The kind.
    fn kind(&self) -> JobKind;

    /// Whether a node with these settings may reach all that the job writes to or calls.
    fn is_allowed(&self, job: &Job, catalog: &Catalog, settings: &OutgoingSettings) -> bool;

    /// Whether one node should take all shards, however many there are.
    fn prefers_one_node(&self, _job: &Job) -> bool {
        false
    }

    /// Works on the shards that the member holds, until it is dropped. The member's catalog has the definition.
    fn run(&self, member: Arc<NodeMember>) -> BoxFuture<'static, ()>;
}

/// The work of one node.
pub struct Runner {
    node: NodeId,
    parts: Parts,
    /// The other nodes that this one reaches.
    peers_up: watch::Receiver<BTreeSet<NodeId>>,
    works: BTreeMap<JobKind, Arc<dyn Work>>,
}

/// One incarnation of a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct JobId {
    stream: StreamId,
    name: StreamName,
    group: String,
    generation: u64,
}

impl Runner {
    /// A node that can do these kinds of work.
    pub fn new(
        node: NodeId,
        parts: Parts,
        peers_up: watch::Receiver<BTreeSet<NodeId>>,
        works: Vec<Arc<dyn Work>>,
    ) -> Runner {
        let works = works.into_iter().map(|work| (work.kind(), work)).collect();
        Runner { node, parts, peers_up, works }
    }

    /// Works on the jobs of this node until it is dropped.
    pub async fn run(self) {
        let mut running: BTreeMap<JobId, Running> = BTreeMap::new();
        let mut catalog = self.parts.node.catalog.clone();
        loop {
            let now = catalog.borrow_and_update().clone();
            let wanted = self.wanted(&now);
            running.retain(|id, task| wanted.contains_key(id) && !task.0.is_finished());
            for (id, work) in wanted {
                running.entry(id).or_insert_with_key(|id| self.start(id.clone(), work));
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn wanted(&self, catalog: &Catalog) -> BTreeMap<JobId, Arc<dyn Work>> {
        let peers = self.peers_up.borrow().clone();
        let terms = self.parts.node.job_terms.borrow().clone();
        let mut up: Vec<NodeId> = catalog.active_nodes().map(|node| node.id).filter(|id| peers.contains(id)).collect();
        let mut wanted = BTreeMap::new();
        // A node that is being drained leaves the work to the others.
        let is_drained = !up.is_empty() && !catalog.active_nodes().any(|node| node.id == self.node);
        if is_drained || terms.is_held {
            return wanted;
        }
        up.push(self.node);
        for (stream, group, job) in catalog.jobs().filter(|(stream, _, job)| stream.serves() && !job.is_paused) {
            let open = stream.visible_shards().filter(|shard| shard.is_open()).count();
            let Some(work) = self.works.get(&job.kind) else { continue };
            let open = if work.prefers_one_node(job) { 1 } else { open };
            let able = terms.candidates(&up, |settings| work.is_allowed(job, catalog, settings));
            if able.contains(&self.node) && is_chosen(self.node, able.into_iter(), (stream.id, &group.name), open) {
                let (name, group, generation) = (stream.name.clone(), group.name.clone(), group.generation);
                wanted.insert(JobId { stream: stream.id, name, group, generation }, work.clone());
            }
        }
        wanted
    }

    fn start(&self, id: JobId, work: Arc<dyn Work>) -> Running {
        let (parts, member) = (self.parts.clone(), format!("node-{}", self.node.0));
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(async move {
            let member = match NodeMember::join(&parts, &id.name, &id.group, &member) {
                Ok(member) => Arc::new(member),
                Err(error) => return tracing::debug!(job = id.group, %error, "cannot start the job"),
            };
            tracing::info!(job = id.group, stream = %id.name, "started the job on this node");
            let ended = tokio::select! {
                () = work.run(member.clone()) => None,
                error = report(&member) => Some(error),
                never = member.keep_closed_counts() => match never {},
                () = until(stopped) => None,
                () = member.ending() => None,
            };
            match ended {
                Some(error) => tracing::info!(job = id.group, %error, "restarting the job on this node"),
                None => tracing::info!(job = id.group, "stopped the job on this node"),
            }
            member.leave().await;
            tokio::time::sleep(REJOIN_PAUSE).await;
        });
        Running(task, stop)
    }
}

/// The task of a job. It gives its shards back when this is dropped.
struct Running(JoinHandle<()>, watch::Sender<bool>);

impl Drop for Running {
    fn drop(&mut self) {
        self.1.send_replace(true);
    }
}

async fn until(mut stopped: watch::Receiver<bool>) {
    let _ = stopped.wait_for(|stopped| *stopped).await;
}

/// Reports the member until it does not belong to the job any more.
async fn report(member: &NodeMember) -> MemberError {
    loop {
        if let Err(error) = member.report().await {
            return error;
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}
