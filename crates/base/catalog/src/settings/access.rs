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

use crate::{FeatureLevel, Refusal, TrustRule, tags};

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

/// Most patterns of group names, of subjects, or of the values of one claim.
const PATTERNS_MAX: usize = 64;
/// Most bytes of such a pattern, and of the other texts of a trust rule.
const TEXT_BYTES_MAX: usize = 256;
/// The latest expiry. Every calendar library can format it.
const EXPIRY_MAX: UnixMillis = UnixMillis(222_000_000_000_000);

/// Text that must not appear in logs.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// A pair of id and secret, with its rights. A key with a trust rule is a *role*.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// `None`: the key may use consumer groups and queues of every name. Otherwise their names must match one of
    /// these patterns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<BTreeSet<String>>,
    /// From this time on, the key is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<UnixMillis>,
    /// Makes the key a role. The secret of a role never signs a request; the secrets of its sessions derive from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<TrustRule>,
    /// Whether `thalweg apply` created the key, and may therefore prune it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub created_by_apply: bool,
    /// Whether the key was limited to streams at feature level 5 or later. Its patterns of actions then exclude changes
    /// of the account's settings, whereas an older key keeps that right.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub excludes_account: bool,
    /// The last use that a node has reported. Nodes report one use per minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used_at: Option<UnixMillis>,
}

impl AccessKey {
    /// The actions that may be limited to functions or places with certain names.
    pub const NAMED_ACTIONS: [&str; 4] = ["InvokeFunction", "ListFunctions", "RunFunction", "UsePlace"];

    /// The actions that are limited to names, each with a pattern of such names.
    pub fn named_rights(&self) -> impl Iterator<Item = (&str, &str)> {
        self.allowed.iter().flatten().filter_map(|allowed| allowed.split_once(':'))
    }

    /// Whether the key has expired.
    pub fn is_expired(&self, now: UnixMillis) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// The level from which all nodes enforce every restriction of the key.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        if self.groups.is_some() || self.expires_at.is_some() || self.trust.is_some() || self.created_by_apply {
            FeatureLevel::OWNERSHIP
        } else if self.named_rights().next().is_some() {
            FeatureLevel::MANAGED_JOBS
        } else if self.streams.is_some() {
            FeatureLevel::NAMED_PEERS
        } else {
            FeatureLevel::FIRST
        }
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
        let invalid = |why| Refusal::AccessKeySetting { id: self.id.clone(), why };
        self.groups.iter().try_for_each(|groups| check_patterns("group", groups)).map_err(invalid)?;
        self.trust.iter().try_for_each(TrustRule::check).map_err(invalid)?;
        if self.expires_at.is_some_and(|at| at > EXPIRY_MAX) {
            return Err(invalid("the expiry is after the year 9000; give it in milliseconds since 1970".to_owned()));
        }
        self.streams.as_ref().map_or(Ok(()), check_streams)
    }
}

/// Checks a text that is compared with names from other systems, which may contain almost any character.
pub(super) fn check_text(what: &str, text: &str) -> Result<(), String> {
    if (1..=TEXT_BYTES_MAX).contains(&text.len()) && text.trim() == text && !text.contains(char::is_control) {
        return Ok(());
    }
    Err(format!(
        "invalid {what} `{}`: use 1 to {TEXT_BYTES_MAX} bytes, without control characters or surrounding spaces",
        tags::shown(text)
    ))
}

pub(super) fn check_patterns(what: &str, patterns: &BTreeSet<String>) -> Result<(), String> {
    if !(1..=PATTERNS_MAX).contains(&patterns.len()) {
        return Err(format!("give 1 to {PATTERNS_MAX} {what} patterns, not {}", patterns.len()));
    }
    patterns.iter().try_for_each(|pattern| check_text(&format!("{what} pattern"), pattern))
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
