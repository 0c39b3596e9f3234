//! Keeps the passwords and tokens in addresses out of descriptions and errors.
//!
//! Holds: an address is taken apart by its text, so a malformed one is masked too, and one without secrets stays byte for
//! byte as its user gave it.

use std::ops::Range;

/// What stands in place of a secret.
pub const MASK: &str = "***";

/// A parameter of a query is a secret if its name contains one of these, or if its value is as long as a token.
const SECRET_WORDS: [&str; 9] = ["auth", "code", "credential", "key", "pass", "pwd", "secret", "sig", "token"];
const TOKEN_BYTES_MIN: usize = 16;
/// A word of a name may end with a year.
const NAME_DIGITS_MAX: usize = 4;
/// A segment of a path is a secret, as in the webhooks of chat services, if it has a word of letters and digits this long.
const PATH_TOKEN_BYTES_MIN: usize = 20;

fn is_path_token(segment: &str) -> bool {
    let is_random = |word: &str| {
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        word.len() >= PATH_TOKEN_BYTES_MIN && (1..word.len()).contains(&digits)
    };
    segment == MASK || segment.split(|letter: char| !letter.is_ascii_alphanumeric()).any(is_random)
}

/// Whether a value reads like a name, such as `checkout-service-eu1`: short lower-case words with separators.
fn is_name(value: &str) -> bool {
    let is_word = |word: &str| {
        let letters = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
        letters.len() < TOKEN_BYTES_MIN
            && word.len() - letters.len() <= NAME_DIGITS_MAX
            && letters.bytes().all(|letter| letter.is_ascii_lowercase())
    };
    value.split(['-', '_', '.', ':', ',', '/']).all(is_word) && !SECRET_WORDS.iter().any(|word| value.contains(word))
}

/// Where an address has its password, or a user without one, and the tokens of its path and its query. In order.
fn secret_ranges(address: &str) -> Vec<Range<usize>> {
    ranges_of(address, |_| false)
}

/// The same, without the long values of the query that are known to be harmless.
fn ranges_of(address: &str, is_harmless: fn(&str) -> bool) -> Vec<Range<usize>> {
    let (scheme, rest) = address.split_once("://").unwrap_or(("", address));
    let start = address.len() - rest.len();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let mut ranges = Vec::new();
    if let Some((login, _)) = authority.rsplit_once('@') {
        let user = login.find(':').filter(|colon| colon + 1 < login.len()).map_or(0, |colon| colon + 1);
        ranges.push(start + user..start + login.len());
    }
    // The paths of other schemes name objects and indexes.
    if ["http", "https"].iter().any(|web| scheme.trim().eq_ignore_ascii_case(web)) {
        let mut at = start + authority.len();
        for segment in address[at..].split(['?', '#']).next().unwrap_or_default().split('/') {
            ranges.extend(is_path_token(segment).then(|| at..at + segment.len()));
            at += segment.len() + 1;
        }
    }
    // In the prefix of objects, a question mark is an ordinary character.
    let has_query = !["s3", "az", "file"].iter().any(|storage| scheme.trim().eq_ignore_ascii_case(storage));
    if let Some((_, query)) = rest.split_once('?').filter(|_| has_query) {
        let mut end = address.len() - query.len();
        for parameter in query.split('&') {
            end += parameter.len();
            let (name, value) = parameter.split_once('=').unwrap_or(("", parameter));
            let name = name.to_ascii_lowercase();
            let is_named = SECRET_WORDS.iter().any(|word| name.contains(word));
            if is_named || value.len() >= TOKEN_BYTES_MIN && !is_harmless(value) || value == MASK {
                ranges.push(end - value.len()..end);
            }
            end += 1;
        }
    }
    ranges.retain(|range| !range.is_empty());
    ranges
}

/// The secrets in an address, as they are written there.
pub fn secrets_of(address: &str) -> impl Iterator<Item = &str> {
    secret_ranges(address).into_iter().map(|range| &address[range])
}

/// The address with [`MASK`] in place of its password and of its tokens.
pub fn masked_address(address: &str) -> String {
    with_masks(address, secret_ranges(address))
}

/// As [`masked_address`], but values that read like names stay. This is for callers that compare the address with their own,
/// and never send it back.
pub fn masked_address_with_names(address: &str) -> String {
    with_masks(address, ranges_of(address, is_name))
}

fn with_masks(address: &str, ranges: Vec<Range<usize>>) -> String {
    let mut masked = address.to_owned();
    ranges.into_iter().rev().for_each(|range| masked.replace_range(range, MASK));
    masked
}

/// Whether an address has [`MASK`] in place of a secret.
pub fn is_masked(address: &str) -> bool {
    secrets_of(address).any(|secret| secret == MASK)
}

/// An address was copied from a description, and its secret is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the address contains `{MASK}` in place of its password or token: specify the complete address")]
pub struct MaskedAddress;

/// The address that a change means. A caller that sends back what was described keeps the `stored` one. The secret never
/// moves to another address, because the caller could read it there.
pub fn unmasked_address(given: String, stored: &str) -> Result<String, MaskedAddress> {
    match is_masked(&given) {
        false => Ok(given),
        true if given == masked_address(stored) => Ok(stored.to_owned()),
        true => Err(MaskedAddress),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn passwords_and_tokens_are_masked_and_the_rest_stays() {
        for (given, shown) in [
            ("opensearch+https://admin:p@ss@search:9200/orders", "opensearch+https://admin:***@search:9200/orders"),
            ("https://t0ken@logs/in", "https://***@logs/in"),
            ("https://t0ken:@logs/in", "https://***@logs/in"),
            ("https://logs/in?region=eu&API-Key=k&t=0123456789abcdef", "https://logs/in?region=eu&API-Key=***&t=***"),
            ("https://logs/a@b?to=c@d", "https://logs/a@b?to=c@d"),
            ("s3://lake/why?key=!{timestamp:yyyy}", "s3://lake/why?key=!{timestamp:yyyy}"),
            ("https://chat/services/T01/B02/aB3dE6gH9jK2mN5pQ8sT1vW4?a=b", "https://chat/services/T01/B02/***?a=b"),
            ("https://shop/2026-12-28/orders-of-the-whole-day", "https://shop/2026-12-28/orders-of-the-whole-day"),
            ("resize", "resize"),
        ] {
            assert_eq!(masked_address(given), shown);
        }
    }

    #[test]
    fn names_can_stay_but_tokens_cannot() {
        for name in ["checkout-service-eu", "env:production,team:billing", "orders.eu-central-1.v2"] {
            let address = format!("https://logs/in?source={name}");
            assert_eq!(masked_address_with_names(&address), address);
            assert_eq!(
                masked_address_with_names(&format!("https://logs/in?token={name}")),
                "https://logs/in?token=***"
            );
        }
        for token in [
            "0123456789abcdef",
            "abcdefghijklmnopq",
            "123e4567-e89b-12d3-a456-426614174000",
            "xoxb-1234567890-abcdef",
            "aB3d-E6gH-9jK2-mN5p",
            "our-secret-for-logs",
        ] {
            assert_eq!(masked_address_with_names(&format!("https://logs/in?t={token}")), "https://logs/in?t=***");
        }
    }

    #[test]
    fn a_secret_does_not_follow_a_changed_address() {
        let stored = "https://a:b@one/in";
        assert_eq!(unmasked_address("https://a:***@other/in".to_owned(), stored), Err(MaskedAddress));
        assert_eq!(unmasked_address("https://a:c@other/in".to_owned(), stored).unwrap(), "https://a:c@other/in");
    }

    proptest! {
        #[test]
        fn an_address_that_is_described_and_sent_back_is_unchanged(stored in "https://(key=|a1{20}|[aé:@/?&=#]){0,30}") {
            prop_assert_eq!(unmasked_address(masked_address(&stored), &stored), Ok(stored));
        }
    }
}
