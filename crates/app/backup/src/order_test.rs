//! The backup that was made last is the newest one for every reader, whatever the clocks have shown.

use std::time::Duration;

use proptest::prelude::*;
use tokio::time::Instant;

use super::*;
use crate::follow::Finder;
use crate::manifest::Made;
use crate::prunable;
use crate::scheduled::{Ledger, Schedule};

const TODAY: u64 = 1_800_000_000_000;
const DAY: u64 = 86_400_000;

/// Orders and writes an empty backup, as `create` does.
pub(crate) async fn back_up(store: &Store, clock_ms: u64, schedule_secs: Option<u32>) -> Backup {
    let ids = manifest::ids(store).await.unwrap();
    let order = next(store, &ids, None, UnixMillis(clock_ms)).await.unwrap();
    write(store, clock_ms, Made { order_ms: Some(order.0), schedule_secs, ..Made::default() }).await
}

async fn back_up_with_earlier_version(store: &Store, clock_ms: u64) -> Backup {
    // The storage's times of two backups must differ.
    tokio::time::sleep(Duration::from_millis(3)).await;
    write(store, clock_ms, Made::default()).await
}

async fn write(store: &Store, clock_ms: u64, made: Made) -> Backup {
    let made = Made { all_streams: true, has_all_jobs: true, ..made };
    manifest::write_backup(store, UnixMillis(clock_ms), "a".to_owned(), made, Vec::new(), Vec::new()).await.unwrap()
}

async fn prune(store: &Store, keep: usize, of: Option<&Backup>) -> Vec<Backup> {
    for id in prunable(store, keep, of).await.unwrap().ids {
        store.delete(&layout::backup_object(&id)).await.unwrap();
    }
    manifest::list(store).await.unwrap().backups
}

#[tokio::test]
async fn a_backup_is_not_pruned_in_favor_of_earlier_ones_from_a_clock_that_was_ahead() {
    let store = Store::in_memory();
    back_up_with_earlier_version(&store, TODAY + DAY).await;
    let second = back_up_with_earlier_version(&store, TODAY + DAY + 60_000).await;
    let third = back_up(&store, TODAY, None).await;
    assert_eq!(third.created_ms, TODAY);
    assert_eq!(prune(&store, 2, Some(&third)).await, [second, third]);
}

#[tokio::test]
async fn the_last_backup_of_an_earlier_version_is_kept_although_it_is_ordered_first() {
    let store = Store::in_memory();
    back_up(&store, TODAY + DAY, None).await;
    let second = back_up(&store, TODAY + DAY + 60_000, None).await;
    let last = back_up_with_earlier_version(&store, TODAY).await;
    assert_eq!(prune(&store, 1, None).await, [last, second]);
}

#[tokio::test]
async fn a_backup_does_not_prune_itself_when_a_concurrent_one_is_ordered_after_it() {
    let store = Store::in_memory();
    let own = back_up(&store, TODAY, None).await;
    back_up(&store, TODAY + 1, None).await;
    assert_eq!(prune(&store, 1, Some(&own)).await.len(), 2);
}

#[tokio::test]
async fn a_backup_is_ordered_after_an_unreadable_one_and_ignores_names_without_a_date() {
    let store = Store::in_memory();
    for id in ["20270116T080000Z-ffffffff", "99999999T999999Z-00000000"] {
        store.put(&layout::backup_object(id), vec!["cut".into()]).await.unwrap();
    }
    let backup = back_up(&store, TODAY, None).await;
    assert!(backup.id.starts_with("20270116T080001Z-"), "{}", backup.id);
}

#[tokio::test]
async fn ids_return_to_the_clock_even_with_a_backup_every_second() {
    let store = Store::in_memory();
    back_up(&store, TODAY + 6_000, Some(1)).await;
    for second in 0..10 {
        back_up(&store, TODAY + second * 1000, Some(1)).await;
    }
    assert_eq!(back_up(&store, TODAY + 10_000, Some(1)).await.order(), UnixMillis(TODAY + 10_000));
}

/// Readings that are equal, within a second, within hours, or decades apart.
fn clocks() -> impl Strategy<Value = Vec<u64>> {
    let reading = prop_oneof![Just(TODAY), TODAY..TODAY + 2_000, TODAY - DAY..TODAY + DAY, 0..2 * TODAY];
    prop::collection::vec(reading, 1..10)
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(test);
}

proptest! {
    #[test]
    fn keep_last_keeps_the_last_backups_and_a_restore_uses_the_last_one(
        clocks in clocks(),
        keep in 1..4_usize,
        is_with_create: bool,
    ) {
        run(async {
            let (store, mut made) = (Store::in_memory(), Vec::new());
            for clock_ms in clocks {
                let backup = back_up(&store, clock_ms, None).await;
                made.push(backup.clone());
                let left = prune(&store, keep, is_with_create.then_some(&backup)).await;
                assert_eq!(left, made[made.len().saturating_sub(keep)..]);
                assert_eq!(manifest::list(&store).await.unwrap().to_restore(&[]).unwrap(), backup);
            }
        });
    }

    #[test]
    fn a_schedule_keeps_its_last_backups_and_builds_on_the_last_one_which_a_standby_finds(clocks in clocks()) {
        run(async {
            let (store, mut made) = (Store::in_memory(), Vec::new());
            let mut ledger = Ledger::new("a".to_owned());
            let mut finder = Finder::default();
            for clock_ms in clocks {
                let backup = back_up(&store, clock_ms, Some(30)).await;
                made.push(backup.clone());
                let deadline = Instant::now() + Duration::from_secs(60);
                ledger.tidy(&store, Duration::ZERO, UnixMillis(clock_ms), deadline).await.unwrap();
                let left = manifest::list(&store).await.unwrap().backups;
                assert!(left.ends_with(&made[made.len().saturating_sub(3)..]));

                let ids = manifest::ids(&store).await.unwrap();
                let previous = Previous::take(&Schedule::new("a".to_owned(), 30), &store, &ids).await.unwrap();
                assert_eq!(previous.unwrap().backup, backup);
                let found = finder.newest(&store, "a", UnixMillis(clock_ms)).await.unwrap();
                assert_eq!(found.backup.as_deref(), Some(&backup));
            }
        });
    }
}
