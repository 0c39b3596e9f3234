//! Exponential back-off: the pause before the next attempt, from the number of failures in a row.

use std::time::Duration;

/// Pauses that double with each failure, up to a bound. It has no state, so replicated rules can use it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The pause after the first failure.
    pub first: Duration,
    /// The longest pause.
    pub longest: Duration,
}

impl Backoff {
    /// Pauses from `first` to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Backoff {
        Backoff { first, longest }
    }

    /// The pause that follows a failure, when so many came right before it.
    pub fn pause(self, failures_before: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures_before)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_bound_and_never_overflow() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|failures| backoff.pause(failures).as_secs()), [1, 2, 4, 5, 5]);
    }
}
