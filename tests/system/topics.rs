//! Topics with real processes: an offset names the same record whatever happens to shards, nodes and sites, and the groups of
//! Kafka's clients are saved and described like others. The few requests of Kafka's protocol are encoded by hand.

mod compacted_copies;
mod compaction_rounds;
mod consistency;
mod deleted_records;
mod offset_gap;
mod partitions;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use thalweg_backup::Progress;
use thalweg_client::readers::ReaderState;
use thalweg_client::{
    Client, CreateStream, Edit, GroupShardState, GroupStart, Lag, NodeId, Partitions, Record, ShardId, ShardStart,
    StreamName, StreamPatch, StreamSettings,
};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{BatchOffsets, Clock, Partition, RecordBatch, SystemClock};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backup::restore;
use crate::standby::{caught_up, location, open, site};
use crate::tiering::storage::{Bucket, Gate};

const PATIENCE: Duration = Duration::from_secs(180);
const PARTITIONS: Partitions = Partitions(4);
const ALL: Range<Partition> = 0..4;
const GROUP: &str = "billing";

fn orders() -> StreamName {
    "orders".parse().unwrap()
}

/// A cluster with the topic `orders`.
struct Site {
    cluster: TestCluster,
    client: Client,
}

impl Site {
    async fn start(nodes: u64) -> Site {
        let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(nodes);
        let options = options.set("THALWEG_OUTGOING_HOSTS", "127.0.0.1").set("THALWEG_RETENTION_INTERVAL", "1s");
        let cluster = TestCluster::start(options).await.unwrap();
        Site { client: cluster.client().with_request_timeout(PATIENCE), cluster }
    }

    async fn create_topic(&self, shards: u32) {
        let settings = StreamSettings { partitions: Some(PARTITIONS), ..StreamSettings::default() };
        let topic = CreateStream { shard_count: Some(shards), settings, ..CreateStream::default() };
        self.client.streams().create(&orders(), topic).await.unwrap();
    }

    /// Writes a record with each number into each partition.
    async fn write(&self, numbers: Range<u64>) {
        let record = |partition, number| Record {
            explicit_hash_key: Some(PARTITIONS.range(partition).start()),
            ..Record::new("key", format!("{partition}:{number}"))
        };
        for number in numbers {
            self.client.append(&orders(), ALL.map(|partition| record(partition, number)).collect()).await.unwrap();
        }
    }

    /// The shards that have had a partition, from the oldest.
    async fn shards_of(&self, partition: Partition) -> Vec<v1::ShardRef> {
        let source = self.client.backups().source(&orders()).await.unwrap();
        let own = source.definition.shards.iter().filter(|shard| {
            let layout = shard.offsets.layout.resolve(source.definition.settings.partitions);
            layout.is_some_and(|layout| layout.within(shard.range).contains(&partition))
        });
        own.map(|shard| to_shard_ref(source.stream_id, shard.id)).collect()
    }

    /// The numbers in a partition from `offset` on, by offset; `None` if the first one has expired.
    async fn read(&self, partition: Partition, mut offset: u64) -> Option<BTreeMap<u64, u64>> {
        let (calls, mut found) = (self.client.partitions(&orders(), PATIENCE), BTreeMap::new());
        for shard in self.shards_of(partition).await {
            loop {
                let wanted = v1::PartitionRead { partition: partition.into(), offset, index: 0, max_bytes: 100 };
                let request = v1::ReadPartitionsRequest {
                    shard: Some(shard),
                    partitions: vec![wanted],
                    max_bytes: 1 << 20,
                    wait_ms: 0,
                    follower_index: None,
                };
                let page = calls.read(request).await.unwrap();
                let progress = page.partitions[0];
                if progress.is_expired {
                    return None;
                }
                for batch in page.batches {
                    let numbers = numbers_in(&RecordBatch::parse(batch).unwrap(), partition);
                    found.extend(numbers.into_iter().filter(|(at, _)| *at >= offset));
                }
                offset = progress.offset;
                if offset >= progress.end {
                    break;
                }
            }
        }
        Some(found)
    }

    /// Checks that each partition has these numbers from their first offset on, each at the offset of its value.
    async fn has_counted(&self, numbers: Range<u64>) {
        for partition in ALL {
            let counted = numbers.clone().map(|number| (number, number)).collect();
            assert_eq!(self.read(partition, numbers.start).await, Some(counted), "partition {partition}");
        }
    }

    /// Sends a request to one node after another until the error code at `code_at` of the answer is 0.
    async fn ask_coordinator(&self, request: Frame, code_at: fn(&[u8]) -> usize) -> Vec<u8> {
        let ask = async || {
            for address in self.cluster.endpoints() {
                let answer = request.send(&address).await.ok();
                if let Some(answer) = answer.filter(|answer| answer[code_at(answer)..].starts_with(&[0, 0])) {
                    return Some(answer);
                }
            }
            None
        };
        eventually("the coordinator accepts the request", PATIENCE, ask).await.unwrap()
    }

    /// Commits an offset in each partition as a client that is no member. The first commit creates the group.
    async fn commit(&self, offsets: [u64; 4]) {
        for (partition, offset) in (0..).zip(offsets) {
            let request = Frame::request(8, 2).text(GROUP).int(-1).text("").long(-1).int(1).text("orders").int(1);
            let request = request.int(partition).long(offset as i64).text(&format!("at {offset}"));
            self.ask_coordinator(request, |answer| answer.len() - 2).await;
        }
    }

    /// Makes a client the only member of the group, with all partitions.
    async fn join(&self) {
        let subscription = Frame::default().short(0).int(1).text("orders").int(-1);
        let join = Frame::request(11, 0).text(GROUP).int(1_800_000).text("").text("consumer");
        let joined = self.ask_coordinator(join.int(1).text("range").nested(&subscription), |_| 4).await;
        let generation = i32::from_be_bytes(joined[6..10].try_into().unwrap());
        // The name of the protocol is followed by the id of the leader, which this member is.
        let leader = &joined[12 + "range".len()..];
        let member = str::from_utf8(&leader[2..2 + usize::from(leader[1])]).unwrap();
        let assignment = Frame::default().short(0).int(1).text("orders").int(4).int(0).int(1).int(2).int(3).int(-1);
        let sync = Frame::request(14, 0).text(GROUP).int(generation).text(member);
        self.ask_coordinator(sync.int(1).text(member).nested(&assignment), |_| 4).await;
    }

    /// Checks the newest commit of each partition, and its text.
    async fn has_commits(&self, offsets: [u64; 4]) {
        let generation = self.client.backups().source(&orders()).await.unwrap().definition.groups[0].generation;
        for (partition, offset) in ALL.zip(offsets) {
            let mut commits = Vec::new();
            for shard in self.shards_of(partition).await {
                let group = Some(v1::GroupRef { group: GROUP.to_owned(), generation });
                let request = v1::ListCommitsRequest { shard: Some(shard), group, coordinator: None };
                commits.extend(self.client.partitions(&orders(), PATIENCE).commits(request).await.unwrap());
            }
            let newest = commits.into_iter().rfind(|commit| commit.partition == u32::from(partition)).unwrap();
            assert_eq!((newest.offset, newest.metadata), (offset, format!("at {offset}")), "partition {partition}");
        }
    }

    /// Waits until the group is behind by exactly so many records. A node may not know its newest generation yet.
    async fn has_lag(&self, records: u64) {
        let is_exact = async || {
            let shards = self.client.groups().describe(&orders(), GROUP).await.ok()?.shards;
            let is_whole = shards.iter().all(|shard| shard.state != GroupShardState::Unknown);
            (is_whole && Lag::of(&shards).records == records && !Lag::of(&shards).has_more).then_some(())
        };
        eventually(&format!("the group is {records} records behind"), PATIENCE, is_exact).await.unwrap();
    }

    async fn split(&self, shard: u32) {
        self.client.streams().split(&orders(), ShardId(shard), None).await.unwrap();
    }

    /// After a restore of the numbers below `saved`: they keep their offsets, new ones jump, and each commit leads to them.
    async fn goes_on_after_a_loss(&self, saved: u64, commits: [u64; 4]) {
        self.has_counted(0..saved).await;
        self.has_commits(commits).await;
        self.write(100..102).await;
        for (partition, commit) in ALL.zip(commits) {
            let mut old = self.read(partition, commit).await.unwrap();
            let new = Vec::from_iter(old.split_off(&saved));
            assert_eq!(old, (commit..saved).map(|number| (number, number)).collect());
            let floor = new[0].0;
            assert!(floor > 1 << 50, "{floor} may have been used before");
            assert_eq!(new, [(floor, 100), (floor + 1, 101)]);
        }
        self.has_lag(commits.iter().map(|commit| saved.saturating_sub(*commit) + 2).sum()).await;
    }
}

/// The offsets and numbers of one partition in a batch.
fn numbers_in(batch: &RecordBatch, partition: Partition) -> Vec<(u64, u64)> {
    let runs = BatchOffsets::of(batch.bytes()).unwrap().runs();
    let offsets = runs.filter(|run| run.partition == partition).flat_map(|run| run.offsets());
    let prefix = format!("{partition}:");
    let numbers =
        batch.refs().filter_map(|record| str::from_utf8(record.data).ok()?.strip_prefix(&prefix)?.parse().ok());
    offsets.zip(numbers).collect()
}

/// Bytes in Kafka's encoding.
#[derive(Default)]
struct Frame(Vec<u8>);

impl Frame {
    fn request(api: i16, version: i16) -> Frame {
        Frame::default().short(api).short(version).int(1).text("test")
    }

    fn raw(mut self, bytes: &[u8]) -> Frame {
        self.0.extend(bytes);
        self
    }

    fn short(self, number: i16) -> Frame {
        self.raw(&number.to_be_bytes())
    }

    fn int(self, number: i32) -> Frame {
        self.raw(&number.to_be_bytes())
    }

    fn long(self, number: i64) -> Frame {
        self.raw(&number.to_be_bytes())
    }

    fn text(self, text: &str) -> Frame {
        self.short(text.len() as i16).raw(text.as_bytes())
    }

    fn nested(self, inner: &Frame) -> Frame {
        self.int(inner.0.len() as i32).raw(&inner.0)
    }

    async fn send(&self, address: &str) -> std::io::Result<Vec<u8>> {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(&Frame::default().nested(self).0).await?;
        let mut answer = vec![0; socket.read_u32().await? as usize];
        socket.read_exact(&mut answer).await?;
        Ok(answer)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_and_lag_are_counted_through_a_split_a_merge_and_the_death_of_a_leader() {
    let mut site = Site::start(3).await;
    site.create_topic(1).await;
    site.write(0..5).await;
    site.commit([0, 2, 5, 3]).await;
    site.has_lag(10).await;
    site.split(0).await;
    site.write(5..10).await;
    site.has_counted(0..10).await;
    site.commit([1, 7, 10, 3]).await;
    site.has_lag(19).await;
    let merged = site.client.streams().merge(&orders(), ShardId(1), ShardId(2)).await.unwrap().id;
    site.write(10..15).await;
    let leader = site.cluster.leader_of(&site.client, &orders(), merged).await.unwrap();
    site.cluster.node(leader).kill().unwrap();
    site.write(15..20).await;
    site.has_counted(0..20).await;
    site.has_counted(13..20).await;
    site.has_commits([1, 7, 10, 3]).await;
    site.has_lag(59).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_records_of_a_partition_without_a_commit_are_lag_but_not_due() {
    let site = Site::start(1).await;
    site.create_topic(1).await;
    site.write(0..2).await;
    let none = u64::MAX;
    site.commit([2, none, none, none]).await;
    site.has_lag(6).await;
    let measure = async || {
        let groups = vec![v1::GroupRef { group: GROUP.to_owned(), generation: 0 }];
        let request = v1::MeasureReadersRequest { stream_name: "orders".to_owned(), groups, ..Default::default() };
        site.client.measure_readers(&site.cluster.endpoints()[0], request, PATIENCE).await.unwrap().readers.remove(0)
    };
    assert_eq!(measure().await.oldest_due_ms, Some(0));
    site.write(2..3).await;
    site.commit([3, none, none, none]).await;
    let facts = measure().await;
    assert!(facts.oldest_due_ms > Some(facts.oldest_undone_ms), "{facts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_describes_a_group_with_its_members_and_a_seek_dismisses_them() {
    let site = Site::start(3).await;
    let groups = site.client.groups();
    site.create_topic(1).await;
    site.write(0..5).await;
    site.split(0).await;
    site.write(5..8).await;
    site.commit([1, 5, 5, 5]).await;
    site.commit([2, 6, 8, 5]).await;
    site.has_lag(11).await;
    site.join().await;
    for address in site.cluster.endpoints() {
        let mut node = GroupServiceClient::connect(format!("http://{address}")).await.unwrap();
        let (stream_name, group) = ("orders".to_owned(), GROUP.to_owned());
        let request = v1::DescribeGroupRequest { stream_name, group, ..Default::default() };
        let is_read = async || {
            let described = node.describe_group(request.clone()).await.ok()?.into_inner();
            described.shards.iter().all(|shard| shard.state() == GroupShardState::Reading).then_some(described)
        };
        let described = eventually("all shards are read", PATIENCE, is_read).await.unwrap();
        let [member] = &described.members[..] else { panic!("{:?}", described.members) };
        assert_eq!((&member.partitions[..], &member.shards[..]), (&[0, 1, 2, 3][..], &[1, 2][..]));
        assert!(described.shards.iter().all(|shard| shard.member == member.name && shard.waits_for.is_empty()));

        let join =
            v1::Join { stream_name: "orders".into(), group: GROUP.into(), member: "a".into(), ..Default::default() };
        let requests = tokio_stream::once(v1::WorkRequest { what: Some(v1::work_request::What::Join(join)) });
        let refused = async { node.work(requests).await?.into_inner().message().await }.await.unwrap_err();
        assert!(refused.message().contains("uses another protocol"), "{refused}");
    }
    let health = site.client.readers().named(GROUP).health().await.unwrap().readers.remove(0);
    assert_eq!((health.is_kafka, health.records_behind, health.records_done), (true, 11, 5));
    assert!(health.conditions.iter().all(|condition| condition.state() == ReaderState::Late), "{health:?}");

    let oldest = GroupStart::TrimHorizon;
    assert_eq!(Lag::of(&groups.preview_seek(&orders(), GROUP, oldest).await.unwrap().shards).records, 32);
    let in_one = groups.preview_seek_shard(&orders(), GROUP, ShardId(1), ShardStart::Common(oldest)).await;
    assert!(in_one.unwrap_err().to_string().contains("seek the whole group"));
    groups.seek(&orders(), GROUP, oldest).await.unwrap();
    site.has_lag(32).await;
    groups.seek(&orders(), GROUP, GroupStart::Latest).await.unwrap();
    site.write(8..9).await;
    site.has_lag(4).await;
    let is_left = async || {
        let described = groups.describe(&orders(), GROUP).await.ok()?;
        let states = Vec::from_iter(described.shards.iter().map(|shard| shard.state));
        let wanted = [GroupShardState::Finished, GroupShardState::Free, GroupShardState::Free];
        (described.members.is_empty() && states == wanted).then_some(())
    };
    eventually("the member is dismissed", PATIENCE, is_left).await.unwrap();
    groups.delete(&orders(), GROUP).await.unwrap();
    assert_eq!(site.client.backups().source(&orders()).await.unwrap().definition.groups, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_read_across_the_border_of_tiering_until_they_expire() {
    let (site, bucket) = (Site::start(1).await, Bucket::in_memory().await);
    let streams = site.client.streams();
    let keep_local = async |secs| {
        let patch = StreamPatch { keep_local_secs: Edit::Set(secs), ..StreamPatch::default() };
        streams.update(&orders(), &patch).await.unwrap();
    };
    site.create_topic(1).await;
    bucket.give_to(&site.client, Duration::from_secs(24 * 3_600)).await;
    site.write(0..10).await;
    site.commit([3, 10, 10, 10]).await;
    keep_local(1).await;
    let is_tiered = async || streams.size(&orders()).await.ok().filter(|size| size.bytes == 0 && size.tiered_bytes > 0);
    eventually("all records have left the disk", PATIENCE, is_tiered).await.unwrap();
    keep_local(3_600).await;
    let between = SystemClock.now();
    site.write(10..15).await;
    site.has_counted(0..15).await;
    site.has_counted(7..15).await;
    site.has_lag(27).await;

    streams.trim(&orders(), between).await.unwrap();
    let has_expired = async || site.read(0, 9).await.is_none().then_some(());
    eventually("the offset has expired", PATIENCE, has_expired).await.unwrap();
    site.has_counted(10..15).await;
    site.has_lag(20).await;
    let has_lost = async || {
        let health = site.client.readers().named(GROUP).health().await.ok()?.readers.pop()?;
        (health.state() == ReaderState::LostRecords).then_some(health.records_expired)
    };
    assert_eq!(eventually("the group has lost records", PATIENCE, has_lost).await.unwrap(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_offsets_and_commits_also_from_a_survivor() {
    let (mut site, bucket) = (Site::start(3).await, Bucket::in_memory().await);
    let (store, progress) = (bucket.store(), Progress::default());
    site.create_topic(1).await;
    site.write(0..4).await;
    site.split(0).await;
    site.write(4..8).await;
    // The last one is ahead of the records, as when the group reads on while they are copied.
    let commits = [1, 6, 8, 11];
    site.commit(commits).await;
    let whole = thalweg_backup::create(&site.client, &store, &[], SystemClock.now(), &progress).await.unwrap().backup;

    // The survivor may be the last to learn of the group and its commits. The records precede those in its logs.
    let survivor = format!("http://{}", site.cluster.node(NodeId(3)).public_address());
    let mut groups = GroupServiceClient::connect(survivor.clone()).await.unwrap();
    let has_group = async || {
        let listed = groups.list_groups(v1::ListGroupsRequest { stream_name: "orders".to_owned() }).await;
        listed.ok()?.into_inner().groups.pop()
    };
    eventually("the survivor has the group", PATIENCE, has_group).await.unwrap();
    let mut loads = v1::load_service_client::LoadServiceClient::connect(survivor).await.unwrap();
    for (partition, offset) in ALL.zip(commits) {
        for (shard, offset) in site.shards_of(partition).await.into_iter().zip([offset.min(4), offset]) {
            let has_it = async || {
                let listed = loads.list_positions(v1::ListPositionsRequest { shard: Some(shard) }).await.ok()?;
                let mut known = listed.into_inner().commits.into_iter().flat_map(|group| group.commits);
                known.find(|commit| (commit.partition, commit.offset) == (partition.into(), offset))
            };
            eventually("the survivor has the commit", PATIENCE, has_it).await.unwrap();
        }
    }
    for lost in [1, 2].map(NodeId) {
        site.cluster.node(lost).kill().unwrap();
    }
    let left = thalweg_backup::create_without_majority(&site.client, &store, &[], SystemClock.now(), &progress);
    let left = left.await.unwrap().backup;
    drop(site);

    for backup in [whole, left] {
        let restored = Site::start(1).await;
        restore(&restored.client, &store, &backup, &orders()).await;
        restored.goes_on_after_a_loss(8, commits).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_keeps_offsets_and_commits_although_the_storage_is_lost_with_the_source() {
    let bucket = Bucket::in_memory().await;
    let sites = tokio::join!(site(1, &bucket), site(1, &bucket));
    let [mut source, standby] = [sites.0, sites.1].map(|(cluster, client)| Site { cluster, client });
    source.create_topic(2).await;
    source.client.standby().set_schedule(location(&bucket), Some(Duration::from_secs(1)), None).await.unwrap();
    standby.client.standby().follow(location(&bucket), None).await.unwrap();
    source.write(0..4).await;
    source.commit([4, 4, 0, 0]).await;
    caught_up(&standby.client).await;
    source.split(0).await;
    source.write(4..8).await;
    let commits = [2, 8, 5, 0];
    source.commit(commits).await;
    caught_up(&standby.client).await;

    source.cluster.kill_all().unwrap();
    bucket.set(Gate::Closed);
    open(&standby.client, false).await;
    standby.goes_on_after_a_loss(8, commits).await;
}
