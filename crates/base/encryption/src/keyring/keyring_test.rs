//! Rotation, shredding, and the failures that a keyring remembers.

use std::time::Duration;

use futures::FutureExt;
use thalweg_types::{BatchBuilder, Record};

use super::*;
use crate::failures::FAILURES_PER_STEP_MAX;

const STREAM: StreamId = StreamId(1);

fn key(byte: u8) -> Key {
    Key::from_file(KeyName::default(), &[byte; 32])
}

fn batch() -> Bytes {
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&Record::new("k", "data")).unwrap();
    builder.finish().unwrap().bytes().clone()
}

fn write(keyring: &Keyring, stream: StreamId, version: &KeyVersion) -> Result<Bytes, KeyError> {
    let key = keyring.write_key(stream, version).now_or_never().unwrap()?;
    Ok(keyring.encrypt(&key, &batch(), HashRange::FULL).unwrap())
}

fn read(keyring: &Keyring, stored: &[u8]) -> Result<Bytes, KeyError> {
    keyring.decrypt(STREAM, Bytes::copy_from_slice(stored)).now_or_never().unwrap()
}

fn failures(keyring: &Keyring, now: Instant) -> Vec<FailureKind> {
    keyring.failures(now, |_, _| true).iter().map(KeyError::kind).collect()
}

#[test]
fn a_batch_is_readable_exactly_while_its_line_exists() {
    let keyring = Keyring::default();
    keyring.set_file_keys(vec![key(1)]);
    let stored = write(&keyring, STREAM, &key(1).version()).unwrap();
    assert_ne!(write(&keyring, STREAM, &key(1).version()).unwrap(), stored, "each batch has a new salt");
    for remaining in [vec![key(2)], vec![]] {
        keyring.set_file_keys(remaining);
        let missing = Err(KeyError::Missing { key: key(1).version() });
        assert_eq!(read(&keyring, &stored), missing);
        assert_eq!(write(&keyring, STREAM, &key(1).version()), missing);
        assert_eq!(read(&keyring, &batch()), Ok(batch()));
        assert_eq!(failures(&keyring, Instant::now()), [FailureKind::Missing; 2]);

        keyring.set_file_keys(vec![key(1), key(2)]);
        assert!(failures(&keyring, Instant::now()).is_empty());
        assert_eq!(read(&keyring, &stored), Ok(batch()));
    }
}

#[test]
fn fingerprints_are_reported_at_once_and_after_each_change_with_the_last_line_last() {
    let keyring = Keyring::default();
    let (sender, reports) = std::sync::mpsc::channel();
    keyring.report_fingerprints(move |fingerprints| sender.send(fingerprints).unwrap());
    keyring.set_file_keys(vec![key(1), key(2), key(1)]);
    let of_name = [2, 1].map(|byte| key(byte).version().fingerprint.unwrap()).to_vec();
    let expected = [Fingerprints::new(), Fingerprints::from([(KeyName::default(), of_name)])];
    assert_eq!(Vec::from_iter(reports.try_iter()), expected);
}

#[test]
fn a_failed_authentication_outlasts_good_reads_and_a_flood_of_other_failures() {
    let keyring = Keyring::default();
    keyring.set_file_keys(vec![key(1)]);
    for stream in 0..1_000 {
        write(&keyring, StreamId(stream), &key(2).version()).unwrap_err();
    }
    let stored = write(&keyring, STREAM, &key(1).version()).unwrap();
    read(&keyring, &stored[..stored.len() - 1]).unwrap_err();
    read(&keyring, &stored).unwrap();
    let start = Instant::now();
    assert_eq!(failures(&keyring, start).len(), FAILURES_PER_STEP_MAX + 1);
    assert_eq!(failures(&keyring, start + Duration::from_secs(60)), [FailureKind::Authentication]);
    assert!(failures(&keyring, start + Duration::from_secs(3_600)).is_empty());
    assert_eq!(keyring.usage().failures[..2], [(FailureKind::Authentication, 1), (FailureKind::Missing, 1_000)]);
}

#[test]
fn the_failures_of_a_deleted_stream_are_forgotten() {
    let keyring = Keyring::default();
    write(&keyring, STREAM, &key(1).version()).unwrap_err();
    assert!(keyring.failures(Instant::now(), |stream, _| stream != STREAM).is_empty());
    assert!(failures(&keyring, Instant::now()).is_empty());
}

struct Service {
    allows_reads: bool,
}

#[async_trait]
impl KeyService for Service {
    async fn write_key(&self, name: &KeyName) -> Result<Key, KeyError> {
        Key::from_kms(name.clone(), &[7; 32], Bytes::from_static(&[7; 32]))
    }

    async fn read_key(&self, name: &KeyName, wrapped: &Bytes) -> Result<Key, KeyError> {
        match self.allows_reads {
            true => Key::from_kms(name.clone(), wrapped, wrapped.clone()),
            false => Err(KeyError::Refused {
                name: name.clone(),
                exception: String::new(),
                reason: "access denied".to_owned(),
            }),
        }
    }

    fn failures(&self) -> Vec<KeyError> {
        Vec::new()
    }
}

#[test]
fn a_refused_read_is_resolved_by_a_read_and_not_by_a_write() {
    let keyring = Keyring::default();
    let version = KeyVersion::kms(KeyName::default());
    keyring.set_file_keys(vec![key(1)]);
    assert_eq!(write(&keyring, STREAM, &version), Err(KeyError::Missing { key: version.clone() }));

    keyring.set_service(Arc::new(Service { allows_reads: false }));
    let stored = write(&keyring, STREAM, &version).unwrap();
    read(&keyring, &stored).unwrap_err();
    write(&keyring, STREAM, &version).unwrap();
    assert_eq!(failures(&keyring, Instant::now()), [FailureKind::Refused]);

    keyring.set_service(Arc::new(Service { allows_reads: true }));
    assert_eq!(read(&keyring, &stored), Ok(batch()));
    assert!(failures(&keyring, Instant::now()).is_empty());
}

#[test]
fn a_key_that_left_the_file_stays_while_it_is_needed_and_is_not_reported_as_a_line() {
    let keyring = Keyring::default();
    let needed = key(1).version();
    keyring.set_file_keys(vec![key(1), key(2)]);
    for overwritten in [vec![key(3)], Vec::new()] {
        keyring.update_file_keys(overwritten);
        assert_eq!(keyring.retain_unlisted(|key| *key == needed), BTreeSet::from([needed.clone()]));
        assert!(keyring.has(&needed) && !keyring.has(&key(2).version()));
    }
    assert!(keyring.fingerprints().is_empty());
    assert!(keyring.retain_unlisted(|_| false).is_empty() && !keyring.has(&needed));
}
