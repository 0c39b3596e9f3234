//! Warns of certificates that end soon.

use std::collections::HashMap;

use thalweg_tls::CertificateFacts;
use thalweg_types::UnixMillis;

const DAY_MS: i64 = 24 * 3_600_000;
const FIRST_WARNING_DAYS: i64 = 30;
const DAILY_FROM_DAYS: i64 = 7;

/// The warnings that were given.
#[derive(Default)]
pub(super) struct Warnings(HashMap<&'static str, i64>);

impl Warnings {
    /// Logs a warning for each certificate that reaches a new stage.
    pub(super) fn give(&mut self, certificates: &[(&'static str, CertificateFacts)], now: UnixMillis) {
        for (file, facts) in certificates {
            let days_left = (facts.ends.0 as i64 - now.0 as i64).div_euclid(DAY_MS);
            let reached = stage(days_left);
            let before = self.0.insert(file, reached).unwrap_or(0);
            if reached > before {
                let (subject, remedy) = (&facts.subject, "renew it: the node reloads the file automatically");
                match days_left < 0 {
                    true => {
                        tracing::error!(setting = format!("tls.{file}"), subject, remedy, "a certificate has expired")
                    }
                    false => {
                        tracing::warn!(
                            setting = format!("tls.{file}"),
                            subject,
                            days_left,
                            remedy,
                            "a certificate expires soon"
                        );
                    }
                }
            }
        }
    }
}

/// 0 while there is no need to warn, 1 from 30 days before the end, then a higher one each day of the last week and
/// after it.
fn stage(days_left: i64) -> i64 {
    match days_left {
        days if days > FIRST_WARNING_DAYS => 0,
        days if days > DAILY_FROM_DAYS => 1,
        days => 2 + DAILY_FROM_DAYS - days,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_come_30_and_7_days_ahead_and_then_daily() {
        let mut warned = Vec::new();
        let mut before = 0;
        for days_left in (-2..60).rev() {
            if stage(days_left) > before {
                warned.push(days_left);
            }
            before = stage(days_left);
        }
        assert_eq!(warned, [30, 7, 6, 5, 4, 3, 2, 1, 0, -1, -2]);
    }
}
