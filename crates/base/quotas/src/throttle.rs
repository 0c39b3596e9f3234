//! The answer to a caller that has exceeded the rate of a quota.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::QuotaLimits;
use thalweg_proto::errors::{META_QUOTA, META_RETRY_AFTER_MS, Reason, WireError};

/// The direction of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// From clients into streams.
    Write,
    /// From streams to clients.
    Read,
}

impl Flow {
    /// Both directions.
    pub const ALL: [Flow; 2] = [Flow::Write, Flow::Read];

    /// The word for it in messages and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Flow::Write => "write",
            Flow::Read => "read",
        }
    }

    pub(crate) fn limit(self, limits: &QuotaLimits) -> Option<u64> {
        match self {
            Flow::Write => limits.write_bytes_per_second,
            Flow::Read => limits.read_bytes_per_second,
        }
    }
}

/// A quota allows no more traffic at the moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Throttle {
    /// The name of the quota.
    pub quota: Arc<str>,
    /// The direction that is throttled.
    pub flow: Flow,
    /// The quota's limit for the whole cluster.
    pub bytes_per_second: u64,
    /// When to try again: after 1 ms to 5 s. A large debt takes several such delays.
    pub delay: Duration,
}

impl fmt::Display for Throttle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Throttle { quota, bytes_per_second, .. } = self;
        let flow = self.flow.as_str();
        write!(
            f,
            "quota `{quota}` limits {flow}s to {bytes_per_second} bytes per second: slow down, or ask an administrator \
             to run `thalweg quota change {quota} --{flow}-rate`"
        )
    }
}

impl std::error::Error for Throttle {}

impl From<Throttle> for WireError {
    fn from(throttle: Throttle) -> WireError {
        WireError::new(Reason::Throttled, throttle.to_string())
            .with(META_QUOTA, &*throttle.quota)
            .with(META_RETRY_AFTER_MS, throttle.delay.as_millis().to_string())
    }
}
