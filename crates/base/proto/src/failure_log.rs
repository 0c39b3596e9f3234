//! The log lines about failed calls, by which an operator finds the call of a user.
//!
//! Failures that the cluster is to blame for are warnings, and those of callers are written at the level `debug`.
//! Holds: warnings take at most ten lines a second, and the next line says how many were left out.

use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use crate::errors::WireError;

/// Most warnings in a second.
const LINES_PER_SECOND: u32 = 10;

/// Bounds the lines of one kind. The default admits the first.
#[derive(Debug, Default)]
pub struct LineLimit(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    second: Option<Instant>,
    written: u32,
    left_out: u64,
}

impl LineLimit {
    /// Returns how many lines were left out since the last one, or `None` if this one is left out too.
    pub fn take_line(&self, per_second: u32) -> Option<u64> {
        let (mut lines, now) = (self.0.lock(), Instant::now());
        if lines.second.is_none_or(|second| now.duration_since(second) >= Duration::from_secs(1)) {
            (lines.second, lines.written) = (Some(now), 0);
        }
        if lines.written == per_second {
            lines.left_out += 1;
            return None;
        }
        lines.written += 1;
        Some(std::mem::take(&mut lines.left_out))
    }
}

/// Writes the lines about failed calls of one API.
#[derive(Debug, Default)]
pub struct FailureLog(LineLimit);

impl FailureLog {
    /// Writes that a call failed. `requests` are the ids of the requests for which it was made, if the span of the
    /// caller does not name them.
    pub fn note(&self, action: &str, requests: Option<&str>, error: &WireError) {
        self.write(action, requests, error.reason.is_fault(), error.reason.as_str(), &error.message);
    }

    /// As [`FailureLog::note`], for an error of another API.
    pub fn write(&self, action: &str, requests: Option<&str>, is_fault: bool, reason: &str, why: &str) {
        if !is_fault {
            tracing::debug!(target: "thalweg::request", requests, action, reason, why, "request refused");
        } else if let Some(left_out) = self.0.take_line(LINES_PER_SECOND) {
            tracing::warn!(target: "thalweg::request", requests, action, reason, why, left_out, "request failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_failures_writes_few_lines_and_says_how_many_are_missing() {
        let limit = LineLimit::default();
        let written = (0..1_000).filter(|_| limit.take_line(LINES_PER_SECOND).is_some()).count();
        assert_eq!(written, LINES_PER_SECOND as usize);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(limit.take_line(LINES_PER_SECOND), Some(1_000 - u64::from(LINES_PER_SECOND)));
        assert_eq!(limit.take_line(LINES_PER_SECOND), Some(0));
    }
}
