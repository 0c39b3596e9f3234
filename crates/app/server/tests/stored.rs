//! A node opens the data directory that a node of an earlier release has left behind, and everything in it is there.
//!
//! `stored/` has the packed directory of a node for each release that stored something new. With RELEASE in the
//! environment, this version adds its own under that name, or that of the program in RELEASE_BIN.
//!
//! Holds: the jobs may call no host, and deliver only to a folder beside their data directory.

mod jobs;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use thalweg_client::{
    Client, CreateStream, Credentials, GroupStart, ListShards, NewAccessKey, Options, Position, ReadOptions, Record,
    Secret, ShardFilter, ShardId, StreamMode, StreamName, StreamSettings,
};
use thalweg_server::{Auth, Config, Listeners, Node};
use thalweg_types::{BatchBuilder, Clock, ManualClock, SystemClock, UnixMillis};

/// An access key that opens nothing else.
const KEY: (&str, &str) = ("STORED", "a-secret-that-opens-nothing-but-these-folders");
/// The key that seals the secrets in the folders. The first release did not seal them.
const SEALING_KEY: &str = "5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a";
/// A stream that fills more than one segment of the log, which stays as it is when its records leave the log.
const ZEROS: &str = "zeros";
const ZERO_COUNT: usize = 52;
const ZERO_BYTES: usize = 1_000_000;
const SEGMENT_BYTES: u64 = 48 * 1024 * 1024;
/// A folder from before consumer groups, compressed record batches, kept segments and sealed secrets.
const FIRST: &str = "first-release";
/// A folder from before jobs, queues and lease tables.
const SECOND: &str = "second-release";
/// The stream whose batches are compressed, and so large that the record store refers to the log for them.
const TEXTS: &str = "texts";
const TEXT_COUNT: usize = 20;
/// Records of one stage between two changes of the shards.
const STAGE: u32 = 30;
const YEAR_HOURS: u32 = 8_760;
/// Several times as long as a busy machine takes.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
/// The time limit of every call.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

fn name(text: &str) -> StreamName {
    text.parse().unwrap()
}

fn tags() -> BTreeMap<String, String> {
    BTreeMap::from([("team".to_owned(), "river".to_owned()), ("empty".to_owned(), String::new())])
}

/// Writes to a new cluster what a release has to keep.
async fn fill(client: &Client) {
    let (streams, orders, gone) = (client.streams(), name("orders"), name("gone"));
    let settings = StreamSettings { tags: tags(), ..StreamSettings::default() };
    let created =
        CreateStream { shard_count: Some(2), retention_hours: Some(YEAR_HOURS), settings, ..Default::default() };
    streams.create(&orders, created).await.unwrap();
    write(client, 0).await;
    streams.split(&orders, ShardId(0), None).await.unwrap();
    write(client, 1).await;
    streams.register_consumer(&orders, "billing", tags()).await.unwrap();
    streams.create(&gone, CreateStream::default()).await.unwrap();
    streams.delete(&gone).await.unwrap();
    let settings = StreamSettings { mode: StreamMode::OnDemand, ..StreamSettings::default() };
    streams.create(&name("clicks"), CreateStream { settings, ..Default::default() }).await.unwrap();
    let import = Some((KEY.0.to_owned(), Secret::new(KEY.1)));
    let key = NewAccessKey { import, description: "kept".to_owned(), ..NewAccessKey::default() };
    client.cluster().create_access_key(key).await.unwrap();
}

fn text(number: usize) -> String {
    format!("text {number} ").repeat(1_000)
}

/// Writes to a new cluster what the first release did not have: compressed batches, and the positions of a group.
async fn fill_later(client: &Client) {
    let texts = CreateStream { retention_hours: Some(YEAR_HOURS), shard_count: Some(1), ..Default::default() };
    client.streams().create(&name(TEXTS), texts).await.unwrap();
    let records = (0..TEXT_COUNT).map(|number| Record::new("text", text(number))).collect();
    client.append(&name(TEXTS), records).await.unwrap();
    let zeros = CreateStream { retention_hours: Some(YEAR_HOURS), shard_count: Some(1), ..Default::default() };
    client.streams().create(&name(ZEROS), zeros).await.unwrap();
    // These are not compressed on their way.
    let appender = client.raw_appender(&name(ZEROS));
    for _ in 0..ZERO_COUNT {
        let mut batch = BatchBuilder::with_capacity(ZERO_BYTES);
        batch.push(&Record::new("zero", vec![0; ZERO_BYTES])).unwrap();
        appender.append(ShardId(0), &batch.finish().unwrap(), CALL_TIMEOUT).await.unwrap();
    }
    client.groups().create(&name("orders"), "workers", GroupStart::TrimHorizon).await.unwrap();
    let mut worker = client.consumer(&name("orders")).group("workers").member("one").start();
    let mut done = 0;
    while done < 2 * STAGE as usize {
        let batch = worker.next().await.unwrap().unwrap();
        done += batch.records.len();
        worker.done(&batch);
    }
    worker.leave().await;
}

async fn has_what_is_later(client: &Client) {
    let page = client.read_page(&name(TEXTS), ShardId(0), Position::TrimHorizon, ReadOptions::default()).await.unwrap();
    let read: Vec<&[u8]> = page.records.iter().map(|record| &*record.data).collect();
    let written: Vec<String> = (0..TEXT_COUNT).map(text).collect();
    assert_eq!(read, written.iter().map(String::as_bytes).collect::<Vec<_>>());
    let (mut position, mut zeros) = (Position::TrimHorizon, 0);
    while zeros < ZERO_COUNT {
        let page = client.read_page(&name(ZEROS), ShardId(0), position, ReadOptions::default()).await.unwrap();
        assert!(
            page.records.iter().all(|record| record.data.len() == ZERO_BYTES && record.data.iter().all(|b| *b == 0))
        );
        assert!(!page.records.is_empty(), "{zeros} of {ZERO_COUNT}");
        (position, zeros) = (Position::Index(page.next_index), zeros + page.records.len());
    }
    // Two stages were done, and the third one was written afterwards.
    let group = client.groups().describe(&name("orders"), "workers").await.unwrap();
    assert_eq!(group.shards.iter().map(|shard| shard.records_behind).sum::<u64>(), u64::from(STAGE));
}

/// Writes what stays in the write-ahead log, because the node does not end in order afterwards.
async fn fill_log(client: &Client) {
    client.streams().merge(&name("orders"), ShardId(3), ShardId(1)).await.unwrap();
    write(client, 2).await;
}

/// Writes the records of a stage. Each has its number as data, and one of seven keys.
async fn write(client: &Client, stage: u32) {
    let numbers = stage * STAGE..(stage + 1) * STAGE;
    let records = numbers.map(|number| Record::new(format!("key-{}", number % 7), number.to_string())).collect();
    client.append(&name("orders"), records).await.unwrap();
}

/// The numbers of all records of the stream by key, in order.
async fn read(client: &Client) -> BTreeMap<String, Vec<u32>> {
    let (orders, mut found) = (name("orders"), BTreeMap::<String, Vec<u32>>::new());
    let all = ListShards { filter: ShardFilter::FromTrimHorizon, ..ListShards::default() };
    // A child has a higher id than its parents.
    for shard in client.streams().list_shards(&orders, all).await.unwrap() {
        let mut position = Position::TrimHorizon;
        loop {
            let page = client.read_page(&orders, shard.id, position, ReadOptions::default()).await.unwrap();
            for record in &page.records {
                let number = std::str::from_utf8(&record.data).unwrap().parse().unwrap();
                found.entry(record.partition_key.clone()).or_default().push(number);
            }
            if page.end.is_some() || (page.records.is_empty() && page.millis_behind_latest == 0) {
                break;
            }
            position = Position::Index(page.next_index);
        }
    }
    found
}

async fn has_everything(client: &Client) {
    let expected = |stages: u32| {
        let numbers = |key| (0..stages * STAGE).filter(|number| number % 7 == key).collect();
        (0..7).map(|key| (format!("key-{key}"), numbers(key))).collect::<BTreeMap<String, Vec<u32>>>()
    };
    assert_eq!(read(client).await, expected(3));
    let streams = client.streams().list().await.unwrap();
    let named: Vec<(&str, u32, u32)> = streams
        .iter()
        .filter(|stream| ![TEXTS, ZEROS, jobs::STREAM].contains(&stream.name.as_str()))
        .map(|stream| (stream.name.as_str(), stream.open_shard_count, stream.retention_hours))
        .collect();
    assert_eq!(named, [("clicks", 1, 24), ("orders", 2, YEAR_HOURS)]);
    assert_eq!((streams[0].settings.mode, &streams[1].settings.tags), (StreamMode::OnDemand, &tags()));
    let consumers = client.streams().consumers(&name("orders")).await.unwrap();
    assert_eq!(
        consumers.iter().map(|consumer| (&*consumer.name, &consumer.tags)).collect::<Vec<_>>(),
        [("billing", &tags())]
    );
    write(client, 3).await;
    assert_eq!(read(client).await, expected(4));
}

/// Starts the node over a directory, and returns it with its address.
async fn start(data_dir: PathBuf, auth: Auth, clock: Arc<dyn Clock>) -> (Node, String) {
    let any = || "127.0.0.1:0".to_owned();
    let keys = sealing_key_file(&data_dir);
    let (public_address, peer_address, admin_address) = (any(), any(), any());
    let config = Config {
        node_id: 1.into(),
        outgoing_dir: Some(outgoing_dir(&data_dir)),
        data_dir,
        public_address,
        peer_address,
        admin_address,
        auth,
        sealing_key_file: Some(keys),
        segment_bytes: SEGMENT_BYTES,
        ..Config::default()
    };
    let listeners = Listeners::bind(&config).await.unwrap();
    let address = listeners.public().to_string();
    let node = Node::start_with(config, listeners, clock).await.unwrap();
    tokio::time::timeout(READY_TIMEOUT, node.wait_ready()).await.expect("the node starts with this data").unwrap();
    (node, address)
}

fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

/// The node that fills a directory.
enum Recorded {
    Node(Box<Node>),
    Program(Program),
}

/// Ends the program also if the test fails.
struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Recorded {
    /// Starts a node of this version, or the program in RELEASE_BIN.
    async fn start(data_dir: &Path) -> (Recorded, Client) {
        let (recorded, address) = match std::env::var_os("RELEASE_BIN") {
            Some(program) => Recorded::start_program(&program, data_dir).await,
            None => {
                let (node, address) = start(data_dir.to_owned(), Auth::Off, Arc::new(SystemClock)).await;
                (Recorded::Node(Box::new(node)), address)
            }
        };
        let options = Options { request_timeout: CALL_TIMEOUT, ..Options::new([address]) };
        (recorded, Client::connect(options).unwrap())
    }

    async fn start_program(program: &OsStr, data_dir: &Path) -> (Recorded, String) {
        let ready = data_dir.with_extension("ready");
        let _ = std::fs::remove_file(&ready);
        let any = ["--public-address", "--peer-address", "--admin-address"].map(|flag| [flag, "127.0.0.1:0"]);
        let mut command = Command::new(program);
        command.arg("server").args(["--node-id", "1"]).args(any.concat()).arg("--data-dir").arg(data_dir);
        command.arg("--sealing-key-file").arg(sealing_key_file(data_dir)).arg("--ready-file").arg(&ready);
        command.arg("--outgoing-dir").arg(outgoing_dir(data_dir));
        command.env("THALWEG_SEGMENT_BYTES", SEGMENT_BYTES.to_string());
        let program = Program(command.spawn().unwrap());
        let addresses = tokio::time::timeout(READY_TIMEOUT, async {
            loop {
                match std::fs::read(&ready).map(|line| serde_json::from_slice::<serde_json::Value>(&line)) {
                    Ok(Ok(addresses)) => break addresses,
                    _ => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        });
        let addresses = addresses.await.expect("the program starts");
        (Recorded::Program(program), addresses["endpoints"][0].as_str().unwrap().to_owned())
    }

    async fn stop(self) {
        match self {
            Recorded::Node(node) => node.shutdown().await,
            Recorded::Program(mut program) => {
                run(Command::new("kill").arg(program.0.id().to_string()));
                assert!(program.0.wait().unwrap().success());
            }
        }
    }
}

/// Writes the key beside the directory, and returns its file.
fn sealing_key_file(data_dir: &Path) -> PathBuf {
    let keys = data_dir.with_extension("keys");
    std::fs::write(&keys, SEALING_KEY).unwrap();
    keys
}

/// Makes the folder for deliveries beside the directory. It is not packed.
fn outgoing_dir(data_dir: &Path) -> PathBuf {
    let folder = data_dir.with_extension("delivered");
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// Packs the directory of a node as it is after a crash.
async fn record(archive: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("running");
    let (node, client) = Recorded::start(&data_dir).await;
    fill(&client).await;
    fill_later(&client).await;
    jobs::fill(&client).await;
    node.stop().await;
    let (node, client) = Recorded::start(&data_dir).await;
    // The node has other ports now. Releases that do not support this call hold no jobs.
    if let Err(refused) = client.cluster().confirm_move().await {
        assert!(refused.to_string().contains("does not support this call"), "{refused}");
    }
    fill_log(&client).await;
    jobs::fill_log(&client).await;
    run(Command::new("cp").args(["-a", "--sparse=always", "running", "node"]).current_dir(&dir));
    let files = std::fs::read_dir(dir.path().join("node/wal")).unwrap().map(|file| file.unwrap().file_name());
    let is_kept = |file: OsString| file.to_string_lossy().starts_with("kept-");
    assert!(files.into_iter().any(is_kept), "the store refers to no segment");
    run(Command::new("tar").arg("-cSzf").arg(archive).arg("node").current_dir(&dir));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_finds_everything_that_a_release_has_stored_and_goes_on_with_it() {
    let folder = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("tests/stored");
    if let Ok(release) = std::env::var("RELEASE") {
        record(&folder.join(format!("{release}.tar.gz"))).await;
    }
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let archives: BTreeSet<PathBuf> = files.filter(|file| file.extension().is_some_and(|end| end == "gz")).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        println!("{}", archive.display());
        let dir = tempfile::tempdir().unwrap();
        run(Command::new("tar").arg("-xzf").arg(&archive).current_dir(&dir));
        let data_dir = dir.path().join("node");
        // No record has expired a minute after the node has begun.
        let begun = data_dir.join("identity.json").metadata().unwrap().modified().unwrap();
        let begun = begun.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        let clock = Arc::new(ManualClock::at(UnixMillis(begun + 60_000)));
        let (node, address) = start(data_dir.clone(), Auth::Required, clock.clone()).await;
        let connect = |(id, secret): (&str, &str)| {
            let key = (id.to_owned(), Secret::new(secret));
            let credentials = Some(Credentials::from_source(move || Some(key.clone()), clock.clone()));
            Client::connect(Options { credentials, request_timeout: CALL_TIMEOUT, ..Options::new([&address]) }).unwrap()
        };
        let client = connect(KEY);
        let is_of = |release: &str| archive.ends_with(format!("{release}.tar.gz"));
        if !is_of(FIRST) {
            has_what_is_later(&client).await;
        }
        has_everything(&client).await;
        if !is_of(FIRST) && !is_of(SECOND) {
            let client = connect(jobs::KEY);
            assert!(client.cluster().confirm_move().await.unwrap(), "jobs are held at another address");
            jobs::have_their_settings(&client).await;
            jobs::continue_where_they_were(&client, &outgoing_dir(&data_dir), &clock).await;
        }
        node.shutdown().await;
    }
}
