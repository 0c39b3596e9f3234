//! The agent of the Rust client. `README.md` describes the commands and events.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use thalweg_client::queues::QueueSettings;
use thalweg_client::{
    CallError, Client, Control, CreateStream, GroupBatch, GroupRecord, GroupStart, LeaseId, Options, ProduceError,
    QueueRecord, Reason, Record, RecordPlace, RecordPosition, Retries, RunError, ShardChange, ShardId, StartPosition,
    Stats, StreamName, Unhandled, UserRecord, WorkError, WorkItem, Worker,
};
use thalweg_types::UnixMillis;
use tokio::io::{AsyncBufReadExt, BufReader, stdin};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// Longer than a busy machine needs for anything.
const TIMEOUT: Duration = Duration::from_secs(60);
const QUEUE_HANDLERS: usize = 16;
const CRASH_CODE: i32 = 70;

type StatsSource = Box<dyn Fn() -> Stats + Send>;

/// By the id of the command.
static STATS: LazyLock<Mutex<HashMap<String, StatsSource>>> = LazyLock::new(Mutex::default);
static CONTROLS: LazyLock<Mutex<HashMap<String, Control>>> = LazyLock::new(Mutex::default);

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
enum Command {
    CreateStream {
        stream: StreamName,
        shards: u32,
    },
    CreateGroup {
        stream: StreamName,
        group: String,
    },
    Produce(Produce),
    Put {
        stream: StreamName,
        key: String,
        bytes: usize,
    },
    Work(Work),
    Follow {
        stream: StreamName,
        records: usize,
        start_ms: u64,
        #[serde(default)]
        compute_ms: u64,
    },
    Pause {
        only: Vec<u32>,
    },
    Resume {
        only: Vec<u32>,
    },
    Stats,
    Stop,
}

#[derive(Deserialize)]
struct Produce {
    stream: StreamName,
    keys: u64,
    records: u64,
    bytes: usize,
    pause_ms: u64,
    timeout_ms: Option<u64>,
    close_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Work {
    stream: StreamName,
    group: String,
    member: String,
    handle_ms: u64,
    #[serde(default)]
    compute_ms: u64,
    form: Form,
    queue: Option<Queue>,
    batch_records: Option<usize>,
    #[serde(default)]
    batch_wait_ms: u64,
    #[serde(default)]
    events: bool,
}

#[derive(Clone, Copy, Deserialize)]
struct Queue {
    visibility_ms: u64,
    max_receives: u32,
    time_limit_ms: u64,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Form {
    Shards,
    Keys,
    Loop,
    Batches,
    Collect,
}

/// Why a command has failed, as an event tells it.
struct Failure {
    reason: Reason,
    perhaps_applied: bool,
    message: String,
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        let reason = error.reason().unwrap_or(Reason::Unavailable);
        Failure { reason, perhaps_applied: error.perhaps_applied(), message: error.to_string() }
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Failure {
        Failure { reason: error.reason(), perhaps_applied: error.perhaps_applied(), message: error.to_string() }
    }
}

impl From<WorkError> for Failure {
    fn from(WorkError::Refused(error): WorkError) -> Failure {
        Failure { reason: error.reason, perhaps_applied: false, message: error.message }
    }
}

/// Writes one event.
fn emit(event: &str, id: &str, mut fields: Value) {
    fields["event"] = event.into();
    fields["id"] = id.into();
    println!("{fields}");
}

fn emit_failure(event: &str, id: &str, n: u64, failure: Failure) {
    let Failure { reason, perhaps_applied, message } = failure;
    let fields = json!({"n": n, "reason": reason.as_str(), "perhaps_applied": perhaps_applied, "message": message});
    emit(event, id, fields);
}

fn emit_written(id: &str, n: u64, written: RecordPosition) {
    let sequence_number = written.sequence_number.to_string();
    emit("written", id, json!({"n": n, "shard": written.shard.0, "sequence_number": sequence_number}));
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let client = connect()?;
    let (mut commands, mut workers) = (JoinSet::new(), HashMap::new());
    let mut input = BufReader::new(stdin()).lines();
    while let Some(line) = input.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        let id = command["id"].as_str().unwrap_or_default().to_owned();
        let connect_ms = command["timeout_ms"].as_u64().filter(|_| command["do"] != "produce");
        let command: Command = serde_json::from_value(command)?;
        if matches!(command, Command::Stop) {
            workers.remove(&id);
            continue;
        }
        // A worker stops when its sender is gone.
        let (running, stop) = watch::channel(());
        if matches!(command, Command::Work(_)) {
            workers.insert(id.clone(), running);
        }
        let client = client.with_request_timeout(connect_ms.map_or(TIMEOUT, Duration::from_millis));
        if matches!(&command, Command::Work(work) if work.compute_ms > 0) {
            commands.spawn_blocking(move || perform_on_one_thread(&id, command, stop));
            continue;
        }
        commands.spawn(async move {
            if let Err(failure) = perform(&client, &id, command, stop).await {
                emit_failure("error", &id, 0, failure);
            }
        });
    }
    drop(workers);
    while let Some(ended) = commands.join_next().await {
        ended?;
    }
    Ok(())
}

/// A handler that computes then shares its thread with the connections of its client.
fn perform_on_one_thread(id: &str, command: Command, stop: watch::Receiver<()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    runtime.block_on(async {
        let client = connect().expect("the first client had the same options");
        if let Err(failure) = perform(&client, id, command, stop).await {
            emit_failure("error", id, 0, failure);
        }
    });
}

fn connect() -> anyhow::Result<Client> {
    Ok(Client::connect(Options { request_timeout: TIMEOUT, ..Options::from_env()? })?)
}

/// Keeps the thread busy.
fn compute(time: Duration) {
    let began = tokio::time::Instant::now();
    while began.elapsed() < time {
        std::hint::spin_loop();
    }
}

async fn perform(client: &Client, id: &str, command: Command, stop: watch::Receiver<()>) -> Result<(), Failure> {
    let has_stats = matches!(command, Command::Pause { .. } | Command::Resume { .. } | Command::Stats);
    match command {
        Command::CreateStream { stream, shards } => {
            let settings = CreateStream { shard_count: Some(shards), ..CreateStream::default() };
            client.streams().create(&stream, settings).await?;
        }
        Command::CreateGroup { stream, group } => {
            client.groups().create(&stream, &group, GroupStart::TrimHorizon).await?;
        }
        Command::Produce(what) => produce(client, id, what).await?,
        Command::Put { stream, key, bytes } => {
            let producer = client.producer(&stream).delivery_deadline(TIMEOUT).build();
            emit_written(id, 0, producer.send(Record::new(key, " ".repeat(bytes))).await?.await?);
            return Ok(());
        }
        Command::Work(what) => work(client, id, what, stop).await?,
        Command::Follow { stream, records, start_ms, compute_ms } => {
            follow(client, id, &stream, records, UnixMillis(start_ms), Duration::from_millis(compute_ms)).await
        }
        Command::Pause { only } => CONTROLS.lock()[id].pause(only.first().copied().map(ShardId)),
        Command::Resume { only } => CONTROLS.lock()[id].resume(only.first().copied().map(ShardId)),
        Command::Stats | Command::Stop => {}
    }
    if has_stats {
        emit_stats(id);
    } else {
        emit("done", id, json!({}));
    }
    Ok(())
}

fn register(id: &str, control: Control) {
    CONTROLS.lock().insert(id.to_owned(), control.clone());
    STATS.lock().insert(id.to_owned(), Box::new(move || control.stats()));
}

fn emit_stats(id: &str) {
    let stats = STATS.lock().get(id).map(|stats| stats()).unwrap_or_default();
    let fields = json!({
        "node": stats.nodes.first(),
        "problem": stats.problem,
        "retries": stats.retries,
        "records": stats.records,
        "failures": stats.failures,
        "buffered_bytes": stats.buffered_bytes,
        "lag_ms": stats.lag.as_millis(),
    });
    emit("stats", id, fields);
}

async fn follow(client: &Client, id: &str, stream: &StreamName, mut records: usize, start: UnixMillis, busy: Duration) {
    let client = client.with_own_read_trouble();
    let mut consumer =
        client.consumer(stream).from(StartPosition::At(start)).exact_start().start().await.expect("reading begins");
    let stats = move || {
        let mut stats = Stats::default();
        stats.problem = client.read_trouble().map(|error| error.message);
        stats
    };
    STATS.lock().insert(id.to_owned(), Box::new(stats));
    while records > 0
        && let Some(batch) = consumer.next().await
    {
        for record in batch.expect("the stream can be read").records.into_iter().take(records) {
            emit("read", id, json!({"data": String::from_utf8_lossy(&record.data).trim_end()}));
            compute(busy);
            records -= 1;
        }
    }
}

async fn produce(client: &Client, id: &str, what: Produce) -> Result<(), Failure> {
    let deadline = what.timeout_ms.map_or(TIMEOUT, Duration::from_millis);
    let compressed = std::env::var("THALWEG_COMPRESSION").as_deref() != Ok("none");
    let producer = Arc::new(client.producer(&what.stream).delivery_deadline(deadline).compressed(compressed).build());
    let watched = producer.clone();
    STATS.lock().insert(id.to_owned(), Box::new(move || watched.stats()));
    let mut deliveries = JoinSet::new();
    for n in 0..what.records {
        let (key, text) = (format!("{id}-{}", n % what.keys), format!("{id} {n}"));
        let delivery =
            producer.send(Record::new(key, text.clone() + &" ".repeat(what.bytes.saturating_sub(text.len())))).await?;
        let id = id.to_owned();
        deliveries.spawn(async move {
            match delivery.await {
                Ok(written) => emit_written(&id, n, written),
                Err(error) => emit_failure("failed", &id, n, error.into()),
            }
        });
        if what.pause_ms > 0 {
            tokio::time::sleep(Duration::from_millis(what.pause_ms)).await;
        }
    }
    if let Some(close_ms) = what.close_ms {
        STATS.lock().remove(id);
        Arc::into_inner(producer).expect("it is not watched").close_within(Duration::from_millis(close_ms)).await;
    }
    deliveries.join_all().await;
    Ok(())
}

/// Handles records in order until `running` is closed.
async fn work(client: &Client, id: &str, what: Work, running: watch::Receiver<()>) -> Result<(), Failure> {
    let handling = Handling {
        id: id.to_owned(),
        time: Duration::from_millis(what.handle_ms),
        busy: Duration::from_millis(what.compute_ms),
    };
    if let Some(queue) = what.queue {
        return handle_queue(client, &what, queue, handling, running).await;
    }
    let group = client.consumer(&what.stream).group(&what.group).member(&what.member);
    let records_max = if matches!(what.form, Form::Loop) { 1 } else { what.batch_records.unwrap_or(usize::MAX) };
    let worker = group.max_records(records_max).max_wait(Duration::from_millis(what.batch_wait_ms)).start();
    register(id, worker.control());
    match what.form {
        // In this form the agent has its own loop for each shard, and the library could not interrupt it.
        Form::Shards if what.compute_ms == 0 => handle_shards(worker, handling, running).await,
        Form::Shards | Form::Keys => handle_keys(worker, handling, running).await,
        Form::Loop | Form::Batches | Form::Collect => handle_batches(worker, &what, handling, running).await,
    }
}

/// Handles the records of a queue. The client has one form for that.
async fn handle_queue(
    client: &Client,
    what: &Work,
    Queue { visibility_ms, max_receives, time_limit_ms }: Queue,
    handling: Handling,
    mut running: watch::Receiver<()>,
) -> Result<(), Failure> {
    let settings = QueueSettings { visibility_ms: Some(visibility_ms), max_receives: Some(max_receives) };
    client.queues().create(what.stream.as_str(), &what.stream, settings, GroupStart::TrimHorizon).await?;
    let stop = async move { drop(running.changed().await) };
    let handle = |QueueRecord { record, receive_count, .. }| {
        let handling = &handling;
        async move {
            handling.tell(&record, 0, receive_count);
            misbehave(&record.data).await;
            handling.take_time().await;
            match &record.data {
                data if data.starts_with(b"fail") => Err(Unhandled::Failed("as told")),
                data if data.starts_with(b"hopeless") => Err(Unhandled::Refused("as told")),
                _ => Ok(()),
            }
        }
    };
    let at_once = if matches!(what.form, Form::Loop) { 1 } else { QUEUE_HANDLERS };
    let mut queue = client.queue(what.stream.as_str());
    if time_limit_ms > 0 {
        queue = queue.time_limit(Duration::from_millis(time_limit_ms));
    }
    register(&handling.id, queue.control());
    Ok(queue.run(at_once, stop, handle).await?)
}

/// Does what the beginning of the data asks for.
#[expect(clippy::disallowed_methods, reason = "a crash runs no destructor")]
async fn misbehave(data: &[u8]) {
    match data.split(|byte| *byte == b' ').next().unwrap_or_default() {
        b"print" => println!("# as told"),
        b"crash" => std::process::exit(CRASH_CODE),
        b"hang" => std::future::pending::<()>().await,
        b"cancel" => panic!("as told"),
        _ => {}
    }
}

/// Handles one batch after the other.
async fn handle_batches(
    mut worker: Worker,
    what: &Work,
    handling: Handling,
    mut running: watch::Receiver<()>,
) -> Result<(), Failure> {
    let control = worker.control();
    tokio::spawn(async move {
        let _ = running.changed().await;
        control.stop();
    });
    let mut collected = HashMap::new();
    while let Some(item) = worker.next_item().await {
        match item? {
            WorkItem::Batch(batch) => {
                if what.events {
                    emit("batch", &handling.id, json!({"shard": batch.shard.0, "records": batch.records.len()}));
                }
                batch.clone().into_user_records().for_each(|record| handling.begin(&record, batch.token));
                if batch.records.iter().any(|record| is_failing(&record.data)) {
                    die(worker, &handling.id);
                    return Ok(());
                }
                handling.take_time().await;
                match what.form {
                    Form::Collect => _ = collected.insert(batch.shard, batch),
                    _ => worker.done(&batch),
                }
            }
            WorkItem::Shard(event) if what.events => {
                let kind = format!("{:?}", event.change).to_lowercase();
                emit("shard", &handling.id, json!({"kind": kind, "shard": event.shard.0}));
                if event.change != ShardChange::Assigned
                    && let Some(last) = collected.remove(&event.shard)
                {
                    worker.done(&last);
                }
            }
            WorkItem::Shard(_) => {}
        }
    }
    worker.leave().await;
    Ok(())
}

/// Handles several partition keys concurrently.
async fn handle_keys(worker: Worker, handling: Handling, mut running: watch::Receiver<()>) -> Result<(), Failure> {
    let stop = async move { drop(running.changed().await) };
    let handle = |GroupRecord { record, token, .. }| {
        let handling = &handling;
        async move {
            handling.begin(&record, token);
            handling.take_time().await;
            if is_failing(&record.data) { Err(Unhandled::Failed("as told")) } else { Ok(()) }
        }
    };
    match worker.run_with(Retries::at_most(0), 8, stop, handle).await {
        Ok(()) => {}
        Err(RunError::Work(error)) => return Err(error.into()),
        Err(RunError::Handler(_)) => emit("died", &handling.id, json!({})),
    }
    Ok(())
}

fn is_failing(data: &[u8]) -> bool {
    data.starts_with(b"fail")
}

/// Drops the worker, as an error in the program's own loop does.
fn die(worker: Worker, id: &str) {
    drop(worker);
    emit("died", id, json!({}));
}

/// Handles several shards concurrently.
async fn handle_shards(
    mut worker: Worker,
    handling: Handling,
    mut running: watch::Receiver<()>,
) -> Result<(), Failure> {
    let (done, mut handled) = mpsc::unbounded_channel();
    let mut shards: HashMap<ShardId, mpsc::UnboundedSender<GroupBatch>> = HashMap::new();
    loop {
        tokio::select! {
            _ = running.changed() => break,
            Some((lease, up_to)) = handled.recv() => worker.done_up_to(lease, up_to),
            next = worker.next() => {
                let Some(batch) = next else { break };
                let batch = batch?;
                if batch.records.iter().any(|record| is_failing(&record.data)) {
                    die(worker, &handling.id);
                    return Ok(());
                }
                let queue = shards.entry(batch.shard).or_insert_with(|| {
                    let (queue, batches) = mpsc::unbounded_channel();
                    let handler = Handler { handling: handling.clone(), done: done.clone() };
                    tokio::spawn(handler.run(batches, running.clone()));
                    queue
                });
                let _ = queue.send(batch);
            }
        }
    }
    // The handlers finish the records that they have in hand.
    drop((shards, done));
    while let Some((lease, up_to)) = handled.recv().await {
        worker.done_up_to(lease, up_to);
    }
    worker.leave().await;
    Ok(())
}

/// What it means to handle a record.
#[derive(Clone)]
struct Handling {
    /// Of the command.
    id: String,
    /// How long a handler waits, and how long it computes.
    time: Duration,
    busy: Duration,
}

impl Handling {
    async fn take_time(&self) {
        compute(self.busy);
        if !self.time.is_zero() {
            tokio::time::sleep(self.time).await;
        }
    }

    fn begin(&self, record: &UserRecord, token: u64) {
        self.tell(record, token, 0);
    }

    fn tell(&self, record: &UserRecord, token: u64, receive_count: u32) {
        let fields = json!({
            "shard": record.shard.0,
            "sequence_number": record.sequence_number.to_string(),
            "token": token,
            "receive_count": receive_count,
            "key": record.partition_key,
            "data": String::from_utf8_lossy(&record.data).trim_end_matches(' '),
        });
        emit("handled", &self.id, fields);
    }
}

/// Handles the records of one shard.
struct Handler {
    handling: Handling,
    done: mpsc::UnboundedSender<(LeaseId, RecordPlace)>,
}

impl Handler {
    async fn run(self, mut batches: mpsc::UnboundedReceiver<GroupBatch>, running: watch::Receiver<()>) {
        while let Some(batch) = batches.recv().await {
            let (lease, token) = (batch.lease, batch.token);
            for record in batch.into_user_records() {
                if running.has_changed().is_err() {
                    return;
                }
                self.handling.begin(&record, token);
                self.handling.take_time().await;
                let _ = self.done.send((lease, RecordPlace::from(&record)));
            }
        }
    }
}
