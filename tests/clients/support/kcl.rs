//! An application of the Kinesis Client Library: workers to start, stop and kill, and the records that they processed.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use thalweg_client::ShardDescription;
use thalweg_test_cluster::{ReadBack, Written, eventually, history};
use tokio::process::Child;

use crate::report::{self, Noted};
use crate::{Program, Server};

/// The worker in `kcl/`, for all versions.
pub const KCL: Program =
    Program { folder: "kcl", tools: &["java", "javac", "mvn"], install: "./install", run: "exec ./run \"$@\"" };

/// Longer than any step of the KCL takes on a busy machine.
pub const KCL_PATIENCE: Duration = Duration::from_secs(400);
/// Lines of a worker's log that are shown when a test fails.
const LOG_LINES_SHOWN: usize = 40;

/// The workers of one application. They are killed when this is dropped.
#[derive(Debug)]
pub struct KclWorkers {
    /// The application's name.
    pub name: String,
    server: Server,
    dir: TempDir,
    running: BTreeMap<String, Child>,
    started: Vec<String>,
    /// The file to which all workers append, and the line that is not complete yet.
    file: (BufReader<File>, String),
    /// Each record when it was first processed, in that order.
    first_times: Vec<Noted>,
    seen: HashSet<(String, String)>,
    /// The number of records by worker, with those that came again.
    by_worker: BTreeMap<String, usize>,
}

impl KclWorkers {
    /// An application without workers.
    pub fn new(name: &str, server: &Server) -> anyhow::Result<KclWorkers> {
        let dir = tempfile::Builder::new().prefix("thalweg-kcl-").tempdir()?;
        let file = (BufReader::new(File::create_new(dir.path().join("records"))?), String::new());
        let (running, started, first_times, seen, by_worker) = Default::default();
        let (name, server) = (name.to_owned(), server.clone());
        Ok(KclWorkers { name, server, dir, running, started, file, first_times, seen, by_worker })
    }

    /// Starts a worker with a version of the KCL and the options of `kcl/run`. Returns its name.
    pub fn start(&mut self, version: &str, options: &[&str]) -> anyhow::Result<String> {
        let worker = format!("{}-worker-{}", self.name, self.started.len());
        let log = File::create(self.dir.path().join(&worker))?;
        let mut command = KCL.command_for(&self.server);
        command.args(["run", version, &self.name, &worker]).arg(self.dir.path().join("records")).args(options);
        let child = command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).spawn()?;
        self.running.insert(worker.clone(), child);
        self.started.push(worker.clone());
        Ok(worker)
    }

    /// Ends a worker with SIGKILL.
    pub async fn kill(&mut self, worker: &str) -> anyhow::Result<()> {
        Ok(self.running.remove(worker).context("it does not run")?.kill().await?)
    }

    /// Lets a worker hand its shards over and end.
    pub async fn stop(&mut self, worker: &str) -> anyhow::Result<()> {
        // Waiting closes its input.
        let mut child = self.running.remove(worker).context("it does not run")?;
        let status = tokio::time::timeout(KCL_PATIENCE, child.wait()).await??;
        ensure!(status.success(), "{worker} of {} ended with {status}", self.name);
        Ok(())
    }

    /// Waits until a worker has processed records from now on.
    pub async fn wait_working(&mut self, worker: &str) -> anyhow::Result<()> {
        self.read_on();
        let before = self.by_worker.get(worker).copied();
        self.wait(&format!("{worker} processes records"), |all| all.by_worker.get(worker).copied() > before).await
    }

    /// Waits until so many different records have been processed.
    pub async fn wait_processed(&mut self, records: usize) -> anyhow::Result<()> {
        self.wait(&format!("{records} records are processed"), |all| all.first_times.len() >= records).await
    }

    /// Waits until a worker has processed so many records, and returns the data of all that it has processed, in order.
    pub async fn processed_by(&mut self, worker: &str, records: usize) -> anyhow::Result<Vec<String>> {
        self.wait(&format!("{worker} processes {records} records"), |all| all.by_worker.get(worker) >= Some(&records))
            .await?;
        let lines = std::fs::read_to_string(self.dir.path().join("records"))?;
        let own = lines.lines().filter_map(|line| line.strip_prefix(worker)?.strip_prefix(' ')?.split(' ').nth(1));
        Ok(own.map(str::to_owned).collect())
    }

    async fn wait(&mut self, what: &str, holds: impl Fn(&KclWorkers) -> bool) -> anyhow::Result<()> {
        let what = format!("{}: {what}", self.name);
        let look = async || {
            self.read_on();
            if self.running.values_mut().any(|child| matches!(child.try_wait(), Ok(Some(_)))) {
                return Some(Err(anyhow::anyhow!("{what}: a worker has ended")));
            }
            holds(self).then_some(Ok(()))
        };
        eventually(&what, KCL_PATIENCE, look).await?
    }

    fn read_on(&mut self) {
        let (file, line) = &mut self.file;
        while file.read_line(line).is_ok() && line.ends_with('\n') {
            if let [worker, key, data, shard, number, "."] = line.split_whitespace().collect::<Vec<_>>()[..] {
                *self.by_worker.entry(worker.to_owned()).or_default() += 1;
                // The KCL delivers at least once: a worker begins at the last checkpoint of the one before.
                if self.seen.insert((shard.to_owned(), number.to_owned())) {
                    self.first_times.push((key.to_owned(), data.to_owned(), shard.to_owned(), number.to_owned()));
                }
            }
            line.clear();
        }
    }

    /// Waits for all records. Returns no complaints if they came in order, and those of children after their parents'.
    pub async fn check(&mut self, written: &Written, shards: &[ShardDescription]) -> anyhow::Result<Vec<String>> {
        self.wait_processed(written.acked.len()).await?;
        let again = self.by_worker.values().sum::<usize>() - self.first_times.len();
        println!("{}: {} records, {again} came again; {:?}", self.name, self.first_times.len(), self.by_worker);
        Ok(history::check(written, &ReadBack::told(report::read(&self.first_times)?, shards)))
    }

    /// All that the workers have logged.
    pub fn logs(&self) -> impl Iterator<Item = (&String, String)> {
        let log = |worker| std::fs::read_to_string(self.dir.path().join(worker)).unwrap_or_default();
        self.started.iter().map(move |worker| (worker, log(worker)))
    }
}

impl Drop for KclWorkers {
    fn drop(&mut self) {
        for (worker, log) in self.logs().filter(|_| std::thread::panicking()) {
            let lines: Vec<&str> = log.lines().filter(|line| !line.starts_with('\t')).collect();
            let last = lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n");
            eprintln!("--- {worker} of {} logged last:\n{last}", self.name);
        }
    }
}
