//! The forms that members of requests must have: enums, ranges and ARNs. Pure.
//!
//! Holds: a member of another form gets a `ValidationException` that names it.

use std::ops::RangeInclusive;

use super::error::LambdaError;

/// Most bytes of an ARN.
const ARN_BYTES_MAX: usize = 350;
const ACCOUNT_DIGITS: usize = 12;

/// The parts of an ARN of any service that say what it names.
pub(super) struct Arn<'a> {
    pub(super) service: &'a str,
    pub(super) resource: &'a str,
}

pub(super) fn arn<'a>(member: &str, given: &'a str) -> Result<Arn<'a>, LambdaError> {
    let is_account =
        |text: &str| [0, ACCOUNT_DIGITS].contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    match given.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", partition, service, _region, account, resource]
            if partition.starts_with("aws")
                && !service.is_empty()
                && is_account(account)
                && given.len() <= ARN_BYTES_MAX =>
        {
            Ok(Arn { service, resource })
        }
        _ => Err(LambdaError::violation(member, given, "be an ARN: arn:aws:SERVICE:REGION:ACCOUNT:RESOURCE")),
    }
}

/// Checks a name of a function, or its whole or partial ARN.
pub(super) fn function(given: &str) -> Result<&str, LambdaError> {
    let named = match given.starts_with("arn:") {
        true => {
            let arn = arn("functionName", given)?;
            arn.resource.strip_prefix("function:").filter(|_| arn.service == "lambda").unwrap_or_default()
        }
        false => given.split_once(":function:").map_or(given, |(_, named)| named),
    };
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.$".contains(&byte))
    };
    match named.splitn(2, ':').all(is_word) {
        true => Ok(given),
        false => Err(LambdaError::violation("functionName", given, "be the name or the ARN of a function")),
    }
}

pub(super) fn one_of(member: &str, given: &str, words: &[&str]) -> Result<(), LambdaError> {
    match words.contains(&given) {
        true => Ok(()),
        false => Err(LambdaError::violation(member, given, &format!("satisfy enum value set: [{}]", words.join(", ")))),
    }
}

pub(super) fn within(
    member: &str,
    given: Option<i64>,
    bounds: RangeInclusive<u32>,
) -> Result<Option<u32>, LambdaError> {
    let check = |given: i64| {
        let refused = || LambdaError::violation(member, given, &format!("be {} to {}", bounds.start(), bounds.end()));
        u32::try_from(given).ok().filter(|given| bounds.contains(given)).ok_or_else(refused)
    };
    given.map(check).transpose()
}

/// As [`within`], where -1 stands for no limit.
pub(super) fn limit(member: &str, given: i64, bounds: RangeInclusive<u32>) -> Result<Option<u32>, LambdaError> {
    within(member, Some(given).filter(|given| *given != -1), bounds)
}
