//! The envelope of an encrypted batch. This module defines the layout; the `encryption` crate supplies the cipher.
//!
//! ```text
//! header │ key reference │ salt (16) │ clear section │ ciphertext │ tag (16)
//!
//! header, 64 bytes, little endian
//!   0  magic "TWEN"           16  start of the shard's hash range (u128)     52  flags u8, as in a record batch
//!   4  crc32c of bytes 8..    32  end of the shard's hash range (u128)       53  content u8
//!   8  length of all bytes    48  uncompressed length of the inner batch     54  length of the key reference u16
//!  12  record count                                                          56  length of the clear section; zeros
//! key reference: name length u8 │ name │ 0 and a fingerprint (8), or 1 and a wrapped data key
//! ```
//! The *clear section* is the part of the inner batch that replicas need to apply it: the offsets of a record batch, or
//! the summary of a base batch. It is moved out of the inner batch rather than repeated, so that the envelope adds a
//! bounded number of bytes. The ciphertext contains all other bytes of the inner batch.
//!
//! Holds: all bytes between the checksum and the ciphertext are associated data of the cipher. They contain neither the
//! hash range nor the checksum of the inner batch, from which a partition key or a short record could be guessed.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::summary::{FLAG_NONE_PACKED, FLAGS_AT};
use super::{
    BaseSummary, BatchError, BatchFormat, BatchOffsets, HEADER_BYTES, base, check_checksum, check_header, compression,
    finish_header, length_at, record_area, record_count,
};
use crate::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, ENVELOPE_BYTES_MAX, WRAPPED_KEY_BYTES_MAX};
use crate::{HashKey, HashRange, KeyFingerprint, KeyReference};

/// The checksum does not cover the magic number, so it differs from all others in two bytes.
const MAGIC: [u8; 4] = *b"TWEN";
const LENGTH_AT: usize = 8;
const HASH_RANGE_AT: usize = 16;
const UNCOMPRESSED_AT: usize = 48;
const CONTENT_AT: usize = 53;
const SECTION_LENGTHS_AT: usize = 54;

const SALT_BYTES: usize = 16;
const TAG_BYTES: usize = 16;
const FILE_KEY: u8 = 0;
const KMS_KEY: u8 = 1;
const REFERENCE_BYTES_MAX: usize = 2 + u8::MAX as usize + WRAPPED_KEY_BYTES_MAX;
const _: () = assert!(HEADER_BYTES + REFERENCE_BYTES_MAX + SALT_BYTES + TAG_BYTES <= ENVELOPE_BYTES_MAX);

const MALFORMED: BatchError = BatchError::Malformed("the header of an encrypted batch is invalid");

/// The random bytes from which the key of one batch is derived.
pub type Salt = [u8; SALT_BYTES];

/// Whether these are the bytes of an encrypted batch.
pub fn is_encrypted(batch: &[u8]) -> bool {
    batch.starts_with(&MAGIC)
}

/// The kind of batch in an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Records(BatchFormat),
    Base,
}

impl Content {
    /// `None` unless the bytes begin like an envelope.
    pub(super) fn of(batch: &[u8]) -> Option<Content> {
        match batch.get(CONTENT_AT).filter(|_| is_encrypted(batch))? {
            0 => Some(Content::Records(BatchFormat::Basic)),
            1 => Some(Content::Records(BatchFormat::Extended)),
            2 => Some(Content::Records(BatchFormat::LargeHeaders)),
            3 => Some(Content::Base),
            _ => None,
        }
    }

    fn code(self) -> u8 {
        match self {
            Content::Records(BatchFormat::Basic) => 0,
            Content::Records(BatchFormat::Extended) => 1,
            Content::Records(BatchFormat::LargeHeaders) => 2,
            Content::Base => 3,
        }
    }
}

/// The uncompressed length of the inner batch, according to the header, which may be damaged.
pub(super) fn uncompressed_len(envelope: &[u8]) -> usize {
    length_at(envelope, UNCOMPRESSED_AT)
}

/// The sections of an envelope whose header is valid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sections<'a> {
    content: Content,
    hash_range: HashRange,
    reference: &'a [u8],
    salt: &'a Salt,
    pub(super) clear: &'a [u8],
    /// The ciphertext and the tag.
    encrypted: &'a [u8],
}

impl<'a> Sections<'a> {
    pub(super) fn of(envelope: &'a [u8]) -> Result<Sections<'a>, BatchError> {
        Sections::split(envelope).filter(|sections| sections.agree_with(envelope)).ok_or(MALFORMED)
    }

    fn split(envelope: &'a [u8]) -> Option<Sections<'a>> {
        let (header, rest) = envelope.split_at_checked(HEADER_BYTES)?;
        let mut ends = &header[HASH_RANGE_AT..];
        let hash_range = HashRange::new(HashKey(ends.get_u128_le()), HashKey(ends.get_u128_le()))?;
        let mut lengths = &header[SECTION_LENGTHS_AT..];
        let (reference, rest) = rest.split_at_checked(lengths.get_u16_le().into())?;
        let (salt, rest) = rest.split_first_chunk()?;
        let (clear, encrypted) = rest.split_at_checked(lengths.get_u32_le() as usize)?;
        Some(Sections { content: Content::of(header)?, hash_range, reference, salt, clear, encrypted })
    }

    /// Applies the limits of a plain batch to the lengths in the header.
    fn agree_with(&self, envelope: &[u8]) -> bool {
        let ciphertext = self.encrypted.len().saturating_sub(TAG_BYTES);
        let uncompressed = uncompressed_len(envelope);
        let fits = match self.content {
            Content::Records(format) => {
                (HEADER_BYTES..=uncompressed).contains(&ciphertext)
                    && uncompressed + self.clear.len() <= BATCH_BYTES_MAX
                    && (1..=BATCH_RECORDS_MAX).contains(&(record_count(envelope) as usize))
                    && (format > BatchFormat::Basic || self.clear.is_empty())
            }
            Content::Base => {
                ciphertext >= base::SUMMARY_AT
                    && (ciphertext + self.clear.len()..=BATCH_BYTES_MAX).contains(&uncompressed)
            }
        };
        fits && self.reference.len() <= REFERENCE_BYTES_MAX && length_at(envelope, LENGTH_AT) == envelope.len()
    }
}

/// What an envelope reveals about a plain batch.
struct Revealed {
    content: Content,
    record_count: u32,
    flags: u8,
    clear: Range<usize>,
}

impl Revealed {
    fn of(batch: &[u8]) -> Result<Revealed, BatchError> {
        if is_encrypted(batch) {
            return Err(BatchError::Encrypted);
        }
        if base::is_base(batch) {
            let record_count = BaseSummary::of(batch)?.record_count;
            let clear = base::SUMMARY_AT..base::body_start(batch);
            return Ok(Revealed { content: Content::Base, record_count, flags: 0, clear });
        }
        check_header(batch)?;
        Ok(Revealed {
            content: Content::Records(BatchFormat::of(batch)),
            record_count: record_count(batch),
            flags: batch[FLAGS_AT] & FLAG_NONE_PACKED,
            clear: record_area(batch).end..batch.len(),
        })
    }
}

/// An encrypted record batch or base batch with a well-formed header. Only decryption shows that it is authentic.
#[derive(Clone, Debug)]
pub struct Envelope<'a> {
    bytes: &'a [u8],
    sections: Sections<'a>,
    key: KeyReference,
}

impl<'a> Envelope<'a> {
    /// Checks only the form of the header and of the key reference.
    pub fn of(batch: &'a [u8]) -> Result<Envelope<'a>, BatchError> {
        let sections = Sections::of(batch)?;
        Ok(Envelope { bytes: batch, sections, key: decode_reference(sections.reference).ok_or(MALFORMED)? })
    }

    /// Checks everything that can be checked without the key: the header, the checksum and the clear section.
    pub fn checked(batch: &'a [u8]) -> Result<Envelope<'a>, BatchError> {
        let envelope = Envelope::of(batch)?;
        check_checksum(batch)?;
        match envelope.sections.content {
            Content::Base if BaseSummary::of(batch)?.record_count != record_count(batch) => return Err(MALFORMED),
            Content::Records(_) if !envelope.sections.clear.is_empty() => BatchOffsets::check(batch)?,
            Content::Base | Content::Records(_) => {}
        }
        Ok(envelope)
    }

    /// The key that decrypts the batch.
    pub fn key(&self) -> &KeyReference {
        &self.key
    }

    /// The hash range of the shard that encrypted the batch.
    pub fn hash_range(&self) -> HashRange {
        self.sections.hash_range
    }

    /// The number of records in the inner batch.
    pub fn record_count(&self) -> u32 {
        record_count(self.bytes)
    }

    /// The salt with which the batch was encrypted.
    pub fn salt(&self) -> &'a Salt {
        self.sections.salt
    }

    /// Builds the envelope of a valid plain batch, which is copied once. `encrypt` receives the associated data and the
    /// plaintext, encrypts the plaintext in place, and returns the tag.
    pub fn wrap(
        batch: &[u8],
        shard_range: HashRange,
        key: &KeyReference,
        salt: &Salt,
        encrypt: impl FnOnce(&[u8], &mut [u8]) -> [u8; TAG_BYTES],
    ) -> Result<Bytes, BatchError> {
        let Revealed { content, record_count, flags, clear } = Revealed::of(batch)?;
        let name = key.name().as_str().as_bytes();
        let (source, id) = match key {
            KeyReference::File { fingerprint, .. } => (FILE_KEY, &fingerprint.0[..]),
            KeyReference::Kms { wrapped, .. } => (KMS_KEY, &wrapped[..]),
        };
        if !(1..=WRAPPED_KEY_BYTES_MAX).contains(&id.len()) {
            return Err(MALFORMED);
        }
        let reference_bytes = 2 + name.len() + id.len();
        let length = HEADER_BYTES + reference_bytes + SALT_BYTES + batch.len() + TAG_BYTES;

        let mut to = Vec::<u8>::with_capacity(length);
        to.resize(LENGTH_AT, 0);
        to.put_u32_le(length as u32);
        to.put_u32_le(record_count);
        to.put_u128_le(shard_range.start().0);
        to.put_u128_le(shard_range.end().0);
        to.put_u32_le(compression::uncompressed_len(batch) as u32);
        to.put_u8(flags);
        to.put_u8(content.code());
        to.put_u16_le(reference_bytes as u16);
        to.put_u32_le(clear.len() as u32);
        to.resize(HEADER_BYTES, 0);
        to.put_u8(name.len() as u8);
        to.put_slice(name);
        to.put_u8(source);
        to.put_slice(id);
        to.put_slice(salt);
        to.put_slice(&batch[clear.clone()]);

        let plaintext_at = to.len();
        to.put_slice(&batch[..clear.start]);
        to.put_slice(&batch[clear.end..]);
        let (associated, plaintext) = to.split_at_mut(plaintext_at);
        let tag = encrypt(&associated[LENGTH_AT..], plaintext);
        to.put_slice(&tag);
        finish_header(&mut to, MAGIC);
        Ok(to.into())
    }

    /// The inner batch; `None` if the checksum or the tag is wrong. `decrypt` receives the associated data and the
    /// ciphertext followed by its tag, decrypts the ciphertext in place, and returns whether the tag is correct.
    pub fn open(&self, decrypt: impl FnOnce(&[u8], &mut [u8]) -> bool) -> Option<Bytes> {
        let Sections { content, clear, encrypted, .. } = self.sections;
        check_checksum(self.bytes).ok()?;
        let mut inner = Vec::with_capacity(encrypted.len() + clear.len());
        inner.extend_from_slice(encrypted);
        if !decrypt(&self.bytes[LENGTH_AT..self.bytes.len() - encrypted.len()], &mut inner) {
            return None;
        }
        inner.truncate(encrypted.len() - TAG_BYTES);
        let clear_at = if content == Content::Base { base::SUMMARY_AT } else { inner.len() };
        inner.splice(clear_at..clear_at, clear.iter().copied());
        Some(inner.into())
    }
}

fn decode_reference(bytes: &[u8]) -> Option<KeyReference> {
    let (name_bytes, rest) = bytes.split_first()?;
    let (name, rest) = rest.split_at_checked(usize::from(*name_bytes))?;
    let name = str::from_utf8(name).ok()?.parse().ok()?;
    let (source, id) = rest.split_first()?;
    match *source {
        FILE_KEY => Some(KeyReference::File { name, fingerprint: KeyFingerprint(id.try_into().ok()?) }),
        KMS_KEY if (1..=WRAPPED_KEY_BYTES_MAX).contains(&id.len()) => {
            Some(KeyReference::Kms { name, wrapped: Bytes::copy_from_slice(id) })
        }
        _ => None,
    }
}
