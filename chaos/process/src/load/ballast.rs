//! Bulk data that fills the nodes' queues. It has a stream of its own, which is neither read nor checked.

use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_client::{ListShards, NodeId, Producer, Record, StreamName};
use tokio::time::MissedTickBehavior;

use crate::cluster::Cluster;

const RECORD_BYTES: usize = 64 * 1024;
const RECORDS_PER_MIB: u32 = 16;
const CROWD_PRODUCERS: usize = 6;

/// An amount of data, which is spread evenly over some shards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ballast {
    pub(crate) mib: u32,
    pub(crate) mib_per_second: u32,
    pub(crate) shards: Shards,
}

/// The shards that receive the data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shards {
    All,
    One,
    /// Those that the node with the fault leads at the start.
    OfVictim,
    /// Those too, each from several producers. A single producer has so little in flight that its commits stay quick.
    CrowdedAtVictim,
}

pub(crate) fn stream() -> StreamName {
    "ballast".parse().expect("a valid name")
}

/// Creates the stream, with a size limit so that a long run does not fill the disks.
pub(crate) async fn create(cluster: &Cluster) -> anyhow::Result<()> {
    let options = format!("--shards {} --max-size 256MiB --when-full drop-oldest", cluster.ids().len());
    cluster.administer(&format!("stream create {} {options}", stream())).await
}

impl Ballast {
    /// More than the switch and the nodes on one machine can handle, without an end.
    pub(crate) const FLOOD: Ballast = Ballast { mib: u32::MAX, mib_per_second: 400, shards: Shards::All };

    /// Writes the data.
    ///
    /// Each shard has its own producer, so that a blocked shard does not slow the others down.
    pub(crate) async fn write(self, cluster: &Cluster, victim: Option<NodeId>) -> anyhow::Result<()> {
        let client = cluster.client(Duration::from_secs(10));
        let mut shards = client.streams().list_shards(&stream(), ListShards::default()).await?;
        match self.shards {
            Shards::All => {}
            Shards::One => shards.truncate(1),
            Shards::OfVictim => shards.retain(|shard| shard.leader == victim),
            Shards::CrowdedAtVictim => {
                shards.retain(|shard| shard.leader == victim);
                shards = vec![shards; CROWD_PRODUCERS].concat();
            }
        }
        anyhow::ensure!(!shards.is_empty(), "the node leads no shard of the ballast");
        let count = shards.len() as u32;
        let mut data = vec![0u8; RECORD_BYTES];
        StdRng::seed_from_u64(0).fill(&mut data[..]);
        let record = Record::new("ballast", data);
        let fill = |producer: Producer, record: Record| async move {
            let mut ticks =
                tokio::time::interval(Duration::from_secs(1) * count / (self.mib_per_second * RECORDS_PER_MIB));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            for _ in 0..self.mib.saturating_mul(RECORDS_PER_MIB) / count {
                ticks.tick().await;
                // Refusals are expected, because the purpose is to reach the limits.
                drop(producer.send(record.clone()).await);
            }
            producer.flush().await;
        };
        let writers = shards.into_iter().map(|shard| {
            let record = Record { explicit_hash_key: Some(shard.range.start()), ..record.clone() };
            // A queue that refuses a large batch would still have room for the small records of other clients.
            fill(client.producer(&stream()).compressed(false).batch_records(1).build(), record)
        });
        join_all(writers).await;
        Ok(())
    }
}
