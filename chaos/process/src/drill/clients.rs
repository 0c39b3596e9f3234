//! The applications of the drill: a producer for each stream, the queue's worker, and `kcat` as the Kafka group.
//! They report to the ledger. The [`pipeline`] runs beside them.

use std::convert::Infallible;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use thalweg_client::{Attributes, Client, Header, Marks, Options, QueueRecord, Record, StreamName, Unhandled};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::checks::Checks;
use super::journal::Journal;
use super::ledger::{self, Change, Destination, Ledger, Outcome, RecordId, Stream};
use super::pipeline;
use super::site::Site;

/// The name of the queue.
pub(super) const QUEUE: &str = "crm";
/// Pause of each producer between two records.
const WRITE_PAUSE: Duration = Duration::from_millis(700);
/// How long a producer retries a record.
const WRITE_DEADLINE: Duration = Duration::from_secs(5);
/// Pause before the queue's worker starts again after it has ended.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// Number of partition keys.
const KEYS: u64 = 16;

/// The running applications.
#[derive(Debug)]
pub(super) struct Clients(JoinSet<()>);

impl Clients {
    pub(super) async fn start(site: &Site, checks: &Checks, journal: &Arc<Journal>) -> anyhow::Result<Clients> {
        let ledger = checks.ledger();
        let endpoints = site.endpoints();
        let client = Client::connect(Options::new(endpoints.split(',').map(str::to_owned)))?;
        let mut tasks = JoinSet::new();
        for stream in Stream::ALL {
            tasks.spawn(produce(client.clone(), stream, ledger.clone(), journal.clone()));
        }
        tasks.spawn(pipeline::run(client.clone(), pipeline::next_number(checks, site).await?, journal.clone()));
        tasks.spawn(work(client, ledger.clone(), journal.clone()));
        tasks.spawn(consume(start_kcat(&endpoints)?, ledger.clone(), journal.clone()));
        journal.note(format_args!("the clients use {site}"));
        Ok(Clients(tasks))
    }

    /// Kills the applications. The outcome of a record in flight stays unknown.
    pub(super) async fn stop(&mut self) {
        self.0.shutdown().await;
    }
}

async fn produce(client: Client, stream: Stream, ledger: Arc<Mutex<Ledger>>, journal: Arc<Journal>) {
    let name: StreamName = stream.name().parse().expect("a valid name");
    let producer = client.producer(&name).idempotent(true).delivery_deadline(WRITE_DEADLINE).build();
    loop {
        let id = ledger.lock().send(stream, journal.now());
        let (record, attributes) = record_of(id, ledger.lock().change(id));
        let outcome = match async { producer.send_with(record, attributes).await?.await }.await {
            Ok(_) => Outcome::Acknowledged(journal.now()),
            Err(error) => {
                journal.note(format_args!("record {id} for `{name}`: {error}"));
                if error.perhaps_applied() { Outcome::Unknown } else { Outcome::Refused }
            }
        };
        ledger.lock().answer(id, outcome);
        sleep(WRITE_PAUSE).await;
    }
}

/// A tombstone has no data, so the records of the compacted topic carry their id in a header.
fn record_of(id: RecordId, change: Option<Change>) -> (Record, Attributes) {
    let payload = ledger::payload(id);
    let Some(Change { key, is_tombstone }) = change else {
        return (Record::new((id % KEYS).to_string(), payload), Attributes::NONE);
    };
    let attributes = Attributes::new(Marks { is_tombstone, ..Marks::default() }, [Header::new("id", &payload)]);
    let data = if is_tombstone { "" } else { "value" };
    (Record::new(key.to_string(), data), attributes.expect("the header is small"))
}

async fn work(client: Client, ledger: Arc<Mutex<Ledger>>, journal: Arc<Journal>) {
    let queue = client.queue(QUEUE);
    let handle = |job: QueueRecord| {
        for id in ledger::ids_in(&job.record.data) {
            ledger.lock().receive(Destination::Queue, id);
        }
        std::future::ready(Ok::<(), Unhandled<Infallible>>(()))
    };
    loop {
        if let Err(error) = queue.run(4, std::future::pending(), &handle).await {
            journal.note(format_args!("the queue's worker starts again: {error}"));
        }
        sleep(RESTART_PAUSE).await;
    }
}

fn start_kcat(endpoints: &str) -> anyhow::Result<Child> {
    let mut kcat = Command::new("kcat");
    // `-E` continues while no node answers, and `-F` keeps a personal configuration out.
    kcat.args(["-F", "/dev/null", "-b", endpoints, "-G", "billing", "-u", "-q", "-E", "-f", "%p %o %s\n"]);
    let settings = [
        "auto.offset.reset=earliest",
        "auto.commit.interval.ms=2000",
        "session.timeout.ms=10000",
        "reconnect.backoff.max.ms=1000",
    ];
    kcat.args(settings.into_iter().flat_map(|setting| ["-X", setting])).arg(Stream::Events.name());
    kcat.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    kcat.spawn().context("cannot start kcat")
}

async fn consume(mut kcat: Child, ledger: Arc<Mutex<Ledger>>, journal: Arc<Journal>) {
    let parse = |line: &str| {
        let mut fields = line.splitn(3, ' ');
        let partition = fields.next()?.parse().ok()?;
        let offset = fields.next()?.parse().ok()?;
        Some((partition, offset, *ledger::ids_in(fields.next()?.as_bytes()).first()?))
    };
    let mut lines = BufReader::new(kcat.stdout.take().expect("it is piped")).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        match parse(&line) {
            Some((partition, offset, id)) => ledger.lock().receive_at_offset(partition, offset, id),
            None => journal.finding(format_args!("the Kafka group received a record that was not written: {line}")),
        }
    }
    journal.finding("kcat ended by itself");
}
