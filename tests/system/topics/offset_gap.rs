//! With an offset gap, each partition continues shortly after its own last record, and no group skips a new record.

use thalweg_backup::{Restore, RestoreOptions};
use thalweg_client::UnixMillis;

use super::*;
use crate::rollback::{snapshot, until_replaced};

const GAP: u64 = 10;
/// Where the partitions end after [`Site::write_unevenly`].
const ENDS: [u64; 4] = [8, 8, 8, 50];

impl Site {
    async fn write_unevenly(&self) {
        self.write(0..8).await;
        let explicit_hash_key = Some(PARTITIONS.range(3).start());
        let more = (8..50).map(|number| Record { explicit_hash_key, ..Record::new("key", format!("3:{number}")) });
        self.client.append(&orders(), more.collect()).await.unwrap();
    }

    /// Where Kafka's clients are told that the group continues.
    async fn fetch_commit(&self, partition: Partition) -> u64 {
        let request = Frame::request(9, 2).text(GROUP).int(1).text("orders").int(1).int(partition.into());
        let answer = self.ask_coordinator(request, |answer| answer.len() - 2).await;
        // The correlation id, one topic with its name, and one partition with its index precede the offset.
        let at = 4 + 4 + 2 + "orders".len() + 4 + 4;
        u64::from_be_bytes(answer[at..at + 8].try_into().unwrap())
    }

    /// Writes two records into each partition, and checks their offsets for a reader at the end and within the gap.
    async fn continues_after_the_gap(&self) {
        self.write(100..102).await;
        for (partition, end) in ALL.zip(ENDS) {
            for from in [end, end + GAP / 2, end + GAP] {
                let expected = BTreeMap::from([(end + GAP, 100), (end + GAP + 1, 101)]);
                assert_eq!(self.read(partition, from).await, Some(expected), "partition {partition} from {from}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_with_a_gap_moves_a_commit_that_is_beyond_it_back_to_the_first_new_record() {
    let (site, bucket) = (Site::start(1).await, Bucket::in_memory().await);
    let (store, progress, now) = (bucket.store(), Progress::default(), SystemClock.now());
    site.create_topic(1).await;
    site.write_unevenly().await;
    // Two are ahead of the records, as when the group keeps reading while they are copied.
    site.commit([3, 11, 500, 50]).await;
    let backup = thalweg_backup::create(&site.client, &store, &[], now, &progress).await.unwrap().backup;
    drop(site);

    let site = Site::start(1).await;
    let stream = &backup.streams[0];
    let restore = Restore { backup: &backup, stream, name: orders(), retention_hours: None, skip_damaged: false, now };
    let options = RestoreOptions { offset_gap: Some(GAP), ..RestoreOptions::default() };
    thalweg_backup::restore_with_options(&site.client, &store, restore, options, &progress).await.unwrap();
    // No partition has a new record yet, so the children of a split have to keep the gap.
    site.split(site.shards_of(0).await[1].shard).await;
    site.continues_after_the_gap().await;
    for (partition, offset) in ALL.zip([3, 11, 8 + GAP, 50]) {
        assert_eq!(site.fetch_commit(partition).await, offset, "partition {partition}");
    }
    site.has_lag(5 + 4 * 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_continue_after_a_gap_or_jump_when_a_rollback_is_confirmed() {
    let mut site = Site::start(1).await;
    site.create_topic(2).await;
    site.write_unevenly().await;
    site.commit(ENDS).await;
    let roll_back = snapshot(&mut site.cluster).await;
    site.write(60..63).await;

    roll_back(&mut site.cluster).await;
    site.client.cluster().confirm_rollback(Some(GAP)).await.unwrap();
    until_replaced(&site.client).await;
    site.continues_after_the_gap().await;
    site.has_lag(4 * 2).await;

    roll_back(&mut site.cluster).await;
    site.client.cluster().confirm_rollback(None).await.unwrap();
    until_replaced(&site.client).await;
    site.write(200..201).await;
    for (partition, end) in ALL.zip(ENDS) {
        // This reader has read the records of the first rollback.
        let new = Vec::from_iter(site.read(partition, end + GAP + 2).await.unwrap());
        let all = site.read(partition, 0).await;
        assert!(matches!(new[..], [(offset, 200)] if offset > 1 << 50), "partition {partition}: {new:?} of {all:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_opens_with_a_gap_and_with_shard_ids_from_the_clock() {
    let bucket = Bucket::in_memory().await;
    let sites = tokio::join!(site(1, &bucket), site(1, &bucket));
    let [mut source, standby] = [sites.0, sites.1].map(|(cluster, client)| Site { cluster, client });
    source.create_topic(2).await;
    source.write_unevenly().await;
    source.client.standby().set_schedule(location(&bucket), Some(Duration::from_secs(1)), None).await.unwrap();
    standby.client.standby().follow(location(&bucket), None).await.unwrap();
    caught_up(&standby.client).await;
    let refused = standby.client.cluster().confirm_rollback(None).await.unwrap_err();
    assert!(refused.to_string().contains("a standby that has not been promoted"), "{refused}");
    let refused = standby.client.triggers().pause("mail", false).await.unwrap_err();
    assert!(refused.to_string().contains("thalweg standby open"), "{refused}");

    source.cluster.kill_all().unwrap();
    standby.client.standby().begin_open_with_offset_gap(false, Some(GAP)).await.unwrap();
    open(&standby.client, false).await;
    standby.continues_after_the_gap().await;
    let first_own = standby.client.standby().source_streams().await.unwrap()[0].first_own_shard;
    assert!(first_own > 100_000_000 && first_own == standby.shards_of(0).await[1].shard, "{first_own}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gap_follows_the_last_offset_of_a_partition_whose_records_have_all_expired() {
    let bucket = Bucket::in_memory().await;
    let sites = tokio::join!(site(1, &bucket), site(1, &bucket), site(1, &bucket));
    let [source, standby, restored] = [sites.0, sites.1, sites.2].map(|(cluster, client)| Site { cluster, client });
    source.create_topic(1).await;
    source.write_unevenly().await;
    let after_writes = UnixMillis(SystemClock.now().0 + 1);
    let have_expired = async || {
        source.client.streams().trim(&orders(), after_writes).await.ok()?;
        source.read(3, ENDS[3] - 1).await.is_none().then_some(())
    };
    eventually("all records have expired", PATIENCE, have_expired).await.unwrap();

    let (store, progress, now) = (bucket.store(), Progress::default(), SystemClock.now());
    let backup = thalweg_backup::create(&source.client, &store, &[], now, &progress).await.unwrap().backup;
    let stream = &backup.streams[0];
    assert_eq!(stream.records, 0);
    let restore = Restore { backup: &backup, stream, name: orders(), retention_hours: None, skip_damaged: false, now };
    let options = RestoreOptions { offset_gap: Some(GAP), ..RestoreOptions::default() };
    thalweg_backup::restore_with_options(&restored.client, &store, restore, options, &progress).await.unwrap();
    restored.continues_after_the_gap().await;

    source.client.standby().set_schedule(location(&bucket), Some(Duration::from_secs(1)), None).await.unwrap();
    standby.client.standby().follow(location(&bucket), None).await.unwrap();
    caught_up(&standby.client).await;
    standby.client.standby().begin_open_with_offset_gap(false, Some(GAP)).await.unwrap();
    open(&standby.client, false).await;
    standby.continues_after_the_gap().await;
}
