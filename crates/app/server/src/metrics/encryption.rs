//! Metrics of encryption at rest.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_controller::{Severity, Topic};
use thalweg_encryption::FailureKind;

use super::encode::{Encoded, counters, gauge, gauges};
use crate::encryption::KeyMonitor;

/// Reads the keyring and its problems at every scrape.
#[derive(Debug)]
pub(crate) struct EncryptionMetrics(pub(crate) KeyMonitor);

impl Collector for EncryptionMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let usage = self.0.keyring.usage();
        let help = "Keys that this node has loaded from `encryption_key_file`";
        gauge(&mut to, "keys", help, None, usage.file_keys as i64)?;

        let counts = self.0.counts.borrow().clone();
        let of_keys = FailureKind::ALL.map(|kind| (kind.as_str(), counts.get(&kind).copied().unwrap_or(0)));
        let has = |topic| self.0.problems.count(topic, Severity::Error) > 0;
        let is_file_wrong = has(Topic::EncryptionKeyFile) || has(Topic::EncryptionKeysInMemory);
        let problems = of_keys.into_iter().chain([("key_file", usize::from(is_file_wrong))]);
        let help = "Current problems of this node with encryption keys or with their file";
        gauges(&mut to, "problems", help, None, problems.map(|(reason, count)| ([("reason", reason)], count as i64)))?;

        let help = "Failed attempts to obtain an encryption key or to decrypt a batch";
        counters(&mut to, "failures", help, usage.failures.map(|(kind, count)| ([("reason", kind.as_str())], count)))?;
        let help = "Size of the batches that this node has encrypted or decrypted";
        let bytes = [("encrypt", usage.encrypted_bytes), ("decrypt", usage.decrypted_bytes)];
        counters(&mut to, "bytes", help, bytes.map(|(operation, bytes)| ([("operation", operation)], bytes)))
    }
}
