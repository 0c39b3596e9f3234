//! The name of a stream: 1 to 128 characters of `[a-zA-Z0-9_.-]`, as in Kinesis.
//!
//! If the cluster keeps the streams of different regions apart, a stream in another region than the
//! cluster's own has a name such as `orders@eu-west-1`. The catalog has a single list of names, and the
//! region is part of the name.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::visible;

/// A valid stream name. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(Arc<str>);

/// The string is not a stream name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid stream name `{}`: use 1 to 128 characters from a-z A-Z 0-9 _ . -", visible(.given))]
pub struct StreamNameError {
    /// The given string, cut to 140 characters.
    pub given: String,
}

impl StreamName {
    /// Most characters of a name.
    pub const CHARS_MAX: usize = 128;

    /// Most characters of a region's name.
    const REGION_CHARS_MAX: usize = 32;

    /// No region of AWS begins with an underscore, so no client names this stream by chance.
    const LEASE_TABLES: &str = "lease-tables@_thalweg";

    /// The stream whose shard has the lease tables in place of records.
    pub fn of_lease_tables() -> StreamName {
        StreamName(StreamName::LEASE_TABLES.into())
    }

    /// Whether the cluster keeps the stream for itself. Lists of streams leave it out.
    pub fn is_internal(&self) -> bool {
        &*self.0 == StreamName::LEASE_TABLES
    }

    /// The name with its region.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name without its region, as clients in that region use it.
    pub fn local(&self) -> &str {
        self.0.split_once('@').map_or(&self.0, |(name, _)| name)
    }

    /// The region of the name, if it is not the cluster's own.
    pub fn region(&self) -> Option<&str> {
        self.0.split_once('@').map(|(_, region)| region)
    }
}

fn is_name(text: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    (1..=StreamName::CHARS_MAX).contains(&text.len()) && text.bytes().all(allowed)
}

fn is_region(text: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-');
    (1..=StreamName::REGION_CHARS_MAX).contains(&text.len()) && text.bytes().all(allowed)
}

impl FromStr for StreamName {
    type Err = StreamNameError;

    fn from_str(given: &str) -> Result<Self, Self::Err> {
        let (name, region) = given.split_once('@').map_or((given, None), |(name, region)| (name, Some(region)));
        if is_name(name) && region.is_none_or(is_region) {
            Ok(StreamName(given.into()))
        } else {
            Err(StreamNameError { given: given.chars().take(140).collect() })
        }
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_the_service_alphabet_are_accepted_and_others_explained() {
        for good in ["a", "orders.v2", "A_b-9", &"x".repeat(128)] {
            assert_eq!(good.parse::<StreamName>().unwrap().as_str(), good);
        }
        for bad in ["", "with space", "ä", "a/b", "a@", "@b", "a@b@c", "a@b.c", &"x".repeat(129)] {
            let error = bad.parse::<StreamName>().unwrap_err();
            assert!(error.to_string().contains("1 to 128 characters"), "{error}");
        }
        let pasted = "orders\r".parse::<StreamName>().unwrap_err();
        assert!(pasted.to_string().starts_with("invalid stream name `orders\\r`"), "{pasted}");
    }

    #[test]
    fn a_name_of_another_region_keeps_both_parts() {
        let name: StreamName = "orders@eu-west-1".parse().unwrap();
        assert_eq!((name.local(), name.region()), ("orders", Some("eu-west-1")));
        let name: StreamName = "orders".parse().unwrap();
        assert_eq!((name.local(), name.region()), ("orders", None));
    }
}
