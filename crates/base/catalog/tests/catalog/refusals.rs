//! The text of every refusal as a user reads it: what is wrong, and what would be accepted.

use thalweg_catalog::{
    Catalog, CatalogOperation, Command, Missing, NewStream, NodeChange, NodesProblem, Refusal, RefusalKind, ReshardId,
    ReshardKind, RetentionChange, Rules, decode_outcome, encode_outcome,
};
use thalweg_types::{HashKey, Incarnation, NodeId, ShardId, StreamId};

use crate::support::{
    START, ask, at_hour, cluster_with_stream, ids, merge, name, plan, registration, reshard_now, split,
};

#[track_caller]
fn refused(catalog: &mut Catalog, command: Command, kind: RefusalKind, text: &str) {
    let outcome = catalog.apply(&command);
    let bytes = encode_outcome(&outcome);
    assert_eq!(decode_outcome(&bytes).unwrap(), outcome, "the encoding keeps every field");
    let refusal = outcome.unwrap_err();
    assert_eq!((refusal.to_string().as_str(), refusal.kind()), (text, kind));
}

#[track_caller]
fn wish_refused(catalog: &mut Catalog, wish: CatalogOperation, kind: RefusalKind, text: &str) {
    let operation = CatalogOperation::decode(&wish.encode()).unwrap();
    assert_eq!(operation, wish);
    match operation.command(catalog, at_hour(1), 7) {
        Ok(command) => refused(catalog, command, kind, text),
        Err(refusal) => assert_eq!((refusal.to_string().as_str(), refusal.kind()), (text, kind)),
    }
}

fn create(change: impl Fn(&mut NewStream)) -> CatalogOperation {
    let mut wanted = NewStream::named(name("new"), 2);
    change(&mut wanted);
    CatalogOperation::CreateStream(wanted)
}

#[test]
fn creating_a_stream() {
    let c = &mut cluster_with_stream(2);
    use RefusalKind::{Exists, Invalid, LimitExceeded};
    wish_refused(c, create(|w| w.name = name("s")), Exists, "stream `s` already exists");
    let few = "a stream must have 1 to 10000 shards; 0 would be too few";
    wish_refused(c, create(|w| w.shard_count = 0), LimitExceeded, few);
    let many = "a stream must have 1 to 10000 shards; 10001 would be too many";
    wish_refused(c, create(|w| w.shard_count = 10_001), LimitExceeded, many);
    let replication = "replication factor 8 is out of range; choose 1 to 7";
    wish_refused(c, create(|w| w.replication = 8), Invalid, replication);
    let bytes = "maximum record size of 20000000 bytes is out of range; choose 1024 to 10485760";
    wish_refused(c, create(|w| w.record_bytes_max = 20_000_000), Invalid, bytes);
    c.apply(&Command::SetShardLimit { shards: 3 }).unwrap();
    let limit = "the cluster has 2 open shards, and adding 2 would exceed the maximum of 3";
    wish_refused(c, create(|_| ()), LimitExceeded, limit);
}

#[test]
fn retention() {
    let c = &mut cluster_with_stream(1);
    let set = |hours, change| CatalogOperation::SetRetention { stream: name("s"), hours, change };
    let mut check = |hours, change, text: &str| wish_refused(c, set(hours, change), RefusalKind::Invalid, text);
    check(23, RetentionChange::Set, "retention of 23 hours is too short; the minimum is 24");
    check(8761, RetentionChange::Set, "retention of 8761 hours is too long; the maximum is 8760");
    let rise = "cannot decrease the retention to 48 hours, because it is currently 24 hours; increase it instead";
    check(48, RetentionChange::Decrease, rise);
    ask(c, set(48, RetentionChange::Increase), START).unwrap();
    let fall = "cannot increase the retention to 24 hours, because it is currently 48 hours; decrease it instead";
    wish_refused(c, set(24, RetentionChange::Increase), RefusalKind::Invalid, fall);
}

#[test]
fn streams_that_are_not_there_or_not_ready() {
    let c = &mut cluster_with_stream(1);
    let missing = CatalogOperation::DeleteStream { stream: name("t"), with_consumers: false };
    wish_refused(c, missing, RefusalKind::NotFound(Missing::Stream), "stream `t` does not exist");
    ask(c, create(|_| ()), START).unwrap();
    let scale = CatalogOperation::UpdateShardCount { stream: name("new"), target: 3, rules: Rules::Free };
    wish_refused(c, scale, RefusalKind::InUse, "stream `new` is CREATING, but must be ACTIVE");
    let retention = CatalogOperation::SetRetention { stream: name("new"), hours: 48, change: RetentionChange::Set };
    wish_refused(c, retention, RefusalKind::InUse, "stream `new` is CREATING, but must be ACTIVE or UPDATING");
    let stale = Command::ShardsOpened { stream: name("new"), id: StreamId(77) };
    refused(c, stale, RefusalKind::Overtaken, "stream `new` has been deleted and recreated in the meantime");
}

#[test]
fn splitting_and_merging() {
    let c = &mut cluster_with_stream(3);
    reshard_now(c, split(2), at_hour(1));
    use RefusalKind::{Invalid, NotFound};
    let at = ReshardKind::Split { shard: ShardId(0), at: Some(HashKey(1)) };
    let edge = "cannot split shardId-000000000000 at 1: choose a hash key greater than 0 + 1 and less than \
                113427455640312821154458202477256070484";
    refused(c, plan(c, at, START), Invalid, edge);
    let far = "shardId-000000000000 and shardId-000000000003 are not adjacent: the second shard must start directly \
               after the first, at hash key 113427455640312821154458202477256070485";
    refused(c, plan(c, merge(0, 3), START), Invalid, far);
    let closed = "shardId-000000000002 of stream `s` has already been split or merged; choose an open shard";
    refused(c, plan(c, split(2), START), Invalid, closed);
    refused(c, plan(c, split(9), START), NotFound(Missing::Shard), "stream `s` has no shardId-000000000009");
}

#[test]
fn reshards_that_are_under_way_or_over() {
    let c = &mut cluster_with_stream(2);
    c.apply(&plan(c, split(0), START)).unwrap();
    let busy = "stream `s` is UPDATING, but must be ACTIVE";
    refused(c, plan(c, split(1), START), RefusalKind::InUse, busy);
    let reshard = ReshardId(1);
    let early = Command::FlipReshard { reshard, endings: vec![], now: START };
    let overtaken = RefusalKind::Overtaken;
    refused(c, early.clone(), overtaken, "reshard 1 has not started to seal its parents");
    c.apply(&Command::SealParents { reshard }).unwrap();
    let sealed = "reshard 1 can no longer be aborted, because its parent shards may already be closed for writes";
    refused(c, Command::AbortReshard { reshard }, overtaken, sealed);
    let ending = "reshard 1 requires an ending sequence number for shardId-000000000000 that is lower than the \
                  sequence numbers of its children";
    refused(c, early, overtaken, ending);
    let ended = Command::SealParents { reshard: ReshardId(9) };
    refused(c, ended, overtaken, "reshard 9 has already finished or was never started");
}

#[test]
fn shards_of_a_running_scaling() {
    let c = &mut cluster_with_stream(2);
    let scale = |target| CatalogOperation::UpdateShardCount { stream: name("s"), target, rules: Rules::Free };
    ask(c, scale(8), START).unwrap();
    let steps = thalweg_catalog::scale::next_commands(c, &name("s"), 1, 1, START);
    c.apply(&steps[0]).unwrap();
    let busy = "shardId-000000000000 of stream `s` is part of reshard 1; wait until the reshard has finished";
    refused(c, steps[0].clone(), RefusalKind::InUse, busy);
    let runs = "stream `s` is being scaled to 8 shards; wait until scaling has finished";
    wish_refused(c, scale(4), RefusalKind::InUse, runs);
    let opening = Command::SetReplicas { stream: name("s"), shard: ShardId(2), replicas: ids(&[1]) };
    let text = "shardId-000000000002 of stream `s` is still opening; wait until it is open";
    refused(c, opening, RefusalKind::InUse, text);
    ask(c, CatalogOperation::StopScaling { stream: name("s") }, START).unwrap();
    let none = CatalogOperation::StopScaling { stream: name("s") };
    wish_refused(c, none, RefusalKind::Invalid, "stream `s` is not being scaled");
}

#[test]
fn replicas() {
    let c = &mut cluster_with_stream(1);
    c.apply(&Command::RegisterNode { node: registration(4, "d"), now: START }).unwrap();
    c.apply(&Command::ChangeNode { node: NodeId(4), change: NodeChange::Drain, now: START }).unwrap();
    let set = |replicas: &[u64]| Command::SetReplicas { stream: name("s"), shard: ShardId(0), replicas: ids(replicas) };
    let overtaken = RefusalKind::Overtaken;
    refused(c, set(&[]), overtaken, "invalid set of nodes: no node was given");
    refused(c, set(&[1, 1]), overtaken, "invalid set of nodes: node 1 is listed twice");
    refused(c, set(&[1, 9]), overtaken, "invalid set of nodes: node 9 is not registered");
    refused(c, set(&[1, 4]), overtaken, "invalid set of nodes: node 4 is Draining, but only active nodes can be used");
    let settled = Command::ReplicasSettled { stream: name("s"), shard: ShardId(0), voters: ids(&[1]), placement: None };
    let wanted = c.shard(&name("s"), ShardId(0)).unwrap().replicas.clone();
    refused(c, settled, overtaken, &format!("the Raft group's voters are [NodeId(1)], but should be {wanted:?}"));
    let lead = CatalogOperation::TransferLeader { stream: name("s"), shard: ShardId(0), to: NodeId(4) };
    let [a, b, c3] = wanted[..] else { panic!("three replicas: {wanted:?}") };
    let text = format!("node 4 has no replica of shardId-000000000000; choose one of {a}, {b} or {c3}");
    wish_refused(c, lead, RefusalKind::Invalid, &text);
    let nobody = CatalogOperation::TransferLeader { stream: name("s"), shard: ShardId(0), to: NodeId(9) };
    wish_refused(c, nobody, RefusalKind::NotFound(Missing::Node), "node 9 is not registered");
    let expired = Command::ExpireShards { stream: name("s"), shards: vec![ShardId(0)], now: START };
    refused(c, expired, overtaken, "shardId-000000000000 of stream `s` is still open or within its retention period");
}

#[test]
fn placements_that_a_change_of_nodes_has_overtaken() {
    let c = &mut cluster_with_stream(1);
    let create = |placement| Command::CreateStream { wanted: NewStream::named(name("new"), 1), placement, now: START };
    let overtaken = RefusalKind::Overtaken;
    refused(c, create(vec![]), overtaken, "invalid set of nodes: expected 1 replica sets, but got 0");
    refused(c, create(vec![ids(&[1, 2])]), overtaken, "invalid set of nodes: expected 3 nodes, but got 2");
    let problem = NodesProblem::Unknown(NodeId(8));
    assert_eq!(c.apply(&create(vec![ids(&[1, 2, 8])])), Err(Refusal::Nodes { problem }));
}

#[test]
fn nodes() {
    let c = &mut cluster_with_stream(2);
    use RefusalKind::{InUse, Invalid, NotFound};
    let register = |id, incarnation| {
        let mut node = registration(id, "a");
        node.incarnation = Incarnation(incarnation);
        Command::RegisterNode { node, now: START }
    };
    refused(c, register(0, 1), Invalid, "node id 0 is not allowed; ids start at 1");
    let disk = "node id 1 belongs to another data directory; start this node with a new id";
    refused(c, register(1, 5), Invalid, disk);
    c.apply(&register(4, 1004)).unwrap();
    c.apply(&Command::RemoveNode { node: NodeId(4) }).unwrap();
    let gone = "node 4 was permanently removed from the cluster, and its id cannot be reused: to add this machine, \
                start it with a new --node-id and an empty --data-dir";
    refused(c, register(4, 1004), Invalid, gone);
    let drain = CatalogOperation::DrainNode { node: NodeId(4), cancel: false };
    wish_refused(c, drain, Invalid, "cannot Drain node 4: it is Removed");
    let unknown = CatalogOperation::DrainNode { node: NodeId(9), cancel: true };
    wish_refused(c, unknown, NotFound(Missing::Node), "node 9 is not registered");
    let used = "node 1 still holds 2 replicas and is a controller voter; drain it and wait until it is empty";
    wish_refused(c, CatalogOperation::RemoveNode { node: NodeId(1) }, InUse, used);
    let form =
        Command::FormCluster { cluster_id: "c2".into(), token_secret: String::new(), voters: ids(&[1]), now: START };
    let formed =
        "cluster `c1` has already been formed; to form a new cluster, start the node with an empty data directory";
    refused(c, form, Invalid, formed);
}

#[test]
fn settings_consumers_and_keys() {
    use RefusalKind::{Exists, InUse, Invalid, LimitExceeded, NotFound};
    let s = || name("s");
    let consumer = || "c".to_owned();
    let cases = [
        (
            Refusal::StreamIncarnation { stream: s(), id: StreamId(3), current: StreamId(4) },
            NotFound(Missing::Stream),
            "stream `s` with id 3 no longer exists; the current stream with that name has id 4",
        ),
        (
            Refusal::StreamHasConsumers { stream: s(), consumers: 2 },
            InUse,
            "stream `s` has 2 fan-out consumers; deregister them first, or delete them together with the stream",
        ),
        (Refusal::TooManyTags { given: 51 }, LimitExceeded, "too many tags: 51 exceeds the maximum of 50"),
        (
            Refusal::TagKey { key: "a#".to_owned() },
            Invalid,
            "invalid tag key `a#`: use 1 to 128 letters, digits, spaces or `_ . / = + - % @ :`, and do not begin with \
             `aws:`",
        ),
        (
            Refusal::TagValue { key: "a".to_owned(), value: "#".to_owned() },
            Invalid,
            "invalid value `#` for tag `a`: use at most 256 letters, digits, spaces or `_ . / = + - % @ :`",
        ),
        (
            Refusal::EncryptionKey { chars: 0 },
            Invalid,
            "an encryption key name must be 1 to 2048 characters long, not 0",
        ),
        (Refusal::Policy { bytes: 30_000 }, Invalid, "a resource policy must be 1 to 20480 bytes long, not 30000"),
        (Refusal::ZeroLimit, Invalid, "a limit of 0 would block all traffic; omit the limit if you do not want one"),
        (
            Refusal::WarmThroughput { given: 10_241 },
            Invalid,
            "warm throughput of 10241 MiB/s exceeds the maximum of 10240 MiB/s",
        ),
        (Refusal::WarmThroughputMode, Invalid, "warm throughput can be set only on on-demand streams"),
        (
            Refusal::WarmThroughputCommitment,
            Invalid,
            "warm throughput requires a minimum throughput commitment in the account settings",
        ),
        (Refusal::DistributionMode, Invalid, "automatic record distribution is available only for on-demand streams"),
        (
            Refusal::ModeChanges { stream: s() },
            LimitExceeded,
            "the mode of stream `s` has already been changed 2 times in the last 24 hours; try again later",
        ),
        (
            Refusal::OnDemandStreams { count: 5, limit: 5 },
            LimitExceeded,
            "there are already 5 on-demand streams; the limit is 5",
        ),
        (
            Refusal::OnDemandReshard { stream: s() },
            Invalid,
            "cannot split or merge the shards of on-demand stream `s` manually; switch it to provisioned mode first",
        ),
        (
            Refusal::ScalingBounds { stream: s(), open: 5, target: 11, least: 3, most: 10 },
            LimitExceeded,
            "stream `s` has 5 open shards, so the target shard count must be between 3 and 10",
        ),
        (
            Refusal::ScalingsPerDay { stream: s(), count: 10 },
            LimitExceeded,
            "stream `s` has already been scaled 10 times in the last 24 hours; try again later",
        ),
        (
            Refusal::ConsumerName { name: "c d".to_owned() },
            Invalid,
            "invalid consumer name `c d`: use 1 to 128 characters from a-z A-Z 0-9 _ . -",
        ),
        (
            Refusal::ConsumerExists { stream: s(), consumer: consumer() },
            Exists,
            "stream `s` already has a consumer `c`",
        ),
        (
            Refusal::ConsumerUnknown { stream: s(), consumer: consumer() },
            NotFound(Missing::Consumer),
            "stream `s` has no consumer `c`",
        ),
        (
            Refusal::ConsumerLimit { stream: s(), limit: 20 },
            LimitExceeded,
            "stream `s` already has the maximum of 20 consumers",
        ),
        (
            Refusal::AccessKeyId { id: "a/b".to_owned() },
            Invalid,
            "invalid access key id `a/b`: use 1 to 128 characters from a-z A-Z 0-9 _ . -",
        ),
        (Refusal::AccessKeySecret, Invalid, "an access key's secret must consist of 1 to 256 visible ASCII characters"),
        (
            Refusal::AllowedAction { action: "Get Records".to_owned() },
            Invalid,
            "invalid action pattern `Get Records`: use 1 to 64 letters, `*` and `?`, without a service prefix, as in \
             `Describe*`",
        ),
        (Refusal::AllowedActions { count: 65 }, Invalid, "an access key can have at most 64 action patterns, not 65"),
        (
            Refusal::AllowedStream { pattern: "a/b".to_owned() },
            Invalid,
            "invalid stream pattern `a/b`: use 1 to 192 characters from a-z A-Z 0-9 _ . - @, `*` and `?`, as in \
             `orders*`",
        ),
        (Refusal::AllowedStreams { count: 65 }, Invalid, "an access key can have at most 64 stream patterns, not 65"),
        (Refusal::Description { chars: 300 }, Invalid, "description of 300 characters exceeds the maximum of 256"),
        (Refusal::AccessKeyExists { id: "k".to_owned() }, Exists, "access key `k` already exists"),
        (
            Refusal::AccessKeyUnknown { id: "k".to_owned() },
            NotFound(Missing::AccessKey),
            "access key `k` does not exist",
        ),
        (
            Refusal::AccessKeyLimit,
            LimitExceeded,
            "the cluster already has the maximum of 1000 access keys; delete one first",
        ),
    ];
    for (refusal, kind, text) in cases {
        assert_eq!((refusal.to_string().as_str(), refusal.kind()), (text, kind));
        let outcome = Err(refusal);
        assert_eq!(decode_outcome(&encode_outcome(&outcome)).unwrap(), outcome, "the encoding keeps every field");
    }
}
