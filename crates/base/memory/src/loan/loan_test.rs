//! Destinations of different speeds that share one lender.

use futures::future::join_all;

use super::*;

const SHARE_BYTES: usize = 300;
const QUICK: Duration = Duration::from_millis(100);
const SLOW: Duration = Duration::from_secs(3);
const HANGING: Duration = Duration::from_secs(180);

/// Repeats the largest call until it is complete. Returns how late that is, and how often it was recalled.
async fn complete(borrower: &Borrower, takes: Duration) -> (Duration, usize) {
    let began = Instant::now();
    let mut recalls = 0;
    while borrower.borrow(usize::MAX).await.during(sleep(takes)).await.is_err() {
        assert!(borrower.lender.tier(0).used_bytes() <= SHARE_BYTES);
        recalls += 1;
    }
    (began.elapsed() - takes, recalls)
}

/// A lender with five destinations that have just begun to hang, each with four calls at a time.
async fn with_hanging() -> Lender {
    let lender = Lender::new(Share::new(SHARE_BYTES));
    for borrower in (0..5).flat_map(|_| vec![lender.borrower(); 4]) {
        tokio::spawn(async move {
            loop {
                complete(&borrower, HANGING).await;
            }
        });
    }
    sleep(QUICK).await;
    lender
}

#[tokio::test(start_paused = true)]
async fn destinations_that_hang_never_delay_a_quick_one_for_long() {
    let quick = with_hanging().await.borrower();
    for _ in 0..500 {
        let (late, recalls) = complete(&quick, QUICK).await;
        assert!(late < Duration::from_secs(4) && recalls == 0, "{late:?}, {recalls}");
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_whose_speed_varies_stays_ahead_of_those_that_begin_to_hang() {
    let varying = with_hanging().await.borrower();
    let _perhaps_recalled = varying.borrow(100).await.during(sleep(Duration::from_secs(1))).await;
    for millis in [300, 900, 1_200, 100] {
        let (late, _) = complete(&varying, Duration::from_millis(millis)).await;
        assert!(late < Duration::from_secs(4), "{late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_destination_does_not_wait_for_those_that_hang() {
    let slow = with_hanging().await.borrower();
    sleep(HANGING).await;
    for _ in 0..100 {
        let (late, _) = complete(&slow, SLOW).await;
        assert!(late < Duration::from_secs(5), "{late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_has_recovered_is_noticed_while_others_still_hang() {
    let recovered = with_hanging().await.borrower();
    recovered.change_tier(|_| 2);
    sleep(HANGING / 2).await;
    assert!(complete(&recovered, QUICK).await.0 < 2 * PROBE_AFTER);
    assert_eq!(*recovered.tier.borrow(), 0);
}

#[tokio::test(start_paused = true)]
async fn very_slow_destinations_all_make_progress() {
    let lender = Lender::new(Share::new(SHARE_BYTES));
    let calls = (0..10).map(|_| async { complete(&lender.borrower(), HANGING).await });
    assert!(join_all(calls).await.iter().all(|(late, _)| *late < 10 * HANGING));
    assert_eq!(lender.tiers.each_ref().map(Share::used_bytes), [0; TIERS]);
}

#[tokio::test(start_paused = true)]
async fn no_call_is_cancelled_while_memory_is_free() {
    let lender = Lender::new(Share::new(SHARE_BYTES));
    let calls = (0..3).map(|_| async { complete(&lender.borrower(), HANGING).await.1 });
    assert_eq!(join_all(calls).await, [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_body_is_sent_is_not_cancelled() {
    let loan = with_hanging().await.borrower().borrow(100).await;
    let call = |body| async move {
        drop(body);
        sleep(HANGING).await;
    };
    assert_eq!(loan.sending(Bytes::from_static(b"records"), call).await, Ok(()));
}

#[tokio::test]
async fn a_loan_grows_only_into_free_memory_and_to_a_third_of_the_share() {
    let share = Share::new(SHARE_BYTES);
    let loan = Lender::new(share.clone()).borrower().borrow(1).await;
    let others = share.try_reserve(250);
    assert!(loan.try_grow(50) && !loan.try_grow(51));
    drop(others);
    assert!(loan.try_grow(100) && !loan.try_grow(101));
}

#[tokio::test(start_paused = true)]
async fn one_loan_at_a_time_has_a_large_excess_and_it_delays_no_ordinary_loan() {
    let lender = Lender::new(Share::new(SHARE_BYTES));
    let large = 2 * EXCESS_BYTES;
    let first = lender.borrower().borrow(1).await;
    let second = lender.borrower().borrow(1).await;
    first.cover(large).await.unwrap();
    assert!(first.try_cover(large) && !second.try_cover(large));
    let mut waiting = std::pin::pin!(second.cover(large));
    assert!(tokio::time::timeout(HANGING, &mut waiting).await.is_err());
    assert_eq!(complete(&lender.borrower(), QUICK).await, (Duration::ZERO, 0));
    first.resize(1);
    waiting.await.unwrap();
    assert!(second.try_cover(large) && !first.try_cover(large));
}
