//! The attributes of a record for a reader that knows only an earlier [`BatchFormat`].
//!
//! Holds: a copy fits the reader's format, and is never larger than the original. If the reader looks up a header by its
//! name, it finds the value that the original has, or none.

use std::collections::BTreeMap;

use super::{AttributeView, BatchFormat, Header, Marks, OriginalKey};

/// The limits of [`BatchFormat::Extended`]. Released readers check them, so they cannot change.
const HEADERS_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 256;
const BYTES_MAX: usize = 64 * 1024;

/// The last header of a copy that is not complete. Its value is the number of omitted headers, in decimal.
pub const OMITTED_HEADERS: &str = "thalweg-omitted-headers";

impl<'a> AttributeView<'a> {
    /// The lowest format of a batch that can contain these attributes.
    pub fn format(self) -> BatchFormat {
        let is_large =
            |(before, header): (usize, Header<'_>)| before == HEADERS_MAX || header.name.len() > NAME_BYTES_MAX;
        match self.bytes().len() {
            0 => BatchFormat::Basic,
            // So few bytes cannot exceed any of the limits.
            1..=NAME_BYTES_MAX => BatchFormat::Extended,
            bytes if bytes > BYTES_MAX || self.headers().enumerate().any(is_large) => BatchFormat::LargeHeaders,
            _ => BatchFormat::Extended,
        }
    }

    /// The attributes for a reader that knows no higher format than `format`. If they exceed the limits of `Extended`, such
    /// a reader gets the last header of each name, as far as these fit, and then [`OMITTED_HEADERS`].
    pub fn downgraded(self, format: BatchFormat, buffer: &'a mut Vec<u8>) -> AttributeView<'a> {
        match format {
            BatchFormat::Basic => AttributeView::default(),
            BatchFormat::Extended if self.format() > format => self.shortened(buffer),
            BatchFormat::Extended | BatchFormat::LargeHeaders => self,
        }
    }

    fn shortened(self, buffer: &'a mut Vec<u8>) -> AttributeView<'a> {
        let count = self.headers().count();
        let notice_bytes = Header::new(OMITTED_HEADERS, &count.to_string()).encoded_bytes();
        let budget = self.bytes().len().min(BYTES_MAX) - notice_bytes;
        let mut marks = self.marks();
        if marks.encoded_bytes() > budget {
            // The partition key, which is the digest of the binary key, stands in for it.
            marks = Marks { key: OriginalKey::PartitionKey, ..marks };
        }
        let mut spare_bytes = budget - marks.encoded_bytes();
        let mut kept = self.last_of_each_name();
        kept.retain(|header| {
            let rest = spare_bytes.checked_sub(header.encoded_bytes());
            spare_bytes = rest.unwrap_or(spare_bytes);
            rest.is_some()
        });
        let omitted = (count - kept.len()).to_string();
        let headers = kept.iter().copied().chain([Header::new(OMITTED_HEADERS, &omitted)]);
        AttributeView::encode(buffer, marks, headers).expect("the copy is smaller than the original")
    }

    /// For as many names as fit beside the notice, the last header with that name, in the order of the original.
    fn last_of_each_name(self) -> Vec<Header<'a>> {
        let mut last = BTreeMap::new();
        for (position, header) in self.headers().enumerate().filter(|(_, header)| header.name.len() <= NAME_BYTES_MAX) {
            if last.len() < HEADERS_MAX - 1 || last.contains_key(header.name) {
                last.insert(header.name, (position, header));
            }
        }
        let mut headers = Vec::from_iter(last.into_values());
        headers.sort_unstable_by_key(|(position, _)| *position);
        headers.into_iter().map(|(_, header)| header).collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::batch::Attributes;

    prop_compose! {
        /// Attributes on both sides of each limit of `Extended`.
        pub(in crate::batch) fn any_large_attributes()(
            producer_time_ms: Option<i64>,
            key_bytes in prop_oneof![4 => Just(0usize), 1 => 1usize..300, 1 => 65_450usize..65_600],
            names in 1u8..200,
            small in vec((any::<u8>(), any::<u8>()), 0..260),
            large in vec((prop_oneof![1usize..3, 255usize..259], prop_oneof![0usize..9, 30_000usize..70_000]), 0..3),
        ) -> Attributes {
            let key = vec![0xff; key_bytes];
            let key = if key.is_empty() { OriginalKey::Null } else { OriginalKey::Binary(&key) };
            let small = small.iter().map(|(name, value)| ((name % names).to_string(), vec![*value]));
            let large = large.iter().map(|(name, value)| ("1".repeat(*name), vec![7; *value]));
            let headers = Vec::from_iter(small.chain(large));
            let headers = headers.iter().map(|(name, value)| Header::new(name, value));
            Attributes::new(Marks { producer_time_ms, key, is_tombstone: true }, headers).unwrap()
        }
    }

    /// The check that the readers of feature level 4 apply.
    fn passes_released_check(view: AttributeView<'_>) -> bool {
        view.bytes().len() <= 65_536 && view.headers().count() <= 128 && view.headers().all(|it| it.name.len() <= 256)
    }

    proptest! {
        #[test]
        fn a_released_reader_can_parse_its_copy_and_finds_no_wrong_value(attributes in any_large_attributes()) {
            let (original, mut buffer) = (attributes.view(), Vec::new());
            let copy = original.downgraded(BatchFormat::Extended, &mut buffer);
            prop_assert!(passes_released_check(copy) && copy.bytes().len() <= original.bytes().len());
            prop_assert_eq!(original.format() == BatchFormat::Extended, passes_released_check(original));
            prop_assert_eq!(copy == original, passes_released_check(original));
            prop_assert_eq!(copy.marks().producer_time_ms, original.marks().producer_time_ms);
            prop_assert!(copy.marks().is_tombstone);
            if copy != original {
                let kept = Vec::from_iter(copy.headers().filter(|header| header.name != OMITTED_HEADERS));
                prop_assert!(kept.iter().all(|header| header.value == original.header(header.name)));
                let omitted = (original.headers().count() - kept.len()).to_string();
                prop_assert_eq!(copy.header(OMITTED_HEADERS), Some(omitted.as_bytes()));
            }
        }
    }

    #[test]
    fn a_copy_of_a_retried_record_keeps_the_application_s_headers_and_the_newest_attempt() {
        let (attempts, trace) = (Vec::from_iter((1..=200).map(|nth| format!("{nth}"))), vec![b'x'; 100_000]);
        let first = [Header::new("tenant", "7"), Header::new("stacktrace", &trace)];
        let headers = first.into_iter().chain(attempts.iter().map(|nth| Header::new("attempts", nth)));
        let (attributes, mut buffer) = (Attributes::new(Marks::default(), headers).unwrap(), Vec::new());
        let copy = Vec::from_iter(attributes.view().downgraded(BatchFormat::Extended, &mut buffer).headers());
        assert_eq!(
            copy,
            [Header::new("tenant", "7"), Header::new("attempts", "200"), Header::new(OMITTED_HEADERS, "200")]
        );
    }
}
