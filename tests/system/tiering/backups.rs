//! A backup at the location of the tiered objects names them, and keeps them from being deleted.

use std::time::Duration;

use thalweg_backup::location::Store;
use thalweg_backup::{Created, Free, Location, Progress, Restore, S3Access};
use thalweg_client::standby::{BackupLocation, StandbyState};
use thalweg_client::{Client, Edit, Record};
use thalweg_test_cluster::eventually;
use thalweg_types::{Clock, SystemClock};

use super::deletion::{DELETE_AFTER, SWEEPS, objects_become};
use super::lost::abandon;
use super::storage::{Bucket, Gate};
use super::{DAY, PATIENCE, keep_local, one_node, orders, size_is, start, texts, tier};
use crate::backup::{records, restore};

pub(super) async fn back_up(client: &Client, store: &Store) -> Created {
    thalweg_backup::create(client, store, &[], SystemClock.now(), &Progress::default()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_names_tiered_objects_which_stay_until_it_is_deleted() {
    let bucket = Bucket::in_memory().await;
    let (store, (_cluster, client)) = (bucket.store(), one_node(&bucket, DELETE_AFTER).await);
    keep_local(&client, Edit::Clear).await;
    client.append(&orders(), vec![Record::new("key", "a")]).await.unwrap();
    let earlier = back_up(&client, &store).await.backup;
    keep_local(&client, Edit::Set(1)).await;
    tier(&client, &["b"]).await;
    tier(&client, &["c", "d"]).await;
    let Created { backup, new_bytes, .. } = back_up(&client, &store).await;
    assert_eq!((backup.streams[0].records, new_bytes), (4, 0));

    keep_local(&client, Edit::Clear).await;
    size_is(&client, "nothing is due", |size| size.tiering_behind_seconds == 0).await;
    client.append(&orders(), vec![Record::new("key", "e")]).await.unwrap();
    let newest = back_up(&client, &store).await.backup;
    let folder = tempfile::tempdir().unwrap();
    let elsewhere = Location::Folder(folder.path().to_owned()).create(&S3Access::default()).unwrap();
    let copied = back_up(&client, &elsewhere).await.backup;
    let (all, names) = (records(&client, &orders()).await, bucket.tiered().await);

    client.streams().delete(&orders()).await.unwrap();
    let ids = [earlier.id, backup.id];
    thalweg_backup::delete(&store, &ids, Free::Now, SystemClock.now()).await.unwrap();
    tokio::time::sleep(SWEEPS).await;
    assert_eq!(bucket.tiered().await, names);
    for (store, backup) in [(&store, &newest), (&elsewhere, &copied)] {
        let verified = thalweg_backup::verify(store, backup, &Progress::default()).await.unwrap();
        assert_eq!((verified.records, verified.damage), (5, Vec::new()));
        let (_other, client) = start(1).await;
        assert_eq!(restore(&client, store, backup, &orders()).await.records, 5);
        let restored = records(&client, &orders()).await;
        assert!(all.iter().all(|(shard, records)| restored[shard] == *records));
        assert_eq!(texts(&client).await, ["a", "b", "c", "d", "e"]);
    }

    bucket.take(&names[0]).await;
    let damage = thalweg_backup::verify(&store, &newest, &Progress::default()).await.unwrap().damage;
    assert!(
        matches!(&damage[..], [only] if only.object.starts_with("tiered/") && only.what == "it is missing"),
        "{damage:?}"
    );
    let (_other, other) = start(1).await;
    let (stream, now) = (&newest.streams[0], SystemClock.now());
    let strict = Restore { backup: &newest, stream, name: orders(), retention_hours: None, skip_damaged: false, now };
    let refused = thalweg_backup::restore(&other, &store, strict.clone(), &Progress::default()).await.unwrap_err();
    assert!(refused.to_string().contains(&damage[0].object), "{refused}");
    let lenient = Restore { skip_damaged: true, ..strict };
    let lost = thalweg_backup::restore(&other, &store, lenient, &Progress::default()).await.unwrap().damaged_records();
    assert!(lost > 0);
    assert_eq!(texts(&other).await, ["a", "b", "c", "d", "e"][lost as usize..]);

    thalweg_backup::delete(&store, &[newest.id], Free::Now, SystemClock.now()).await.unwrap();
    objects_become(&bucket, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_loads_tiered_records_and_tiers_them_to_objects_of_its_own_before_it_opens() {
    let (bucket, own) = tokio::join!(Bucket::in_memory(), Bucket::in_memory());
    let ((_a, a), (_b, b)) = tokio::join!(one_node(&bucket, DAY), start(1));
    tier(&a, &["a", "b"]).await;
    let location = |connection: &str| BackupLocation { url: bucket.url(), connection: connection.to_owned() };
    a.standby().set_schedule(location(""), Some(Duration::from_secs(1)), None).await.unwrap();
    own.give_to(&b, DAY).await;
    bucket.connect_as(&b, "source").await;
    b.standby().follow(location("source"), None).await.unwrap();
    for text in ["c", "d", "e"] {
        tier(&a, &[text]).await;
    }
    let standby = async || b.standby().describe().await.ok().flatten();
    let now = SystemClock.now();
    let has_all = async || standby().await.filter(|standby| standby.complete && standby.loaded_backup_ms > now.0);
    eventually("the standby has caught up", PATIENCE, has_all).await.unwrap();
    eventually("the standby tiers", PATIENCE, async || own.tiered().await.pop()).await.unwrap();

    b.standby().begin_open(false).await.unwrap();
    let is_open = async || standby().await.filter(|standby| standby.state() == StandbyState::Open);
    eventually("the standby is open", PATIENCE, is_open).await.unwrap();
    let original = records(&a, &orders()).await;
    bucket.set(Gate::Closed);
    tier(&b, &["f"]).await;
    let opened = records(&b, &orders()).await;
    assert!(original.iter().all(|(shard, records)| opened[shard] == *records));
    assert_eq!(texts(&b).await, ["a", "b", "c", "d", "e", "f"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_says_that_a_restored_stream_asks_for_storage_which_it_lacks() {
    let bucket = Bucket::in_memory().await;
    let ((_a, a), (_b, b)) = tokio::join!(one_node(&bucket, DAY), start(1));
    tier(&a, &["a"]).await;
    restore(&b, &bucket.store(), &back_up(&a, &bucket.store()).await.backup, &orders()).await;
    let is_told = async |wanted: bool| {
        let problems = b.cluster().describe().await.ok()?.problems();
        (problems.iter().any(|problem| problem.contains("thalweg tiering create")) == wanted).then_some(())
    };
    eventually("the missing storage is a problem", PATIENCE, async || is_told(true).await).await.unwrap();
    bucket.give_to(&b, DAY).await;
    tier(&b, &[]).await;
    eventually("the problem has ended", PATIENCE, async || is_told(false).await).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_continues_behind_an_object_that_is_abandoned_while_it_waits_there() {
    let bucket = Bucket::in_memory().await;
    let ((_a, a), (_b, b)) = tokio::join!(one_node(&bucket, DAY), start(1));
    for text in ["a", "b", "c"] {
        tier(&a, &[text]).await;
    }
    let location = || BackupLocation { url: bucket.url(), connection: String::new() };
    a.standby().set_schedule(location(), Some(Duration::from_secs(1)), None).await.unwrap();
    eventually("a backup names the objects", PATIENCE, async || bucket.names("/backups/").await.pop()).await.unwrap();
    let name = bucket.tiered().await.remove(1);
    bucket.take(&name).await;
    bucket.connect(&b).await;
    b.standby().follow(location(), None).await.unwrap();
    let standby = async || b.standby().describe().await.ok().flatten();
    let waits = async || standby().await.filter(|standby| format!("{standby:?}").contains("missing"));
    eventually("the standby reports the object", PATIENCE, waits).await.unwrap();

    abandon(&a, &name).await;
    tier(&a, &["d"]).await;
    let now = SystemClock.now();
    let has_all = async || standby().await.filter(|standby| standby.complete && standby.loaded_backup_ms > now.0);
    eventually("the standby has caught up", PATIENCE, has_all).await.unwrap();
    b.standby().begin_open(false).await.unwrap();
    let is_open = async || standby().await.filter(|standby| standby.state() == StandbyState::Open);
    eventually("the standby is open", PATIENCE, is_open).await.unwrap();
    assert_eq!(texts(&b).await, ["a", "c", "d"]);
}
