//! Access keys: the pairs of id and secret that clients of the Kinesis API and of the gRPC API show.
//!
//! An unrestricted key may do everything that no resource policy denies. A *restricted* key may only do
//! what is allowed explicitly: by the key itself, or by a resource policy for one stream or consumer. The
//! gateway makes these decisions; this module only defines the data for them.
//!
//! Holds: only [`Secret::reveal`] returns a secret. The `Debug` output of a key, a catalog or a command
//! never contains one, and neither does any refusal.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{Refusal, tags};

/// Most access keys of one cluster.
pub(crate) const ACCESS_KEYS_MAX: usize = 1_000;
/// Most characters of an access key's id; at least one.
pub(crate) const ACCESS_KEY_ID_CHARS_MAX: usize = 128;
/// Most characters of an access key's secret; at least one.
pub(crate) const ACCESS_KEY_SECRET_CHARS_MAX: usize = 256;
/// Most characters of an access key's description.
pub(crate) const DESCRIPTION_CHARS_MAX: usize = 256;

/// Most patterns of allowed actions for one access key.
pub(crate) const ALLOWED_ACTIONS_MAX: usize = 64;
/// Most characters of such a pattern; at least one.
pub(crate) const ACTION_CHARS_MAX: usize = 64;

/// Most patterns of stream names for one access key.
pub(crate) const ALLOWED_STREAMS_MAX: usize = 64;
/// Most characters of such a pattern; at least one.
pub(crate) const STREAM_PATTERN_CHARS_MAX: usize = 192;

/// Text that must not appear in logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps a text.
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into())
    }

    /// The text itself.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// A pair of id and secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    /// The id that signed requests contain: 1 to 128 characters of `[a-zA-Z0-9_.-]`.
    pub id: String,
    /// The secret that signs them: 1 to 256 visible ASCII characters.
    pub secret: Secret,
    /// A description for operators; may be empty.
    #[serde(default)]
    pub description: String,
    /// When it was created.
    pub created_at: UnixMillis,
    /// `None`: the key may do whatever no resource policy denies. Otherwise it is restricted to what
    /// resource policies allow, and to the actions that match these patterns, on any resource. A pattern
    /// is an action without its service, such as `Describe*`. `*` stands for any text and `?` for one
    /// character. One of [`AccessKey::NAMED_ACTIONS`] may be limited to names, as in `RunFunction:mail-*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allowed: Option<BTreeSet<String>>,
    /// `None`: what the key itself allows holds for streams of every name. Otherwise it holds for streams whose
    /// names match one of these patterns, and actions that concern no stream have to be in `allowed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streams: Option<BTreeSet<String>>,
}

impl AccessKey {
    /// The actions that may be limited to functions or places with certain names.
    pub const NAMED_ACTIONS: [&str; 4] = ["InvokeFunction", "ListFunctions", "RunFunction", "UsePlace"];

    /// The actions that are limited to names, each with a pattern of such names.
    pub fn named_rights(&self) -> impl Iterator<Item = (&str, &str)> {
        self.allowed.iter().flatten().filter_map(|allowed| allowed.split_once(':'))
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
        if !(1..=ACCESS_KEY_ID_CHARS_MAX).contains(&self.id.len()) || !self.id.bytes().all(allowed) {
            return Err(Refusal::AccessKeyId { id: tags::shown(&self.id) });
        }
        let secret = self.secret.reveal();
        let visible = secret.bytes().all(|b| b.is_ascii_graphic());
        if !visible || !(1..=ACCESS_KEY_SECRET_CHARS_MAX).contains(&secret.len()) {
            return Err(Refusal::AccessKeySecret);
        }
        let chars = self.description.chars().count();
        if chars > DESCRIPTION_CHARS_MAX {
            return Err(Refusal::Description { chars });
        }
        self.allowed.as_ref().map_or(Ok(()), check_actions)?;
        self.streams.as_ref().map_or(Ok(()), check_streams)
    }
}

fn is_pattern_of_names(text: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-' | b'@' | b'*' | b'?');
    (1..=STREAM_PATTERN_CHARS_MAX).contains(&text.len()) && text.bytes().all(allowed)
}

fn check_streams(patterns: &BTreeSet<String>) -> Result<(), Refusal> {
    if let Some(bad) = patterns.iter().find(|text| !is_pattern_of_names(text)) {
        return Err(Refusal::AllowedStream { pattern: tags::shown(bad) });
    }
    let count = patterns.len();
    if count > ALLOWED_STREAMS_MAX { Err(Refusal::AllowedStreams { count }) } else { Ok(()) }
}

fn check_actions(patterns: &BTreeSet<String>) -> Result<(), Refusal> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'*' | b'?');
    let good = |text: &&String| match text.split_once(':') {
        Some((action, names)) => AccessKey::NAMED_ACTIONS.contains(&action) && is_pattern_of_names(names),
        None => (1..=ACTION_CHARS_MAX).contains(&text.len()) && text.bytes().all(allowed),
    };
    if let Some(bad) = patterns.iter().find(|text| !good(text)) {
        return Err(Refusal::AllowedAction { action: tags::shown(bad) });
    }
    let count = patterns.len();
    if count > ALLOWED_ACTIONS_MAX { Err(Refusal::AllowedActions { count }) } else { Ok(()) }
}
