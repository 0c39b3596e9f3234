//! What consumers tell each other through the coordinator. All versions of both messages begin alike.

use bytes::{Buf, BufMut, Bytes};

use super::ENTRIES_MAX;

/// The topics of a member's subscription; `None` if the bytes are none.
pub(crate) fn subscribed_topics(mut subscription: &[u8]) -> Option<Vec<&str>> {
    subscription.try_get_i16().ok()?;
    list(&mut subscription, name)
}

/// The partitions of each topic in a member's assignment.
pub(crate) fn assigned_partitions(mut assignment: &[u8]) -> Option<Vec<(&str, Vec<i32>)>> {
    assignment.try_get_i16().ok()?;
    list(&mut assignment, |from| Some((name(from)?, list(from, |from| from.try_get_i32().ok())?)))
}

/// An assignment in the first version, without user data.
pub(crate) fn assignment(topics: &[(&str, Vec<i32>)]) -> Bytes {
    let mut bytes = vec![0; size_of::<i16>()];
    bytes.put_i32(topics.len() as i32);
    for (topic, partitions) in topics {
        bytes.put_u16(topic.len() as u16);
        bytes.put_slice(topic.as_bytes());
        bytes.put_i32(partitions.len() as i32);
        partitions.iter().for_each(|partition| bytes.put_i32(*partition));
    }
    bytes.put_i32(-1);
    bytes.into()
}

fn list<'b, T>(from: &mut &'b [u8], entry: impl Fn(&mut &'b [u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = from.try_get_i32().ok().filter(|count| *count <= ENTRIES_MAX as i32)?;
    (0..count).map(|_| entry(from)).collect()
}

fn name<'b>(from: &mut &'b [u8]) -> Option<&'b str> {
    let length = usize::from(from.try_get_u16().ok()?);
    str::from_utf8(from.split_off(..length)?).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn later_fields_are_ignored() {
        assert_eq!(subscribed_topics(b"\0\x03\0\0\0\x02\0\x01a\0\x01b and more"), Some(vec!["a", "b"]));
        assert_eq!(assigned_partitions(b"\0\x01\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07?"), Some(vec![("a", vec![7])]));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(prop_oneof![Just(0u8), 0u8..3, any::<u8>()], 0..40)) {
            let _ = (subscribed_topics(&bytes), assigned_partitions(&bytes));
        }
    }
}
