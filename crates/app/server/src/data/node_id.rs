//! Chooses the id of a node: the configured one, or with `auto` the one that its data directory has.
//!
//! Holds: an id belongs to one disk. A data directory without an identity gets an id that is drawn at
//! random, so a node whose volume was lost comes back as a new node and never under its old id.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thalweg_types::NodeId;

const AUTO: &str = "auto";
/// Drawn ids have nine digits: short enough to type, and two of a thousand nodes share one only in one
/// of two thousand clusters. The controller refuses a node whose id another disk has.
const DRAWN_FROM: u64 = 100_000_000;
const DRAWN_COUNT: u64 = 900_000_000;

/// The setting `node_id`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeIdSetting {
    /// Not set; the configuration is refused.
    #[default]
    Missing,
    /// The id that the data directory has; a new one for a new directory.
    Auto,
    /// This id.
    Given(NonZeroU64),
}

/// Why a text is no node id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a node id must be a positive integer or `auto`")]
pub struct NodeIdError;

impl NodeIdSetting {
    /// The id to run under, for a data directory that has the id `kept`. `drawn` is random.
    pub(crate) fn resolve(self, kept: Option<NodeId>, drawn: u64) -> NodeId {
        match self {
            NodeIdSetting::Given(id) => NodeId(id.get()),
            NodeIdSetting::Auto | NodeIdSetting::Missing => kept.unwrap_or(NodeId(DRAWN_FROM + drawn % DRAWN_COUNT)),
        }
    }
}

impl From<u64> for NodeIdSetting {
    fn from(id: u64) -> Self {
        NonZeroU64::new(id).map_or(NodeIdSetting::Missing, NodeIdSetting::Given)
    }
}

impl FromStr for NodeIdSetting {
    type Err = NodeIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.eq_ignore_ascii_case(AUTO) {
            return Ok(NodeIdSetting::Auto);
        }
        text.parse().map(NodeIdSetting::Given).map_err(|_| NodeIdError)
    }
}

impl fmt::Display for NodeIdSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeIdSetting::Missing => f.write_str("0"),
            NodeIdSetting::Auto => f.write_str(AUTO),
            NodeIdSetting::Given(id) => id.fmt(f),
        }
    }
}

impl Serialize for NodeIdSetting {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            NodeIdSetting::Missing => to.serialize_u64(0),
            NodeIdSetting::Auto => to.serialize_str(AUTO),
            NodeIdSetting::Given(id) => to.serialize_u64(id.get()),
        }
    }
}

impl<'de> Deserialize<'de> for NodeIdSetting {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "a node id must be a positive integer or `auto`")]
        enum Written {
            Number(u64),
            Text(String),
        }
        match Written::deserialize(from)? {
            Written::Number(id) => Ok(id.into()),
            Written::Text(text) => text.trim().parse().map_err(serde::de::Error::custom),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_keeps_its_id_and_a_new_one_gets_an_id_of_its_own() {
        let auto: NodeIdSetting = "auto".parse().unwrap();
        assert_eq!(auto.resolve(Some(NodeId(7)), 1), NodeId(7));
        let (first, second) = (auto.resolve(None, 1), auto.resolve(None, u64::MAX));
        assert_ne!(first, second);
        assert!([first, second].iter().all(|id| (DRAWN_FROM..DRAWN_FROM + DRAWN_COUNT).contains(&id.0)));
    }

    #[test]
    fn a_given_id_is_used_whatever_the_directory_has() {
        // The identity file then refuses the id, and the error names both.
        assert_eq!(NodeIdSetting::from(3).resolve(Some(NodeId(7)), 1), NodeId(3));
    }

    #[test]
    fn zero_and_words_are_no_node_ids() {
        assert!("0".parse::<NodeIdSetting>().is_err());
        assert!("pod-1".parse::<NodeIdSetting>().unwrap_err().to_string().contains("`auto`"));
    }
}
