//! Plays a scenario in all languages at once, step by step, so that a fault of the cluster meets all in the same place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use futures::future::join_all;
use rustix::process::Signal;
use thalweg_client::{Client, ListShards, NodeId, ShardId, StreamName, StreamStatus};
use thalweg_test_cluster::history::now;
use thalweg_test_cluster::{TestCluster, eventually};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::agent::{Agent, Language};
use crate::expiry::Expiries;
use crate::log::{Event, Log};
use crate::scenario::{Await, Command, Fault, Scenario, Step};
use crate::verdict::{self, Leeway, Produced};
use crate::{evidence, queue};

/// Enough for a worker whose shards another one gets after it fell silent, on a busy machine.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(180);

/// Plays a scenario. Returns the complaints about all languages.
pub(crate) async fn play(scenario: &Scenario, languages: &[Language], cluster: &Mutex<TestCluster>) -> Vec<String> {
    let (endpoints, client) = {
        let cluster = cluster.lock().await;
        (cluster.endpoints(), cluster.client())
    };
    let begin = |place: usize| {
        let (own, other) = (languages[place], languages[(place + 1) % languages.len()]);
        Play::new(scenario, [own, other], endpoints.clone(), client.clone())
    };
    let mut plays: Vec<Play> = (0..languages.len()).map(begin).collect();
    let mut killed = None;
    for (number, step) in scenario.steps.iter().enumerate() {
        plays.iter().for_each(|play| play.log.transcribe(&format!("step {}: {step:?}", number + 1)));
        let result = match step {
            Step::Fault(Fault::KillNode {}) => kill_node(cluster, &plays[0]).await.map(|node| killed = Some(node)),
            Step::Fault(Fault::StartNode {}) => start_node(cluster, killed.take()).await,
            _ => {
                join_all(plays.iter_mut().map(|play| play.take(number, step))).await;
                Ok(())
            }
        };
        if let Err(error) = result {
            let complaint = format!("{}: step {}: {error:#}", scenario.name, number + 1);
            return plays[0].with_evidence(vec![complaint], cluster).await;
        }
    }
    join_all(plays.into_iter().map(|play| play.finish(cluster))).await.concat()
}

async fn kill_node(cluster: &Mutex<TestCluster>, play: &Play<'_>) -> anyhow::Result<NodeId> {
    let mut cluster = cluster.lock().await;
    let leader = cluster.leader_of(&play.client, &play.stream, ShardId(0)).await?;
    cluster.node(leader).kill()?;
    Ok(leader)
}

async fn start_node(cluster: &Mutex<TestCluster>, killed: Option<NodeId>) -> anyhow::Result<()> {
    cluster.lock().await.node(killed.context("no node is down")?).restart().await
}

/// One language that plays a scenario, with a stream of its own.
struct Play<'s> {
    scenario: &'s Scenario,
    /// That of the library under test, and the one of `other_language`.
    languages: [Language; 2],
    endpoints: Vec<String>,
    client: Client,
    stream: StreamName,
    agents: BTreeMap<String, Agent>,
    /// By the name of the agent.
    last_commands: BTreeMap<String, Command>,
    processes: usize,
    began: Instant,
    log: Arc<Log>,
    produced: Vec<Produced>,
    /// Why it has ended early.
    failure: Option<String>,
}

impl<'s> Play<'s> {
    fn new(scenario: &'s Scenario, languages: [Language; 2], endpoints: Vec<String>, client: Client) -> Play<'s> {
        let stream = format!("{}-{}", scenario.name, languages[0].name).parse().expect("both are words");
        Play {
            scenario,
            languages,
            endpoints,
            client,
            stream,
            agents: BTreeMap::new(),
            last_commands: BTreeMap::new(),
            processes: 0,
            began: Instant::now(),
            log: Arc::default(),
            produced: Vec::new(),
            failure: None,
        }
    }

    /// Takes a step, unless an earlier one has failed.
    async fn take(&mut self, number: usize, step: &Step) {
        if self.failure.is_none()
            && let Err(error) = self.try_take(step).await
        {
            self.failure = Some(format!("step {}, {step:?}: {error:#}", number + 1));
            // They would slow down the others.
            self.agents.clear();
        }
    }

    async fn try_take(&mut self, step: &Step) -> anyhow::Result<()> {
        match step {
            Step::Tell { agent, command } => self.tell(agent, command.clone().with_stream(self.stream.as_str())).await,
            Step::Await(what) if what.event == "drained" => self.drain(what).await,
            Step::Await(what) => self.wait_for(what).await,
            Step::Fault(Fault::KillAgent { agent }) => self.agents.remove(agent).context("no such agent")?.kill().await,
            Step::Fault(Fault::PauseAgent { agent }) => self.agent(agent)?.signal(Signal::STOP),
            Step::Fault(Fault::ContinueAgent { agent }) => self.agent(agent)?.signal(Signal::CONT),
            Step::Fault(Fault::Reshard { shards }) => self.reshard(*shards).await,
            Step::Fault(Fault::KillNode {} | Fault::StartNode {}) => unreachable!("one step for all"),
        }
    }

    /// The agent of a name. Starts it if it does not run.
    fn agent(&mut self, name: &str) -> anyhow::Result<&mut Agent> {
        if !self.agents.contains_key(name) {
            let is_other = self.scenario.other_language.iter().any(|other| other == name);
            let language = &self.languages[usize::from(is_other)];
            self.agents.insert(name.to_owned(), Agent::start(language, &self.endpoints, &self.log, self.processes)?);
            self.processes += 1;
        }
        Ok(self.agents.get_mut(name).expect("it was just added"))
    }

    async fn tell(&mut self, agent: &str, command: Command) -> anyhow::Result<()> {
        if let Command::Produce { id, keys, records, .. } = &command {
            self.produced.push(Produced { id: id.clone(), keys: *keys, records: *records, at: now() });
        }
        self.last_commands.insert(agent.to_owned(), command.clone());
        self.agent(agent)?.send(&serde_json::to_value(&command)?).await
    }

    async fn drain(&mut self, what: &Await) -> anyhow::Result<()> {
        let client = self.client.clone();
        let stream = self.stream.clone();
        let mut drained = std::pin::pin!(queue::drain(&client, stream.as_str(), what));
        let Some(name) = &what.restarting else { return drained.await };
        let command = self.last_commands.get(name).context("the agent has had no command")?.clone();
        loop {
            let agent = self.agent(name)?;
            tokio::select! {
                result = &mut drained => return result,
                result = agent.crashed() => result?,
            }
            self.agents.remove(name);
            self.tell(name, command.clone()).await?;
        }
    }

    async fn wait_for(&self, what: &Await) -> anyhow::Result<()> {
        let id = &what.id;
        if what.event == "all_handled" {
            let all =
                eventually("all records are handled", STEP_TIMEOUT, async || (self.log.missing() == 0).then_some(()));
            return all.await.with_context(|| format!("{} records are not handled", self.log.missing()));
        }
        let name = ["done", "written", "handled", "error"].into_iter().find(|name| *name == what.event);
        let name = name.with_context(|| format!("`{}` is no event", what.event))?;
        let goal = match what.more {
            Some(more) => self.log.count(name, id)? + more,
            None => 1,
        };
        let reached = eventually("the event", STEP_TIMEOUT, async || match self.log.count(name, id) {
            Ok(count) if count >= goal => Some(Ok(())),
            Ok(_) if name != "error" => self.error(id).map(|error| Err(anyhow::anyhow!("{error:?}"))),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        });
        reached.await.with_context(|| format!("{} of {goal}", self.log.count(name, id).unwrap_or(0)))??;
        match self.error(id) {
            Some(Event::Error { reason, perhaps_applied, message, .. }) => {
                let wanted = what.reason.as_deref().unwrap_or(&reason);
                ensure!(reason == wanted, "the reason is {reason}: {message}");
                ensure!(!perhaps_applied, "nothing can have been applied: {message}");
                let part = what.message.as_deref().unwrap_or_default();
                ensure!(message.contains(part), "the message lacks `{part}`: {message}");
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The error of a command, if it has failed.
    fn error(&self, id: &str) -> Option<Event> {
        if self.log.count("error", id).is_ok_and(|count| count == 0) {
            return None;
        }
        self.log.events().into_iter().map(|noted| noted.event).find(|event| event.name() == ("error", id))
    }

    async fn reshard(&self, shards: u32) -> anyhow::Result<()> {
        let streams = self.client.streams();
        streams.scale(&self.stream, shards).await?;
        eventually("the shards are split and merged", STEP_TIMEOUT, async || {
            let stream = streams.describe(&self.stream).await.ok()?;
            (stream.status == StreamStatus::Active && stream.open_shard_count == shards).then_some(())
        })
        .await
    }

    /// Ends the agents. Returns the complaints.
    async fn finish(mut self, cluster: &Mutex<TestCluster>) -> Vec<String> {
        let complaints = match self.failure.take() {
            Some(failure) => vec![failure],
            None => self.end_and_judge(cluster).await.unwrap_or_else(|error| vec![format!("{error:#}")]),
        };
        let [own, other] = self.languages.map(|language| language.name);
        let language =
            if self.scenario.other_language.is_empty() { own.to_owned() } else { format!("{own} and {other}") };
        let name = format!("{} ({}), {language}", self.scenario.name, self.scenario.about);
        let complaints = complaints.into_iter().map(|complaint| format!("{name}: {complaint}")).collect();
        self.with_evidence(complaints, cluster).await
    }

    /// If there are complaints, keeps the evidence and adds where it is.
    async fn with_evidence(&self, mut complaints: Vec<String>, cluster: &Mutex<TestCluster>) -> Vec<String> {
        if !complaints.is_empty() {
            let kept = evidence::keep(&self.stream, &self.log, &complaints, &*cluster.lock().await).await;
            complaints.push(format!("{}: {kept}", self.stream));
        }
        complaints
    }

    async fn end_and_judge(&mut self, cluster: &Mutex<TestCluster>) -> anyhow::Result<Vec<String>> {
        let agents = std::mem::take(&mut self.agents);
        let ended = agents.into_iter().map(async |(name, agent)| agent.finish().await.context(name));
        for result in join_all(ended).await {
            result?;
        }
        if self.produced.is_empty() {
            return Ok(Vec::new());
        }
        let shards = self.client.streams().list_shards(&self.stream, ListShards::default()).await?;
        if shards.is_empty() {
            bail!("the stream has no shards");
        }
        let events = self.log.events();
        let figures = verdict::figures(&events);
        println!("{} in {}: {figures} in {:.1?}", self.scenario.name, self.languages[0].name, self.began.elapsed());
        let logs: Vec<String> = cluster.lock().await.logs().into_iter().map(|(_, log)| log).collect();
        let expiries = Expiries::of(self.stream.as_str(), &logs.join("\n"));
        self.log.transcribe(&format!("{expiries:?}"));
        let may_repeat = self.scenario.has_faults();
        if let Some(settings) = self.scenario.queue() {
            return Ok(queue::judge(&events, settings.max_receives, |shard| {
                may_repeat || expiries.was_unresponsive(shard)
            }));
        }
        Ok(verdict::judge(
            &events,
            &self.produced,
            &shards,
            &Leeway { may_repeat, expiries, is_by_key: self.scenario.handles_by_key() },
        ))
    }
}
