//! Compacted shards. The tests choose the survivors themselves, and compare every way of reading with a list of them.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_catalog::{
    Catalog, CatalogOperation, Command, CompactionPolicy, FeatureLevel, GroupStart, JobChange, JobKind, NewStream,
    NodeRegistration, ReplicaSpec, ReshardId, StreamSettings,
};
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::position::At;
use thalweg_proto::v1::{
    CommitOffsetsRequest, FindHighestTimeRequest, FindOffsetsRequest, FindTimeRequest, GroupRef, OffsetCommit,
    PartitionRead, Position, ReadPartitionsRequest, ReadRequest, ShardBase,
};
use thalweg_shard::append::AppendError;
use thalweg_shard::{BaseError, LoadedBatch, LoadedPage, Replica, StartOffsets};
use thalweg_types::{
    BaseBuilder, BaseCut, Clock, Incarnation, NodeId, Partition, ShardId, StreamId, TopicRecord, UnixMillis,
    is_encrypted,
};

use crate::deleted_records::{Client, delete, earliest, record, stored};
use crate::encryption::{set_keys, with_key};
use crate::support::*;
use crate::topics::{INHERITED, PARTITIONS, SHARD, client, read, records_of, topic};

fn compacted(nodes: &[u64], floor: u64) -> ReplicaSpec {
    ReplicaSpec { compaction: Some(CompactionPolicy::default()), ..topic(nodes, floor) }
}

#[derive(Clone, Copy, Debug)]
struct Written {
    partition: Partition,
    offset: u64,
    time: i64,
    arrived: UnixMillis,
}

/// A round whose batches are built, but not appended.
struct Round {
    cut: BaseCut,
    batches: Vec<Bytes>,
}

impl Round {
    /// Appends the batches that the shard lacks, and closes the base.
    async fn finish(&self, shard: &Replica, starts: &[(Partition, u64)]) -> Result<(), BaseError> {
        let appended = shard.bases().growing.map_or(0, |base| base.indexes.len());
        for batch in &self.batches[appended..] {
            shard.append_base(batch.clone()).await?;
        }
        let starts = StartOffsets::from_iter(starts.iter().copied());
        shard.close_base(self.cut, self.batches.len() as u32, &starts, None, START).await
    }
}

/// The records that a consumer must receive.
#[derive(Clone, Default)]
struct Model(Vec<Written>);

impl Model {
    /// Writes one record for each time, in turns to the partitions 0 to 2.
    async fn write(&mut self, cluster: &Cluster, shard: &Replica, times: std::ops::Range<i64>) {
        for time in times {
            let batch = record((time % 3) as Partition, time).bytes().clone();
            let appended = shard.append(batch, None, PATIENCE).await.unwrap();
            let (partition, offset) = appended.first_offset.unwrap();
            self.0.push(Written { partition, offset, time, arrived: appended.arrived });
            cluster.clock.advance_ms(1);
        }
    }

    /// Plans a round over all records so far, with four survivors per batch.
    async fn plan(&mut self, cluster: &Cluster, shard: &Replica, survives: fn(i64) -> bool) -> Round {
        let cut = shard.cut_before(cluster.clock.now()).await.unwrap().unwrap();
        self.0.retain(|written| survives(written.time));
        let mut builder = BaseBuilder::new(cut, 0, Default::default());
        let batches = self.0.chunks(4).map(|part| {
            for &Written { partition, offset, time, arrived } in part {
                let batch = record(partition, time);
                let record = batch.refs().next().unwrap();
                builder.push(TopicRecord { partition, offset, arrived, record }).unwrap();
            }
            builder.take().unwrap()
        });
        Round { cut, batches: batches.collect() }
    }

    async fn compact(&mut self, cluster: &Cluster, shard: &Replica, survives: fn(i64) -> bool) {
        self.plan(cluster, shard, survives).await.finish(shard, &[]).await.unwrap();
    }

    fn from(&self, partition: u32, offset: u64) -> Vec<(u64, i64)> {
        let own = self.0.iter().filter(|it| u32::from(it.partition) == partition && it.offset >= offset);
        own.map(|it| (it.offset, it.time)).collect()
    }

    async fn check(&self, client: &mut Client, offset: u64) {
        let partitions = [2, 0, 3, 1];
        let found = read(client, &partitions.map(|partition| (partition, offset))).await;
        assert_eq!(found, partitions.map(|partition| Some(self.from(partition, offset))), "from {offset}");
    }
}

/// Reads the next record of a partition, if it has one, and keeps the bookmark.
async fn next(client: &mut Client, at: &mut PartitionRead) -> Option<(u64, i64)> {
    for _ in 0..10 {
        let request = ReadPartitionsRequest {
            shard: SHARD,
            partitions: vec![*at],
            max_bytes: 1,
            wait_ms: 0,
            follower_index: None,
        };
        let answer = client.read_partitions(request).await.unwrap().into_inner();
        let progress = answer.partitions[0];
        assert!(!progress.is_expired && progress.removed_until == 0, "{progress:?}");
        at.offset = progress.offset;
        at.index = progress.index;
        let mut records = Vec::from_iter(answer.batches.iter().flat_map(|batch| records_of(batch, at.partition)));
        assert!(records.len() <= 1);
        if !records.is_empty() || progress.offset == progress.end {
            return records.pop();
        }
    }
    panic!("the read makes no progress: {at:?}");
}

async fn offsets_at(client: &mut Client, at: At) -> Vec<u64> {
    let request = FindOffsetsRequest { shard: SHARD, position: Some(Position { at: Some(at) }) };
    client.find_offsets(request).await.unwrap().into_inner().offsets
}

/// Copies the log as a backup does, one batch at a time.
async fn back_up(cluster: &Cluster) -> (Vec<LoadedBatch>, ShardBase) {
    let mut client = cluster.client(1).await;
    let mut batches = Vec::new();
    let mut index = 0;
    loop {
        let position = Some(Position { at: Some(At::AtIndex(index)) });
        let request = ReadRequest {
            shard: SHARD,
            position,
            max_bytes: 1,
            with_base: true,
            accepts_large_headers: true,
            ..ReadRequest::default()
        };
        let page = client.read(request).await.unwrap().into_inner();
        let is_last = page.batches.is_empty() || page.end.is_some();
        index = page.next_index;
        batches.extend(page.batches.into_iter().map(|it| LoadedBatch {
            index: it.index,
            arrived: UnixMillis(it.arrived_ms),
            batch: it.batch,
        }));
        if is_last {
            return (batches, page.base.unwrap());
        }
    }
}

async fn start(spec: ReplicaSpec) -> (Cluster, Arc<Replica>, Client, Model) {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec]);
    let shard = cluster.leader_among(&[1], 1).await;
    let client = client(&cluster, 1).await;
    (cluster, shard, client, Model::default())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_offset_and_every_time_leads_to_the_next_survivor() {
    let (cluster, shard, mut client, mut model) = start(compacted(&[1], 0)).await;
    model.write(&cluster, &shard, 0..60).await;
    let round = model.plan(&cluster, &shard, |time| time % 4 != 3 && (time % 3 != 1 || time % 25 == 0)).await;
    model.write(&cluster, &shard, 60..62).await;
    shard.append_base(round.batches[0].clone()).await.unwrap();
    model.write(&cluster, &shard, 62..65).await;
    round.finish(&shard, &[]).await.unwrap();

    assert_eq!(earliest(&mut client).await, [0, 0]);
    assert_eq!(stored(&shard).await, [60, 61, 62, 63, 64], "native readers see only the tail");
    assert_eq!(shard.cut_before(round.cut.arrived).await.unwrap(), None, "the next cut must include this base");
    for offset in (INHERITED..INHERITED + 22).chain([0]) {
        model.check(&mut client, offset).await;
    }
    for time_ms in 0..63 {
        let partition = time_ms as u32 / 2 % 3;
        let expected = model.from(partition, 0).into_iter().find(|(_, time)| *time >= time_ms).unwrap();
        let found = client.find_time(FindTimeRequest { shard: SHARD, partition, time_ms }).await.unwrap().into_inner();
        assert_eq!((found.offset.unwrap(), found.time_ms), expected);
        let by_arrival = offsets_at(&mut client, At::AtTimestampMs(START.0 + time_ms as u64)).await;
        assert_eq!(by_arrival[partition as usize], expected.0);
    }

    model.compact(&cluster, &shard, |time| time < 40).await;
    model.check(&mut client, 0).await;
    let highest = client.find_highest_time(FindHighestTimeRequest { shard: SHARD, partition: 0 }).await.unwrap();
    assert_eq!(highest.into_inner().time_ms, 36);
    while shard.count_bytes().await.unwrap() {}
    assert_eq!(shard.size().bytes, shard.bases().bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bookmark_skips_no_record_when_the_base_changes() {
    let (cluster, shard, mut client, mut model) = start(compacted(&[1], 0)).await;
    let first = PartitionRead { partition: 0, offset: INHERITED, index: 0, max_bytes: 1 };
    let mut bookmarks = vec![first];
    for time in [0, 21, 42] {
        model.write(&cluster, &shard, time..time + 15).await;
        let round = model.plan(&cluster, &shard, |time| time % 4 != 1).await;
        model.write(&cluster, &shard, time + 15..time + 21).await;
        let mut at = first;
        while next(&mut client, &mut at).await.is_some() {
            bookmarks.push(at);
        }
        round.finish(&shard, &[]).await.unwrap();
        for mut at in bookmarks.iter().copied() {
            for expected in model.from(0, at.offset).into_iter().take(3) {
                assert_eq!(next(&mut client, &mut at).await, Some(expected));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_during_rounds_return_every_survivor_once() {
    let (cluster, shard, mut client, mut model) = start(compacted(&[1], 0)).await;
    for time in (0..60).step_by(6) {
        model.write(&cluster, &shard, time..time + 6).await;
        let round = model.plan(&cluster, &shard, |_| true).await;
        let writer = shard.clone();
        let running = tokio::spawn(async move { round.finish(&writer, &[]).await });
        while !running.is_finished() {
            model.check(&mut client, INHERITED).await;
        }
        running.await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_serves_the_offsets_of_its_ancestors_once_it_has_a_base() {
    let (cluster, shard, mut client, mut model) = start(compacted(&[1], 5_000)).await;
    assert_eq!(read(&mut client, &[(0, 7)]).await, [None]);
    model.0.extend([(0, 7), (1, 3), (1, 50), (0, 99)].map(|(partition, offset)| Written {
        partition,
        offset,
        time: 0,
        arrived: UnixMillis(1),
    }));
    let round = model.plan(&cluster, &shard, |_| true).await;
    assert_eq!(delete(&mut client, SHARD, 1, 4).await.unwrap(), 4);
    assert_eq!(offsets_at(&mut client, At::Latest(true)).await, [INHERITED; 8]);
    round.finish(&shard, &[(0, 2)]).await.unwrap();
    model.write(&cluster, &shard, 1..7).await;

    for _ in 0..2 {
        assert_eq!(earliest(&mut client).await, [2, 4]);
        assert_eq!(read(&mut client, &[(0, 1), (1, 3)]).await, [None, None]);
        for offset in [4, INHERITED, 4_000, 5_001] {
            model.check(&mut client, offset).await;
        }
        model.compact(&cluster, &shard, |_| true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_joins_after_two_rounds_rebuilds_the_base_and_continues_the_third() {
    let cluster = Cluster::start(2).await;
    cluster.node(1).host.apply_specs(vec![compacted(&[1], 0)]);
    let shard = cluster.leader_among(&[1], 1).await;
    let mut model = Model::default();
    model.write(&cluster, &shard, 0..6).await;
    let retried = record(5, 0).bytes().clone();
    let original = shard.append(retried.clone(), tag(1), PATIENCE).await.unwrap();
    for time in [6, 18] {
        model.write(&cluster, &shard, time..time + 12).await;
        model.compact(&cluster, &shard, |time| time % 2 == 0).await;
    }
    let before = model.clone();
    let round = model.plan(&cluster, &shard, |time| time % 4 == 0).await;
    shard.append_base(round.batches[0].clone()).await.unwrap();

    let spec = compacted(&[1, 2], 0);
    cluster.apply(&[ReplicaSpec { bootstrap: false, preferred_leader: Some(NodeId(2)), ..spec }]);
    let successor = cluster.leader_among(&[2], 1).await;
    let mut client = client(&cluster, 2).await;
    assert_eq!(successor.bases(), shard.bases());
    before.check(&mut client, 0).await;
    assert!(matches!(successor.append_base(round.batches[0].clone()).await, Err(BaseError::Superseded)));
    round.finish(&successor, &[]).await.unwrap();
    model.check(&mut client, 0).await;

    let retry = successor.append(retried, tag(1), PATIENCE).await.unwrap();
    assert!(retry.duplicate && retry.first == original.first);
    assert!(offsets_at(&mut client, At::AtIndex(original.first.raft_index())).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_that_is_sealed_during_a_round_keeps_its_records_until_it_expires_as_a_whole() {
    let (cluster, shard, mut client, mut model) = start(compacted(&[1], 0)).await;
    model.write(&cluster, &shard, 0..9).await;
    model.compact(&cluster, &shard, |time| time > 1).await;
    model.write(&cluster, &shard, 9..12).await;
    let round = model.clone().plan(&cluster, &shard, |time| time > 4).await;
    shard.append_base(round.batches[0].clone()).await.unwrap();
    cluster.apply(&[ReplicaSpec { seal: Some(ReshardId(1)), writable: false, ..compacted(&[1], 0) }]);
    assert!(!cluster.observed(1, 1, |seen| seen.sealed_at.is_some()).await.expired);
    assert!(matches!(round.finish(&shard, &[]).await, Err(BaseError::Sealed)));

    cluster.clock.advance_ms(DAY_MS + 1);
    cluster.observed(1, 1, |seen| seen.expired).await;
    model.check(&mut client, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_missed_a_round_switches_to_the_next_complete_base() {
    let (cluster, shard, _, mut model) = start(compacted(&[1], 0)).await;
    let standby = Cluster::start(1).await;
    let host = &standby.node(1).host;
    let closed = ReplicaSpec {
        bootstrap: false,
        writable: false,
        closed: true,
        children: vec![ShardId(7)],
        ..compacted(&[1], 0)
    };
    host.apply_specs(vec![ReplicaSpec { loading: true, ..closed.clone() }]);
    let load = async |page| {
        host.load(StreamId(1), ShardId(1), page).await.unwrap();
        host.loaded_cut(StreamId(1), ShardId(1)).await.unwrap().map(|cut| cut.index)
    };
    let mut loaded = None;
    for time in [0, 12, 24] {
        model.write(&cluster, &shard, time..time + 12).await;
        model.compact(&cluster, &shard, |time| time % 2 == 0).await;
        if time == 12 {
            continue;
        }
        if time == 24 {
            // The end of a closed shard must not hide the base batches after its last record.
            shard.seal(1).await.unwrap();
            cluster.apply(std::slice::from_ref(&closed));
        }
        let (batches, base) = back_up(&cluster).await;
        let page = LoadedPage { first_index: base.cut_index + 1, batches, ..LoadedPage::default() };
        let mut incomplete = page.clone();
        assert_eq!(incomplete.batches.pop().unwrap().index, base.closing_index);
        assert_eq!(load(incomplete).await, loaded);
        loaded = load(page).await;
        assert_eq!(loaded, Some(base.cut_index));
        assert_eq!(standby.node(1).log.group(closed.group).state().trimmed.map(|(index, _)| index), loaded);
    }
    load(LoadedPage { closed: Some(START), ..LoadedPage::default() }).await;

    host.apply_specs(vec![closed]);
    let promoted = standby.leader(1).await;
    let mut client = client(&standby, 1).await;
    model.check(&mut client, 0).await;
    assert_eq!(promoted.extent(), shard.extent());
    assert_eq!(offsets_at(&mut client, At::Latest(true)).await[..4], [112, 112, 112, INHERITED]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_base_batch_is_refused_from_producers_and_below_its_feature_level() {
    let cluster = Cluster::start(1).await;
    cluster.node(1).host.set_feature_level(FeatureLevel::MANAGED_JOBS);
    cluster.apply(&[compacted(&[1], 0)]);
    let shard = cluster.leader(1).await;
    let mut model = Model::default();
    model.write(&cluster, &shard, 0..1).await;
    let round = model.plan(&cluster, &shard, |_| true).await;
    let refused = round.finish(&shard, &[]).await.unwrap_err();
    assert!(refused.to_string().contains("need a newer version on all nodes"), "{refused}");

    cluster.node(1).host.set_feature_level(FeatureLevel::OWNERSHIP);
    assert!(matches!(shard.append(round.batches[0].clone(), None, PATIENCE).await, Err(AppendError::Batch(_))));
    assert!(shard.append_base(round.batches[0].slice(..40)).await.is_err());
    assert_eq!(shard.bases().bytes(), 0);
}

/// A catalog whose first stream has a Kafka group and a native group.
fn catalog_with_groups() -> Catalog {
    let stream = compacted(&[1], 0).stream;
    let node = NodeRegistration {
        id: NodeId(1),
        incarnation: Incarnation(1),
        peer_address: "n1:4568".into(),
        public_address: "n1:4567".into(),
        admin_address: "n1:4569".into(),
        zone: "a".into(),
    };
    let mut catalog = Catalog::new();
    let voters = [node.id].into();
    catalog
        .apply(&Command::FormCluster { cluster_id: "c".into(), token_secret: "s".into(), voters, now: START })
        .unwrap();
    catalog.apply(&Command::RegisterNode { node, now: START }).unwrap();
    catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::CURRENT }).unwrap();
    let settings = Box::new(StreamSettings { partitions: Some(PARTITIONS), ..StreamSettings::default() });
    let wanted = CatalogOperation::CreateStream(NewStream { settings, ..NewStream::named(stream.clone(), 1) });
    catalog.apply(&wanted.command(&catalog, START, 7).unwrap()).unwrap();
    let id = catalog.stream(&stream).unwrap().id;
    catalog.apply(&Command::ShardsOpened { stream: stream.clone(), id }).unwrap();
    catalog
        .apply(&Command::CreateKafkaGroup { stream: stream.clone(), group: "kafka".into(), creator: None, now: START })
        .unwrap();
    let start = GroupStart::TrimHorizon;
    let change = Box::new(JobChange::Create {
        kind: JobKind::Deliver,
        definition: r#"{"to": "postgres://db/shop/orders", "rows": {"key": ["id"]}}"#.to_owned(),
        hold_ms: 0,
        start,
        handled: Default::default(),
        created_by: None,
        is_paused: true,
    });
    catalog
        .apply(&Command::ChangeJob { stream: stream.clone(), group: "deliver:mirror".into(), change, now: START })
        .unwrap();
    catalog
        .apply(&Command::CreateGroup {
            stream,
            group: "native".into(),
            start,
            handled: Default::default(),
            filter: None,
            now: START,
        })
        .unwrap();
    catalog
}

#[tokio::test(flavor = "multi_thread")]
async fn a_native_group_loses_what_is_compacted_and_a_kafka_group_only_what_expires() {
    let catalog = Arc::new(catalog_with_groups());
    let stream = catalog.stream(&compacted(&[1], 0).stream).unwrap();
    let (cluster, shard, mut client, mut model) =
        start(ReplicaSpec { stream_id: stream.id, ..compacted(&[1], 0) }).await;
    cluster.node(1).host.set_catalog(catalog.clone());
    let waiting_and_lost = async |group: &str| {
        let facts = shard.reader_facts(&stream.groups[group], 1, 1 << 20).await.unwrap();
        (facts.waiting.unwrap().records, facts.counts.unwrap().expired.unwrap_or_default().records)
    };
    let request = CommitOffsetsRequest {
        coordinator: None,
        shard: Some(to_shard_ref(stream.id, ShardId(1))),
        group: Some(GroupRef { group: "kafka".into(), generation: stream.groups["kafka"].generation }),
        commits: (0..3)
            .map(|partition| OffsetCommit { partition, offset: INHERITED, ..OffsetCommit::default() })
            .collect(),
    };
    client.commit_offsets(request).await.unwrap();
    model.write(&cluster, &shard, 0..12).await;
    model.compact(&cluster, &shard, |time| time < 6).await;
    model.write(&cluster, &shard, 12..14).await;
    assert_eq!(waiting_and_lost("kafka").await, (8, 0));
    assert_eq!(waiting_and_lost("native").await, (2, 12));
    assert_eq!(waiting_and_lost("deliver:mirror").await.1, 0, "it will load the base");

    model.plan(&cluster, &shard, |time| time > 0).await.finish(&shard, &[(0, INHERITED + 1)]).await.unwrap();
    model.compact(&cluster, &shard, |_| true).await;
    assert_eq!(waiting_and_lost("kafka").await, (7, 1));
    assert_eq!(waiting_and_lost("native").await, (0, 14));
    assert_eq!(shard.unhandled(&stream.groups["kafka"], cluster.clock.now(), 1).await.unwrap().records, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_encrypts_the_plain_survivors_and_waits_for_the_key() {
    let (cluster, shard, mut client, mut model) = start(compacted(&[1], 0)).await;
    model.write(&cluster, &shard, 0..24).await;
    let round = model.plan(&cluster, &shard, |time| time % 2 == 0).await;
    cluster.apply(&[with_key(1, compacted(&[1], 0))]);
    cluster.observed(1, 1, |seen| seen.key_epochs.fenced == 1).await;
    assert!(matches!(round.finish(&shard, &[]).await, Err(BaseError::Append(AppendError::Key(_)))));
    assert_eq!(shard.bases().bytes(), 0);

    set_keys(&cluster, &[1]);
    round.finish(&shard, &[]).await.unwrap();
    for index in shard.bases().current.unwrap().base.indexes.clone() {
        assert!(is_encrypted(&shard.read_base(index).await.unwrap().batch));
    }
    cluster.observed(1, 1, |seen| seen.key_epochs.oldest == 1).await;
    model.check(&mut client, INHERITED).await;
    model.check(&mut client, INHERITED + 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kafka_group_keeps_its_lag_and_has_a_problem_while_the_encryption_key_is_missing() {
    let catalog = Arc::new(catalog_with_groups());
    let stream = catalog.stream(&compacted(&[1], 0).stream).unwrap();
    let spec = with_key(1, ReplicaSpec { stream_id: stream.id, ..compacted(&[1], 0) });
    let (cluster, shard, _, mut model) = start(spec).await;
    cluster.node(1).host.set_catalog(catalog.clone());
    set_keys(&cluster, &[1]);
    model.write(&cluster, &shard, 0..6).await;
    for _ in ["in the log", "in a base"] {
        set_keys(&cluster, &[]);
        let without = shard.reader_facts(&stream.groups["kafka"], 1, 1 << 20).await.unwrap();
        set_keys(&cluster, &[1]);
        let with = shard.reader_facts(&stream.groups["kafka"], 1, 1 << 20).await.unwrap();
        assert_eq!((without.waiting, with.waiting.unwrap().records), (with.waiting, 6));
        assert!(without.problem.contains("is missing") && with.problem.is_empty(), "{without:?}");
        model.compact(&cluster, &shard, |_| true).await;
    }
}
