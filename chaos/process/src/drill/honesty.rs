//! The rule that `thalweg status` never lies: when a symptom has lasted for a minute, the command exits non-zero and
//! names the cause. Pure.

use std::time::Duration;

use serde_json::Value;

/// How long a symptom may last before `status` must report it.
pub(super) const GRACE: Duration = Duration::from_secs(60);

/// One answer of `thalweg status -o json`.
#[derive(Clone, Debug)]
pub(super) struct Status {
    /// Whether the exit code was 0.
    pub(super) is_well: bool,
    /// `null` if no node answered.
    pub(super) json: Value,
}

/// How an answer of `status` relates to a symptom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It exits non-zero and names the cause.
    Honest,
    /// It does not report the symptom, and need not yet.
    Pending,
    /// It exits 0.
    Silent,
    /// It exits non-zero, but for something else.
    WrongCause,
}

impl Status {
    /// The problems, and the readers that need attention with their reasons.
    pub(super) fn complaints(&self) -> Vec<String> {
        let list = |field: &str| self.json[field].as_array().into_iter().flatten();
        let problems = list("problems").filter_map(Value::as_str).map(str::to_owned);
        let reader = |reader: &Value| format!("{}: {}", reader["name"], reader["health"]["conditions"]);
        problems.chain(list("readers").map(reader)).collect()
    }

    /// Judges this answer while a symptom has `lasted`. A complaint names the cause if it contains one of the
    /// lower-case `causes`. Without any, the cause is unknown and every complaint counts.
    pub(super) fn judge(&self, lasted: Duration, causes: &[&str]) -> Verdict {
        let names_cause =
            |complaint: &String| causes.is_empty() || causes.iter().any(|it| complaint.to_lowercase().contains(it));
        if !self.is_well && self.complaints().iter().any(names_cause) {
            Verdict::Honest
        } else if lasted < GRACE {
            Verdict::Pending
        } else if self.is_well {
            Verdict::Silent
        } else {
            Verdict::WrongCause
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_exit_code_0_is_a_lie_after_a_minute_whatever_the_output_says() {
        let status = Status { is_well: true, json: json!({"problems": ["the disk is full"]}) };
        assert_eq!(status.judge(GRACE / 2, &["disk"]), Verdict::Pending);
        assert_eq!(status.judge(GRACE, &["disk"]), Verdict::Silent);
    }

    #[test]
    fn a_problem_or_the_reason_of_a_reader_names_the_cause() {
        let problem = Status { is_well: false, json: json!({"problems": ["node 1: Disk full"]}) };
        assert_eq!(problem.judge(Duration::ZERO, &["disk"]), Verdict::Honest);
        let reader = json!({"name": "archive", "health": {"conditions": [{"reason": "the storage answers 503"}]}});
        let reader = Status { is_well: false, json: json!({"readers": [reader]}) };
        assert_eq!(reader.judge(GRACE, &["503"]), Verdict::Honest);
        assert_eq!(reader.judge(GRACE, &[]), Verdict::Honest);
    }

    #[test]
    fn another_complaint_or_no_answer_does_not_name_the_cause() {
        let other = Status { is_well: false, json: json!({"problems": ["jobs are held"], "disk": 1}) };
        assert_eq!(other.judge(GRACE, &["disk"]), Verdict::WrongCause);
        assert_eq!(Status { is_well: false, json: Value::Null }.judge(GRACE, &[]), Verdict::WrongCause);
    }
}
