//! Records that Kafka's clients have deleted stay deleted in a restored topic and on a standby.

use std::time::Duration;

use thalweg_backup::Progress;
use thalweg_proto::v1;
use thalweg_types::{Clock, SystemClock};

use super::{ALL, PATIENCE, Site, orders};
use crate::backup::restore;
use crate::standby::{caught_up, location, open, site};
use crate::tiering::storage::Bucket;

/// For each partition: none, within the closed shard, within the open one, and all.
const STARTS: [u64; 4] = [0, 2, 6, 8];

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_and_a_standby_keep_the_start_offsets_of_closed_and_open_shards() {
    let (followed, saved) = (Bucket::in_memory().await, Bucket::in_memory().await);
    let sites = tokio::join!(site(1, &followed), site(1, &followed));
    let [mut source, standby] = [sites.0, sites.1].map(|(cluster, client)| Site { cluster, client });
    source.create_topic(1).await;
    source.client.standby().set_schedule(location(&followed), Some(Duration::from_secs(1)), None).await.unwrap();
    standby.client.standby().follow(location(&followed), None).await.unwrap();
    source.write(0..4).await;
    source.split(0).await;
    source.write(4..8).await;
    for (partition, offset) in ALL.zip(STARTS) {
        for shard in source.shards_of(partition).await {
            let starts = vec![v1::StartOffset { partition: partition.into(), offset }];
            let request = v1::DeleteRecordsRequest { shard: Some(shard), starts };
            source.client.partitions(&orders(), PATIENCE).delete_records(request).await.unwrap();
        }
    }
    let (store, progress) = (saved.store(), Progress::default());
    let backup =
        thalweg_backup::create(&source.client, &store, &[], SystemClock.now(), &progress).await.unwrap().backup;
    caught_up(&standby.client).await;
    source.cluster.kill_all().unwrap();
    open(&standby.client, false).await;
    let restored = Site::start(1).await;
    restore(&restored.client, &store, &backup, &orders()).await;

    for copy in [standby, restored] {
        for (partition, start) in ALL.zip(STARTS) {
            let kept = (start..8).map(|number| (number, number)).collect();
            assert_eq!(copy.read(partition, start).await, Some(kept), "partition {partition}");
            if let Some(deleted) = start.checked_sub(1) {
                assert_eq!(copy.read(partition, deleted).await, None, "partition {partition}");
            }
        }
    }
}
