//! Deletions free what no backup uses, and damage none, whenever they are interrupted or run beside a backup.

use bytes::Bytes;
use thalweg_client::StreamDefinition;
use thalweg_client::backup::StoredBatch;
use thalweg_types::{BatchBuilder, Record, ShardId, StreamId};

use super::*;
use crate::manifest::{Made, ShardContent, StreamContent, StreamInBackup};
use crate::records::ObjectWriter;
use crate::{Backup, Progress, prunable, superseded, verify};

const CLUSTER: &str = "c1";

/// A shard whose log has one record at each index. Each object has one of them.
struct Cluster {
    store: Store,
    hour: u64,
}

impl Cluster {
    fn new() -> Cluster {
        Cluster { store: Store::in_memory(), hour: 0 }
    }

    fn now(&mut self) -> UnixMillis {
        self.hour += 1;
        UnixMillis(1_800_000_000_000 + self.hour * 3_600_000)
    }

    /// The first half of a backup: chooses the objects that are there, and writes the others.
    async fn copy(&self, stream: &str, indexes: std::ops::Range<u64>) -> (StreamInBackup, StreamContent) {
        let (id, shard) = (StreamId(stream.len() as u64), ShardId(0));
        let folder = layout::shard_folder(CLUSTER, id, shard);
        let written = self.store.list(&folder).await.unwrap();
        let mut objects = Vec::new();
        for index in indexes.clone() {
            let mut batch = BatchBuilder::with_capacity(0);
            batch.push(&Record::new("key", format!("{index}"))).unwrap();
            let batch = batch.finish().unwrap().bytes().clone();
            let mut writer = ObjectWriter::new(index);
            writer.push(StoredBatch { index, arrived: UnixMillis(index), batch }).unwrap();
            let (object, content) = writer.finish();
            let name = folder.clone().join(object.to_string());
            if !written.iter().any(|found| found.name == name) {
                self.store.put(&name, content).await.unwrap();
            }
            objects.push(object.to_string());
        }
        let shard = ShardContent {
            shard,
            first_index: indexes.start,
            next_index: indexes.end,
            objects,
            ..ShardContent::empty(shard)
        };
        let definition = format!(
            r#"{{"id":{},"name":"{stream}","retention_hours":24,"replication":1,"durability":"fsync",
            "record_bytes_max":1000,"created_at":0,"trimmed_until":0,"shards":[]}}"#,
            id.0
        );
        let definition: StreamDefinition = serde_json::from_str(&definition).unwrap();
        let content = StreamContent::new(CLUSTER.to_owned(), id, definition, vec![shard]);
        (manifest::write_stream(&self.store, &content, Vec::new()).await.unwrap(), content)
    }

    /// The second half, as `create` does it.
    async fn finish(&mut self, (stream, content): (StreamInBackup, StreamContent)) -> Backup {
        let mut used = Used::default();
        used.add(&stream, &content);
        set_aside::bring_back(&self.store, &used).await.unwrap();
        let backup = self.write(stream).await;
        set_aside::bring_back(&self.store, &used).await.unwrap();
        backup
    }

    async fn write(&mut self, stream: StreamInBackup) -> Backup {
        let (now, made) = (self.now(), Made { all_streams: true, ..Made::default() });
        manifest::write_backup(&self.store, now, CLUSTER.to_owned(), made, vec![stream], Vec::new()).await.unwrap()
    }

    async fn back_up(&mut self, indexes: std::ops::Range<u64>) -> Backup {
        let copied = self.copy("orders", indexes).await;
        self.finish(copied).await
    }

    /// A deletion so late after the last one that all delays have passed.
    async fn sweep(&mut self) -> Deleted {
        let now = self.now();
        sweep(&self.store, Duration::ZERO, Free::Later, now).await.unwrap()
    }

    async fn damage(&self) -> Vec<verify::Damage> {
        let mut damage = Vec::new();
        for backup in manifest::list(&self.store).await.unwrap().backups {
            damage.extend(verify::verify(&self.store, &backup, &Progress::default()).await.unwrap().damage);
        }
        damage
    }

    async fn names(&self) -> Vec<String> {
        let found: Vec<Found> = self.store.found(&Path::default()).try_collect().await.unwrap();
        let mut names: Vec<String> = found.into_iter().map(|found| found.name.to_string()).collect();
        names.sort();
        names
    }
}

#[tokio::test]
async fn a_deleted_backup_frees_what_no_other_one_uses() {
    let mut cluster = Cluster::new();
    let old = cluster.back_up(2..6).await;
    let before = cluster.names().await;
    let new = cluster.back_up(4..9).await;
    let now = cluster.now();
    let deleted = delete(&cluster.store, &[format!(" {}\n", old.id)], Free::Later, now).await.unwrap();
    assert_eq!((deleted.backups, deleted.freed_bytes), (vec![old.id.clone()], 0), "it may be in use elsewhere");
    assert!(deleted.waiting_bytes > 0);
    cluster.sweep().await;
    let last = cluster.sweep().await;
    assert!(last.freed_bytes > 0 && last.waiting_bytes == 0, "{last:?}");
    let after = cluster.names().await;
    let gone = before.iter().filter(|name| !after.contains(name)).count();
    assert_eq!((gone, after.len()), (4, 7), "two record objects, a stream and a backup: {after:?}");
    assert_eq!(cluster.damage().await, []);
    assert_eq!(cluster.sweep().await, Deleted::default(), "nothing is left to do");
    assert_eq!(cluster.names().await, after, "and nothing is left behind");

    let now = cluster.now();
    let unknown = delete(&cluster.store, &[new.id, old.id], Free::Later, now).await.unwrap_err();
    assert!(unknown.to_string().contains("there is no backup"), "{unknown}");
    assert_eq!(cluster.names().await, after, "a slip deletes nothing");
}

#[tokio::test]
async fn space_can_be_freed_at_once() {
    let mut cluster = Cluster::new();
    let (old, _) = (cluster.back_up(2..6).await, cluster.back_up(4..9).await);
    let now = cluster.now();
    let deleted = delete(&cluster.store, &[old.id], Free::Now, now).await.unwrap();
    assert!(deleted.freed_bytes > 0 && deleted.waiting_bytes == 0, "{deleted:?}");
    assert_eq!((cluster.names().await.len(), cluster.damage().await), (7, Vec::new()));
}

#[tokio::test]
async fn an_interrupted_deletion_leaves_the_other_backups_whole_and_the_next_one_finishes_it() {
    for changes in 0.. {
        let mut cluster = Cluster::new();
        let old = cluster.back_up(2..6).await;
        cluster.back_up(4..9).await;
        let (dying, now) = (cluster.store.dying_after(changes), cluster.now());
        let interrupted = async {
            dying.delete(&layout::backup_object(&old.id)).await?;
            sweep(&dying, Duration::ZERO, Free::Later, now).await?;
            sweep(&dying, Duration::ZERO, Free::Later, UnixMillis(now.0 + 1)).await
        };
        let is_done = interrupted.await.is_ok();
        assert_eq!(cluster.damage().await, [], "after {changes} changes");
        let now = cluster.now();
        let left = manifest::list(&cluster.store).await.unwrap().backups;
        let old: Vec<String> = superseded(&left, 1, None).into_iter().map(|backup| backup.id.clone()).collect();
        delete(&cluster.store, &old, Free::Later, now).await.unwrap();
        let _ = (cluster.sweep().await, cluster.sweep().await);
        assert_eq!((cluster.names().await.len(), cluster.damage().await), (7, Vec::new()), "after {changes} changes");
        if is_done {
            assert!(changes > 10, "every step was interrupted once");
            break;
        }
    }
}

/// The running backup has found objects that only the deleted one uses. The deletion takes place at every moment of it.
#[tokio::test]
async fn a_deletion_beside_a_running_backup_does_not_damage_it() {
    for moment in 0..4 {
        let mut cluster = Cluster::new();
        let old = cluster.back_up(2..6).await;
        let (stream, content) = cluster.copy("orders", 2..7).await;
        cluster.store.delete(&layout::backup_object(&old.id)).await.unwrap();
        let mut used = Used::default();
        used.add(&stream, &content);
        for step in 0..4 {
            if step == moment {
                assert!(cluster.sweep().await.waiting_bytes > 0 || moment > 1);
            }
            match step {
                0 | 2 => set_aside::bring_back(&cluster.store, &used).await.unwrap(),
                1 => drop(cluster.write(stream.clone()).await),
                _ => {}
            }
            if step > 0 {
                assert_eq!(cluster.damage().await, [], "deletion before step {moment}, after step {step}");
            }
        }
        let _ = (cluster.sweep().await, cluster.sweep().await);
        assert_eq!((cluster.damage().await, cluster.names().await.len()), (Vec::new(), 7));
    }
}

/// The process that made the backup died before it could look for its objects, and the deletion had read the list of
/// backups before.
#[tokio::test]
async fn a_backup_whose_objects_are_set_aside_can_be_read_and_is_repaired_by_the_next_deletion() {
    let mut cluster = Cluster::new();
    let copied = cluster.copy("orders", 2..7).await;
    cluster.sweep().await;
    assert!(cluster.names().await.iter().all(|name| name.starts_with("removed/")));
    cluster.write(copied.0).await;
    assert_eq!(cluster.damage().await, []);
    cluster.sweep().await;
    assert!(cluster.names().await.iter().all(|name| !name.starts_with("removed/")));
    assert_eq!(cluster.damage().await, []);
}

#[tokio::test]
async fn nothing_is_removed_while_a_backup_cannot_be_read() {
    let mut cluster = Cluster::new();
    let (old, new) = (cluster.back_up(2..6).await, cluster.back_up(4..9).await);
    let index = layout::backup_object(&new.id);
    let content = cluster.store.get(&index).await.unwrap().unwrap();
    cluster.store.put(&index, vec![content.slice(..40)]).await.unwrap();
    let notes = Path::from("backups/notes.json");
    cluster.store.put(&notes, vec![Bytes::from_static(b"mine")]).await.unwrap();
    let now = cluster.now();
    let deleted = delete(&cluster.store, &[old.id], Free::Now, now).await.unwrap();
    assert!(deleted.unreadable.unwrap().contains(&new.id));
    cluster.store.put(&index, vec![content]).await.unwrap();
    assert_eq!(cluster.damage().await, []);

    // One stream of it is damaged: its records may be in use, others are not.
    let stream = layout::stream_object(&new.streams[0].name, &new.streams[0].sha256);
    cluster.store.put(&stream, Vec::new()).await.unwrap();
    let (other, _) = cluster.copy("other-stream", 2..4).await;
    let before = cluster.names().await;
    let _ = (cluster.sweep().await, cluster.sweep().await);
    let after = cluster.names().await;
    let gone: Vec<&String> = before.iter().filter(|name| !after.contains(name)).collect();
    assert!(gone.iter().all(|name| !name.contains("/6/")), "{gone:?}");
    assert!(gone.iter().any(|name| name.contains(&other.sha256)), "{gone:?}");

    // What is no backup is not deleted as one; what cannot be read is.
    cluster.store.put(&index, Vec::new()).await.unwrap();
    let now = cluster.now();
    assert!(delete(&cluster.store, &["notes".to_owned()], Free::Later, now).await.is_err());
    delete(&cluster.store, &[new.id], Free::Later, now).await.unwrap();
    assert!(!cluster.store.has(&index).await.unwrap() && cluster.store.has(&notes).await.unwrap());
}

#[tokio::test]
async fn damaged_backups_do_not_replace_the_last_good_one() {
    for damage in ["backup", "stream", "missing", "truncated", "marked"] {
        let mut cluster = Cluster::new();
        let oldest = cluster.back_up(2..4).await;
        let good = cluster.back_up(2..5).await;
        let newer = [cluster.back_up(2..6).await, cluster.back_up(2..7).await];
        let store = &cluster.store;
        assert_eq!(prunable(store, 2, None).await.unwrap().ids, [oldest.id.clone(), good.id]);
        for backup in &newer {
            let content = manifest::read_stream(store, &backup.streams[0]).await.unwrap();
            let records = content.record_objects().last().unwrap();
            match damage {
                "backup" => store.put(&layout::backup_object(&backup.id), Vec::new()).await.unwrap(),
                "stream" => store.put(&backup.streams[0].object(), Vec::new()).await.unwrap(),
                "missing" => store.delete(&records).await.unwrap(),
                "truncated" => store.put(&records, Vec::new()).await.unwrap(),
                _ => written::set_mark(store, &records, "a bit has flipped").await.unwrap(),
            }
        }
        let pruned = prunable(store, 1, None).await.unwrap();
        assert_eq!(pruned.ids, [oldest.id], "{damage}");
        assert_eq!(pruned.damaged.len(), if damage == "backup" { 0 } else { 2 }, "{damage}");
    }
}

#[test]
fn only_backups_of_the_same_streams_take_the_place_of_older_ones() {
    let stream = |name: &&str| StreamInBackup {
        name: name.parse().unwrap(),
        stream_id: StreamId(1),
        sha256: String::new(),
        shards: 1,
        records: 0,
        bytes: 0,
        missing_shards: Vec::new(),
        stale: None,
        abandoned_records: 0,
        encryption_keys: Vec::new(),
        replica_warnings: [].into(),
    };
    let backup = |id: &str, all_streams: bool, names: &[&str]| Backup {
        format: 1,
        id: id.to_owned(),
        created_ms: 0,
        cluster: CLUSTER.to_owned(),
        without_majority: false,
        all_streams,
        streams: names.iter().map(stream).collect(),
        ..Backup::default()
    };
    let mut backups = vec![
        backup("earlier version", false, &["a", "b"]),
        backup("all 1", true, &["a", "b", "deleted"]),
        backup("a 1", false, &["a"]),
        backup("all 2", true, &["a", "b"]),
        backup("a 2", false, &["a"]),
        backup("a 3", false, &["a"]),
        backup("all 3", true, &["a", "b", "new"]),
    ];
    let ids = |backups: &[Backup], keep, of: Option<usize>| -> Vec<String> {
        superseded(backups, keep, of.map(|at| &backups[at])).iter().map(|backup| backup.id.clone()).collect()
    };
    assert_eq!(ids(&backups, 1, None), ["earlier version", "all 1", "a 1", "all 2", "a 2"]);
    assert_eq!(ids(&backups, 2, None), ["all 1", "a 1"]);
    assert_eq!(ids(&backups, 1, Some(6)), ["all 1", "all 2"]);
    assert_eq!(ids(&backups, 1, Some(5)), ["a 1", "a 2"]);
    let mut warned = backups.clone();
    for at in [4, 5] {
        warned[at].streams[0].replica_warnings.insert(crate::ReplicaWarning::Disagreement, Vec::new());
    }
    assert_eq!(ids(&warned, 1, Some(5)), ["a 2"], "a backup with a warning replaces only others with one");
    backups[6].without_majority = true;
    assert_eq!(ids(&backups, 1, None), ["earlier version", "all 1", "a 1", "a 2"], "it may lack records");
    backups[6].without_majority = false;
    backups[6].cluster = "c2".to_owned();
    assert_eq!(ids(&backups, 1, None), ["earlier version", "all 1", "a 1", "a 2"], "it is of another cluster");
}
