//! Brings this node's catalog up to date before it answers that something does not exist.
//!
//! A change is acknowledged by the node that made it, as soon as that node shows it; other nodes get it
//! moments later. A client that uses several nodes, for example through a load balancer, must not be
//! told that a stream does not exist which it has just created: programs give up on such an answer.
//!
//! ```text
//!   request names what the catalog lacks ──► a round: ask the controller for its revision, wait for it
//!   other requests in the meantime ────────► share the next round      (one at a time, ten a second)
//! ```
//! Holds: a request only relies on a round that began after the request arrived, so the round covers
//! every change that was committed before. Requests for things that never existed cost the cluster a
//! bounded number of rounds, however many they are; requests whose refusal no round can change cost
//! none. If the controller does not answer, this node returns an error that clients retry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thalweg_aws_protocol::{ApiError, ErrorKind};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::Gateway;

/// Least time between the starts of two rounds.
const ROUND_SPACING: Duration = Duration::from_millis(100);
/// Maximum time that a request waits.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The rounds of a node, numbered from 1.
pub(crate) struct Freshness {
    started: AtomicU64,
    ended: watch::Sender<u64>,
    /// When the last round began. The holder of the lock runs the next one.
    turn: Arc<Mutex<Option<Instant>>>,
}

impl Freshness {
    pub(crate) fn new() -> Freshness {
        Freshness { started: AtomicU64::new(0), ended: watch::channel(0).0, turn: Arc::default() }
    }

    #[cfg(test)]
    pub(crate) fn rounds_started(&self) -> u64 {
        self.started.load(Ordering::SeqCst)
    }

    /// Returns after a round that began after this call: its own, or that of another request.
    async fn confirm(&self, round: impl Future<Output = Result<(), ()>> + Send + 'static) -> Result<(), ()> {
        let wanted = self.started.load(Ordering::SeqCst) + 1;
        let mut ended = self.ended.subscribe();
        let mut last = tokio::select! {
            biased;
            _ = ended.wait_for(|ended| *ended >= wanted) => return Ok(()),
            turn = self.turn.clone().lock_owned() => turn,
        };
        if *self.ended.borrow() >= wanted {
            return Ok(());
        }
        if let Some(last) = *last {
            sleep_until(last + ROUND_SPACING).await;
        }
        *last = Some(Instant::now());
        let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        let ended = self.ended.clone();
        // The oldest request gets the turn, so it is the next to time out. If its timeout cancelled the round, a steady
        // stream of requests would keep every round from finishing.
        let running = tokio::spawn(async move {
            let _turn = last;
            timeout(WAIT_MAX, round).await.map_err(drop)??;
            ended.send_replace(number);
            Ok(())
        });
        running.await.map_err(drop)?
    }
}

/// Returns when this node's catalog has every change that was committed before this call.
pub(crate) async fn bring_up_to_date(gateway: &Gateway) -> Result<(), ApiError> {
    match timeout(WAIT_MAX, gateway.freshness().confirm(round(gateway.clone()))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(())) | Err(_) => Err(unsure()),
    }
}

async fn round(gateway: Gateway) -> Result<(), ()> {
    let agreed = gateway.client().cluster().confirmed_revision().await.map_err(drop)?;
    let mut catalogs = gateway.catalogs();
    let shown = catalogs.wait_for(|catalog| catalog.revision() >= agreed).await;
    shown.map(drop).map_err(drop)
}

fn unsure() -> ApiError {
    let text = "this node cannot find the requested resource, and cannot reach the controller to check whether it \
                exists; try again";
    ApiError::new(ErrorKind::ServiceUnavailable, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs rounds that take 10 ms, and returns how many there were.
    async fn rounds_of(callers: u64, apart: Duration) -> u64 {
        let freshness = Arc::new(Freshness::new());
        let mut running = tokio::task::JoinSet::new();
        for _ in 0..callers {
            let freshness = freshness.clone();
            running.spawn(async move {
                let came = Instant::now();
                let round = async move {
                    assert!(Instant::now() >= came, "it began after the request came");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    Ok::<(), ()>(())
                };
                timeout(WAIT_MAX, freshness.confirm(round)).await.expect("in time").unwrap();
            });
            tokio::time::sleep(apart).await;
        }
        running.join_all().await;
        freshness.started.load(Ordering::SeqCst)
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_shares_its_rounds_and_one_alone_does_not_wait() {
        assert!(rounds_of(10_000, Duration::ZERO).await <= 3, "all at once");
        let begun = Instant::now();
        assert!(rounds_of(10_000, Duration::from_millis(1)).await <= 102, "ten seconds of them");
        assert!(begun.elapsed() < Duration::from_secs(12));
        let begun = Instant::now();
        assert_eq!(rounds_of(1, Duration::ZERO).await, 1);
        assert!(begun.elapsed() < ROUND_SPACING);
    }

    #[tokio::test(start_paused = true)]
    async fn steady_requests_are_answered_again_after_the_controller_has_stalled() {
        let freshness = Arc::new(Freshness::new());
        let recovery = Instant::now() + 2 * WAIT_MAX;
        let mut requests = Vec::new();
        while Instant::now() < recovery + 2 * WAIT_MAX {
            let freshness = freshness.clone();
            let round = async move {
                sleep_until(recovery.max(Instant::now() + Duration::from_millis(30))).await;
                Ok(())
            };
            let request = tokio::spawn(async move { timeout(WAIT_MAX, freshness.confirm(round)).await });
            requests.extend((Instant::now() >= recovery).then_some(request));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        for request in requests {
            assert_eq!(request.await.unwrap(), Ok(Ok(())));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_that_began_before_the_request_is_not_enough() {
        let freshness = Arc::new(Freshness::new());
        let slow = {
            let freshness = freshness.clone();
            let round = async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                Ok::<(), ()>(())
            };
            tokio::spawn(async move { freshness.confirm(round).await })
        };
        tokio::time::sleep(Duration::from_millis(500)).await;
        let own = Arc::new(AtomicU64::new(0));
        let counted = own.clone();
        let round = async move {
            counted.fetch_add(1, Ordering::SeqCst);
            Ok::<(), ()>(())
        };
        freshness.confirm(round).await.unwrap();
        assert_eq!(own.load(Ordering::SeqCst), 1);
        slow.await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_that_fails_or_is_given_up_frees_the_turn() {
        let freshness = Freshness::new();
        assert_eq!(freshness.confirm(async { Err(()) }).await, Err(()));
        let never = freshness.confirm(std::future::pending::<Result<(), ()>>());
        assert!(timeout(WAIT_MAX / 2, never).await.is_err());
        assert_eq!(timeout(2 * WAIT_MAX, freshness.confirm(std::future::pending())).await, Ok(Err(())));
        assert_eq!(freshness.confirm(async { Ok::<(), ()>(()) }).await, Ok(()));
    }
}
