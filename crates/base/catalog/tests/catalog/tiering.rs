//! The storage for tiered records: which streams may ask for it, and how the cluster's claim moves.

use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, Edit, FeatureLevel, Outcome, Refusal, RetentionChange, Rules,
    SizeLimit, StorageAddress, StreamPatch, TieringChange, WhenFull,
};
use thalweg_types::UnixMillis;

use crate::support::{START, ask, at_hour, cluster_with_stream, name};

/// Makes a change, and checks that it needs the newest level and that other nodes can follow it.
fn make(catalog: &mut Catalog, operation: CatalogOperation, now: UnixMillis) -> Outcome {
    let before = catalog.clone();
    assert_eq!(operation.command(catalog, now, 7).unwrap().feature_level(), FeatureLevel::MANAGED_JOBS);
    let outcome = ask(catalog, operation, now);
    assert!(outcome == Ok(Applied::Changed) || *catalog == before);
    assert_eq!(before.with(catalog.changes_since(&before)).as_ref(), Ok(&*catalog));
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), *catalog);
    outcome
}

fn change(catalog: &mut Catalog, change: TieringChange, hour: u64) -> Outcome {
    make(catalog, CatalogOperation::ChangeTiering { change }, at_hour(hour))
}

fn store(catalog: &mut Catalog, url: &str) -> Outcome {
    let storage = StorageAddress { url: url.to_owned(), connection: None };
    change(catalog, TieringChange::Store { storage, delete_after_secs: 60 }, 0)
}

fn update(catalog: &mut Catalog, patch: StreamPatch) -> Outcome {
    make(
        catalog,
        CatalogOperation::UpdateStream { stream: name("s"), patch: Box::new(patch), rules: Rules::Free },
        START,
    )
}

fn keep_local(catalog: &mut Catalog, keep_local_secs: Edit<u64>) -> Outcome {
    update(catalog, StreamPatch { keep_local_secs, ..StreamPatch::default() })
}

#[test]
fn a_stream_is_tiered_only_with_storage_and_without_dropping_its_oldest_records() {
    let catalog = &mut cluster_with_stream(1);
    assert_eq!(keep_local(catalog, Edit::Set(60)), Err(Refusal::NoTiering));
    store(catalog, "s3://lake/a").unwrap();
    for given_secs in [0, 366 * 24 * 3_600] {
        assert_eq!(keep_local(catalog, Edit::Set(given_secs)), Err(Refusal::TieringDuration { given_secs }));
    }
    keep_local(catalog, Edit::Set(60)).unwrap();
    let limit = |when_full| StreamPatch {
        size_limit: Edit::Set(SizeLimit { bytes: 1 << 20, when_full }),
        ..StreamPatch::default()
    };
    assert_eq!(update(catalog, limit(WhenFull::DropOldest)), Err(Refusal::TieringDrops));
    update(catalog, limit(WhenFull::default())).unwrap();
}

#[test]
fn storage_that_may_have_objects_can_move_and_cannot_be_removed() {
    let catalog = &mut cluster_with_stream(1);
    store(catalog, "s3://lake/a").unwrap();
    keep_local(catalog, Edit::Set(60)).unwrap();
    assert_eq!(change(catalog, TieringChange::Remove, 0), Err(Refusal::TieringInUse));
    keep_local(catalog, Edit::Clear).unwrap();
    assert_eq!(change(&mut catalog.clone(), TieringChange::Remove, 0), Ok(Applied::Changed));

    for epoch in [0, 1] {
        change(catalog, TieringChange::Renew { epoch, token: 7 }, epoch).unwrap();
    }
    assert_eq!(change(catalog, TieringChange::Remove, 2), Err(Refusal::TieringInUse));
    let before = catalog.tiering().unwrap().clone();
    store(catalog, "s3://other").unwrap();
    let moved = catalog.tiering().unwrap();
    assert_eq!((&*moved.storage.url, &moved.folder, moved.claim), ("s3://other", &before.folder, before.claim));
}

#[test]
fn a_late_renewal_changes_nothing_and_taking_over_passes_the_rival() {
    let catalog = &mut cluster_with_stream(1);
    assert_eq!(change(catalog, TieringChange::TakeOver { rival_epoch: 9, token: 1 }, 0), Err(Refusal::NoTiering));
    store(catalog, "s3://lake/a").unwrap();
    change(catalog, TieringChange::Renew { epoch: 0, token: 1 }, 1).unwrap();
    change(catalog, TieringChange::Renew { epoch: 1, token: 2 }, 2).unwrap();
    assert_eq!(change(catalog, TieringChange::Renew { epoch: 1, token: 3 }, 3), Ok(Applied::Unchanged));
    let claim = catalog.tiering().unwrap().claim;
    assert_eq!((claim.epoch, claim.token, claim.confirmed_until), (2, 2, at_hour(1)));

    for rival_epoch in [9, 5_000_000] {
        change(catalog, TieringChange::TakeOver { rival_epoch, token: 4 }, 4).unwrap();
        let claim = catalog.tiering().unwrap().claim;
        assert!(claim.epoch > rival_epoch);
        assert_eq!((claim.foreign_after, claim.confirmed_until), (Some(2), at_hour(1)));
    }
}

/// A cluster at the newest feature level, whose stream `s` is tiered and has a retention of 1,000 hours.
fn tiered_for_long() -> Catalog {
    let mut catalog = cluster_with_stream(1);
    catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::OWNERSHIP }).unwrap();
    let storage = StorageAddress { url: "s3://lake/a".to_owned(), connection: None };
    change(&mut catalog, TieringChange::Store { storage, delete_after_secs: 10 * 3_600 }, 0).unwrap();
    keep_local(&mut catalog, Edit::Set(60)).unwrap();
    retain(&mut catalog, 1_000, RetentionChange::Set, START);
    catalog
}

/// Changes the retention, and returns the time before which records stay deleted.
fn retain(catalog: &mut Catalog, hours: u32, change: RetentionChange, now: UnixMillis) -> UnixMillis {
    ask(catalog, CatalogOperation::SetRetention { stream: name("s"), hours, change }, now).unwrap();
    catalog.stream(&name("s")).unwrap().trimmed_until
}

#[test]
fn a_lower_retention_is_undone_only_in_time_and_not_through_the_kinesis_api() {
    use RetentionChange::{Decrease, Increase, Set};
    for (lower, raise, hour, deleted_until) in [
        (Set, Set, 2_009, 1_009),
        (Set, Set, 2_010, 1_986),
        (Decrease, Set, 2_001, 1_977),
        (Set, Increase, 2_001, 1_977),
    ] {
        let catalog = &mut tiered_for_long();
        retain(catalog, 24, lower, at_hour(2_000));
        assert_eq!(
            retain(catalog, 5_000, raise, at_hour(hour)),
            at_hour(deleted_until),
            "{lower:?}, {raise:?}, {hour}"
        );
        assert_eq!(catalog.stream(&name("s")).unwrap().tiering.grace, None);
    }
}

#[test]
fn a_grace_period_without_an_agreed_time_starts_at_the_next_renewal() {
    let catalog = &mut tiered_for_long();
    retain(catalog, 24, RetentionChange::Set, UnixMillis(0));
    change(catalog, TieringChange::Renew { epoch: 0, token: 1 }, 2_000).unwrap();
    assert_eq!(catalog.stream(&name("s")).unwrap().tiering.grace.unwrap().until, Some(at_hour(2_010)));
}

#[test]
fn during_a_move_the_cluster_can_only_return_to_the_previous_location() {
    let catalog = &mut tiered_for_long();
    let mut ask = |change| ask(catalog, CatalogOperation::ChangeTiering { change }, START);
    let to = |url: &str| TieringChange::Move {
        storage: StorageAddress { url: url.to_owned(), connection: None },
        delete_after_secs: 60,
    };
    assert_eq!([ask(to("s3://b")), ask(to("s3://b"))], [Ok(Applied::Changed), Ok(Applied::Unchanged)]);
    assert_eq!(ask(to("s3://c")), Err(Refusal::TieringInUse));
    ask(to("s3://lake/a")).unwrap();
    assert_eq!(ask(TieringChange::EndMove { generation: 1 }), Ok(Applied::Unchanged));
    ask(TieringChange::EndMove { generation: 2 }).unwrap();
    ask(to("s3://c")).unwrap();
}
