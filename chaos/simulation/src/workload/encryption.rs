//! An operator encrypts the streams of the other clients, rotates the keys, and leaves single nodes without them.
//!
//! The other clients and their checks do not know of this, so they show that encryption changes no guarantee.

mod withheld;

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use thalweg_catalog::{Catalog, EncryptionMode, EncryptionState, StreamStatus};
use thalweg_client::{Client, Edit, StreamName, StreamPatch};
use thalweg_types::NodeId;
use tokio::time::{Instant, sleep, sleep_until};

use super::{client, kafka, stream};
use crate::key_files::{self, Loss, REREAD_MAX, ROTATED_NAMES};
use crate::world::{Phase, World};

const RETRY: Duration = Duration::from_millis(500);
/// The space that a rotation needs in the catalog. Reshards can fill the small catalog of the simulation.
const ROTATION_BYTES_MAX: u64 = 1_024;

/// The encryption of a seed. Times count from the start of the load.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptionPlan {
    /// When the operator encrypts the streams under load; `None` if they are encrypted from their creation.
    pub starts_at_ms: Option<u64>,
    /// When the operator adds new keys to the files.
    pub rotations_at_ms: [u64; 4],
}

impl EncryptionPlan {
    pub(crate) fn draw(load_ms: u64, random: &mut StdRng) -> EncryptionPlan {
        let period_ms = load_ms / 4;
        EncryptionPlan {
            starts_at_ms: random.random_bool(0.6).then(|| random.random_range(2_000..load_ms / 3)),
            rotations_at_ms: [0, 1, 2, 3].map(|period| period * period_ms + random.random_range(2_000..period_ms)),
        }
    }
}

/// Enables encryption, before any stream exists.
pub(super) async fn prepare(world: &World, client: &Client, plan: EncryptionPlan) {
    set_mode(world, client, if plan.starts_at_ms.is_some() { EncryptionMode::Marked } else { EncryptionMode::All })
        .await;
    withheld::prepare(world, client).await;
}

/// Operates the keys until the load ends.
pub async fn operate(world: Arc<World>, plan: EncryptionPlan) {
    let operating = async {
        let mut phase = world.phase.subscribe();
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase > Phase::Load) => {}
            _ = async { tokio::join!(start(&world, plan), rotate(&world, plan), lose_keys(&world)) } => {}
        }
    };
    tokio::join!(Box::pin(operating), Box::pin(withheld::run(&world)));
}

pub(super) async fn set_mode(world: &World, client: &Client, mode: EncryptionMode) {
    while let Err(error) = client.set_encryption_mode(mode).await {
        world.trace(format_args!("encryption: the mode is not {mode:?} yet: {error}"));
        sleep(RETRY).await;
    }
}

/// The streams that are written to all the time.
fn busy_streams(world: &World) -> impl Iterator<Item = StreamName> {
    kafka::streams(world.plan.features).chain([stream()])
}

/// Gives each busy stream a key, and then encrypts all other streams.
async fn start(world: &World, plan: EncryptionPlan) {
    let Some(at_ms) = plan.starts_at_ms else { return };
    let client = client(world, 800);
    sleep(Duration::from_millis(at_ms)).await;
    for (name, key) in busy_streams(world).zip(ROTATED_NAMES.into_iter().rev().cycle()) {
        let patch = StreamPatch { encryption_key: Edit::Set(key.to_owned()), ..StreamPatch::default() };
        while let Err(error) = client.streams().update(&name, &patch).await {
            world.trace(format_args!("encryption: {name} has no key yet: {error}"));
            sleep(RETRY).await;
        }
    }
    set_mode(world, &client, EncryptionMode::All).await;
}

async fn rotate(world: &World, plan: EncryptionPlan) {
    let began = Instant::now();
    for at_ms in plan.rotations_at_ms {
        sleep_until(began + Duration::from_millis(at_ms)).await;
        world.trace(format_args!("encryption: the files get new keys"));
        world.key_files.lock().rotations += 1;
    }
}

/// Removes lines from the file of one node after the other, usually from that of a leader.
async fn lose_keys(world: &World) {
    let mut random = StdRng::seed_from_u64(world.plan.seed ^ 801);
    loop {
        sleep(Duration::from_millis(random.random_range(4_000..20_000))).await;
        let leader = leaders(world).into_iter().choose(&mut random).filter(|_| random.random_bool(0.8));
        let node = leader.unwrap_or(NodeId(random.random_range(1..=world.plan.nodes)));
        let loss = [Loss::All, Loss::All, Loss::Newest, Loss::Earlier][random.random_range(0..4)];
        world.trace(format_args!("encryption: node {node} loses keys: {loss:?}"));
        world.key_files.lock().loss = Some((node, loss));
        sleep(REREAD_MAX).await;
        let role = if leaders(world).contains(&node) { "leader" } else { "other node" };
        world.cover(format!("encryption: {role} lacks keys: {loss:?}"));
        sleep(Duration::from_millis(random.random_range(0..8_000))).await;
        world.trace(format_args!("encryption: node {node} has all keys again"));
        world.key_files.lock().loss = None;
    }
}

/// The leaders of the open shards of the busy streams that have a key.
fn leaders(world: &World) -> Vec<NodeId> {
    let Some(image) = world.newest_image() else { return Vec::new() };
    let streams = busy_streams(world).filter_map(|name| image.catalog.stream(&name));
    let shards = streams.filter(|stream| stream.encryption.key.is_some()).flat_map(|stream| stream.open_shards());
    shards.filter_map(|shard| image.leader(shard.group)).collect()
}

/// Describes a start of encryption or a rotation that a stream has yet to complete.
pub(crate) fn unsettled(world: &World, catalog: &Catalog) -> Option<String> {
    let is_full = || catalog.bytes() + ROTATION_BYTES_MAX > world.plan.tuning.catalog_bytes_max();
    catalog.streams().filter(|stream| stream.status != StreamStatus::Deleting).find_map(|stream| {
        let key = stream.encryption.key.as_ref()?;
        let name = key.name.as_str();
        let rotations = if ROTATED_NAMES.contains(&name) { world.key_files.lock().rotations } else { 0 };
        let newest = key_files::key(name, rotations).version();
        let is_settled = stream.encryption_state() == EncryptionState::Encrypted && (*key == newest || is_full());
        (!is_settled).then(|| format!("{} is not encrypted with {newest} yet: {:?}", stream.name, stream.encryption))
    })
}
