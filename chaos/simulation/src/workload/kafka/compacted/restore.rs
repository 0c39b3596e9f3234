//! An operator backs up the compacted topic during the faults, and restores one of the backups into another cluster.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use kafka_protocol::records::Record;
use rand::Rng;
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, Progress, Restore};
use thalweg_checker::{KeyedWrite, Scan};
use thalweg_client::StreamPatch;
use thalweg_types::Clock;
use tokio::time::{sleep, timeout};

use super::super::Actor;
use super::{COMPACTS_WITHIN, POLL, Table, clients, closed_shards, stream};
use crate::workload::{APP, client, client_of, now_ns};

/// The serial number of the record that marks the end of a restored partition. No write has it.
const END_MARKER: usize = 1_000_000;

/// A complete backup.
struct Saved {
    backup: Backup,
    began_ns: u64,
}

/// Adds the reads of the restored topic to the histories of `tables`.
pub(super) async fn back_up_and_restore(mut actor: Actor, tables: &[Arc<Table>]) {
    let world = actor.shared.world.clone();
    let store = Store::in_memory();
    let saved = back_up_repeatedly(&mut actor, &store).await;
    actor.host = Some(world.restored_topic.name.clone());
    let restored = timeout(COMPACTS_WITHIN, restore_and_read(&mut actor, &store, &saved, tables)).await;
    match restored.context("the topic was not restored, read and compacted in time").flatten() {
        Ok(()) => world.cover("compaction: backup restored"),
        Err(error) => world.violated("backup", format!("{error:#}")),
    }
}

/// Returns the complete backup that took longest, because a round is most likely to have overtaken that one.
async fn back_up_repeatedly(actor: &mut Actor, store: &Store) -> Saved {
    let world = actor.shared.world.clone();
    let client = client(&world, actor.number.into());
    let mut slowest = None;
    let mut longest_ns = 0;
    loop {
        if let Some(saved) = slowest.take_if(|_| !actor.is_loading()) {
            return saved;
        }
        sleep(Duration::from_millis(actor.random.random_range(3_000..10_000))).await;
        let began_ns = now_ns();
        let now = world.restored_topic.clock.now();
        let created = thalweg_backup::create(&client, store, &[stream()], now, &Progress::default()).await;
        let created = created.map(|created| created.backup);
        world.trace(format_args!("app: backup {created:?}"));
        let Some(backup) = created.ok().filter(|backup| !backup.is_partial()) else { continue };
        world.cover("operator: complete backup");
        if now_ns() - began_ns >= longest_ns {
            longest_ns = now_ns() - began_ns;
            slowest = Some(Saved { backup, began_ns });
        }
    }
}

/// Reads the topic directly after the restore, and again when the new shards have absorbed the restored ones.
async fn restore_and_read(
    actor: &mut Actor,
    store: &Store,
    saved: &Saved,
    tables: &[Arc<Table>],
) -> anyhow::Result<()> {
    let world = actor.shared.world.clone();
    let client = client_of(&world, APP, [world.restored_topic.name.clone()], actor.number.into());
    // The second cluster starts when the faults have ended.
    while client.streams().exists(&stream()).await.is_err() {
        sleep(POLL).await;
    }
    let restore = Restore {
        backup: &saved.backup,
        stream: saved.backup.stream(&stream()).context("the backup lacks the topic")?,
        name: stream(),
        retention_hours: None,
        skip_damaged: false,
        now: world.restored_topic.clock.now(),
    };
    thalweg_backup::restore(&client, store, restore, &Progress::default()).await?;
    // After the marker, compaction could remove the last tombstones, which show the checker where the backup ends.
    let mut patch = StreamPatch::default();
    patch.kafka.remove.insert("delete.retention.ms".to_owned());
    client.streams().update(&stream(), &patch).await?;
    let marker = clients::record_of(actor.number, END_MARKER, &KeyedWrite { key: u32::MAX, ..KeyedWrite::default() });
    let marker = [Record { offset: 0, sequence: 0, ..marker }];
    for table in tables {
        while clients::produce(actor, table, &marker).await.is_err() {
            actor.pause().await;
        }
        read(actor, table, saved).await;
    }
    if world.time.has_leapt() {
        return Ok(());
    }
    while world.restored_topic.view().and_then(|view| closed_shards(&view.image.borrow().catalog)) != Some(0) {
        sleep(POLL).await;
    }
    for table in tables {
        read(actor, table, saved).await;
    }
    Ok(())
}

/// Reads up to the marker. The end offset would not do, because a restore leaves offsets unused.
async fn read(actor: &mut Actor, table: &Table, saved: &Saved) {
    let mut scan = Scan { began: now_ns(), as_of: saved.began_ns, ..Scan::default() };
    while scan.records.pop_if(|last| last.serial == END_MARKER).is_none() {
        let offset = scan.records.last().map_or(0, |last| last.offset + 1);
        scan.records.extend(clients::fetch(actor, table, offset as i64).await);
    }
    table.record(Scan { ended: now_ns(), tombstone_retention: table.tombstone_retention_ns(), ..scan });
}
