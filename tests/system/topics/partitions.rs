//! Partitions are added, and a stream becomes a topic, while records are written, leaders die and a standby follows.

use std::sync::atomic::{AtomicBool, Ordering};

use thalweg_client::StreamStatus;
use thalweg_proto::v1::backup_service_client::BackupServiceClient;
use thalweg_types::PartitionLayout;

use super::*;

/// The topic of these tests after it has received two partitions.
const GROWN: PartitionLayout = PartitionLayout { first: PARTITIONS.0, count: 6 };

impl Site {
    async fn has_partitions(&self, count: u32) {
        let is_done = async || {
            let stream = self.client.streams().describe(&orders()).await.ok()?;
            (stream.status == StreamStatus::Active && stream.settings.partitions == Some(Partitions(count)))
                .then_some(())
        };
        eventually(&format!("the topic has {count} partitions"), PATIENCE, is_done).await.unwrap();
    }

    async fn set_partitions(&self, count: u32) {
        self.client.streams().set_partitions(&orders(), Partitions(count)).await.unwrap();
        self.has_partitions(count).await;
    }

    async fn write_into(&self, partition: Partition, number: u64) {
        let explicit_hash_key = Some(GROWN.range(partition).start());
        let record = Record { explicit_hash_key, ..Record::new("key", format!("{partition}:{number}")) };
        self.client.append(&orders(), vec![record]).await.unwrap();
    }

    /// The offsets and numbers of a partition, from the shards that have had it.
    async fn all_of(&self, partition: Partition) -> Vec<(u64, u64)> {
        Vec::from_iter(self.read(partition, 0).await.unwrap())
    }

    /// Whether a backup program of an earlier release is refused.
    async fn refuses_older_backups(&self) -> bool {
        let mut node = BackupServiceClient::connect(format!("http://{}", self.cluster.endpoints()[0])).await.unwrap();
        let request =
            v1::GetStreamDefinitionRequest { name: "orders".into(), knows_topics: true, ..Default::default() };
        node.get_stream_definition(request).await.is_err_and(|status| status.message().contains("upgrade the client"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_keep_their_offsets_and_commits_while_others_are_added_under_writes() {
    let mut site = Site::start(3).await;
    site.create_topic(2).await;
    site.write(0..3).await;
    site.commit([1, 2, 3, 0]).await;
    assert!(!site.refuses_older_backups().await);
    let is_done = AtomicBool::new(false);
    let write = async {
        let mut next = 3;
        while !is_done.load(Ordering::Relaxed) {
            site.write(next..next + 1).await;
            next += 1;
        }
        next
    };
    let change = async {
        site.set_partitions(6).await;
        is_done.store(true, Ordering::Relaxed);
    };
    let (written, ()) = tokio::join!(write, change);
    site.write(written..written + 1).await;
    site.write_into(4, 70).await;
    site.write_into(5, 80).await;
    assert!(site.refuses_older_backups().await);

    // The cluster completes a change during which a node dies.
    site.client.streams().set_partitions(&orders(), Partitions(9)).await.unwrap();
    site.cluster.node(NodeId(1)).kill().unwrap();
    site.has_partitions(9).await;
    site.write_into(4, 71).await;
    site.has_counted(0..written + 1).await;
    site.has_commits([1, 2, 3, 0]).await;
    assert_eq!([site.all_of(4).await, site.all_of(5).await], [vec![(0, 70), (1, 71)], vec![(0, 80)]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_and_a_restore_follow_a_conversion_and_added_partitions() {
    let bucket = Bucket::in_memory().await;
    let sites = tokio::join!(site(1, &bucket), site(1, &bucket));
    let [mut source, standby] = [sites.0, sites.1].map(|(cluster, client)| Site { cluster, client });
    let plain = CreateStream { shard_count: Some(3), ..CreateStream::default() };
    source.client.streams().create(&orders(), plain).await.unwrap();
    source.client.standby().set_schedule(location(&bucket), Some(Duration::from_secs(1)), None).await.unwrap();
    standby.client.standby().follow(location(&bucket), None).await.unwrap();
    source.write(50..52).await;
    caught_up(&standby.client).await;
    source.set_partitions(PARTITIONS.0).await;
    source.write(0..2).await;
    source.commit([1, 2, 0, 1]).await;
    source.set_partitions(GROWN.count).await;
    source.write(2..3).await;
    source.write_into(5, 80).await;
    caught_up(&standby.client).await;
    let other_bucket = Bucket::in_memory().await;
    let (backups, progress) = (other_bucket.store(), Progress::default());
    let backup = thalweg_backup::create(&source.client, &backups, &[], SystemClock.now(), &progress).await.unwrap();
    source.cluster.kill_all().unwrap();

    open(&standby.client, false).await;
    let restored = Site::start(1).await;
    restore(&restored.client, &backups, &backup.backup, &orders()).await;
    for site in [standby, restored] {
        site.has_partitions(GROWN.count).await;
        for partition in ALL {
            assert_eq!(site.all_of(partition).await, [(0, 0), (1, 1), (2, 2)], "partition {partition}");
        }
        site.write_into(5, 81).await;
        let [(0, 80), (floor, 81)] = site.all_of(5).await[..] else { panic!("partition 5 has other records") };
        assert!(floor > 1 << 50, "{floor} may have been used before");
    }
}
