//! Shard iterators, page tokens and the tokens of players. They are stateless, so any node accepts them after any failover.
//!
//! ```text
//!   base64url( version 1 B │ kind 1 B │ fields … │ HMAC-SHA256 of all before it, cut to 16 B )
//! ```
//! Holds: a token that opens was sealed with the cluster's secret, for this use, and is unchanged: a
//! change of any bit is detected. Tokens are authenticated, not encrypted. They contain the id of the
//! stream, so a stream that is deleted and created again refuses old tokens.

use std::fmt;

use base64_simd::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use thalweg_types::{ShardId, StreamId, UnixMillis};

use crate::error::{ApiError, ErrorKind};
use crate::sign::date;

/// Lifetime of iterators and page tokens.
pub const TOKEN_LIFE_MS: u64 = 300_000;

const VERSION: u8 = 1;
const KIND_ITERATOR: u8 = 1;
const KIND_PAGE: u8 = 2;
const KIND_PLAYBACK: u8 = 3;
const MAC_BYTES: usize = 16;

/// The key of all tokens of a cluster.
#[derive(Clone)]
pub struct TokenKey {
    seals: Hmac<Sha256>,
    /// Keys that only open tokens.
    others: Vec<Hmac<Sha256>>,
}

impl TokenKey {
    /// The key of the cluster with this secret. It is derived, because the secret is used for other purposes too.
    pub fn new(cluster_secret: &str) -> TokenKey {
        let keyed = |key: &[u8]| Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
        let derived = keyed(cluster_secret.as_bytes()).chain_update(b"thalweg tokens 1").finalize();
        TokenKey { seals: keyed(&derived.into_bytes()), others: Vec::new() }
    }

    /// The same key, which also opens the tokens of a cluster with this secret.
    pub fn or(mut self, cluster_secret: &str) -> TokenKey {
        self.others.push(TokenKey::new(cluster_secret).seals);
        self
    }

    /// A token for a player of video, with fields in a format of the caller.
    pub fn seal_playback(&self, fields: &[u8]) -> String {
        self.seal([&[VERSION, KIND_PLAYBACK], fields].concat())
    }

    /// The fields of such a token.
    pub fn open_playback(&self, text: &str) -> Result<Vec<u8>, BadToken> {
        self.open(KIND_PLAYBACK, text)
    }

    fn seal(&self, mut bytes: Vec<u8>) -> String {
        let mac = self.seals.clone().chain_update(&bytes).finalize().into_bytes();
        bytes.extend_from_slice(&mac[..MAC_BYTES]);
        URL_SAFE_NO_PAD.encode_to_string(bytes)
    }

    fn open(&self, kind: u8, text: &str) -> Result<Vec<u8>, BadToken> {
        let mut bytes = URL_SAFE_NO_PAD.decode_to_vec(text).map_err(|_| BadToken)?;
        let split = bytes.len().checked_sub(MAC_BYTES).ok_or(BadToken)?;
        let is_sealed_with = |key: &Hmac<Sha256>| {
            key.clone().chain_update(&bytes[..split]).verify_truncated_left(&bytes[split..]).is_ok()
        };
        if !std::iter::once(&self.seals).chain(&self.others).any(is_sealed_with) {
            return Err(BadToken);
        }
        bytes.truncate(split);
        if bytes.get(..2) != Some(&[VERSION, kind]) {
            return Err(BadToken);
        }
        bytes.drain(..2);
        Ok(bytes)
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenKey(..)")
    }
}

/// A text that this cluster did not seal, or sealed for another use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the token was not issued by this cluster, or is not valid for this call")]
pub struct BadToken;

impl BadToken {
    /// The error that GetRecords returns.
    pub fn as_iterator(self) -> ApiError {
        ApiError::new(ErrorKind::InvalidArgument, "Invalid ShardIterator.")
    }

    /// The error that the listing operations return.
    pub fn as_page(self) -> ApiError {
        ApiError::new(ErrorKind::InvalidArgument, "Invalid NextToken.")
    }
}

/// The position of an iterator in its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TokenPosition {
    /// At the oldest record at the time of the read.
    TrimHorizon,
    /// At this position in the log, or at the next record after it if there is none.
    AtCounter {
        /// The index in the shard's log.
        index: u64,
        /// The record within the batch there.
        record: u32,
    },
    /// At the first record that arrived at this time or later.
    AtTime(UnixMillis),
}

/// A shard iterator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ShardIteratorToken {
    /// The id of the stream, which names one incarnation.
    pub stream: StreamId,
    /// The shard.
    pub shard: ShardId,
    /// The position to read from.
    pub position: TokenPosition,
    /// When the token was issued.
    pub issued: UnixMillis,
}

impl ShardIteratorToken {
    /// The text that clients get: under 100 characters, safe in URLs and shells.
    pub fn seal(&self, key: &TokenKey) -> String {
        let mut bytes = vec![VERSION, KIND_ITERATOR];
        bytes.extend_from_slice(&self.stream.0.to_be_bytes());
        bytes.extend_from_slice(&self.shard.0.to_be_bytes());
        bytes.extend_from_slice(&self.issued.0.to_be_bytes());
        match self.position {
            TokenPosition::TrimHorizon => bytes.push(0),
            TokenPosition::AtCounter { index, record } => {
                bytes.push(1);
                bytes.extend_from_slice(&index.to_be_bytes());
                bytes.extend_from_slice(&record.to_be_bytes());
            }
            TokenPosition::AtTime(time) => {
                bytes.push(2);
                bytes.extend_from_slice(&time.0.to_be_bytes());
            }
        }
        key.seal(bytes)
    }

    /// Reads a token. Its age is not checked: see [`ShardIteratorToken::check_age`]. As in the service,
    /// the text may be in quotes, because shells pass on what the AWS CLI has printed as JSON.
    pub fn open(key: &TokenKey, text: &str) -> Result<ShardIteratorToken, BadToken> {
        let bare = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
        let bytes = key.open(KIND_ITERATOR, bare)?;
        let mut fields = Fields(&bytes);
        let stream = StreamId(fields.u64()?);
        let shard = ShardId(fields.u32()?);
        let issued = UnixMillis(fields.u64()?);
        let position = match fields.u8()? {
            0 => TokenPosition::TrimHorizon,
            1 => TokenPosition::AtCounter { index: fields.u64()?, record: fields.u32()? },
            2 => TokenPosition::AtTime(UnixMillis(fields.u64()?)),
            _ => return Err(BadToken),
        };
        fields.end()?;
        Ok(ShardIteratorToken { stream, shard, position, issued })
    }

    /// Whether the iterator is too old to be used.
    pub fn is_expired(&self, now: UnixMillis) -> bool {
        is_expired(self.issued, now)
    }

    /// Refuses the iterator if it is too old.
    pub fn check_age(&self, now: UnixMillis) -> Result<(), ApiError> {
        let message = || format!("Iterator expired. The iterator was created at time {}", too_old(self.issued, now));
        if self.is_expired(now) { Err(ApiError::new(ErrorKind::ExpiredIterator, message())) } else { Ok(()) }
    }
}

/// The operation that a page token belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Listing {
    /// ListStreams.
    Streams = 1,
    /// ListShards.
    Shards = 2,
    /// ListStreamConsumers.
    StreamConsumers = 3,
    /// ListQueues.
    Queues = 4,
    /// ListChannels.
    Channels = 5,
    /// ListFragments.
    Fragments = 6,
}

/// A token for the next page of a listing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PageToken {
    /// The operation it continues.
    pub listing: Listing,
    /// The stream, if the operation has one.
    pub stream: Option<StreamId>,
    /// The last name or id on the previous page.
    pub after: String,
    /// Other state of the operation, such as its filter, in a format of its own.
    pub detail: Vec<u8>,
    /// When the token was issued.
    pub issued: UnixMillis,
}

impl PageToken {
    /// The text that clients get.
    pub fn seal(&self, key: &TokenKey) -> String {
        let mut bytes = vec![VERSION, KIND_PAGE, self.listing as u8];
        bytes.extend_from_slice(&self.issued.0.to_be_bytes());
        bytes.push(u8::from(self.stream.is_some()));
        bytes.extend(self.stream.iter().flat_map(|stream| stream.0.to_be_bytes()));
        bytes.extend_from_slice(&(self.after.len() as u64).to_be_bytes());
        bytes.extend_from_slice(self.after.as_bytes());
        bytes.extend_from_slice(&self.detail);
        key.seal(bytes)
    }

    /// Reads a token that must belong to this operation. Its age is not checked: see [`PageToken::check_age`].
    pub fn open(key: &TokenKey, listing: Listing, text: &str) -> Result<PageToken, BadToken> {
        let bytes = key.open(KIND_PAGE, text)?;
        let mut fields = Fields(&bytes);
        if fields.u8()? != listing as u8 {
            return Err(BadToken);
        }
        let issued = UnixMillis(fields.u64()?);
        let stream = match fields.u8()? {
            0 => None,
            1 => Some(StreamId(fields.u64()?)),
            _ => return Err(BadToken),
        };
        let length = usize::try_from(fields.u64()?).map_err(|_| BadToken)?;
        let after = String::from_utf8(fields.take(length)?.to_vec()).map_err(|_| BadToken)?;
        Ok(PageToken { listing, stream, after, detail: fields.0.to_vec(), issued })
    }

    /// Whether the token is too old to be used.
    pub fn is_expired(&self, now: UnixMillis) -> bool {
        is_expired(self.issued, now)
    }

    /// Refuses the token if it is too old.
    pub fn check_age(&self, now: UnixMillis) -> Result<(), ApiError> {
        let message = || format!("NextToken expired. The token was created at time {}", too_old(self.issued, now));
        if self.is_expired(now) { Err(ApiError::new(ErrorKind::ExpiredNextToken, message())) } else { Ok(()) }
    }
}

// A token from a node whose clock is ahead counts as new.
fn is_expired(issued: UnixMillis, now: UnixMillis) -> bool {
    now.0.saturating_sub(issued.0) > TOKEN_LIFE_MS
}

fn too_old(issued: UnixMillis, now: UnixMillis) -> String {
    format!(
        "{} while right now it is {} which is further in the future than the tolerated delay of {TOKEN_LIFE_MS} milliseconds.",
        date::java(issued),
        date::java(now)
    )
}

/// The fields of an opened token, read from the front.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], BadToken> {
        let (field, rest) = self.0.split_at_checked(length).ok_or(BadToken)?;
        self.0 = rest;
        Ok(field)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], BadToken> {
        self.take(N)?.try_into().map_err(|_| BadToken)
    }

    fn u8(&mut self) -> Result<u8, BadToken> {
        self.array().map(u8::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, BadToken> {
        self.array().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64, BadToken> {
        self.array().map(u64::from_be_bytes)
    }

    fn end(self) -> Result<(), BadToken> {
        if self.0.is_empty() { Ok(()) } else { Err(BadToken) }
    }
}
