//! The only place where a node reads the system's random numbers.

use std::io;

use rand::TryRngCore;

use crate::data::sealing::DataKey;

/// What a node draws from the system's random numbers when it starts. An identity that exists keeps its own numbers.
pub(super) struct DrawnAtStart {
    pub(super) incarnation: u64,
    pub(super) node_id: u64,
    pub(super) core_seed: [u8; 32],
    pub(super) front_seed: u64,
    pub(super) grpc_seed: u64,
    pub(super) data_key: DataKey,
}

impl DrawnAtStart {
    pub(super) fn draw() -> io::Result<DrawnAtStart> {
        let mut random = rand::rngs::OsRng;
        let mut drawn = DrawnAtStart {
            incarnation: 0,
            node_id: 0,
            core_seed: [0; 32],
            front_seed: 0,
            grpc_seed: 0,
            data_key: DataKey::default(),
        };
        for number in [&mut drawn.incarnation, &mut drawn.node_id, &mut drawn.front_seed, &mut drawn.grpc_seed] {
            *number = random.try_next_u64().map_err(io::Error::other)?;
        }
        random.try_fill_bytes(&mut drawn.core_seed).map_err(io::Error::other)?;
        random.try_fill_bytes(&mut drawn.data_key).map_err(io::Error::other)?;
        Ok(drawn)
    }
}
