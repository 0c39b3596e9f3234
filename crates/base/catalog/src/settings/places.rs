//! Places: storage and services outside the cluster to which the nodes may deliver, with the credentials for them.
//!
//! Holds: no `Debug` output and no refusal contains a secret.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::settings::access::Secret;
use crate::{Refusal, tags};

/// Most places of one cluster.
pub(crate) const PLACES_MAX: usize = 1_000;
/// Most characters of a place's name; at least one.
pub(crate) const PLACE_NAME_CHARS_MAX: usize = 128;
/// Most bytes of all its texts together.
pub(crate) const PLACE_BYTES_MAX: usize = 8 * 1024;

/// A place outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// 1 to 128 characters of `[a-zA-Z0-9_.-]`.
    pub name: String,
    /// Where it is. Without one, buckets are those of AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The region that requests name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The id of the key, or the name of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The secret of the key, or the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Secret>,
    /// When it was created or changed.
    pub changed_at: UnixMillis,
}

impl Place {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
        if !(1..=PLACE_NAME_CHARS_MAX).contains(&self.name.len()) || !self.name.bytes().all(allowed) {
            return Err(Refusal::PlaceName { name: tags::shown(&self.name) });
        }
        let texts = [&self.endpoint, &self.region, &self.key_id].into_iter().flatten().map(String::len);
        let bytes = texts.sum::<usize>() + self.secret.as_ref().map_or(0, |secret| secret.reveal().len());
        if bytes > PLACE_BYTES_MAX { Err(Refusal::PlaceBytes { bytes }) } else { Ok(()) }
    }
}
