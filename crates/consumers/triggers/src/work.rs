//! The work of one node on one trigger: a task for each shard that it holds.
//!
//! Holds: a shard has one task at a time. Before a shard is given back or the settings change, its task completes the
//! calls that it has begun.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_catalog::{Catalog, Job, JobKind, OutgoingSettings};
use thalweg_client::{Client, UserRecord};
use thalweg_consumer_groups::{HeldShard, NodeMember};
use thalweg_egress::Outgoing;
use thalweg_jobs::Work;
use thalweg_lambda::Dispatcher;
use thalweg_lanes::Answer;
use thalweg_memory::{Borrower, Budget, Lender, Purpose, Share};
use thalweg_types::{Clock, ShardId, StreamId, StreamName};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use crate::counts::TriggerCounts;
use crate::definition::Definition;
use crate::event::Origin;
use crate::filter::Filters;
use crate::read_ahead::ReadAhead;
use crate::receiver::Receiver;
use crate::shard::ShardWork;

/// How often a node looks whether its shards or the settings have changed. Records do not wait for this.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// A new webhook gets its secret by a second change. For this long, the lack of it is not reported as a failure.
const SECRET_DELAY: Duration = Duration::from_secs(1);
/// Most writes of dead letters of one trigger at a time.
const LETTER_WRITES_MAX: usize = 8;

/// Takes the calls of all triggers in place of their receivers, on a node without sockets.
pub trait StandIn: Send + Sync {
    /// One call, with at least one record.
    fn call<'a>(&'a self, records: &'a [&'a UserRecord]) -> BoxFuture<'a, Answer>;
}

/// What a node gives to its triggers.
#[derive(Clone, Default)]
pub struct TriggerOptions {
    /// Most bytes of the records that all triggers have read ahead; `None` for their share of the budget.
    pub read_ahead_bytes: Option<usize>,
    /// `None` calls the receivers.
    pub stand_in: Option<Arc<dyn StandIn>>,
}

/// Calls the receivers of triggers.
pub struct Trigger(Arc<Node>);

/// What all triggers use of their node.
pub(crate) struct Node {
    pub(crate) client: Client,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) counts: Arc<TriggerCounts>,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) call_memory: Lender,
    pub(crate) stand_in: Option<Arc<dyn StandIn>>,
    outgoing: Outgoing,
    functions: Dispatcher,
}

impl Trigger {
    /// Reads and writes with `client`, and calls the hosts that `outgoing` allows.
    pub fn new(
        client: Client,
        clock: Arc<dyn Clock>,
        outgoing: Outgoing,
        functions: Dispatcher,
        memory: &Budget,
        options: TriggerOptions,
    ) -> Trigger {
        let pages = options.read_ahead_bytes.map_or_else(|| memory.share(Purpose::TriggerPages).clone(), Share::new);
        Trigger(Arc::new(Node {
            client,
            clock,
            counts: Arc::default(),
            read_ahead: ReadAhead::new(pages),
            call_memory: Lender::new(memory.share(Purpose::TriggerCalls).clone()),
            stand_in: options.stand_in,
            outgoing,
            functions,
        }))
    }

    /// What this node has done.
    pub fn counts(&self) -> Arc<TriggerCounts> {
        self.0.counts.clone()
    }
}

impl Work for Trigger {
    fn kind(&self) -> JobKind {
        JobKind::Trigger
    }

    fn is_allowed(&self, job: &Job, _: &Catalog, settings: &OutgoingSettings) -> bool {
        // The node with the inbox of a named function makes the call.
        serde_json::from_str::<Definition>(&job.definition).is_ok_and(|definition| {
            definition.function.is_some() || Outgoing::lists(&settings.hosts, &definition.call_url())
        })
    }

    fn run(&self, member: Arc<NodeMember>) -> BoxFuture<'static, ()> {
        let node = self.0.clone();
        Box::pin(async move {
            while let (_, Some(job)) = member.image() {
                let setup = Setup::new(&node, &member, &job).map(Arc::new);
                if setup.is_err() && job.secret.is_none() {
                    tokio::time::sleep(SECRET_DELAY).await;
                }
                Supervisor { member: &member, job, setup, tasks: BTreeMap::new(), problem: String::new() }.run().await;
            }
        })
    }
}

/// The part of a shard's work that has a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Reading,
    Lane(u32),
}

/// What the shards of a trigger share, for one version of its settings.
pub(crate) struct Setup {
    pub(crate) node: Arc<Node>,
    pub(crate) member: Arc<NodeMember>,
    pub(crate) name: String,
    pub(crate) stream: StreamName,
    pub(crate) stream_id: StreamId,
    pub(crate) group: String,
    pub(crate) definition: Definition,
    pub(crate) filters: Filters,
    pub(crate) receiver: Receiver,
    /// A permit for each call that may be open.
    pub(crate) calls: Semaphore,
    pub(crate) call_memory: Borrower,
    pub(crate) reads: Semaphore,
    pub(crate) letter_writes: Semaphore,
    problems: Mutex<BTreeMap<(ShardId, Subject), String>>,
}

impl Setup {
    /// The error is a text for operators.
    fn new(node: &Arc<Node>, member: &Arc<NodeMember>, job: &Job) -> Result<Setup, String> {
        let unreadable = |error| format!("this node cannot read the settings: {error}");
        let definition: Definition = serde_json::from_str(&job.definition).map_err(unreadable)?;
        let ((stream, _), name) = (member.image(), member.job_name());
        let group = JobKind::Trigger.group_name(&name);
        let origin = Origin {
            trigger: name.clone(),
            stream: stream.name.clone(),
            stream_id: stream.id,
            generation: stream.groups.get(&group).map_or(0, |group| group.generation),
            account: node.functions.account().clone(),
        };
        let receiver = Receiver::new(
            (&definition, job.secret.as_ref()),
            origin,
            (&node.outgoing, &node.functions),
            node.clock.clone(),
        );
        node.counts.count(&name, |_| {});
        Ok(Setup {
            node: node.clone(),
            member: member.clone(),
            name,
            stream: stream.name.clone(),
            stream_id: stream.id,
            group,
            filters: Filters::parse(&definition.filters, &definition.sql_filter).map_err(|error| error.to_string())?,
            receiver: receiver.map_err(|error| error.to_string())?,
            calls: Semaphore::new(definition.concurrency as usize),
            definition,
            call_memory: node.call_memory.borrower(),
            reads: Semaphore::new(node.read_ahead.trigger_reads_max),
            letter_writes: Semaphore::new(LETTER_WRITES_MAX),
            problems: Mutex::default(),
        })
    }

    /// Notes why a part of a shard's work waits, or that it does not.
    pub(crate) fn note(&self, shard: ShardId, subject: Subject, problem: Option<String>) {
        let mut problems = self.problems.lock();
        match problem {
            Some(problem) => problems.insert((shard, subject), problem),
            None => problems.remove(&(shard, subject)),
        };
    }

    /// The first problem of the shards that have a task; empty if there is none.
    fn problem(&self, has_task: impl Fn(&ShardId) -> bool) -> String {
        let mut problems = self.problems.lock();
        problems.retain(|(shard, _), _| has_task(shard));
        let shards: BTreeSet<ShardId> = problems.keys().map(|(shard, _)| *shard).collect();
        match problems.first_key_value() {
            None => String::new(),
            Some(((shard, _), problem)) if shards.len() == 1 => format!("{shard}: {problem}"),
            Some(((shard, _), problem)) => format!("{shard} and {} more: {problem}", shards.len() - 1),
        }
    }
}

/// The task of a shard. It is aborted when this is dropped.
struct ShardTask {
    held: HeldShard,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Drop for ShardTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts and stops the tasks of one version of a trigger.
struct Supervisor<'a> {
    member: &'a NodeMember,
    job: Arc<Job>,
    setup: Result<Arc<Setup>, String>,
    tasks: BTreeMap<ShardId, ShardTask>,
    problem: String,
}

impl Supervisor<'_> {
    /// Ends when the job has changed and all tasks have ended.
    async fn run(mut self) {
        loop {
            // After an error the runner ends this work.
            let is_over = self.member.follow_catalog().is_err();
            let has_changed = self.member.image().1.as_ref() != Some(&self.job);
            // In this order, a task that has ended has left its last position in `held`.
            self.tasks.retain(|_, task| !task.task.is_finished());
            let held = self.member.held();
            self.tasks.retain(|shard, task| held.get(shard).is_some_and(|held| held.is_same_claim(&task.held)));
            if has_changed && self.tasks.is_empty() {
                return;
            }
            self.adjust(&held, is_over || has_changed || self.job.is_paused);
            self.report_problem();
            if !held.iter().any(|(shard, held)| held.is_unwanted() && self.tasks.contains_key(shard)) {
                self.member.give_back().await;
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn adjust(&mut self, held: &BTreeMap<ShardId, HeldShard>, stops_all: bool) {
        let Ok(setup) = &self.setup else { return };
        for (shard, held) in held {
            match (self.tasks.get(shard), stops_all || held.is_unwanted()) {
                (Some(task), true) => drop(task.stop.send_replace(true)),
                (None, false) => {
                    let (stop, stopped) = watch::channel(false);
                    let work = ShardWork { setup: setup.clone(), shard: *shard, held: held.clone(), stop: stopped };
                    self.tasks.insert(*shard, ShardTask { held: held.clone(), stop, task: tokio::spawn(work.run()) });
                }
                _ => {}
            }
        }
    }

    fn report_problem(&mut self) {
        let problem = match &self.setup {
            Ok(setup) => setup.problem(|shard| self.tasks.contains_key(shard)),
            Err(problem) => problem.clone(),
        };
        if self.problem.is_empty() && !problem.is_empty() {
            tracing::warn!(trigger = self.member.job_name(), problem, "a trigger waits");
        }
        self.member.set_problem(problem.clone());
        self.problem = problem;
    }
}
