//! Tells the fronts when to end the long calls of their clients, which then continue at another node.

use std::time::Duration;

use thalweg_client::internal::CallsEnd;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::core::Core;
use crate::health::isolation::Isolation;

/// For how long a node that is cut off ends and refuses calls each time.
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
    while let Ok(degree) = isolation.wait_for(Isolation::sends_clients_away).await.map(|degree| *degree) {
        why.send_replace(Some(CallsEnd::CutOff));
        sleep(REFUSAL).await;
        why.send_replace(None);
        let pause = if degree == Isolation::Total { PAUSE_WITHOUT_LEADERS } else { PAUSE_WITH_SOME_LEADERS };
        let _ = timeout(pause, isolation.changed()).await;
    }
}
