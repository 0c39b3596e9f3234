//! Heartbeats of PutStream and Follow calls. They let a client distinguish a dead node from a busy one, and report why its
//! records are waiting.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_client::internal::{Outages, summarize};
use thalweg_proto::heartbeat::{HEARTBEAT_INTERVAL, HEARTBEATS_HEADER};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Status};

/// A cause is reported for this long after its wait, so that a series of short waits is one problem.
const LINGER: Duration = Duration::from_secs(2);

/// Released clients would mistake a heartbeat for the response to a request, so a client has to opt in.
pub(crate) fn are_wanted<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(HEARTBEATS_HEADER)
}

/// Sends heartbeats until it is dropped.
pub(crate) async fn send<T>(responses: &mpsc::Sender<Result<T, Status>>, heartbeat: impl Fn() -> T) -> Infallible {
    loop {
        if let Ok(slot) = responses.reserve().await {
            slot.send(Ok(heartbeat()));
        }
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Why the requests of one call are waiting. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Waits(Arc<Mutex<Outages<String>>>);

impl Default for Waits {
    fn default() -> Waits {
        Waits(Arc::new(Mutex::new(Outages::over_after(LINGER))))
    }
}

impl Waits {
    /// Awaits `work`, and reports its cause once it has taken longer than `usual`.
    pub(crate) async fn during<T>(
        &self,
        usual: Duration,
        cause: impl Fn() -> Option<String>,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        let mut patience = usual;
        let mut known = None;
        loop {
            if let Ok(done) = timeout(patience, &mut work).await {
                return done;
            }
            patience = HEARTBEAT_INTERVAL;
            known = known.or_else(&cause);
            if let Some(cause) = &known {
                self.0.lock().note(cause.clone(), cause.clone(), Instant::now());
            }
        }
    }

    /// Empty if no request is waiting.
    pub(crate) fn problem(&self) -> String {
        summarize(self.0.lock().lasting(Instant::now()))
    }
}
