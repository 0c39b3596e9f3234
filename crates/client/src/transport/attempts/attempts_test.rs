//! The decisions of the retry loop, for any sequence of failed attempts.

use proptest::prelude::*;
use proptest::sample::select;
use thalweg_proto::errors::META_LEADER_ADDRESS;

use super::*;
use crate::transport::retry::may_be_outdated;

const TIMEOUT: Duration = Duration::from_secs(5);

fn refused(reason: Reason) -> CallError {
    CallError::Refused(WireError::new(reason, reason.as_str()))
}

fn redirect() -> CallError {
    CallError::Refused(WireError::new(Reason::NotLeader, "").with(META_LEADER_ADDRESS, "b:1"))
}

fn any_policy() -> impl Strategy<Value = RetryPolicy> {
    let idempotency = select(vec![Idempotency::Idempotent, Idempotency::IdempotentAndSlow, Idempotency::NotIdempotent]);
    (idempotency, 0..250u64, 0..6u64, any::<bool>()).prop_map(|(idempotency, min_ms, outdated_s, redirects_at_once)| {
        RetryPolicy {
            attempt_min: Duration::from_millis(min_ms),
            may_be_outdated,
            outdated_max: Duration::from_secs(outdated_s),
            redirects_at_once,
            ..RetryPolicy::new(idempotency, TIMEOUT)
        }
    })
}

fn any_failure() -> impl Strategy<Value = CallError> {
    let transient = select(vec![Reason::Timeout, Reason::OutcomeUnknown, Reason::Unavailable, Reason::Throttled]);
    let marked = |reason| CallError::Refused(WireError::new(reason, "").with(META_EARLIER_ATTEMPT, "lost"));
    prop_oneof![
        6 => transient.prop_map(refused),
        3 => select(Reason::ALL).prop_map(refused),
        1 => select(Reason::ALL).prop_map(marked),
        3 => Just(redirect()),
        2 => Just(CallError::Unreachable { waited: Duration::ZERO, last: "down".to_owned() }),
    ]
}

proptest! {
    #[test]
    fn the_final_error_says_whether_any_attempt_was_perhaps_applied(
        policy in any_policy(),
        seed in any::<u64>(),
        failures in prop::collection::vec((any_failure(), 250..2_000u64), 22),
    ) {
        let mut attempts = Attempts::new(policy, seed);
        let mut elapsed = Duration::ZERO;
        let mut is_unknown = false;
        for (failure, latency_ms) in failures {
            prop_assert!(!is_unknown || policy.idempotency != Idempotency::NotIdempotent, "it may be applied twice");
            is_unknown |= failure.perhaps_applied();
            elapsed += Duration::from_millis(latency_ms);
            match attempts.failed(failure, elapsed) {
                Ok(pause) => {
                    prop_assert_eq!(attempts.next.follows_unknown, is_unknown);
                    elapsed += pause;
                }
                Err(error) => {
                    prop_assert_eq!(error.perhaps_applied(), is_unknown, "{:?}", error);
                    return Ok(());
                }
            }
        }
        prop_assert!(false, "the call is still retried after {:?}", elapsed);
    }
}

#[test]
fn an_outdated_refusal_is_retried_for_a_time_that_counts_from_the_first_one() {
    let outdated_max = Duration::from_secs(1);
    let policy = RetryPolicy { may_be_outdated, outdated_max, ..RetryPolicy::new(Idempotency::Idempotent, TIMEOUT) };
    let mut attempts = Attempts::new(policy, 1);
    let mut refuse_at = |ms| attempts.failed(refused(Reason::StreamNotFound), Duration::from_millis(ms));
    assert!(refuse_at(2_000).is_ok() && refuse_at(2_999).is_ok());
    assert_eq!(refuse_at(3_000).unwrap_err().reason(), Some(Reason::StreamNotFound));
}

#[test]
fn only_the_first_of_two_redirects_is_followed_after_the_timeout() {
    let policy = RetryPolicy { redirects_at_once: true, ..RetryPolicy::new(Idempotency::NotIdempotent, TIMEOUT) };
    let mut attempts = Attempts::new(policy, 1);
    assert_eq!(attempts.failed(redirect(), TIMEOUT).unwrap(), Duration::ZERO);
    assert_eq!((attempts.next.hint.as_deref(), attempts.next.failures), (Some("b:1"), 0));
    assert!(attempts.failed(redirect(), TIMEOUT).is_err());
}
