//! Tells the fronts when to end the long calls of their clients, which then continue at another node.

use std::time::Duration;

use thalweg_client::internal::CallsEnd;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::core::Core;
use crate::health::isolation::Isolation;

/// For how long a node that is cut off ends and refuses calls each time, unless it regains contact sooner.
const REFUSAL: Duration = Duration::from_secs(1);
/// How long it then serves the clients that come back. It waits longer if they can get some work done here.
const PAUSE_WITHOUT_LEADERS: Duration = Duration::from_secs(5);
const PAUSE_WITH_SOME_LEADERS: Duration = Duration::from_secs(60);

/// Why this node ends the long calls of its clients, while it does: it stops, or it is [cut off](Isolation).
pub(super) fn watch(core: &Core) -> watch::Receiver<Option<CallsEnd>> {
    let (sender, receiver) = watch::channel(None);
    let isolation = core.checks().isolation();
    let mut stopping = core.stopping();
    tokio::spawn(async move {
        tokio::select! {
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = sender.closed() => {}
            () = end_calls_while_cut_off(isolation, &sender) => {}
        }
        sender.send_replace(Some(CallsEnd::Stopping));
    });
    receiver
}

async fn end_calls_while_cut_off(mut isolation: watch::Receiver<Isolation>, why: &watch::Sender<Option<CallsEnd>>) {
    while isolation.wait_for(Isolation::sends_clients_away).await.is_ok() {
        why.send_replace(Some(CallsEnd::CutOff));
        let _ = timeout(REFUSAL, isolation.wait_for(|degree| !degree.sends_clients_away())).await;
        why.send_replace(None);
        let degree = *isolation.borrow();
        let pause = if degree == Isolation::Total { PAUSE_WITHOUT_LEADERS } else { PAUSE_WITH_SOME_LEADERS };
        let _ = timeout(pause, isolation.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const MOMENT: Duration = Duration::from_millis(100);

    /// Starts a node that is cut off, and returns once it refuses calls.
    async fn refusing(degree: Isolation) -> (watch::Sender<Isolation>, watch::Receiver<Option<CallsEnd>>) {
        let (isolation, observed) = watch::channel(degree);
        let (sender, why) = watch::channel(None);
        tokio::spawn(async move { end_calls_while_cut_off(observed, &sender).await });
        sleep(MOMENT).await;
        assert_eq!(*why.borrow(), Some(CallsEnd::CutOff));
        (isolation, why)
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_accepts_calls_as_soon_as_it_has_contact_and_refuses_them_when_it_is_cut_off_again() {
        let (isolation, why) = refusing(Isolation::Total).await;
        for (degree, expected) in [(Isolation::None, None), (Isolation::Total, Some(CallsEnd::CutOff))] {
            isolation.send_replace(degree);
            sleep(MOMENT).await;
            assert_eq!(*why.borrow(), expected, "at {degree:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_loses_its_last_leader_during_a_refusal_makes_the_short_pause() {
        let (isolation, why) = refusing(Isolation::Partial).await;
        isolation.send_replace(Isolation::Total);
        sleep(REFUSAL).await;
        assert_eq!(*why.borrow(), None);
        sleep(PAUSE_WITHOUT_LEADERS).await;
        assert_eq!(*why.borrow(), Some(CallsEnd::CutOff));
    }
}
