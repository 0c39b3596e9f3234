//! A team sees its own quotas, and can lift neither them nor the limits of a shard.

use std::time::Duration;

use serde_json::json;
use thalweg_client::quotas::{Quota, QuotaLimits, QuotaSubject};
use thalweg_client::{Charge, LimitsProfile, Reason, Record, ShardId, ShardLimits, StreamPatch};

use super::world::{World, eventually, rest_of, stream};

fn quota(name: &str, subject: QuotaSubject) -> Quota {
    let limits = QuotaLimits { write_bytes_per_second: Some(1024), ..QuotaLimits::default() };
    Quota { name: name.to_owned(), subject, limits }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_team_sees_only_its_own_quotas_and_cannot_lift_them() {
    let world = World::start().await;
    let (a, b) = tokio::join!(world.team("a", &["*"]), world.team("b", &["*"]));
    for (name, team) in [("a", &a), ("b", &b)] {
        world.create_stream(&format!("{name}-x")).await;
        let quotas = world.operator.quotas();
        quotas.put(&quota(name, QuotaSubject::Prefix(format!("{name}-")))).await.unwrap();
        quotas.put(&quota(&format!("{name}-key"), QuotaSubject::AccessKey(team.key.id.clone()))).await.unwrap();
    }
    let quotas = a.client.quotas();
    let own = quotas.list().await.unwrap();
    assert_eq!(Vec::from_iter(own.iter().map(|usage| &*usage.quota.name)), ["a", "a-key"]);
    let lifted = Quota { limits: QuotaLimits::default(), ..own[0].quota.clone() };
    for outcome in [quotas.put(&lifted).await, quotas.delete("a").await, quotas.list_all().await.map(drop)] {
        assert_eq!(outcome.unwrap_err().reason(), Some(Reason::PermissionDenied));
    }

    // The debt of one API binds the others, for minutes.
    a.client.append(&stream("a-x"), vec![Record::new("k", vec![0; 500_000])]).await.unwrap();
    let record = |name: &str| json!({"StreamName": name, "PartitionKey": "k", "Data": "AAAA"});
    let refused = rest_of(a.aws("PutRecord", &record("a-x")).await).await;
    assert!(refused.contains("ProvisionedThroughputExceededException") && refused.contains("quota `a"), "{refused}");
    assert!(rest_of(b.aws("PutRecord", &record("b-x")).await).await.contains("SequenceNumber"));
    world.operator.append(&stream("a-x"), vec![Record::new("k", "exempt")]).await.unwrap();
    world.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_cannot_reset_the_buckets_of_a_shard() {
    let world = World::start().await;
    world.create_stream("a-x").await;
    let reader = world.team("a", &["GetShardIterator", "GetRecords"]).await.client;
    let name = stream("a-x");
    let limits = ShardLimits { read_bytes_per_second: Some(1_000), ..ShardLimits::NONE };
    let patch = StreamPatch { limits: Some(LimitsProfile::Custom(limits)), ..StreamPatch::default() };
    world.operator.streams().update(&name, &patch).await.unwrap();
    let is_refused = async |stated: ShardLimits, bytes_read: u64| {
        let charge = Charge { reads: true, bytes_read, ..Charge::default() };
        reader.charge(&name, ShardId(0), &stated, charge, Duration::from_secs(60)).await.unwrap().read_refused
    };
    eventually(async || is_refused(limits, 1_000_000).await).await;
    assert!(is_refused(ShardLimits::NONE, 0).await && is_refused(limits, 0).await);
    world.cluster.shutdown().await;
}
