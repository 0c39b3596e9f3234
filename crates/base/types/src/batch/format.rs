//! The formats of a batch, and the copy of a batch for a reader that knows only an earlier format.
//!
//! Holds: a copy has the same keys, data and hash range as its batch, and is never larger before compression.

use super::{BatchBuilder, BatchError, Content, RecordBatch, RecordRef, record_area};

/// What a batch may contain. Each format includes the lower ones. The magic number of a batch names its format, so a
/// release refuses a format that it does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BatchFormat {
    /// Keys and data.
    Basic,
    /// Also offsets, and attributes within the limits of feature level 4: 128 headers, names of 256 bytes, 64 KiB in all.
    Extended,
    /// Also attributes that only the size of the record limits. Needs feature level 5.
    LargeHeaders,
}

impl BatchFormat {
    pub(super) const ALL: [BatchFormat; 3] = [BatchFormat::Basic, BatchFormat::Extended, BatchFormat::LargeHeaders];

    /// The format of an encoded batch, or of the batch in an envelope. Bytes that are not a batch count as `Basic`.
    pub fn of(batch: &[u8]) -> BatchFormat {
        match Content::of(batch) {
            Some(Content::Records(format)) => format,
            _ => BatchFormat::named_by(batch).unwrap_or(BatchFormat::Basic),
        }
    }

    /// The highest format that a reader can parse, by the fields `accepts_…` of its request.
    pub fn accepted(extended: bool, large_headers: bool) -> BatchFormat {
        match (extended, large_headers) {
            (_, true) => BatchFormat::LargeHeaders,
            (true, false) => BatchFormat::Extended,
            (false, false) => BatchFormat::Basic,
        }
    }

    /// The records that need this format, for the error of a cluster that does not support it yet.
    pub fn feature(self) -> &'static str {
        match self {
            BatchFormat::Basic => "records",
            BatchFormat::Extended => "records with headers or a producer timestamp",
            BatchFormat::LargeHeaders => {
                "records with more than 128 headers, 64 KiB of headers or 256 bytes in a header name"
            }
        }
    }

    pub(super) fn named_by(batch: &[u8]) -> Option<BatchFormat> {
        let magic = *batch.first_chunk::<4>()?;
        BatchFormat::ALL.into_iter().find(|format| magic == format.magic() || magic == format.compressed_magic())
    }

    pub(super) fn is_compressed(batch: &[u8]) -> bool {
        BatchFormat::ALL.into_iter().any(|format| batch.starts_with(&format.compressed_magic()))
    }

    pub(super) const fn magic(self) -> [u8; 4] {
        match self {
            BatchFormat::Basic => *b"TWB1",
            BatchFormat::Extended => *b"TWB3",
            BatchFormat::LargeHeaders => *b"TWL1",
        }
    }

    pub(super) const fn compressed_magic(self) -> [u8; 4] {
        match self {
            BatchFormat::Basic => *b"TWB2",
            BatchFormat::Extended => *b"TWB4",
            BatchFormat::LargeHeaders => *b"TWL2",
        }
    }
}

impl RecordBatch {
    /// The format that a node or a reader must know to parse the batch.
    pub fn format(&self) -> BatchFormat {
        BatchFormat::of(self.bytes())
    }

    /// An uncompressed copy for a reader that knows no higher format than `format`. Its records have the attributes of
    /// [`AttributeView::downgraded`](super::AttributeView::downgraded).
    pub fn downgraded(&self, format: BatchFormat) -> Result<RecordBatch, BatchError> {
        let mut builder = BatchBuilder::with_capacity(self.uncompressed_len());
        let mut buffer = Vec::new();
        for record in self.refs() {
            let attributes = record.attributes.downgraded(format, &mut buffer);
            builder.push_ref(RecordRef { attributes, ..record }, self.hash_range().start())?;
        }
        builder.reach(self.hash_range().end());
        let copy = builder.finish().expect("a batch has a record");
        let offsets = &self.bytes()[record_area(self.bytes()).end..];
        if format == BatchFormat::Basic || offsets.is_empty() {
            return Ok(copy);
        }
        copy.with_encoded_offsets(offsets).map(RecordBatch::of)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::super::downgrade::tests::any_large_attributes;
    use super::super::{Attributes, BatchOffsets, Header, Marks, Record, Run, finish_header};
    use super::*;

    fn packed(attributes: &[Attributes]) -> RecordBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        for (nth, attributes) in attributes.iter().enumerate() {
            let record = Record::new(nth.to_string(), "data");
            builder.push_ref(RecordRef::of(&record, attributes.view()), record.hash_key()).unwrap();
        }
        builder.finish().unwrap()
    }

    proptest! {
        #[test]
        fn large_headers_read_back_and_each_reader_gets_a_copy_in_its_format(
            given in vec(any_large_attributes(), 1..4),
            compressed: bool,
        ) {
            let batch = if compressed { packed(&given).into_compressed() } else { packed(&given) };
            let run = Run { partition: 3, records: given.len() as u32, first: 7, latest_ms: -1 };
            let stored = RecordBatch::parse(batch.with_offsets(&[run], &[]).unwrap()).unwrap();
            let needed = given.iter().map(|attributes| attributes.view().format()).max().unwrap();
            prop_assert_eq!(stored.format(), needed.max(BatchFormat::Extended));
            let plain = RecordBatch::parse(stored.plain_bytes()).unwrap();
            prop_assert!(plain.refs().map(|record| record.attributes.to_owned()).eq(given));

            for format in BatchFormat::ALL {
                let copy = RecordBatch::parse(stored.downgraded(format).unwrap().bytes().clone()).unwrap();
                prop_assert!(copy.format() <= format && copy.uncompressed_len() <= stored.uncompressed_len());
                prop_assert!(copy.records().eq(stored.records()));
                prop_assert_eq!(copy.hash_range(), stored.hash_range());
                let runs = Vec::from_iter(BatchOffsets::of(copy.bytes()).unwrap().runs());
                prop_assert_eq!(runs, if format == BatchFormat::Basic { vec![] } else { vec![run] });
            }
        }
    }

    /// Otherwise a producer could write such a record at feature level 4, and released readers would stop at it.
    #[test]
    fn large_headers_are_refused_under_the_magic_number_of_an_earlier_format() {
        let batch = packed(&[Attributes::new(Marks::default(), [Header::new("n", ""); 129]).unwrap()]);
        assert!(batch.bytes().starts_with(b"TWL1"));
        let mut bytes = batch.bytes().to_vec();
        finish_header(&mut bytes, BatchFormat::Extended.magic());
        let error = RecordBatch::parse(bytes.into()).unwrap_err();
        assert_eq!(error, BatchError::Malformed("a record's headers exceed the limits of the batch's format"));
    }

    #[test]
    fn a_batch_has_the_lowest_format_that_its_records_allow() {
        let few = Attributes::new(Marks::default(), [Header::new("n", ""); 128]).unwrap();
        assert!(packed(&[Attributes::NONE, few]).bytes().starts_with(b"TWB3"));
        assert!(packed(&[Attributes::NONE]).bytes().starts_with(b"TWB1"));
    }
}
