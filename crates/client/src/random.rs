//! The random source of a client, for producer ids and jitter.

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Random numbers that are repeatable with a seed.
pub(crate) struct Random(Mutex<StdRng>);

impl Random {
    pub(crate) fn new(seed: Option<u64>) -> Random {
        Random(Mutex::new(seed.map_or_else(StdRng::from_os_rng, StdRng::seed_from_u64)))
    }

    /// A seed for another generator.
    pub(crate) fn seed(&self) -> u64 {
        self.0.lock().random()
    }

    /// An independent generator, with enough entropy for producer ids.
    pub(crate) fn generator(&self) -> StdRng {
        StdRng::from_rng(&mut *self.0.lock())
    }
}
