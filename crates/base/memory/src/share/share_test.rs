//! The promises of a share: its limit, fairness among tenants, and progress.

use std::pin::Pin;

use futures::FutureExt;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use proptest::prelude::*;

use super::*;

type Task = MaybeDone<BoxFuture<'static, Reservation>>;

/// Starts a reservation, which keeps its bytes until the task is dropped.
fn start(share: &Share, bytes: usize) -> Task {
    let share = share.clone();
    let mut task = maybe_done(async move { share.reserve(bytes).await }.boxed());
    is_admitted(&mut task);
    task
}

fn is_admitted(task: &mut Task) -> bool {
    Pin::new(task).now_or_never().is_some()
}

#[test]
fn a_large_reservation_of_the_node_is_not_overtaken_and_gets_the_share_alone() {
    let share = Share::new(1_000);
    let is_wanted = || share.wanted().now_or_never().is_some();
    let small = share.try_reserve(1);
    assert!(!is_wanted());
    let mut large = start(&share, 5_000);
    assert!(!is_admitted(&mut large) && is_wanted() && share.try_reserve(1).is_none());
    drop(small);
    assert!(is_admitted(&mut large) && !is_wanted() && share.try_reserve(1).is_none());
}

#[test]
fn one_tenant_gets_seven_eighths_and_is_named_when_it_wants_more() {
    let share = Share::new(800);
    let a = share.for_tenant("a");
    let slots: Vec<_> = std::iter::from_fn(|| a.try_reserve(1)).collect();
    assert_eq!(slots.len(), 700);
    assert!(share.for_tenant("b").try_reserve(200).is_none());
    let summary = |of: &TenantUse| (of.used_bytes, of.held_back.count, of.held_back.over_share_at.is_some());
    assert_eq!(share.tenants().iter().map(summary).collect::<Vec<_>>(), [(700, 1, true), (0, 1, false)]);
}

#[test]
fn tenants_take_turns_however_many_reservations_each_has_queued() {
    let share = Share::new(1_000);
    let [a, b] = ["a", "b"].map(|name| share.for_tenant(name));
    let mut of_a: Vec<_> = (0..50).map(|_| start(&a, 700)).collect();
    assert!(!a.is_crowding_out());
    let mut of_b = start(&b, 700);
    assert!(a.is_crowding_out() && !b.is_crowding_out());
    of_a.drain(..2);
    assert!(is_admitted(&mut of_b));
}

#[test]
fn small_reservations_pass_a_large_one_of_the_same_tenant_without_starving_it() {
    let share = Share::new(1_000).for_tenant("a");
    let first = share.try_reserve(500);
    let mut large = start(&share, 5_000);
    let _passing = share.try_reserve(10).unwrap();
    drop(first);
    assert!(is_admitted(&mut large) && share.try_reserve(10).is_some());
}

#[test]
fn only_a_bounded_number_of_refused_tenants_is_remembered() {
    let share = Share::new(1);
    let _all = share.try_reserve(1);
    (0..1_000).for_each(|name| assert!(share.for_tenant(&name.to_string()).try_reserve(1).is_none()));
    assert_eq!(share.tenants().len(), REMEMBERED_TENANTS_MAX);
}

proptest! {
    #[test]
    fn the_limit_holds_and_no_byte_is_lost_whenever_tasks_end(
        steps in prop::collection::vec((0..3, 0_usize..4, 1_usize..=75), 0..120),
    ) {
        let share = Share::new(100);
        let views = [share.clone(), share.for_tenant("a"), share.for_tenant("b"), share.for_tenant("c")];
        let mut tasks = Vec::new();
        for (step, view, number) in steps {
            match step {
                0 => tasks.push(start(&views[view], number)),
                1 if !tasks.is_empty() => drop(tasks.remove(number % tasks.len())),
                _ => tasks.iter_mut().for_each(|task| _ = is_admitted(task)),
            }
            prop_assert!(share.used_bytes() <= 100);
            prop_assert_eq!(views.iter().map(Share::tenant_bytes).sum::<usize>(), share.used_bytes());
            prop_assert!(share.waiting() == 0 || share.used_bytes() > 0);
            prop_assert!(views[view].try_reserve(views[view].free_bytes()).is_some());
        }
        drop(tasks);
        prop_assert_eq!((share.used_bytes(), share.waiting()), (0, 0));
    }

    #[test]
    fn a_small_reservation_never_waits_behind_a_tenant_that_stalls(
        sizes in prop::collection::vec(prop_oneof![1_usize..40, 1_usize..3_000], 0..200),
    ) {
        let share = Share::new(1_600);
        let _stalled: Vec<_> = sizes.into_iter().map(|bytes| start(&share.for_tenant("a"), bytes)).collect();
        prop_assert!(share.for_tenant("b").try_reserve(150).is_some());
    }

    #[test]
    fn tenants_that_keep_asking_end_with_equal_parts(bytes in 1_usize..20) {
        let share = Share::new(200);
        let [a, b] = ["a", "b"].map(|name| share.for_tenant(name));
        let mut of_a: Vec<_> = (0..400).map(|_| start(&a, bytes)).collect();
        let _of_b: Vec<_> = (0..200).map(|_| start(&b, bytes)).collect();
        of_a.drain(..200);
        prop_assert!(a.tenant_bytes().abs_diff(b.tenant_bytes()) <= 2 * bytes + 25);
    }

    #[test]
    fn reservations_that_grow_all_finish_and_only_one_exceeds_the_limit(
        bodies in prop::collection::vec((0..3, 1_usize..=15), 1..30),
    ) {
        let share = Share::new(100);
        let receive = |(tenant, pieces): (i32, usize)| {
            let mut memory = share.for_tenant(&tenant.to_string()).empty();
            Box::pin(async move {
                for piece in 1..=pieces {
                    memory.grow(10 * piece).await;
                    assert!(memory.share().used_bytes() <= 100 + 150);
                    tokio::task::yield_now().await;
                }
            })
        };
        let mut tasks: Vec<_> = bodies.into_iter().map(receive).collect();
        for _ in 0..1_000 {
            tasks.retain_mut(|task| task.now_or_never().is_none());
        }
        prop_assert_eq!((tasks.len(), share.used_bytes()), (0, 0));
    }
}
