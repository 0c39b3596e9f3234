//! The limits on reads and writes of each shard of a stream.
//!
//! Limits that Kinesis sets for billing are optional here. A stream has none by default, those of
//! Kinesis so that programs can be tested against them, or the user's own. The shard's leader enforces
//! them.

use serde::{Deserialize, Serialize};

use crate::Refusal;

/// The limits that a stream's shards have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitsProfile {
    /// No limits but those of the hardware.
    #[default]
    Unlimited,
    /// The limits of Kinesis: see [`ShardLimits::KINESIS`].
    Kinesis,
    /// The user's own limits.
    Custom(ShardLimits),
}

/// The limits of one shard. `None` sets no limit; 0 is not allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardLimits {
    /// Bytes written per second, data and partition keys.
    pub write_bytes_per_second: Option<u64>,
    /// Records written per second.
    pub write_records_per_second: Option<u32>,
    /// Bytes read per second by all polling readers together.
    pub read_bytes_per_second: Option<u64>,
    /// Read calls per second by all polling readers together.
    pub read_calls_per_second: Option<u32>,
}

impl ShardLimits {
    /// No limits.
    pub const NONE: ShardLimits = ShardLimits {
        write_bytes_per_second: None,
        write_records_per_second: None,
        read_bytes_per_second: None,
        read_calls_per_second: None,
    };

    /// The limits of Kinesis: 1 MiB and 1,000 records written, 2 MiB and five calls read.
    pub const KINESIS: ShardLimits = ShardLimits {
        write_bytes_per_second: Some(1 << 20),
        write_records_per_second: Some(1_000),
        read_bytes_per_second: Some(2 << 20),
        read_calls_per_second: Some(5),
    };
}

impl LimitsProfile {
    /// The limits of each shard.
    pub fn shard_limits(&self) -> ShardLimits {
        match self {
            LimitsProfile::Unlimited => ShardLimits::NONE,
            LimitsProfile::Kinesis => ShardLimits::KINESIS,
            LimitsProfile::Custom(limits) => *limits,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let ShardLimits {
            write_bytes_per_second,
            write_records_per_second,
            read_bytes_per_second,
            read_calls_per_second,
        } = self.shard_limits();
        let bytes = [write_bytes_per_second, read_bytes_per_second];
        let counts = [write_records_per_second, read_calls_per_second];
        if bytes.contains(&Some(0)) || counts.contains(&Some(0)) { Err(Refusal::ZeroLimit) } else { Ok(()) }
    }
}
