//! Tells the checker which tiered objects the storage has, and which of them backups name.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use thalweg_backup::Backup;
use thalweg_backup::manifest::stream_json;
use thalweg_backup::tiered::TieredObject;
use thalweg_checker::{ObjectState, ShardPart, TierEvent};
use thalweg_types::{ShardId, StreamId};

use super::{FRESH_MS, User};
use crate::world::World;

/// What the object of a stream in a backup says about tiered records.
#[derive(Deserialize)]
struct SavedStream {
    shards: Vec<SavedShard>,
}

#[derive(Deserialize)]
struct SavedShard {
    shard: ShardId,
    tiered: Option<SavedPart>,
}

#[derive(Deserialize)]
struct SavedPart {
    first_index: u64,
    next_index: u64,
}

/// The records of a tiered object with this name.
fn part(name: &str) -> Option<ShardPart> {
    let ["tiered", _, "records", stream, shard, object] = name.split('/').collect::<Vec<_>>()[..] else { return None };
    let object: TieredObject = object.parse().ok()?;
    let shard = (StreamId(stream.parse().ok()?), ShardId(shard.parse().ok()?));
    Some(ShardPart { shard, indexes: object.first..object.next })
}

fn is_backup(name: &str) -> bool {
    name.starts_with("backups/")
}

pub(super) fn stored(world: &World, name: &str, content: &[u8], user: User, state: ObjectState) {
    if let Some(part) = part(name).filter(|_| user != User::Other) {
        world.cover(if user == User::Copy { "tiering: object written by a copy" } else { "tiering: object written" });
        world.tiered.record(world, TierEvent::Stored { name: name.to_owned(), part, state });
    } else if part(name).is_some() {
        world.cover("tiering: object written by the standby");
    } else if is_backup(name) {
        if let Err(error) = name_parts(world, name, content) {
            world.violated("harness", format!("{name} cannot be read: {error}"));
        }
    } else if name.contains("/rivals/") {
        world.cover(format!("tiering: {user:?} has met a rival"));
    }
}

/// Ignores the checksum after the JSON.
fn decode<T: DeserializeOwned>(content: &[u8]) -> serde_json::Result<T> {
    T::deserialize(&mut serde_json::Deserializer::from_slice(content))
}

fn name_parts(world: &World, name: &str, content: &[u8]) -> serde_json::Result<()> {
    let backup: Backup = decode(content)?;
    for stream in &backup.streams {
        let object = |sha256: &str| {
            let name = format!("streams/{}/{sha256}.json", stream.name);
            world.store.objects.lock().get(&name).map(|object| object.content.clone())
        };
        // A backup that arrives late may have lost its objects.
        let Some(content) = object(&stream.sha256) else { continue };
        let mut lacks_base = false;
        let json = stream_json(&content, |base| {
            let found = object(base);
            lacks_base = found.is_none();
            found
        });
        if lacks_base {
            continue;
        }
        for SavedShard { shard, tiered } in serde_json::from_value::<SavedStream>(json.unwrap_or_default())?.shards {
            let Some(SavedPart { first_index, next_index }) = tiered else { continue };
            let part = ShardPart { shard: (stream.stream_id, shard), indexes: first_index..next_index };
            let listed_from = world.time.now_ms() + FRESH_MS;
            world.cover("tiering: objects named by a backup");
            world.tiered.record(world, TierEvent::Named { backup: name.to_owned(), part, listed_from });
        }
    }
    Ok(())
}

pub(super) fn deleted(world: &World, name: String) {
    if part(&name).is_some() {
        world.cover("tiering: object deleted");
        world.tiered.record(world, TierEvent::Deleted { name });
    } else if is_backup(&name) {
        world.tiered.record(world, TierEvent::BackupDeleted { backup: name });
    }
}

pub(super) fn read(world: &World, name: &str) {
    if let Some(part) = part(name) {
        world.cover(if world.tiered.is_cut(&part) { "tiering: cold read" } else { "tiering: object read back" });
    }
}
