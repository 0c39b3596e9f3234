//! Places: storage and services outside the cluster to which the nodes may deliver, with the credentials for them.
//!
//! Holds: no `Debug` output and no refusal contains a secret.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::settings::access::Secret;
use crate::{FeatureLevel, Refusal, tags};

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
    /// The ARN of a role, which the nodes assume with their own token in place of a stored key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// A section in the nodes' file of credentials, in place of a stored key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// Whether uploads lack the checksum header, because the storage refuses it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_checksums: bool,
    /// Whether it is from a backup, which has left its secret out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_secret: bool,
    /// When it was created or changed.
    pub changed_at: UnixMillis,
}

impl Place {
    /// The name of the place for storage for which a delivery names none.
    pub const DEFAULT: &str = "default";

    /// Whether it has a secret, a role or a profile. Removing them is a revocation, which nodes never hold back.
    pub fn has_credentials(&self) -> bool {
        self.secret.is_some() || self.role.is_some() || self.profile.is_some()
    }

    /// Whether a node may keep writing with these settings while the destination rejects the `changed` ones. A new URL
    /// applies at once, because what was still written to the previous server would be missing on the new one.
    pub fn may_stand_in_for(&self, changed: &Place) -> bool {
        self.endpoint == changed.endpoint && self.has_credentials() && changed.has_credentials()
    }

    /// The level from which on all nodes understand the place.
    pub fn feature_level(&self) -> FeatureLevel {
        match self.role.is_some() || self.profile.is_some() || self.no_checksums || self.lacks_secret {
            true => FeatureLevel::MANAGED_JOBS,
            false => FeatureLevel::JOBS,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
        if !(1..=PLACE_NAME_CHARS_MAX).contains(&self.name.len()) || !self.name.bytes().all(allowed) {
            return Err(Refusal::PlaceName { name: tags::shown(&self.name) });
        }
        let texts = [&self.endpoint, &self.region, &self.key_id, &self.role, &self.profile]
            .into_iter()
            .flatten()
            .map(String::len);
        let bytes = texts.sum::<usize>() + self.secret.as_ref().map_or(0, |secret| secret.reveal().len());
        if bytes > PLACE_BYTES_MAX { Err(Refusal::PlaceBytes { bytes }) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    #[test]
    fn only_a_place_with_a_new_option_needs_the_new_level_and_has_new_members() {
        for option in ["", r#""role":"r","#, r#""profile":"p","#, r#""no_checksums":true,"#] {
            let stored = format!(r#"{{"name":"a",{option}"changed_at":1}}"#);
            let place: Box<Place> = serde_json::from_str(&stored).unwrap();
            assert_eq!(serde_json::to_string(&place).unwrap(), stored);
            assert_eq!(Command::PutPlace { place }.feature_level() > FeatureLevel::JOBS, !option.is_empty());
        }
    }
}
