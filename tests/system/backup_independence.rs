//! Each stream is protected independently: while `clicks` cannot be read, backups still save `payments`, and say what they
//! lack of `clicks`.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

use axum::Router;
use thalweg_backup::location::Store;
use thalweg_backup::scheduled::Schedule;
use thalweg_backup::{
    Backup, Location, Memory, Progress, Restore, S3Access, Stale, create_scheduled, manifest, restore_with_jobs, verify,
};
use thalweg_client::standby::BackupLocation;
use thalweg_client::tiering::TieringStorage;
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{Client, CreateStream, Edit, GroupStart, ListShards, NodeId, Record, StreamName, StreamPatch};
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};

use crate::backup::restore;
use crate::delivery_storage::{KEY, SECRET};
use crate::tiering::storage::{Bucket, Gate};
use crate::triggers::{self, all_done, serve};

const PATIENCE: Duration = Duration::from_secs(180);
const SECOND: Duration = Duration::from_secs(1);

fn clicks() -> StreamName {
    "clicks".parse().unwrap()
}

fn payments() -> StreamName {
    "payments".parse().unwrap()
}

async fn start(nodes: u64) -> (TestCluster, Client) {
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes);
    let options = options.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1").set("THALWEG_RETENTION_INTERVAL", "1s");
    let cluster = TestCluster::start(options).await.unwrap();
    let client = cluster.client().with_request_timeout(PATIENCE);
    cluster.create_stream(&payments(), 1).await.unwrap();
    (cluster, client)
}

async fn write(client: &Client, stream: &StreamName, records: usize) {
    client.append(stream, vec![Record::new("key", "data"); records]).await.unwrap();
}

/// One node whose stream `clicks` has three tiered objects with ten records each.
async fn with_cold_clicks(cold: &Bucket) -> (TestCluster, Client) {
    let (cluster, client) = start(1).await;
    cluster.create_stream(&clicks(), 1).await.unwrap();
    cold.give_to(&client, Duration::from_secs(86_400)).await;
    let patch = StreamPatch { keep_local_secs: Edit::Set(1), ..StreamPatch::default() };
    client.streams().update(&clicks(), &patch).await.unwrap();
    for _ in 0..3 {
        write(&client, &clicks(), 10).await;
        all_tiered(&client).await;
    }
    (cluster, client)
}

async fn all_tiered(client: &Client) {
    let is_tiered = async || {
        let size = client.streams().size(&clicks()).await.ok()?;
        (size.unknown_shards == 0 && size.bytes == 0 && size.tiered_bytes > 0).then_some(())
    };
    eventually("all records are tiered", PATIENCE, is_tiered).await.unwrap();
}

async fn schedule(client: &Client, bucket: &Bucket) -> Store {
    bucket.connect_as(client, "backups").await;
    let location = BackupLocation { url: bucket.url(), connection: "backups".to_owned() };
    client.standby().set_schedule(location, Some(SECOND), None).await.unwrap();
    bucket.store()
}

/// Waits for a backup that begins after this call and has the wanted property.
async fn next_backup(store: &Store, what: &str, is_wanted: impl Fn(&Backup) -> bool) -> Backup {
    let now = SystemClock.now();
    let newest = async || manifest::find(store, None).await.ok().filter(|it| it.created_ms > now.0 && is_wanted(it));
    eventually(what, PATIENCE, newest).await.unwrap()
}

fn records(backup: &Backup, stream: &StreamName) -> u64 {
    backup.stream(stream).unwrap().records
}

fn stale(backup: &Backup) -> Option<&Stale> {
    backup.stream(&clicks())?.stale.as_ref()
}

/// Checks that new records of `payments` are backed up at the pace of the schedule while `clicks` is stale for this reason.
async fn payments_continue(client: &Client, store: &Store, cause: &str) -> Backup {
    let has_cause = |backup: &Backup| stale(backup).is_some_and(|stale| stale.why.contains(cause));
    let first = next_backup(store, &format!("`clicks` is stale because of `{cause}`"), has_cause).await;
    write(client, &payments(), 100).await;
    let backup =
        next_backup(store, "`payments` is backed up", |it| it.stream(&payments()).unwrap().stale.is_none()).await;
    assert_eq!(records(&backup, &payments()), records(&first, &payments()) + 100);
    assert_eq!(stale(&backup).unwrap().complete_until_ms, stale(&first).unwrap().complete_until_ms);
    assert!(backup.is_partial() && backup.lists_everything());
    assert!(!backup.stream(&clicks()).unwrap().missing_shards.is_empty(), "earlier versions see that it is partial");
    // Each wait for the failed shard would take at least two seconds.
    let keeps_pace = async || {
        let backups = manifest::list(store).await.ok()?.backups;
        let mut pairs = backups.windows(2).filter(|pair| pair[0].created_ms >= first.created_ms);
        pairs.any(|pair| pair[1].created_ms - pair[0].created_ms < 1_500).then_some(())
    };
    eventually("backups follow each other at their interval", PATIENCE, keeps_pace).await.unwrap();
    backup
}

/// Tiers ten records of `clicks` that no backup has, and restarts the node behind this gate of the tiering bucket.
async fn strand_clicks(cluster: &mut TestCluster, client: &Client, cold: &Bucket, backups: &Bucket, gate: Gate) {
    backups.set(Gate::Closed);
    write(client, &clicks(), 10).await;
    all_tiered(client).await;
    cold.set(gate);
    cluster.node(NodeId(1)).kill().unwrap();
    backups.set(Gate::Open);
    cluster.node(NodeId(1)).restart().await.unwrap();
}

async fn check_intact(store: &Store, backup: &Backup) {
    assert_eq!(verify(store, backup, &Progress::default()).await.unwrap().damage, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_cold_object_makes_only_its_stream_stale_until_it_is_back() {
    let (cold, backups) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (_cluster, client) = with_cold_clicks(&cold).await;
    let name = cold.tiered().await.remove(1);
    let content = cold.take(&name).await;
    let store = schedule(&client, &backups).await;

    let backup = payments_continue(&client, &store, "is missing").await;
    let created_at = client.backups().source(&clicks()).await.unwrap().definition.created_at;
    assert_eq!((records(&backup, &clicks()), stale(&backup).unwrap().complete_until_ms), (10, created_at.0));
    check_intact(&store, &backup).await;

    cold.put(&name, content).await;
    let backup = next_backup(&store, "the backups are complete again", |backup| !backup.is_partial()).await;
    assert_eq!(records(&backup, &clicks()), 30);
    check_intact(&store, &backup).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_without_the_tiering_bucket_the_last_good_copy_is_carried_over() {
    let (cold, backups) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (mut cluster, client) = with_cold_clicks(&cold).await;
    let store = schedule(&client, &backups).await;
    for (gate, saved) in [(Gate::Hangs, 30), (Gate::Closed, 40)] {
        let complete = next_backup(&store, "a backup is complete", |backup| !backup.is_partial()).await;
        strand_clicks(&mut cluster, &client, &cold, &backups, gate).await;

        let backup = payments_continue(&client, &store, "tiering describe").await;
        assert_eq!(records(&backup, &clicks()), saved);
        assert!(stale(&backup).unwrap().complete_until_ms >= complete.created_ms);
        check_intact(&store, &backup).await;
        cold.set(Gate::Open);
    }
    next_backup(&store, "the backups are complete again", |backup| !backup.is_partial()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_whose_tiered_records_are_backed_up_needs_no_tiering_bucket_after_a_restart() {
    let (cold, backups) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (mut cluster, client) = with_cold_clicks(&cold).await;
    let store = schedule(&client, &backups).await;
    next_backup(&store, "a backup is complete", |backup| !backup.is_partial()).await;
    cold.set(Gate::Closed);
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.node(NodeId(1)).restart().await.unwrap();
    write(&client, &clicks(), 5).await;
    let backup = next_backup(&store, "the next backup is complete", |backup| !backup.is_partial()).await;
    assert_eq!(records(&backup, &clicks()), 35);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_keeps_its_earlier_position_while_its_dead_letter_stream_is_stale() {
    let (cold, backups) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (mut cluster, client) = with_cold_clicks(&cold).await;
    let url = serve(Router::new().fallback(async || ())).await;
    let settings = TriggerSettings { url, dead_letters: clicks().to_string(), ..TriggerSettings::default() };
    client.triggers().create("mail", &payments(), settings, triggers::SECRET, GroupStart::TrimHorizon).await.unwrap();
    write(&client, &payments(), 2).await;
    all_done(&client).await;
    let store = schedule(&client, &backups).await;
    next_backup(&store, "a backup is complete", |backup| !backup.is_partial()).await;

    strand_clicks(&mut cluster, &client, &cold, &backups, Gate::Closed).await;
    next_backup(&store, "`clicks` is stale", |backup| stale(backup).is_some()).await;
    write(&client, &payments(), 5).await;
    all_done(&client).await;
    let backup = next_backup(&store, "`payments` is backed up", |backup| records(backup, &payments()) == 7).await;

    let (_restored, client) = start(1).await;
    let stream = backup.stream(&payments()).unwrap();
    let jobs = manifest::read_jobs(&store, stream).await.unwrap();
    let name = "restored".parse().unwrap();
    let restore =
        Restore { backup: &backup, stream, name, retention_hours: None, skip_damaged: false, now: SystemClock.now() };
    restore_with_jobs(&client, &store, restore, &jobs, &Progress::default()).await.unwrap();
    let repeats = async || {
        let shards = client.triggers().describe("mail").await.ok()?.shards;
        (shards.iter().map(|shard| shard.records_behind).sum::<u64>() == 5).then_some(())
    };
    eventually("the trigger is five records behind", PATIENCE, repeats).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_without_a_leader_holds_up_neither_other_streams_nor_the_other_shards_of_its_own() {
    let backups = Bucket::in_memory().await;
    let (mut cluster, client) = start(3).await;
    let unreplicated = CreateStream { replication: Some(1), shard_count: Some(3), ..CreateStream::default() };
    client.streams().create(&clicks(), unreplicated).await.unwrap();
    let shards = client.streams().list_shards(&clicks(), ListShards::default()).await.unwrap();
    let down = shards[0].replicas[0];
    let intact = shards.iter().find(|shard| shard.replicas[0] != down).unwrap();
    let write_to = async |shard: &thalweg_client::ShardDescription| {
        let record = Record { explicit_hash_key: Some(shard.range.start()), ..Record::new("key", "data") };
        client.append(&clicks(), vec![record]).await.unwrap();
    };
    write_to(&shards[0]).await;
    let store = schedule(&client, &backups).await;
    next_backup(&store, "a backup is complete", |backup| !backup.is_partial()).await;

    cluster.node(down).kill().unwrap();
    payments_continue(&client, &store, "admin nodes").await;
    write_to(intact).await;
    let backup = next_backup(&store, "the intact shard is backed up", |backup| records(backup, &clicks()) == 2).await;
    check_intact(&store, &backup).await;

    cluster.node(down).restart().await.unwrap();
    next_backup(&store, "the backups are complete again", |backup| !backup.is_partial()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_objects_of_tiered_records_are_merged_without_the_tiering_bucket() {
    let (cold, backups) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (_cluster, client) = with_cold_clicks(&cold).await;
    let (store, all, memory) = (backups.store(), [clicks()], Memory::of_command());
    let schedule = Schedule::new(client.backups().source(&clicks()).await.unwrap().cluster_id, 30);
    let keep_local = async |keep_local_secs| {
        client.streams().update(&clicks(), &StreamPatch { keep_local_secs, ..StreamPatch::default() }).await.unwrap();
    };
    keep_local(Edit::Clear).await;
    for round in 1..=18 {
        if round == 15 {
            keep_local(Edit::Set(1)).await;
            all_tiered(&client).await;
            cold.set(Gate::Closed);
        }
        write(&client, &clicks(), 1).await;
        let created = create_scheduled(&client, &store, &schedule, &all, &memory, SystemClock.now()).await.unwrap();
        assert_eq!((created.outage, records(&created.backup, &clicks())), (None, 30 + round));
    }
    let names = backups.names("/records/").await;
    let beginnings = BTreeSet::from_iter(names.iter().map(|name| name.rsplit('/').next().unwrap().split('-').next()));
    assert!(beginnings.len() < names.len(), "a merged object begins where a small one did: {names:?}");
    check_intact(&store, &manifest::find(&store, None).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_and_restores_continue_past_an_abandoned_object_and_report_the_gap() {
    for lost in 0..3 {
        let (cold, elsewhere) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
        let (mut cluster, client) = with_cold_clicks(&cold).await;
        let (folder, progress) = (tempfile::tempdir().unwrap(), Progress::default());
        let earlier = Location::Folder(folder.path().to_owned()).create(&S3Access::default()).unwrap();
        thalweg_backup::create(&client, &earlier, &[], SystemClock.now(), &progress).await.unwrap();
        // The node must not serve the lost records from its cache.
        cluster.node(NodeId(1)).kill().unwrap();
        let name = cold.tiered().await.remove(lost);
        cold.take(&name).await;
        cluster.node(NodeId(1)).restart().await.unwrap();
        all_tiered(&client).await;
        let mut abandon = Command::new(thalweg_binary());
        abandon.args([
            "tiering",
            "abandon",
            &format!("s3://logs/{name}"),
            "--yes",
            "--endpoint",
            &cluster.endpoints()[0],
        ]);
        let abandoned =
            tokio::task::spawn_blocking(move || abandon.stdin(Stdio::null()).output().unwrap()).await.unwrap();
        assert!(abandoned.status.success(), "{abandoned:?}");

        let backup = thalweg_backup::create(&client, &earlier, &[], SystemClock.now(), &progress).await.unwrap().backup;
        assert_eq!((records(&backup, &clicks()), backup.set_back_ms), (30, None), "a gap is not taken for a rollback");

        for (store, copy) in [(cold.store(), "named"), (elsewhere.store(), "copied")] {
            let backup = thalweg_backup::create(&client, &store, &[clicks()], SystemClock.now(), &progress)
                .await
                .unwrap()
                .backup;
            let stream = &backup.streams[0];
            assert_eq!(
                (backup.is_partial(), stream.records, stream.abandoned_records),
                (false, 20, 10),
                "object {lost}, {copy}"
            );
            check_intact(&store, &backup).await;
            let copy = copy.parse().unwrap();
            restore(&client, &store, &backup, &copy).await;
            assert_eq!(crate::backup::records(&client, &copy).await.into_values().flatten().count(), 20);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_tiering_has_moved_scheduled_backups_of_an_idle_stream_do_not_need_the_old_objects() {
    let (old, new) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (mut cluster, client) = with_cold_clicks(&old).await;
    let store = schedule(&client, &old).await;
    let is_complete = |backup: &Backup| !backup.is_partial();
    next_backup(&store, "a backup is complete", is_complete).await;
    assert_eq!(old.names("site/records/").await, Vec::<String>::new(), "it refers to the tiered objects");

    for name in old.tiered().await {
        new.put(&name, old.get(&name).await).await;
    }
    new.connect_as(&client, "new").await;
    let storage = TieringStorage { url: new.url(), connection: "new".to_owned(), ..TieringStorage::default() };
    client.tiering().set(&storage).await.unwrap();
    let after_move = next_backup(&store, "a backup is complete after the move", is_complete).await;
    cluster.node(NodeId(1)).kill().unwrap();
    cluster.node(NodeId(1)).restart().await.unwrap();
    let after_restart = next_backup(&store, "a backup is complete after the restart", is_complete).await;

    for name in old.tiered().await {
        old.take(&name).await;
    }
    for backup in [after_move, after_restart] {
        assert_eq!(records(&backup, &clicks()), 30);
        check_intact(&store, &backup).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_its_copy_of_the_records_of_a_lost_object_across_a_restart() {
    let cold = Bucket::in_memory().await;
    let (mut cluster, client) = with_cold_clicks(&cold).await;
    let (store, all, memory) = (cold.store(), [clicks()], Memory::of_command());
    let cluster_id = client.backups().source(&clicks()).await.unwrap().cluster_id;
    let back_up = async |schedule: &Schedule| {
        create_scheduled(&client, &store, schedule, &all, &memory, SystemClock.now()).await.unwrap()
    };
    let mut copying = Schedule::new(cluster_id.clone(), 30);
    copying.refers_to_tiered = false;
    back_up(&copying).await;

    cluster.node(NodeId(1)).kill().unwrap();
    cold.take(&cold.tiered().await[1]).await;
    cluster.node(NodeId(1)).restart().await.unwrap();
    all_tiered(&client).await;
    let restarted = Schedule::new(cluster_id, 30);
    for written in 1..=2 {
        write(&client, &clicks(), 1).await;
        let created = back_up(&restarted).await;
        assert_eq!((created.outage, records(&created.backup, &clicks())), (None, 30 + written));
        check_intact(&store, &created.backup).await;
    }
    let is_reported = async || client.backups().source(&clicks()).await.ok()?.definition.lost_objects.pop();
    eventually("the cluster reports the lost object", PATIENCE, is_reported).await.unwrap();
}

/// Runs `thalweg backup …` for a bucket. Returns its exit code, its last line of JSON, and its messages.
async fn typed(cluster: &TestCluster, bucket: &Bucket, verb: &str) -> (Option<i32>, serde_json::Value, String) {
    let mut command = Command::new(thalweg_binary());
    command
        .args(["backup", verb, &bucket.url(), "--timeout", "20s"])
        .env("THALWEG_ENDPOINT", &cluster.endpoints()[0])
        .stdin(Stdio::null());
    command
        .env("AWS_ACCESS_KEY_ID", KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET)
        .env("AWS_ENDPOINT_URL", bucket.endpoint());
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    let line = String::from_utf8(output.stdout).unwrap().lines().last().map(str::to_owned);
    (output.status.code(), serde_json::from_str(&line.expect(&messages)).unwrap(), messages)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_backup_saves_the_intact_streams_and_counts_no_record_of_a_missing_object() {
    let (cold, elsewhere) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let (cluster, client) = with_cold_clicks(&cold).await;
    write(&client, &payments(), 100).await;
    cold.take(&cold.tiered().await[1]).await;

    // At the tiering location, the backup still names the object after the missing one.
    for (bucket, records) in [(&cold, 120), (&elsewhere, 110)] {
        let (code, created, messages) = typed(&cluster, bucket, "create").await;
        assert!(
            code == Some(6) && created["records"] == records && created["partial"] == true,
            "{created}\n{messages}"
        );
        assert!(messages.contains("is missing") && !messages.contains("admin nodes"), "{messages}");
        for verb in ["ls", "verify"] {
            assert_eq!(typed(&cluster, bucket, verb).await.1["stale_streams"][0]["stream"], "clicks");
        }
    }
}
