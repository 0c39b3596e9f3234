//! Records that Kafka's clients have deleted stay deleted in a restored topic and on a standby, and a backup program that
//! would forget the deletion is refused.

use std::time::Duration;

use thalweg_backup::Progress;
use thalweg_proto::v1;
use thalweg_test_cluster::eventually;
use thalweg_types::{Clock, NodeId, SystemClock};

use super::{ALL, PATIENCE, Site, orders};
use crate::backup::restore;
use crate::headers::refusal_without_majority;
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

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_refuses_a_backup_program_of_an_earlier_release() {
    let mut site = Site::start(3).await;
    site.create_topic(1).await;
    site.write(0..4).await;
    let starts = vec![v1::StartOffset { partition: 1, offset: 2 }];
    let shard = site.shards_of(1).await.pop();
    site.client
        .partitions(&orders(), PATIENCE)
        .delete_records(v1::DeleteRecordsRequest { shard, starts })
        .await
        .unwrap();

    // The survivor may be the last to apply the deletion.
    let survivor = format!("http://{}", site.cluster.node(NodeId(3)).public_address());
    let mut loads = v1::load_service_client::LoadServiceClient::connect(survivor.clone()).await.unwrap();
    let has_it =
        async || loads.list_positions(v1::ListPositionsRequest { shard }).await.ok()?.into_inner().start_offsets.pop();
    eventually("the survivor has the deletion", PATIENCE, has_it).await.unwrap();
    for lost in [vec![], vec![NodeId(1), NodeId(2)]] {
        for node in lost {
            site.cluster.node(node).kill().unwrap();
        }
        let is_refused =
            async || refusal_without_majority(&survivor).await.filter(|text| text.contains("has deleted records"));
        eventually("the program is refused", PATIENCE, is_refused).await.unwrap();
    }
}
