//! The name of an object with tiered records. Pure.
//!
//! ```text
//! <next>-<first>-<arrival of the last batch>-<epoch>-<records before>-<records>-<bytes before>-<bytes>-<sha256>.records
//! ```
//! With the arrival, a search by time reads names only. With the sums of the objects before it, two names give the size of
//! any range.

use std::fmt;
use std::str::FromStr;

use thalweg_types::{ShardId, StreamId, UnixMillis};

use super::ShardKey;

/// One object of a shard. They sort as their names do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TieredObject {
    /// The log index after its last batch.
    pub next: u64,
    /// The log index from which on it has every batch.
    pub first: u64,
    /// When its last batch arrived.
    pub arrived: UnixMillis,
    /// The epoch of the cluster's claim when it was written.
    pub epoch: u64,
    /// The records that the shard had tiered before.
    pub records_before: u64,
    /// Records in it.
    pub records: u64,
    /// The bytes that the shard had tiered before.
    pub bytes_before: u64,
    /// Its size.
    pub bytes: u64,
    /// The SHA-256 of its content.
    pub sha256: [u8; 32],
}

/// A log index as names have it.
pub(super) fn index(index: u64) -> String {
    format!("{index:014}")
}

impl TieredObject {
    /// What is known of the name of a missing object: its beginning, and `*` for the rest.
    pub fn name_ending_at(next: u64) -> String {
        format!("{}-*", index(next))
    }
}

/// What the address of an object says, as errors print it and operators paste it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectAddress {
    /// The cluster's folder, unless the address begins below it.
    pub folder: Option<String>,
    /// The shard.
    pub shard: ShardKey,
    /// The log index of the object's last batch.
    pub last_index: u64,
}

impl ObjectAddress {
    /// Accepts any address that ends with `STREAM_ID/SHARD/NEXT-…`, also in quotes.
    pub fn parse(address: &str) -> Option<ObjectAddress> {
        let mut parts = address.trim().trim_matches(['\'', '"', '`']).rsplit('/');
        let next = parts.next()?.split('-').next().filter(|next| next.len() >= index(0).len())?;
        let last_index = next.parse::<u64>().ok()?.checked_sub(1)?;
        let shard = ShardId(parts.next()?.parse().ok()?);
        let stream = StreamId(parts.next()?.parse().ok()?);
        if parts.next().is_some_and(|folder| folder != super::RECORDS) {
            return None;
        }
        Some(ObjectAddress { folder: parts.next().map(str::to_owned), shard: (stream, shard), last_index })
    }
}

impl fmt::Display for TieredObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TieredObject { next, first, arrived, epoch, records_before, records, bytes_before, bytes, sha256 } = self;
        let (next, first, sha256) = (index(*next), index(*first), base16ct::lower::encode_string(sha256));
        let arrived = arrived.0;
        write!(f, "{next}-{first}-{arrived}-{epoch}-{records_before}-{records}-{bytes_before}-{bytes}-{sha256}.records")
    }
}

impl FromStr for TieredObject {
    type Err = ();

    fn from_str(name: &str) -> Result<TieredObject, ()> {
        let (numbers, hash) = name.strip_suffix(".records").and_then(|name| name.rsplit_once('-')).ok_or(())?;
        let numbers: Vec<u64> = numbers.split('-').map(str::parse).collect::<Result<_, _>>().map_err(drop)?;
        let [next, first, arrived, epoch, records_before, records, bytes_before, bytes] = numbers[..] else {
            return Err(());
        };
        let mut sha256 = [0; 32];
        base16ct::lower::decode(hash, &mut sha256).map_err(drop)?;
        let arrived = UnixMillis(arrived);
        let object = TieredObject { next, first, arrived, epoch, records_before, records, bytes_before, bytes, sha256 };
        if first < next && object.to_string() == name { Ok(object) } else { Err(()) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_object() -> impl Strategy<Value = TieredObject> {
        (1u64..1 << 43, 1u64..1 << 20, any::<[u64; 6]>(), any::<[u8; 32]>()).prop_map(
            |(first, length, numbers, sha256)| {
                let [arrived, epoch, records_before, records, bytes_before, bytes] = numbers;
                let (next, arrived) = (first + length, UnixMillis(arrived));
                TieredObject { next, first, arrived, epoch, records_before, records, bytes_before, bytes, sha256 }
            },
        )
    }

    proptest! {
        #[test]
        fn names_read_back_fit_a_file_system_and_sort_by_their_ends(one in any_object(), other in any_object()) {
            prop_assert_eq!(one.to_string().parse(), Ok(one.clone()));
            prop_assert!(one.to_string().len() <= 255);
            prop_assert!(one.next >= other.next || one.to_string() < other.to_string());
            prop_assert!(index(one.next) < one.to_string() && one.to_string() < index(one.next + 1));
        }

        #[test]
        fn an_address_gives_the_last_index_of_a_present_or_missing_object(object in any_object(), other in "\\PC{0,80}") {
            let folder = Some("c1".to_owned());
            let expected = Some(ObjectAddress { folder, shard: (StreamId(7), ShardId(3)), last_index: object.next - 1 });
            for name in [object.to_string(), TieredObject::name_ending_at(object.next)] {
                let address = format!("'s3://lake/a/tiered/c1/records/7/0000000003/{name}'");
                prop_assert_eq!(&ObjectAddress::parse(&address), &expected);
                prop_assert_eq!(ObjectAddress::parse(&address.replace("/records/", "/disowned/")), None);
            }
            prop_assert_eq!(ObjectAddress::parse(&other), None);
        }

        #[test]
        fn other_names_are_no_objects(name in "\\PC{0,200}", object in any_object(), suffix in "[ #.][a-z0-9]{1,5}") {
            let copy = format!("{object}{suffix}");
            prop_assert!(name.parse::<TieredObject>().is_err() && copy.parse::<TieredObject>().is_err());
        }
    }
}
