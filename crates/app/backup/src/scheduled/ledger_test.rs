//! A schedule deletes its own backups and their small objects, and damages none that stays.

use thalweg_client::StreamDefinition;
use thalweg_client::backup::StoredBatch;
use thalweg_types::{BatchBuilder, Record, ShardId, StreamId};

use super::*;
use crate::manifest::{ShardContent, StreamContent};
use crate::records::ObjectWriter;
use crate::{Progress, ReplicaWarning, verify};

const KEEP: Duration = Duration::from_secs(1);

/// The backup at this second. It has the records of the last three seconds, each in an object of its own.
async fn back_up(store: &Store, cluster: &str, second: u64, schedule_secs: Option<u32>) {
    back_up_with(store, cluster, second, schedule_secs, None).await;
}

async fn back_up_with(
    store: &Store,
    cluster: &str,
    second: u64,
    schedule_secs: Option<u32>,
    replica_warning: Option<ReplicaWarning>,
) {
    let (id, shard, scheduled) = (StreamId(1), ShardId(0), schedule_secs.is_some());
    let mut objects = Vec::new();
    for index in second - 3..second {
        let mut batch = BatchBuilder::with_capacity(0);
        batch.push(&Record::new("key", "data")).unwrap();
        let mut writer = ObjectWriter::new(index);
        writer
            .push(StoredBatch { index, arrived: UnixMillis(index), batch: batch.finish().unwrap().bytes().clone() })
            .unwrap();
        let (object, content) = writer.finish();
        let name = RecordObject { kind: if scheduled { ObjectKind::Recent } else { ObjectKind::Shared }, ..object }
            .to_string();
        store.put(&layout::shard_folder(cluster, id, shard).join(name.as_str()), content).await.unwrap();
        objects.push(name);
    }
    let shard = ShardContent {
        first_index: second - 3,
        next_index: second,
        objects,
        replica_warning,
        ..ShardContent::empty(shard)
    };
    let definition = r#"{"id":1,"name":"orders","retention_hours":24,"replication":1,"durability":"fsync",
        "record_bytes_max":1000,"created_at":0,"trimmed_until":0,"shards":[]}"#;
    let definition: StreamDefinition = serde_json::from_str(definition).unwrap();
    let content = StreamContent { scheduled, ..StreamContent::new(cluster.to_owned(), id, definition, vec![shard]) };
    let stream = manifest::write_stream(store, &content, Vec::new()).await.unwrap();
    let made = manifest::Made { all_streams: true, schedule_secs, ..manifest::Made::default() };
    manifest::write_backup(store, UnixMillis(second * 1000), cluster.to_owned(), made, vec![stream], Vec::new())
        .await
        .unwrap();
}

async fn tidy(ledger: &mut Ledger, store: &Store, second: u64) -> Result<(), BackupError> {
    ledger.tidy(store, KEEP, UnixMillis(second * 1000), Instant::now() + Duration::from_secs(60)).await
}

/// The seconds of the backups, after a check that each is whole.
async fn whole_backups(store: &Store) -> Vec<u64> {
    let backups = manifest::list(store).await.unwrap().backups;
    for backup in &backups {
        assert_eq!(verify(store, backup, &Progress::default()).await.unwrap().damage, [], "{}", backup.id);
    }
    backups.iter().map(|backup| backup.created_ms / 1000).collect()
}

async fn count(store: &Store, folder: Path) -> usize {
    store.found(&folder).count().await
}

#[tokio::test]
async fn only_the_objects_of_kept_backups_stay_and_other_backups_are_left_alone() {
    let store = Store::in_memory();
    back_up(&store, "a", 8, None).await;
    back_up(&store, "b", 9, Some(1)).await;
    let mut ledger = Ledger::new("a".to_owned());
    for second in 10..40 {
        back_up(&store, "a", second, Some(1)).await;
        if second % 7 == 0 {
            ledger = Ledger::new("a".to_owned());
        }
        tidy(&mut ledger, &store, second).await.unwrap();
    }
    assert_eq!(whole_backups(&store).await, [8, 9, 37, 38, 39]);
    assert_eq!(count(&store, layout::records_folder()).await, 3 + 3 + 5);
    assert_eq!(count(&store, layout::streams_folder()).await, 5);
    assert_eq!(ledger.uses.len(), 5 + 3, "it forgets what it has deleted");
}

#[tokio::test]
async fn a_deletion_that_fails_at_any_step_damages_no_backup() {
    for changes in 0..12 {
        let (store, mut ledger) = (Store::in_memory(), Ledger::new("a".to_owned()));
        for second in 10..17 {
            back_up(&store, "a", second, Some(1)).await;
        }
        tidy(&mut ledger, &store.dying_after(changes), 16).await.unwrap_err();
        whole_backups(&store).await;
        tidy(&mut ledger, &store, 16).await.unwrap();
        assert_eq!(whole_backups(&store).await, [14, 15, 16], "after {changes} changes");
    }
}

#[tokio::test]
async fn no_object_is_freed_while_a_backup_cannot_be_read() {
    let store = Store::in_memory();
    for second in 10..15 {
        back_up(&store, "a", second, Some(1)).await;
    }
    store.put(&layout::backup_object("19700101T000012Z-00000000"), vec!["cut".into()]).await.unwrap();
    let error = tidy(&mut Ledger::new("a".to_owned()), &store, 14).await.unwrap_err();
    assert!(error.to_string().contains("19700101T000012Z-00000000"), "{error}");
    assert_eq!(whole_backups(&store).await, [12, 13, 14]);
    assert_eq!(count(&store, layout::records_folder()).await, 7);
}

#[tokio::test]
async fn backups_with_replica_warnings_do_not_displace_the_last_one_without() {
    let store = Store::in_memory();
    for second in 10..20 {
        back_up_with(&store, "a", second, Some(1), (second > 10).then_some(ReplicaWarning::Disagreement)).await;
    }
    tidy(&mut Ledger::new("a".to_owned()), &store, 19).await.unwrap();
    assert_eq!(whole_backups(&store).await, [10, 17, 18, 19]);
}

/// The seconds of the backups, whole or not.
async fn seconds(store: &Store) -> Vec<u64> {
    manifest::list(store).await.unwrap().backups.iter().map(|backup| backup.created_ms / 1000).collect()
}

#[tokio::test]
async fn backups_with_unreadable_streams_do_not_displace_the_last_good_one() {
    let store = Store::in_memory();
    for second in 10..15 {
        back_up(&store, "a", second, Some(1)).await;
    }
    for backup in &manifest::list(&store).await.unwrap().backups[1..] {
        store.put(&backup.streams[0].object(), Vec::new()).await.unwrap();
    }
    tidy(&mut Ledger::new("a".to_owned()), &store, 14).await.unwrap_err();
    assert_eq!(seconds(&store).await, [10, 12, 13, 14]);
}

#[tokio::test]
async fn backups_that_were_damaged_after_they_were_counted_do_not_displace_the_last_good_one() {
    let (store, mut ledger) = (Store::in_memory(), Ledger::new("a".to_owned()));
    for second in 10..14 {
        back_up(&store, "a", second, Some(1)).await;
    }
    ledger.tidy(&store, Duration::from_secs(60), UnixMillis(13_000), Instant::now()).await.unwrap();
    for backup in &manifest::list(&store).await.unwrap().backups[1..] {
        let content = manifest::read_stream(&store, &backup.streams[0]).await.unwrap();
        store.delete(&content.record_objects().last().unwrap()).await.unwrap();
    }
    back_up_with(&store, "a", 20, Some(1), Some(ReplicaWarning::Disagreement)).await;
    tidy(&mut ledger, &store, 20).await.unwrap();
    assert_eq!(seconds(&store).await, [10, 11, 12, 13, 20]);
}
