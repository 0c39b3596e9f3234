//! What the triggers of a node share, and what the shards of one trigger share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_catalog::{Catalog, Job, JobKind, OutgoingSettings, Stream};
use thalweg_client::{Client, UserRecord};
use thalweg_consumer_groups::NodeMember;
use thalweg_egress::Outgoing;
use thalweg_jobs::Work;
use thalweg_lambda::Dispatcher;
use thalweg_lanes::Answer;
use thalweg_memory::{Borrower, Budget, Lender, Purpose, Share};
use thalweg_types::{Clock, ShardId, StreamId, StreamName};
use tokio::sync::Semaphore;

use crate::counts::TriggerCounts;
use crate::definition::Definition;
use crate::event::Origin;
use crate::filter::Filters;
use crate::outage::Outage;
use crate::read_ahead::ReadAhead;
use crate::receiver::Receiver;
use crate::supervisor::supervise;

/// Most writes of dead letters of one trigger at a time.
const LETTER_WRITES_MAX: usize = 8;

/// Takes the calls of all triggers in place of their receivers, on a node without sockets.
pub trait StandIn: Send + Sync {
    /// One call, with at least one record.
    fn call<'a>(&'a self, records: &'a [&'a UserRecord]) -> BoxFuture<'a, Answer>;

    /// The node begins with a trigger, or with new settings, and knows of no outage.
    fn begin(&self) {}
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
pub struct Trigger(pub(crate) Arc<Node>);

/// What all triggers use of their node.
pub(crate) struct Node {
    pub(crate) client: Client,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) counts: Arc<TriggerCounts>,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) call_memory: Lender,
    pub(crate) stand_in: Option<Arc<dyn StandIn>>,
    pub(crate) outgoing: Outgoing,
    pub(crate) functions: Dispatcher,
}

impl Node {
    /// The receiver of the trigger `name`. The error is a text for operators.
    pub(crate) fn receiver(
        &self,
        name: &str,
        stream: &Stream,
        job: &Job,
        definition: &Definition,
    ) -> Result<Receiver, String> {
        let origin = Origin {
            trigger: name.to_owned(),
            stream: stream.name.clone(),
            stream_id: stream.id,
            generation: stream.groups.get(&JobKind::Trigger.group_name(name)).map_or(0, |group| group.generation),
            account: self.functions.account().clone(),
        };
        Receiver::new((definition, job.secret.as_ref()), origin, (&self.outgoing, &self.functions), self.clock.clone())
            .map_err(|error| error.to_string())
    }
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
        serde_json::from_str::<Definition>(&job.definition)
            .is_ok_and(|definition| definition.function.is_some() || Outgoing::lists(&settings.hosts, &definition.url))
    }

    fn run(&self, member: Arc<NodeMember>) -> BoxFuture<'static, ()> {
        Box::pin(supervise(self.0.clone(), member))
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
    pub(crate) outage: Mutex<Outage>,
    problems: Mutex<BTreeMap<(ShardId, Subject), String>>,
}

impl Setup {
    /// The error is a text for operators.
    pub(crate) fn new(node: &Arc<Node>, member: &Arc<NodeMember>, job: &Job) -> Result<Setup, String> {
        let unreadable = |error| format!("this node cannot read the settings: {error}");
        let definition: Definition = serde_json::from_str(&job.definition).map_err(unreadable)?;
        let ((stream, _), name) = (member.image(), member.job_name());
        let group = JobKind::Trigger.group_name(&name);
        let receiver = node.receiver(&name, &stream, job, &definition);
        node.stand_in.iter().for_each(|stand_in| stand_in.begin());
        node.counts.count(&name, |_| {});
        Ok(Setup {
            node: node.clone(),
            member: member.clone(),
            name,
            stream: stream.name.clone(),
            stream_id: stream.id,
            group,
            filters: Filters::parse(&definition.filters, &definition.sql_filter).map_err(|error| error.to_string())?,
            receiver: receiver?,
            calls: Semaphore::new(definition.concurrency as usize),
            definition,
            call_memory: node.call_memory.borrower(),
            reads: Semaphore::new(node.read_ahead.trigger_reads_max),
            letter_writes: Semaphore::new(LETTER_WRITES_MAX),
            outage: Mutex::default(),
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
    pub(crate) fn problem(&self, has_task: impl Fn(&ShardId) -> bool) -> String {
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
