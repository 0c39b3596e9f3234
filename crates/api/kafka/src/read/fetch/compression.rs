//! Compresses the records of a response, after the limits and the quotas have counted them.
//!
//! The protocol does not negotiate codecs, but a client names its software in ApiVersions.
//!
//! Holds: unless the operator chooses a codec, a client receives only one that every build of its software includes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::wire::batch::{WRITTEN_BYTES_MAX, compressed, written_batches};
use crate::wire::codecs::Codec;

/// The first version of Fetch that allows Zstandard.
const ZSTD_VERSION_MIN: i16 = 10;

/// How a node compresses the records that Kafka's consumers fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FetchCompression {
    /// Only for clients that are known to have a codec, and are not in the node's zone.
    #[default]
    Auto,
    /// For no client.
    None,
    /// With gzip for all clients.
    Gzip,
    /// With LZ4 for all clients.
    Lz4,
    /// With Zstandard for all clients whose requests allow it.
    Zstd,
}

/// The codecs of a client's software, beginning with the preferred one.
pub(crate) fn codecs_of(software: &str) -> &'static [Codec] {
    match software {
        "kgo" | "sarama" => &[Codec::Zstd, Codec::Lz4],
        // Confluent's clients can be linked with any build of librdkafka, in which only LZ4 is not optional.
        "librdkafka"
        | "confluent-kafka-python"
        | "confluent-kafka-go"
        | "confluent-kafka-dotnet"
        | "confluent-kafka-javascript" => &[Codec::Lz4],
        // Its Zstandard fails without a writable directory for a native library. Its LZ4 then falls back to Java code.
        "apache-kafka-java" => &[Codec::Lz4],
        "kafka-python" => &[Codec::Gzip],
        _ => &[],
    }
}

impl FetchCompression {
    /// The codec for a client with the `known` codecs and this version of Fetch, given the topic's `compression.type`.
    pub(super) fn codec(self, known: &[Codec], version: i16, of_topic: Option<&str>) -> Option<Codec> {
        let chosen = match (self, of_topic) {
            (Self::None, _) | (_, Some("uncompressed")) => return None,
            (Self::Gzip, _) => Some(Codec::Gzip),
            (Self::Lz4, _) => Some(Codec::Lz4),
            (Self::Zstd, _) => Some(Codec::Zstd),
            (Self::Auto, _) => None,
        };
        chosen.iter().chain(known).copied().find(|codec| *codec != Codec::Zstd || version >= ZSTD_VERSION_MIN)
    }
}

/// Compresses the partitions of one response. It yields regularly, because a response takes up to tens of milliseconds.
#[derive(Default)]
pub(super) struct Compressor {
    bytes_since_yield: usize,
}

impl Compressor {
    /// Replaces the batches that shrink. If none does, nothing is copied.
    pub(super) async fn compress(&mut self, records: &mut Bytes, codec: Codec) {
        let mut output = Vec::new();
        let mut copied = 0;
        let mut start = 0;
        for batch in written_batches(records) {
            if let Some(packed) = compressed(&records[start..][..batch.bytes], codec) {
                output.extend_from_slice(&records[copied..start]);
                output.extend_from_slice(&packed);
                copied = start + batch.bytes;
                self.bytes_since_yield += batch.bytes;
            }
            start += batch.bytes;
            if self.bytes_since_yield >= WRITTEN_BYTES_MAX {
                self.bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        if copied > 0 {
            output.extend_from_slice(&records[copied..]);
            *records = output.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::batch::{Batch, BatchWriter, KafkaRecord};

    #[test]
    fn only_the_operator_can_choose_a_codec_that_a_client_may_lack() {
        let auto = |software, version, of_topic| FetchCompression::Auto.codec(codecs_of(software), version, of_topic);
        assert_eq!(auto("", 11, Some("lz4")), None);
        for software in ["librdkafka", "confluent-kafka-python", "confluent-kafka-go", "apache-kafka-java"] {
            assert_eq!([None, Some("zstd")].map(|of_topic| auto(software, 11, of_topic)), [Some(Codec::Lz4); 2]);
        }
        assert_eq!([9, 10].map(|version| auto("sarama", version, None)), [Some(Codec::Lz4), Some(Codec::Zstd)]);
        assert_eq!(auto("sarama", 11, Some("uncompressed")), None);
        assert_eq!([9, 10].map(|version| FetchCompression::Zstd.codec(&[], version, None)), [None, Some(Codec::Zstd)]);
        assert_eq!(FetchCompression::None.codec(codecs_of("kgo"), 11, Some("lz4")), None);
    }

    /// The records of each batch, and whether they were compressed.
    fn unpacked(records: &Bytes) -> (Vec<Vec<u8>>, Vec<bool>) {
        let mut rest = records.clone();
        let parse = |bytes| Batch::parse(&bytes, Default::default(), Default::default()).unwrap();
        let batches = written_batches(records).map(|batch| parse(rest.split_to(batch.bytes)));
        batches.map(|batch| (batch.unpack().unwrap().into_owned(), batch.is_compressed())).unzip()
    }

    proptest! {
        #[test]
        fn exactly_the_batches_that_shrink_are_compressed_and_all_keep_their_records(
            shrinks in prop::collection::vec(any::<bool>(), 0..5),
            noise in prop::collection::vec(any::<u8>(), 600),
            codec in prop::sample::select(vec![Codec::Gzip, Codec::Lz4, Codec::Zstd]),
        ) {
            let mut writer = BatchWriter::new(true);
            for (time_ms, shrinks) in (0..).zip(&shrinks) {
                let value = Some(if *shrinks { &[7; 600][..] } else { &noise[..] });
                writer.push(time_ms as u64, KafkaRecord { time_ms, key: None, value }, std::iter::empty());
            }
            let mut records = writer.finish();
            let (plain, _) = unpacked(&records);
            futures::FutureExt::now_or_never(Compressor::default().compress(&mut records, codec)).unwrap();
            prop_assert_eq!(unpacked(&records), (plain, shrinks));
        }
    }
}
