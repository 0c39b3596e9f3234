//! A cluster with deliveries, triggers and queues is backed up, and restored into another one.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use thalweg_backup::{Location, Progress, S3Access};
use thalweg_client::deliveries::Place;
use thalweg_client::{Client, Options, Record, Rejection, UnixMillis};
use thalweg_types::{Clock, SystemClock};

use crate::with_cluster::{Dev, files, text};

const PATIENCE: Duration = Duration::from_secs(120);
const WAIT: Duration = Duration::from_secs(20);

fn client(dev: &Dev) -> Client {
    Client::connect(Options { request_timeout: PATIENCE, ..Options::new([dev.endpoint()]) }).unwrap()
}

/// Runs a command whose arguments have no spaces, and returns its objects.
fn typed(dev: &Dev, line: &str) -> Vec<Value> {
    let printed = dev.ok(&line.split(' ').collect::<Vec<_>>());
    printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The contents of all files, sorted.
fn contents(folder: &Path) -> Vec<String> {
    let read = files(folder).into_iter().flat_map(std::fs::read);
    let mut all: Vec<String> = read.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).collect();
    all.sort();
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_queue_comes_back_paused_with_its_open_records_and_dead_letters() {
    let (old, new, dir) = (Dev::start(1, &[]), Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().display();
    typed(&old, "stream create orders");
    let records = ["done", "dead", "open", "fresh"].map(|data| Record::new("k", data));
    client(&old).append(&"orders".parse().unwrap(), records.into()).await.unwrap();
    typed(&old, "queue create crm --stream orders --visibility 1h");
    typed(&old, "queue create other --stream orders");
    let queue = client(&old).queue("crm");
    let received = queue.receive(3, WAIT).await.unwrap().records;
    assert_eq!(typed(&old, "queue pause crm")[0]["paused"], true);
    assert_eq!(queue.ack(vec![received[0].receipt.clone()]).await.unwrap(), [], "a paused queue takes receipts");
    let give_up = Rejection::GiveUp { reason: "no such customer".to_owned() };
    assert_eq!(queue.reject(vec![received[1].receipt.clone()], give_up).await.unwrap(), []);

    typed(&old, &format!("backup create {place}"));
    typed(&new, &format!("backup restore {place} --with-jobs"));
    assert!(typed(&new, "queue ls").iter().all(|queue| queue["paused"] == true));
    assert_eq!(typed(&new, "queue describe other")[0]["visible"], 4);
    let queue = client(&new).queue("crm");
    assert_eq!(queue.receive(9, Duration::from_secs(1)).await.unwrap().records, []);
    let letters = queue.clone().dead_letters().receive(9, WAIT).await.unwrap().records;
    assert_eq!((letters.len(), &*letters[0].reason), (1, "no such customer"));

    typed(&new, "queue resume crm");
    let received = queue.receive(9, WAIT).await.unwrap().records;
    let mut found: Vec<_> = received.iter().map(|one| (text(&one.records[0].data), one.receive_count)).collect();
    found.sort_unstable();
    assert_eq!(found, [("fresh", 1), ("open", 2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_restored_delivery_completes_its_begun_object_and_repeats_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let start = |name: &str| Dev::start(1, &["--data-dir", dir.path().join(name).to_str().unwrap()]);
    let (old, new, place) = (start("old"), start("new"), dir.path().join("backups"));
    typed(&old, "stream create orders");
    typed(&old, "put orders delivered");
    typed(&old, "deliver create lake --stream orders --to file:///lake/ --every 1h");
    old.ok(&["deliver", "flush", "lake"]);
    // A file in place of the folder lets the next object fail after its note.
    let folder = dir.path().join("old/delivered/lake");
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::write(&folder, "").unwrap();
    typed(&old, "put orders begun");
    let deliveries = client(&old).deliveries();
    deliveries.flush("lake").await.unwrap();
    let works = async || deliveries.describe("lake").await.unwrap().nodes.iter().all(|node| node.problem.is_empty());
    tokio::time::timeout(PATIENCE, async { while works().await {} }).await.unwrap();
    typed(&old, "put orders waiting");

    typed(&old, &format!("backup create {}", place.display()));
    typed(&new, &format!("backup restore {} --with-jobs", place.display()));
    assert!(client(&new).deliveries().list(None).await.unwrap()[0].paused);
    new.ok(&["deliver", "resume", "lake"]);
    new.ok(&["deliver", "flush", "lake"]);
    assert_eq!(contents(&dir.path().join("new/delivered")), ["begun\n", "waiting\n"]);
}

/// The stream stays empty, so the receiver gets no call.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_backup_has_no_secret_and_a_restore_names_all_jobs_and_what_they_lack() {
    let (old, new, dir) = (Dev::start(1, &[]), Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (host, place) = (receiver.local_addr().unwrap(), dir.path().to_str().unwrap());
    typed(&old, "stream create orders");
    let hook = format!("http://{host}/hook?token=hush1");
    let signing = typed(&old, &format!("trigger create mail --stream orders --url {hook}")).remove(0);
    typed(&old, &format!("deliver create logs --stream orders --to http://me:hush2@{host}/in"));
    let runtimes = typed(&old, "function put resize --new-secret").remove(0);
    typed(&old, &format!("function put thumbs --url http://{host}/?key=hush3"));
    typed(&old, "trigger create images --stream orders --function thumbs");
    let minio =
        Place { name: "minio".into(), endpoint: format!("http://{host}"), key_id: "me".into(), ..Place::default() };
    client(&old).deliveries().put_place(minio, "hush4").await.unwrap();
    client(&old).deliveries().put_schema("shop/orders", "total bigint").await.unwrap();
    old.ok(&["backup", "create", place]);
    let saved = contents(dir.path()).concat();
    for secret in ["hush", signing["secret"].as_str().unwrap(), runtimes["secret"].as_str().unwrap()] {
        assert!(!saved.contains(secret), "{secret} in {saved}");
    }

    let plain = new.run(&["backup", "restore", place]);
    assert!(plain.status.success() && text(&plain.stdout).lines().count() == 1, "{plain:?}");
    for named in
        ["trigger `mail`", "delivery `logs`", "function `resize`", "connection `minio`", "schema `shop/orders`"]
    {
        assert!(text(&plain.stderr).contains(&format!("not restored: {named}")), "{plain:?}");
    }
    assert_eq!(new.ok(&["trigger", "ls"]) + &new.ok(&["function", "ls"]), "");

    new.ok(&["stream", "delete", "orders", "--yes"]);
    let restored = new.ok(&["backup", "restore", place, "--with-jobs"]);
    for step in
        ["connection put minio", "function put resize", "change mail --secret-file", "change logs --to", "resume mail"]
    {
        assert!(restored.contains(step), "{step}: {restored}");
    }
    assert_eq!(client(&new).deliveries().schemas().await.unwrap().len(), 1);
    let (triggers, deliveries) = (client(&new).triggers(), client(&new).deliveries());
    let refused =
        tokio::join!(triggers.pause("mail", false), triggers.pause("images", false), deliveries.pause("logs", false));
    for error in [refused.0.unwrap_err(), refused.1.unwrap_err(), refused.2.unwrap_err()] {
        assert!(error.to_string().contains("set the complete address again"), "{error}");
    }
    typed(&new, &format!("trigger change mail --url {hook} --new-secret"));
    new.ok(&["trigger", "resume", "mail"]);
    typed(
        &new,
        &format!(
            "deliver create late --stream orders --to http://{host}/in --errors file:///e --place minio --from latest"
        ),
    );
    deliveries.pause("late", true).await.unwrap();
    assert!(deliveries.pause("late", false).await.unwrap_err().to_string().contains("its connection `minio`"));

    let copy = new.run(&["backup", "restore", place, "--stream", "orders", "--as", "copy", "--with-jobs"]);
    assert!(copy.status.code() == Some(4) && text(&copy.stderr).contains("3 jobs were not restored"), "{copy:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn records_that_were_readable_beyond_their_retention_are_restored() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    typed(&dev, "stream create orders");
    typed(&dev, "put orders held");
    // As under a hold, the shard has the record two days later.
    let store = Location::Folder(dir.path().into()).create(&S3Access::default()).unwrap();
    let later = UnixMillis(SystemClock.now().0 + 48 * 3_600_000);
    thalweg_backup::create(&client(&dev), &store, &[], later, &Progress::default()).await.unwrap();
    let restore = format!("backup restore {} --stream orders --as copy --retention 30d", dir.path().display());
    assert_eq!(typed(&dev, &restore)[0]["expired_records"], 0);
    assert_eq!(typed(&dev, "tail copy --from trim-horizon --no-follow -o json")[0]["data"], "held");
}
