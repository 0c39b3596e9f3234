//! One run from the first process to the verdict.
//!
//! ```text
//!   cluster ─► stream ─► load ─► faults until the time is over ─► heal ─► liveness ─► read everything
//!                                                                          │
//!                  report.html, history.jsonl ◄── verdict ◄── checker ◄────┘
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use thalweg_checker::{Outcome, RetentionChange};
use thalweg_client::StreamName;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::disk;
use crate::faults::Arena;
use crate::finale;
use crate::live::Live;
use crate::load::Load;
use crate::nemesis::{Fault, Nemesis};
use crate::observe::Observer;
use crate::record::Recorder;
use crate::run_result::RunResult;
use crate::sandbox::{self, RunDir};
use crate::scenario::Scenario;
use crate::timeline::Timeline;

/// Number of records that must be acknowledged before the first fault.
const WARM_UP_RECORDS: u64 = 200;
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which processes are checked.
const SUPERVISE_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which the live view is redrawn.
const DRAW_INTERVAL: Duration = Duration::from_millis(500);
/// The default retention of a stream.
const RETENTION_MS: u64 = 24 * 3_600_000;

/// Settings from the command line.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The name of the scenario.
    pub(crate) name: String,
    /// Duration of the faults.
    pub(crate) lasts: Duration,
    /// Seed of all random choices.
    pub(crate) seed: u64,
    /// The server's program.
    pub(crate) binary: PathBuf,
    /// Directory for the results.
    pub(crate) results: PathBuf,
    /// The command that repeats the run.
    pub(crate) repeat: String,
}

/// Runs a scenario inside the sandbox.
pub(crate) async fn run(scenario: &Scenario, settings: &Settings) -> anyhow::Result<RunResult> {
    let play = async |stage: Participants, asked_to_end| stage.play(scenario, settings, asked_to_end).await;
    with_participants(scenario, settings, play).await
}

/// Starts the cluster and the load of a scenario, and passes them to `play`, with a flag that Ctrl-C sets.
pub(crate) async fn with_participants<T>(
    scenario: &Scenario,
    settings: &Settings,
    play: impl AsyncFnOnce(Participants, watch::Receiver<bool>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    sandbox::prepare()?;
    let dir = RunDir::new(sandbox::PREFIX)?;
    std::fs::create_dir_all(&settings.results)?;
    remove_earlier(&settings.results)?;
    let (asked_to_end, twice) = heed_interrupts(dir.path().to_owned())?;
    let binary = sandbox::copy_program(&dir, &settings.binary, "thalweg")?;
    let played = async {
        let stage = Participants::start(scenario, settings, binary, dir.path()).await?;
        play(stage, asked_to_end).await
    };
    tokio::select! {
        verdict = played => verdict,
        _ = twice => bail!("interrupted: there is no verdict"),
    }
}

/// Removes the nodes' files of an earlier run. Otherwise their logs would be checked again and their clocks reused.
fn remove_earlier(results: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(results)?.flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let kind = path.extension().is_some_and(|extension| extension == "log" || extension == "clock");
        if kind && name.to_string_lossy().starts_with("node-") {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// The receiver becomes true after the first Ctrl-C. The task ends after the second.
fn heed_interrupts(disks: PathBuf) -> anyhow::Result<(watch::Receiver<bool>, JoinHandle<()>)> {
    let mut interrupts = signal(SignalKind::interrupt())?;
    let (asked, asked_to_end) = watch::channel(false);
    let twice = tokio::spawn(async move {
        interrupts.recv().await;
        asked.send_replace(true);
        interrupts.recv().await;
        // A process that waits for a frozen disk cannot end.
        disk::thaw_all(&disks);
    });
    Ok((asked_to_end, twice))
}

/// Everything that takes part in a run.
pub(crate) struct Participants {
    cluster: Arc<Cluster>,
    observer: Arc<Observer>,
    recorder: Arc<Recorder>,
    timeline: Arc<Timeline>,
    stream: StreamName,
    load: Load,
    aside: JoinSet<()>,
}

impl Participants {
    async fn start(
        scenario: &Scenario,
        settings: &Settings,
        binary: PathBuf,
        disks: &Path,
    ) -> anyhow::Result<Participants> {
        let (plan, seed) = (scenario.cluster.clone(), settings.seed);
        let cluster = Arc::new(Cluster::start(plan, seed, binary, disks, &settings.results).await?);
        let stream: StreamName = "chaos".parse().expect("a valid name");
        cluster.create_stream(&stream).await?;
        let recorder = Arc::new(Recorder::new());
        let outcome = Outcome::Ok(());
        recorder.retention(RetentionChange { call: 0, done: 0, retention_ms: RETENTION_MS, outcome });
        let client = || cluster.client(Duration::from_secs(10));
        let observer = Arc::new(Observer::start(client(), &stream, &recorder));
        cluster.ids().into_iter().for_each(|id| observer.add_node(id));
        let load = Load::start(&scenario.load, &stream, &recorder, seed, client);
        let timeline = Arc::new(Timeline::default());
        let mut aside = JoinSet::new();
        aside.spawn(timeline.clone().fill(recorder.clone(), observer.clone(), cluster.clone()));
        aside.spawn(supervise(cluster.clone(), recorder.clone()));
        let stage = Participants { cluster, observer, recorder, timeline, stream, load, aside };
        stage.warm_up().await?;
        Ok(stage)
    }

    async fn warm_up(&self) -> anyhow::Result<()> {
        let deadline = Instant::now() + WARM_UP_TIMEOUT;
        while self.recorder.totals().acked < WARM_UP_RECORDS || self.observer.view().shards.is_empty() {
            anyhow::ensure!(Instant::now() < deadline, "the load does not begin to flow within {WARM_UP_TIMEOUT:?}");
            tokio::time::sleep(SUPERVISE_INTERVAL).await;
        }
        Ok(())
    }

    /// What faults need to act on the cluster.
    pub(crate) fn arena(&self) -> Arena {
        let client = self.cluster.client(Duration::from_secs(30));
        Arena::new(self.cluster.clone(), self.observer.clone(), self.recorder.clone(), self.stream.clone(), client)
    }

    async fn play(
        self,
        scenario: &Scenario,
        settings: &Settings,
        mut asked_to_end: watch::Receiver<bool>,
    ) -> anyhow::Result<RunResult> {
        let recorder = self.recorder.clone();
        let until = Instant::now() + settings.lasts;
        let mut nemesis = Nemesis::start(scenario, Arc::new(self.arena()), settings.seed, until);
        let fault_log = nemesis.fault_log().clone();
        let mut live = Live::new(&settings.name, settings.seed, self.recorder.elapsed() + settings.lasts);
        let (timeline, watched) = (self.timeline.clone(), fault_log.clone());
        let mut redraw = tokio::time::interval(DRAW_INTERVAL);
        loop {
            tokio::select! {
                ended = nemesis.finish() => { ended?; break; }
                _ = redraw.tick() => live.draw(&timeline, &watched, &recorder),
                Ok(()) = asked_to_end.changed() => {
                    nemesis.hurry();
                    live.say("stopping: no further faults, then the end as usual; Ctrl-C again ends at once");
                }
            }
        }
        live.draw(&timeline, &fault_log, &recorder);
        self.judge(scenario, settings, fault_log.faults(), &mut live).await
    }

    /// Ends the run after its faults, and runs the checker.
    pub(crate) async fn judge(
        mut self,
        scenario: &Scenario,
        settings: &Settings,
        faults: Vec<Fault>,
        live: &mut Live,
    ) -> anyhow::Result<RunResult> {
        self.end(scenario, live).await?;
        self.aside.abort_all();
        let samples = self.timeline.samples();
        RunResult::reach(scenario, settings, &self.recorder, &self.observer.view(), faults, samples)
    }

    /// Heals everything and checks the state of the cluster.
    async fn end(&mut self, scenario: &Scenario, live: &mut Live) -> anyhow::Result<()> {
        live.say("all faults are healed; checking every shard");
        let client = self.cluster.client(Duration::from_secs(10));
        match finale::liveness(&client, &self.stream, &self.recorder, scenario.liveness).await {
            Ok(took) => live.say(&format!("every open shard accepts and returns records again ({took:.1?})")),
            Err(error) => self.recorder.violation(format!("{error:#}")),
        }
        for id in self.cluster.active() {
            let node = self.cluster.node(id);
            let mut node = node.lock().await;
            if let Err(error) = node.wait_ready(READY_TIMEOUT).await {
                self.recorder.violation(format!("{error:#}"));
            }
        }
        live.say("waiting for the outcome of every record");
        self.load.stop_writing().await?;
        live.say("reading every replica of every shard to its end");
        let replicas = finale::read_replicas(&client, &self.stream, &self.recorder).await;
        live.say("waiting until all readers that follow the stream have everything");
        self.load.wait_followed(&self.recorder).await;
        self.load.stop_reading().await?;
        match replicas {
            Ok(replicas) => live.say(&format!("read {replicas} replicas; running the checker")),
            Err(error) => self.recorder.violation(format!("the end could not be read: {error:#}")),
        }
        Ok(())
    }
}

/// Detects processes that ended by themselves, records the violation, and restarts them as an operator would.
async fn supervise(cluster: Arc<Cluster>, recorder: Arc<Recorder>) {
    loop {
        for id in cluster.active() {
            let Some(mut node) = cluster.try_hold(id) else { continue };
            if let Ok(Some(status)) = node.ended() {
                let last = node.log_end();
                recorder.violation(format!("node {id} ended by itself with {status}; the end of its log:\n{last}"));
                if let Err(error) = node.start() {
                    recorder.violation(format!("node {id} does not start again: {error:#}"));
                }
            }
        }
        tokio::time::sleep(SUPERVISE_INTERVAL).await;
    }
}
