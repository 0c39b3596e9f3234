//! Compresses the records of a response, after the limits and the quotas have counted them.
//!
//! The protocol does not negotiate codecs, but a client names its software in ApiVersions.
//!
//! Holds: unless a setting chooses a codec, a client receives only one that every build of its software includes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_memory::BulkWork;

use crate::wire::batch::{compressed, written_batches};
use crate::wire::codecs::Codec;

/// The first version of Fetch that allows Zstandard.
const ZSTD_VERSION_MIN: i16 = 10;

/// How a node compresses the records that Kafka's consumers fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FetchCompression {
    /// Only if the producer or the topic asked for it, and for clients that are known to have a codec and are not in the
    /// node's zone.
    #[default]
    Auto,
    /// For those clients, however the records were written. Java receives LZ4.
    Always,
    /// For no client.
    None,
    /// With gzip for all clients.
    Gzip,
    /// With LZ4 for all clients.
    Lz4,
    /// With Zstandard for all clients whose requests allow it.
    Zstd,
}

/// The software of a client, as far as it determines the codecs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Software {
    #[default]
    Unknown,
    Go,
    Librdkafka,
    Java,
    KafkaPython,
}

impl Software {
    pub(crate) fn named(name: &str) -> Software {
        match name {
            "kgo" | "sarama" => Software::Go,
            "librdkafka"
            | "confluent-kafka-python"
            | "confluent-kafka-go"
            | "confluent-kafka-dotnet"
            | "confluent-kafka-javascript" => Software::Librdkafka,
            "apache-kafka-java" => Software::Java,
            "kafka-python" => Software::KafkaPython,
            _ => Software::Unknown,
        }
    }

    /// The codecs that every build has, beginning with the preferred one.
    fn codecs(self) -> &'static [Codec] {
        match self {
            Software::Go => &[Codec::Zstd, Codec::Lz4],
            // Confluent's clients can be linked with any build of librdkafka, in which only LZ4 is not optional.
            Software::Librdkafka => &[Codec::Lz4],
            // Their other codecs are separate libraries, which many projects exclude.
            Software::Java | Software::KafkaPython => &[Codec::Gzip],
            Software::Unknown => &[],
        }
    }
}

/// How the records of a partition are stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored<'t> {
    /// The topic's `compression.type`.
    pub(super) of_topic: Option<&'t str>,
    /// Whether their producer has compressed some of them.
    pub(super) is_compressed: bool,
}

impl FetchCompression {
    /// The codec for a client with this version of Fetch.
    pub(super) fn codec(self, software: Software, version: i16, stored: Stored<'_>) -> Option<Codec> {
        let topic_asks = stored.of_topic.is_some_and(|codec| codec != "producer");
        let chosen = match (self, stored.of_topic) {
            (Self::None, _) | (_, Some("uncompressed")) => return None,
            (Self::Auto, _) if !stored.is_compressed && !topic_asks => return None,
            (Self::Gzip, _) => Some(Codec::Gzip),
            (Self::Lz4, _) => Some(Codec::Lz4),
            (Self::Zstd, _) => Some(Codec::Zstd),
            (Self::Always, _) | (Self::Auto, Some("lz4")) => (software == Software::Java).then_some(Codec::Lz4),
            (Self::Auto, _) => None,
        };
        let mut codecs = chosen.iter().chain(software.codecs()).copied();
        codecs.find(|codec| *codec != Codec::Zstd || version >= ZSTD_VERSION_MIN)
    }
}

/// Replaces the batches that shrink. If none does, nothing is copied.
pub(super) async fn compress(records: &mut Bytes, codec: Codec, work: &mut Option<BulkWork>) {
    let mut output = Vec::new();
    let mut copied = 0;
    let mut start = 0;
    for batch in written_batches(records) {
        if let Some(work) = work {
            work.before(batch.bytes).await;
        }
        if let Some(packed) = compressed(&records[start..][..batch.bytes], codec) {
            output.extend_from_slice(&records[copied..start]);
            output.extend_from_slice(&packed);
            copied = start + batch.bytes;
        }
        start += batch.bytes;
    }
    if copied > 0 {
        output.extend_from_slice(&records[copied..]);
        *records = output.into();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::batch::{Batch, BatchWriter, KafkaRecord};

    #[test]
    fn only_a_setting_can_choose_a_codec_that_a_client_may_lack() {
        use {Codec::*, FetchCompression as Setting};
        let plain = Stored { of_topic: None, is_compressed: false };
        let compressed = Stored { is_compressed: true, ..plain };
        let of_topic = |codec| Stored { of_topic: Some(codec), ..plain };
        for (setting, software, version, stored, codec) in [
            (Setting::Auto, "apache-kafka-java", 11, plain, None),
            (Setting::Auto, "apache-kafka-java", 11, of_topic("producer"), None),
            (Setting::Auto, "apache-kafka-java", 11, compressed, Some(Gzip)),
            (Setting::Auto, "apache-kafka-java", 11, of_topic("zstd"), Some(Gzip)),
            (Setting::Auto, "apache-kafka-java", 11, of_topic("lz4"), Some(Lz4)),
            (Setting::Always, "apache-kafka-java", 11, plain, Some(Lz4)),
            (Setting::Auto, "confluent-kafka-python", 11, plain, None),
            (Setting::Auto, "confluent-kafka-python", 11, compressed, Some(Lz4)),
            (Setting::Always, "kafka-python", 11, plain, Some(Gzip)),
            (Setting::Auto, "sarama", 9, compressed, Some(Lz4)),
            (Setting::Auto, "sarama", 10, compressed, Some(Zstd)),
            (Setting::Always, "sarama", 11, of_topic("uncompressed"), None),
            (Setting::Auto, "", 11, of_topic("lz4"), None),
            (Setting::Always, "", 11, compressed, None),
            (Setting::Zstd, "", 9, plain, None),
            (Setting::Zstd, "", 10, plain, Some(Zstd)),
            (Setting::None, "kgo", 11, of_topic("lz4"), None),
        ] {
            let chosen = setting.codec(Software::named(software), version, stored);
            assert_eq!(chosen, codec, "{setting:?} {software} {version} {stored:?}");
        }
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
            futures::FutureExt::now_or_never(compress(&mut records, codec, &mut None)).unwrap();
            prop_assert_eq!(unpacked(&records), (plain, shrinks));
        }
    }
}
