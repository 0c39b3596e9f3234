//! The work of one node on one trigger: a task for each shard that it holds.
//!
//! Holds: a shard has one task at a time. Before a shard is given back or gets new settings, its task completes the calls
//! that it has begun. No other shard waits for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_consumer_groups::{HeldShard, NodeMember};
use thalweg_types::ShardId;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use crate::shard::ShardWork;
use crate::work::{Node, Setup};

/// How often a node looks whether its shards or the settings have changed. Records do not wait for this.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// A new webhook gets its secret by a second change. For this long, the lack of it is not reported as a failure.
const SECRET_DELAY: Duration = Duration::from_secs(1);
/// A task that needs longer to stop is reported.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

/// The task of a shard. It is aborted when this is dropped.
struct ShardTask {
    held: HeldShard,
    stop: watch::Sender<bool>,
    stopped_at: Option<Instant>,
    task: JoinHandle<()>,
}

impl ShardTask {
    fn start(setup: &Arc<Setup>, shard: ShardId, held: HeldShard) -> ShardTask {
        let (stop, stopped) = watch::channel(false);
        let work = ShardWork { setup: setup.clone(), shard, held: held.clone(), stop: stopped };
        ShardTask { held, stop, stopped_at: None, task: tokio::spawn(work.run()) }
    }

    fn stop(&mut self) {
        self.stopped_at.get_or_insert_with(Instant::now);
        self.stop.send_replace(true);
    }
}

impl Drop for ShardTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Supervisor {
    member: Arc<NodeMember>,
    tasks: BTreeMap<ShardId, ShardTask>,
    problem: String,
}

/// Works until the job is gone.
pub(crate) async fn supervise(node: Arc<Node>, member: Arc<NodeMember>) {
    let mut supervisor = Supervisor { member: member.clone(), tasks: BTreeMap::new(), problem: String::new() };
    let mut releases = JoinSet::new();
    while let (_, Some(job)) = member.image() {
        let setup = Setup::new(&node, &member, &job).map(Arc::new);
        if setup.is_err() && job.secret.is_none() {
            tokio::time::sleep(SECRET_DELAY).await;
        }
        loop {
            // After an error the runner ends this work.
            let is_over = member.follow_catalog().is_err();
            if member.image().1.as_ref() != Some(&job) {
                break;
            }
            supervisor.adjust(setup.as_ref().ok().filter(|_| !is_over && !job.is_paused));
            supervisor.report_problem(&setup);
            member.spawn_give_back(&mut releases, |shard| supervisor.tasks.contains_key(shard));
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        supervisor.tasks.values_mut().for_each(ShardTask::stop);
    }
}

impl Supervisor {
    /// Gives each shard that the node should have a task. Without a setup, it stops all.
    fn adjust(&mut self, setup: Option<&Arc<Setup>>) {
        // In this order, a task that has ended has left its last position in `held`.
        self.tasks.retain(|_, task| !task.task.is_finished());
        let held = self.member.held();
        self.tasks.retain(|shard, task| held.get(shard).is_some_and(|held| held.is_same_claim(&task.held)));
        for (shard, held) in held {
            match (self.tasks.get_mut(&shard), setup.filter(|_| !held.is_unwanted())) {
                (Some(task), None) => task.stop(),
                (None, Some(setup)) => drop(self.tasks.insert(shard, ShardTask::start(setup, shard, held))),
                _ => {}
            }
        }
    }

    fn report_problem(&mut self, setup: &Result<Arc<Setup>, String>) {
        let mut problem = match setup {
            Ok(setup) => setup.problem(|shard| self.tasks.contains_key(shard)),
            Err(problem) => problem.clone(),
        };
        let is_late = |task: &ShardTask| task.stopped_at.is_some_and(|at| at.elapsed() > STOP_PATIENCE);
        if problem.is_empty()
            && let Some((shard, _)) = self.tasks.iter().find(|(_, task)| is_late(task))
        {
            problem = format!(
                "{shard}: a call that started before the last change is still running; pause and resume the trigger \
                 to cancel it"
            );
        }
        if self.problem.is_empty() && !problem.is_empty() {
            let problem = self.member.loggable(&problem);
            tracing::warn!(trigger = self.member.job_name(), problem, "a trigger is blocked");
        }
        self.member.set_problem(problem.clone());
        self.problem = problem;
    }
}
