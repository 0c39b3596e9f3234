//! What a delivery writes down in the logs of shards before it writes an object.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_catalog::{DestinationKind, Stream};
use thalweg_types::secrets::{MASK, is_masked, masked_address};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

use crate::definition::{Definition, Destination};

/// The maximum number of shards that share an object. The note lists them all, and must fit into a cursor even with ten-digit
/// shard ids and the largest definition.
pub(crate) const PARTS_MAX: usize = 180;
/// The most schema ids in a note.
pub(crate) const SCHEMA_IDS_MAX: usize = 16;

/// The note of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Note {
    /// An object is being written. All of it stands here, in the note of its home shard.
    #[serde(rename = "o")]
    Object(Box<ObjectPlan>),
    /// The function's verdicts for this plan may be in the storage, but the plan is either not begun or complete.
    #[serde(rename = "s")]
    Staged(Box<ObjectPlan>),
    /// Records of this shard are to be in an object of another one, if that one has its plan.
    #[serde(rename = "p")]
    Part {
        /// The object.
        #[serde(rename = "i")]
        object: u64,
        /// The shard with the plan.
        #[serde(rename = "h")]
        home: u32,
    },
}

/// Everything from which the object can be made again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ObjectPlan {
    /// A random number that names it.
    #[serde(rename = "i")]
    pub(crate) id: u64,
    /// The name of the delivery.
    #[serde(rename = "n")]
    pub(crate) delivery: String,
    /// The version of the settings.
    #[serde(rename = "v")]
    pub(crate) version: u64,
    /// The settings.
    #[serde(rename = "d")]
    pub(crate) definition: Definition,
    /// When the oldest record in it arrived.
    #[serde(rename = "t")]
    pub(crate) time: u64,
    /// How many records it has. If fewer are read again, some have expired.
    #[serde(rename = "r")]
    pub(crate) records: u64,
    /// The memory that they need.
    #[serde(rename = "m")]
    pub(crate) memory_bytes: u64,
    /// The records in it: for each shard, those up to a certain one that are not done. The first shard is the home.
    #[serde(rename = "p")]
    pub(crate) parts: Vec<Part>,
    /// `None` if all schemas were usable. Otherwise a repetition must refuse the same records, which the error output may
    /// already contain.
    #[serde(rename = "s", default, skip_serializing_if = "Option::is_none")]
    pub(crate) schemas: Option<UsableSchemas>,
}

impl ObjectPlan {
    /// The plan for the log of a shard, which is not sealed as the catalog is.
    pub(crate) fn without_secrets(mut self) -> ObjectPlan {
        self.definition.to = public_address(&self.definition.to);
        self
    }

    /// Completes a plan [without secrets](Self::without_secrets) from the newest settings. If those name another
    /// destination, the former address is lost, so they replace the plan's settings.
    pub(crate) fn restore_address(&mut self, version: u64, newest: &Definition) {
        if DestinationKind::of(&self.definition.to) != DestinationKind::Service || !is_masked(&self.definition.to) {
            return;
        }
        if public_address(&newest.to) == self.definition.to {
            self.definition.to = newest.to.clone();
            self.definition.place = newest.place.clone();
        } else {
            self.version = version;
            self.definition = newest.clone();
        }
    }
}

/// Any part of an endpoint's path or query may be a token.
fn public_address(address: &str) -> String {
    match Destination::parse(address) {
        Ok(Destination::Endpoint { url }) => {
            let path = url.match_indices(['/', '?', '#']).nth(2).map_or(url.len(), |(at, _)| at);
            format!("{}/{MASK}", masked_address(&url[..path]))
        }
        Ok(Destination::Search { .. }) => masked_address(address),
        _ => address.to_owned(),
    }
}

/// The ids of the schemas with which a plan decodes records, as the shorter of two lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UsableSchemas {
    Only(Vec<u32>),
    Except(Vec<u32>),
}

impl UsableSchemas {
    pub(crate) fn contains(&self, id: u32) -> bool {
        match self {
            UsableSchemas::Only(ids) => ids.contains(&id),
            UsableSchemas::Except(ids) => !ids.contains(&id),
        }
    }
}

/// The records of one shard in an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part(u32, u64, u32, u64, u8);

impl Part {
    /// The records up to `last`, after which the shard may be at its end.
    pub(crate) fn new(shard: ShardId, last: SequenceNumber, is_end: bool) -> Part {
        Part(shard.0, last.raft_index(), last.record(), last.record_secs(), u8::from(is_end))
    }

    pub(crate) fn shard(&self) -> ShardId {
        ShardId(self.0)
    }

    /// The last record. `None` if the shard has expired.
    pub(crate) fn last(&self, stream: &Stream) -> Option<SequenceNumber> {
        let created = stream.visible_shard(self.shard())?.created_at;
        Some(SequenceNumber::new(created, self.shard(), self.1, self.2, UnixMillis(self.3 * 1_000)))
    }

    /// Whether the shard is closed, and these are its last records.
    pub(crate) fn is_end(&self) -> bool {
        self.4 != 0
    }
}

impl Note {
    /// The object that it is about.
    pub(crate) fn object(&self) -> u64 {
        match self {
            Note::Object(plan) | Note::Staged(plan) => plan.id,
            Note::Part { object, .. } => *object,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// The note of a shard; `None` if there is none, or one that this version does not know.
    pub(crate) fn decode(text: &[u8]) -> Option<Note> {
        if text.is_empty() {
            return None;
        }
        let note = serde_json::from_slice(text);
        note.inspect_err(|error| tracing::error!(%error, "cannot read the checkpoint metadata of a delivery")).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::TEXT_BYTES_MAX;

    #[test]
    fn a_note_has_no_token_and_its_plan_gets_the_address_from_the_settings() {
        for address in ["https://logs/hush", "https://a:hush@logs?t=hush", "opensearch+https://a:hush@logs/orders"] {
            let plan =
                serde_json::json!({"i": 7, "n": "d", "v": 1, "d": {"to": address}, "t": 0, "r": 0, "m": 0, "p": []});
            let plan: ObjectPlan = serde_json::from_value(plan).unwrap();
            let noted = plan.clone().without_secrets();
            assert!(!serde_json::to_string(&noted).unwrap().contains("hush"), "{noted:?}");
            let restored = |newest: &Definition| {
                let mut restored = noted.clone();
                restored.restore_address(2, newest);
                restored
            };
            assert_eq!(restored(&Definition { every_ms: 1, ..plan.definition.clone() }), plan);
            let other = Definition { to: "https://other/in".to_owned(), ..Definition::default() };
            assert_eq!(restored(&other), ObjectPlan { version: 2, definition: other.clone(), ..plan });
        }
    }

    /// The cursor of a shard has room for 16 KiB.
    #[test]
    fn the_note_of_the_largest_object_fits() {
        let shard = ShardId(u32::MAX);
        let last = SequenceNumber::new(UnixMillis(1 << 42), shard, 1 << 40, 999_999, UnixMillis(1 << 42));
        // The rest of the definition stands for what the cluster adds after the size was checked.
        let definition = Definition { to: "x".repeat(TEXT_BYTES_MAX), ..Definition::default() };
        let plan = ObjectPlan {
            id: u64::MAX,
            delivery: "d".repeat(64),
            version: 99_999,
            definition,
            time: 1 << 42,
            records: 1 << 30,
            memory_bytes: 1 << 30,
            parts: vec![Part::new(shard, last, true); PARTS_MAX],
            schemas: Some(UsableSchemas::Except(vec![u32::MAX; SCHEMA_IDS_MAX])),
        };
        let note = Note::Object(Box::new(plan));
        let encoded = note.encode();
        assert!(encoded.len() < 16 * 1024, "{}", encoded.len());
        assert_eq!(Note::decode(&encoded), Some(note));
    }
}
