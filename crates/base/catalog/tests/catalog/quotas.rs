//! Quotas: their rules, and the limits on streams and shards.

use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, Edit, FeatureLevel, NewStream, Outcome, Quota, QuotaChange,
    QuotaLimits, QuotaSubject, Refusal, Rules, StreamMode, StreamPatch,
};

use crate::support::{START, ask, cluster_with_stream, finish_scaling, merge, name, plan, reshard_now, split};

pub(crate) fn limit_shards(catalog: &mut Catalog, shards: u32) {
    put(catalog, "team", prefix("s"), QuotaLimits { shards: Some(shards), ..QuotaLimits::default() }).unwrap();
}

fn prefix(text: &str) -> QuotaSubject {
    QuotaSubject::Prefix(text.to_owned())
}

fn put(catalog: &mut Catalog, name: &str, subject: QuotaSubject, limits: QuotaLimits) -> Outcome {
    let quota = Quota { name: name.to_owned(), subject, limits };
    ask(catalog, CatalogOperation::ChangeQuota(QuotaChange::Put(Box::new(quota))), START)
}

pub(crate) fn create(catalog: &mut Catalog, stream: &str, shards: u32) -> Outcome {
    ask(catalog, CatalogOperation::CreateStream(NewStream::named(name(stream), shards)), START)
}

fn scale(catalog: &mut Catalog, target: u32) -> Outcome {
    ask(catalog, CatalogOperation::UpdateShardCount { stream: name("s"), target, rules: Rules::Free }, START)
}

pub(crate) fn is_exceeded(outcome: &Outcome) -> bool {
    matches!(outcome, Err(Refusal::QuotaExceeded { .. }))
}

#[test]
fn a_quota_that_is_ambiguous_or_cannot_be_enforced_is_refused() {
    let mut catalog = cluster_with_stream(1);
    let none = QuotaLimits::default();
    put(&mut catalog, "a", prefix("a-"), none).unwrap();
    assert_eq!(put(&mut catalog, "a", prefix("a-"), none), Ok(Applied::Unchanged));
    for (subject, limits, why) in [
        (prefix("a"), none, "overlaps with quota `a`"),
        (prefix("a-x"), none, "overlaps with quota `a`"),
        (prefix(""), none, "its prefix must have"),
        (prefix("firehose.b-"), none, "omit `firehose.`"),
        (prefix("b-"), QuotaLimits { read_bytes_per_second: Some(10), ..none }, "add a unit"),
        (
            QuotaSubject::AccessKey("key".to_owned()),
            QuotaLimits { streams: Some(1), ..none },
            "only a quota for a prefix",
        ),
    ] {
        let refusal = put(&mut catalog, "b", subject, limits).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn streams_count_in_every_region_and_behind_firehose_until_they_are_deleted() {
    let mut catalog = cluster_with_stream(1);
    put(&mut catalog, "team", prefix("s"), QuotaLimits { streams: Some(3), ..QuotaLimits::default() }).unwrap();
    for stream in ["firehose.s1", "s@eu-west-1", "other", "team", "firehose.t"] {
        create(&mut catalog, stream, 1).unwrap();
    }
    assert!(is_exceeded(&create(&mut catalog, "s2", 1)) && is_exceeded(&create(&mut catalog, "firehose.s2", 1)));
    assert!(matches!(create(&mut catalog, "s", 1), Err(Refusal::StreamExists { .. })));
    ask(&mut catalog, CatalogOperation::DeleteStream { stream: name("s"), with_consumers: false }, START).unwrap();
    create(&mut catalog, "s2", 1).unwrap();
}

#[test]
fn shards_count_from_the_moment_they_are_planned() {
    let mut catalog = cluster_with_stream(2);
    limit_shards(&mut catalog, 3);
    assert!(is_exceeded(&create(&mut catalog, "s2", 2)) && is_exceeded(&scale(&mut catalog, 4)));
    let mut splitting = catalog.clone();
    splitting.apply(&plan(&catalog, split(0), START)).unwrap();
    assert!(is_exceeded(&create(&mut splitting, "s2", 1)));
    scale(&mut catalog, 3).unwrap();
    assert!(is_exceeded(&create(&mut catalog, "s2", 1)));
    finish_scaling(&mut catalog, 4, START);
    assert_eq!(catalog.quota_counts(catalog.quota("team").unwrap()).shards, 3);
}

#[test]
fn a_team_above_its_limit_can_shrink_but_not_grow() {
    let mut catalog = cluster_with_stream(4);
    limit_shards(&mut catalog, 1);
    assert!(is_exceeded(&catalog.apply(&plan(&catalog, split(0), START))));
    reshard_now(&mut catalog, merge(0, 1), START);
    scale(&mut catalog, 2).unwrap();
}

#[test]
fn quotas_reach_other_nodes_and_leave_no_trace_without_use() {
    let before = cluster_with_stream(1);
    let mut set = before.clone();
    limit_shards(&mut set, 3);
    assert_eq!(before.with(set.changes_since(&before)).unwrap(), set);
    assert_eq!(Catalog::decode(&set.encode()).unwrap(), set);
    assert_eq!(set.bytes(), set.encode().len() as u64);
    let mut deleted = set.clone();
    let delete = Command::ChangeQuota(QuotaChange::Delete("team".to_owned()));
    assert_eq!(delete.feature_level(), FeatureLevel::OWNERSHIP);
    deleted.apply(&delete).unwrap();
    assert_eq!(set.with(deleted.changes_since(&set)).unwrap(), deleted);
    assert!(!String::from_utf8_lossy(&deleted.encode()).contains("quota"));
}

#[test]
fn warm_throughput_that_needs_too_many_shards_is_refused() {
    let mut catalog = cluster_with_stream(1);
    limit_shards(&mut catalog, 7);
    let mut warm = |mibps| {
        let patch =
            StreamPatch { mode: Some(StreamMode::OnDemand), warm_mibps: Edit::Set(mibps), ..StreamPatch::default() };
        ask(
            &mut catalog,
            CatalogOperation::UpdateStream { stream: name("s"), patch: Box::new(patch), rules: Rules::Free },
            START,
        )
    };
    assert!(is_exceeded(&warm(8)));
    warm(7).unwrap();
}
