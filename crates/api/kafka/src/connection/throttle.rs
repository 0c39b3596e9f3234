//! Pauses a connection whose quota is exhausted, as Kafka does (KIP-219): the answer is sent at once with the length of the
//! pause, and the node reads no further request until then.
//!
//! Holds: a client that ignores the pause gains nothing.

use std::time::Duration;

use thalweg_access::{Flow, Throttle};
use thalweg_types::StreamName;
use tokio::time::{sleep, timeout};

use super::Session;

/// Far below the request timeouts of clients. If the quota is still exhausted then, the next request is throttled too.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The quota that a connection waits for.
pub(crate) struct Pause {
    stream: StreamName,
    flow: Flow,
    pub(crate) delay: Duration,
}

impl Pause {
    pub(crate) fn new(stream: &StreamName, throttle: &Throttle) -> Pause {
        Pause { stream: stream.clone(), flow: throttle.flow, delay: throttle.delay }
    }
}

impl Session {
    /// What the answer reports of the pause that follows it.
    pub(crate) fn throttle_time_ms(&self) -> i32 {
        self.pause.as_ref().map_or(0, |pause| pause.delay.as_millis().max(1) as i32)
    }

    pub(super) async fn serve_pause(&self) {
        match &self.pause {
            // A consumer's turn comes with its own credit, which may be long before the quota's debt is paid.
            Some(Pause { flow: Flow::Read, delay, .. }) => sleep(PAUSE_MAX.min(*delay)).await,
            Some(Pause { stream, flow, .. }) => drop(timeout(PAUSE_MAX, self.meter.wait(*flow, stream)).await),
            None => {}
        }
    }
}
