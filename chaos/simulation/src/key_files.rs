//! The key files of all machines, and the task with which a node rereads its file.
//!
//! Holds: when the faults have ended, every machine has every key that the streams under load have used.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_encryption::{FailureKind, Key, Keyring};
use thalweg_types::{KeyName, NodeId};
use tokio::time::sleep;

use crate::machine::Machine;
use crate::world::World;

/// The names that are rotated.
pub(crate) const ROTATED_NAMES: [&str; 2] = [KeyName::DEFAULT, "team"];
/// The name that all machines lack for most of a run.
pub(crate) const WITHHELD_NAME: &str = "withheld";
/// The longest time until a node notices a change of its file.
pub(crate) const REREAD_MAX: Duration = Duration::from_secs(1);

/// The lines that are missing in the file of one machine.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    /// The node can neither read nor write.
    All,
    /// The node has the file from before the last rotation.
    Newest,
    /// The node can write, but it cannot read the records from before the last rotation.
    Earlier,
}

/// What the operator has put into the files.
#[derive(Default)]
pub struct KeyFiles {
    /// How many lines were added for each of [`ROTATED_NAMES`].
    pub(crate) rotations: u8,
    pub(crate) loss: Option<(NodeId, Loss)>,
    /// Whether [`WITHHELD_NAME`] is missing.
    pub(crate) is_withholding: bool,
}

/// The key that a name has after a number of rotations.
pub(crate) fn key(name: &str, rotations: u8) -> Key {
    let mut secret = [rotations; 32];
    secret[..name.len()].copy_from_slice(name.as_bytes());
    Key::from_file(name.parse().expect("a valid name"), &secret)
}

fn read(world: &World, machine: &Arc<Machine>) -> Vec<Key> {
    let files = world.key_files.lock();
    let has_faults = world.is_original(machine) && world.has_faults();
    let newest = files.rotations;
    let lines = match files.loss.filter(|(node, _)| has_faults && *node == machine.id) {
        None => 0..newest + 1,
        Some((_, Loss::All)) => return Vec::new(),
        Some((_, Loss::Newest)) => 0..newest,
        Some((_, Loss::Earlier)) => newest..newest + 1,
    };
    let rotated = lines.flat_map(|rotations| ROTATED_NAMES.map(|name| key(name, rotations)));
    rotated.chain((!files.is_withholding).then(|| key(WITHHELD_NAME, 0))).collect()
}

/// The keyring of a node that starts. It follows the machine's file until the process ends.
pub(crate) fn keyring(world: &Arc<World>, machine: &Arc<Machine>) -> Keyring {
    if world.plan.features.encryption.is_none() && !world.plan.features.checks_progress {
        return Keyring::default();
    }
    let mut random = StdRng::from_seed(machine.entropy()[8..].try_into().expect("32 bytes"));
    let interval = random.random_range(REREAD_MAX / 5..REREAD_MAX);
    let salts = Mutex::new(random);
    let keyring = Keyring::with_salts(move || salts.lock().random());
    keyring.set_file_keys(read(world, machine));
    tokio::spawn(reread(world.clone(), machine.clone(), keyring.clone(), interval));
    keyring
}

async fn reread(world: Arc<World>, machine: Arc<Machine>, keyring: Keyring, interval: Duration) {
    let failures = |kind: FailureKind| keyring.usage().failures[kind as usize].1;
    let mut counted = 0;
    loop {
        sleep(interval).await;
        // A real node would keep the needed keys until it restarts. Dropping them here reaches the paths for missing keys
        // at any moment, and not only after a start.
        keyring.set_file_keys(read(&world, &machine));
        let missing = failures(FailureKind::Missing);
        (counted..missing).for_each(|_| world.cover("encryption: read or write without the key"));
        counted = missing;
        // The checksums of the storage must find all damage first, because only that kind is repaired.
        if failures(FailureKind::Authentication) > 0 {
            world.violated("encrypted", format!("a batch has failed authentication on {}", machine.name));
        }
    }
}
