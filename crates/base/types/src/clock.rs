//! The wall clock. Components get the time only through [`Clock`].
//!
//! Holds: rules and apply code never read a clock; the time they need is part of the command. Waits use
//! the timer of the async runtime, which simulations replace as a whole.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct UnixMillis(pub u64);

impl UnixMillis {
    /// Whole seconds since the epoch.
    pub fn secs(self) -> u64 {
        self.0 / 1000
    }

    /// This instant moved back by `ms` milliseconds, not below zero.
    pub fn minus_ms(self, ms: u64) -> UnixMillis {
        UnixMillis(self.0.saturating_sub(ms))
    }
}

impl fmt::Debug for UnixMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// A source of wall-clock time, passed to every component that needs the time.
pub trait Clock: Send + Sync + 'static {
    /// The current time. May jump in either direction.
    fn now(&self) -> UnixMillis;

    /// Whether other clocks agree with this one.
    fn agreement(&self) -> Agreement {
        Agreement::Alone
    }

    /// For how long the machine has been suspended since its start. The timer of the async runtime does not count this
    /// time, and wall clocks do.
    fn suspended(&self) -> Duration {
        Duration::ZERO
    }
}

/// Whether other clocks agree with a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// There are no other clocks.
    Alone,
    /// There are other clocks, but a majority of all clocks is not known to show about the same time.
    Pending,
    /// A majority of all clocks shows about the same time.
    Reached,
}

impl<C: Clock + ?Sized> Clock for Arc<C> {
    fn now(&self) -> UnixMillis {
        (**self).now()
    }

    fn agreement(&self) -> Agreement {
        (**self).agreement()
    }

    fn suspended(&self) -> Duration {
        (**self).suspended()
    }
}

/// The machine's own clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[allow(clippy::disallowed_methods, reason = "the one place that reads the system clock")]
    fn now(&self) -> UnixMillis {
        let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        UnixMillis(since_epoch.map_or(0, |elapsed| elapsed.as_millis() as u64))
    }
}

/// A clock that only changes when a test sets it.
#[derive(Clone, Debug, Default)]
pub struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    /// A clock that shows `now`.
    pub fn at(now: UnixMillis) -> ManualClock {
        ManualClock(Arc::new(AtomicU64::new(now.0)))
    }

    /// Moves the clock forward by `ms` milliseconds.
    pub fn advance_ms(&self, ms: u64) {
        self.0.fetch_add(ms, Ordering::SeqCst);
    }

    /// Sets the clock, forward or back.
    pub fn set(&self, now: UnixMillis) {
        self.0.store(now.0, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(self.0.load(Ordering::SeqCst))
    }
}
