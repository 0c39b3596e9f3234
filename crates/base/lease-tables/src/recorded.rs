//! The settings of a table that have no effect. Tools such as Terraform compare them with what they have asked for.
//!
//! Holds: only the capacities of the table's billing mode are kept, and those of an index only while it exists.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::{TAG_OVERHEAD_BYTES, TAGS_MAX};
use crate::{Activity, Definition, Refusal};

/// The recorded settings of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Recorded {
    pub(crate) is_provisioned: bool,
    pub(crate) capacity: Capacity,
    pub(crate) index_capacity: Capacity,
    pub(crate) class: Option<String>,
    /// The attribute with the time of expiry.
    pub(crate) time_to_live: Option<String>,
    pub(crate) recovery_days: Option<u32>,
    /// Empty for the default key.
    pub(crate) encryption_key: Option<String>,
    pub(crate) tags: BTreeMap<String, String>,
    /// Set by the leader, from feature level 6 on. Descriptions and saved tables omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) activity: Option<Activity>,
    /// The access key or role that is charged for the table. It is set and omitted like `activity`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) creator: Option<String>,
}

/// The capacities of a table or of its index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Capacity {
    pub(crate) provisioned: Units,
    pub(crate) on_demand: Units,
    pub(crate) warm: Units,
}

/// Units a second; 0 if none were given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Units {
    pub(crate) read: i64,
    pub(crate) write: i64,
}

/// The names of one kind of capacity in DynamoDB's JSON.
pub(crate) struct UnitNames {
    pub(crate) member: &'static str,
    pub(crate) read: &'static str,
    pub(crate) write: &'static str,
}

pub(crate) const PROVISIONED: UnitNames =
    UnitNames { member: "ProvisionedThroughput", read: "ReadCapacityUnits", write: "WriteCapacityUnits" };
pub(crate) const ON_DEMAND: UnitNames =
    UnitNames { member: "OnDemandThroughput", read: "MaxReadRequestUnits", write: "MaxWriteRequestUnits" };
pub(crate) const WARM: UnitNames =
    UnitNames { member: "WarmThroughput", read: "ReadUnitsPerSecond", write: "WriteUnitsPerSecond" };

/// One change of [`Recorded`], as the log contains it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Setting {
    Provisioned(bool),
    Capacity(Capacity),
    IndexCapacity(String, Capacity),
    Class(String),
    TimeToLive(Option<String>),
    RecoveryDays(Option<u32>),
    EncryptionKey(Option<String>),
    /// `None` removes the tag.
    Tag(String, Option<String>),
    Activity(Activity),
    Creator(String),
}

impl Units {
    pub(crate) fn is_given(self) -> bool {
        self != Units::default()
    }

    /// These units, and `other` for those that were not given.
    pub(crate) fn or(self, other: Units) -> Units {
        let or = |given, other| if given == 0 { other } else { given };
        Units { read: or(self.read, other.read), write: or(self.write, other.write) }
    }
}

impl Capacity {
    fn or(self, other: Capacity) -> Capacity {
        Capacity {
            provisioned: self.provisioned.or(other.provisioned),
            on_demand: self.on_demand.or(other.on_demand),
            warm: self.warm.or(other.warm),
        }
    }
}

impl Recorded {
    pub(crate) fn is_default(&self) -> bool {
        *self == Recorded::default()
    }

    /// The result of these changes, in a table with this definition.
    pub(crate) fn with(mut self, settings: &[Setting], definition: &Definition) -> Result<Recorded, Refusal> {
        for setting in settings.iter().cloned() {
            match setting {
                Setting::Provisioned(is_provisioned) => self.is_provisioned = is_provisioned,
                Setting::Capacity(capacity) => self.capacity = capacity.or(self.capacity),
                Setting::IndexCapacity(index, capacity) => {
                    definition.must_have_index(&index)?;
                    self.index_capacity = capacity.or(self.index_capacity);
                }
                Setting::Class(class) => self.class = Some(class),
                Setting::TimeToLive(attribute) => self.time_to_live = attribute,
                Setting::RecoveryDays(days) => self.recovery_days = days,
                Setting::EncryptionKey(key) => self.encryption_key = key,
                Setting::Tag(key, Some(value)) => drop(self.tags.insert(key, value)),
                Setting::Tag(key, None) => drop(self.tags.remove(&key)),
                Setting::Activity(activity) => self.activity = Some(activity),
                Setting::Creator(key) => self.creator = Some(key),
            }
        }
        if self.tags.len() > TAGS_MAX {
            return Err(Refusal::invalid_parameter(format_args!("A table can have at most {TAGS_MAX} tags")));
        }
        if definition.index.is_none() {
            self.index_capacity = Capacity::default();
        }
        for capacity in [&mut self.capacity, &mut self.index_capacity] {
            match self.is_provisioned {
                true => capacity.on_demand = Units::default(),
                false => capacity.provisioned = Units::default(),
            }
        }
        Ok(self)
    }

    /// The size of the texts that callers have chosen.
    pub(crate) fn text_bytes(&self) -> usize {
        let tags = self.tags.iter().map(|(key, value)| key.len() + value.len() + TAG_OVERHEAD_BYTES);
        tags.chain(self.time_to_live.iter().chain(&self.encryption_key).map(String::len)).sum()
    }
}
