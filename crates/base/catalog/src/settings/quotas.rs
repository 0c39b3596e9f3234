//! Quotas: what an administrator allows one access key, or all streams whose names share a prefix. Pure.
//!
//! The catalog enforces the numbers of streams and shards. The nodes enforce the rates and the stored bytes.
//!
//! Holds: at most one quota covers a stream, and at most one an access key. A limit below the current usage deletes
//! nothing; it only prevents growth.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::StreamName;

use crate::{Applied, Catalog, EventKind, Outcome, Refusal, Stream, StreamSettings, StreamStatus, on_demand, tags};

/// Most quotas of one cluster.
const QUOTAS_MAX: usize = 500;
/// Most characters of a quota's name, and of its subject.
const NAME_CHARS_MAX: usize = 128;
/// The smallest rate or size. A smaller number is more likely a size without its unit.
const BYTES_MIN: u64 = 1024;
/// The prefix of the streams and connections that the Firehose API creates for a delivery stream.
pub const FIREHOSE_PREFIX: &str = "firehose.";

/// The limits of a team. A quota without limits only measures usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The name that metrics, errors and `status` show.
    pub name: String,
    /// What it applies to.
    pub subject: QuotaSubject,
    /// What it allows.
    pub limits: QuotaLimits,
}

/// What a quota applies to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuotaSubject {
    /// The streams and Firehose delivery streams whose names start with this prefix, whichever client uses them.
    Prefix(String),
    /// The calls of this access key or role, whichever stream they use.
    AccessKey(String),
}

/// The limits of a quota, for the cluster as a whole. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaLimits {
    /// Uncompressed bytes written per second.
    pub write_bytes_per_second: Option<u64>,
    /// Uncompressed bytes read per second.
    pub read_bytes_per_second: Option<u64>,
    /// Bytes on the disk of one replica. Only for a prefix.
    pub stored_bytes: Option<u64>,
    /// The number of streams. Only for a prefix.
    pub streams: Option<u32>,
    /// The number of open shards. Only for a prefix.
    pub shards: Option<u32>,
}

/// A change of the cluster's quotas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuotaChange {
    /// Creates a quota, or replaces the one with the same name.
    Put(Box<Quota>),
    /// Deletes the quota with this name, if it exists.
    Delete(String),
}

/// The streams and shards that count towards a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaCounts {
    /// Streams that are not being deleted.
    pub streams: u32,
    /// Their open shards, including those that running splits, scalings and warm throughput will open.
    pub shards: u32,
}

impl QuotaCounts {
    /// What one stream with so many shards and these settings uses.
    pub fn of_stream(shards: u32, settings: &StreamSettings) -> QuotaCounts {
        QuotaCounts { streams: 1, shards: shards.max(on_demand::warm_shards(settings)) }
    }
}

impl fmt::Display for QuotaSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            QuotaSubject::Prefix(prefix) => write!(f, "streams {prefix}*"),
            QuotaSubject::AccessKey(id) => write!(f, "access key {id}"),
        }
    }
}

impl QuotaSubject {
    /// Whether a stream or an access key could belong to both subjects.
    pub fn overlaps(&self, other: &QuotaSubject) -> bool {
        match (self, other) {
            (QuotaSubject::Prefix(a), QuotaSubject::Prefix(b)) => a.starts_with(b) || b.starts_with(a),
            _ => self == other,
        }
    }
}

impl Quota {
    /// The part of a stream's name that prefixes are compared with; `None` for the cluster's internal streams.
    pub fn compared_name(stream: &StreamName) -> Option<&str> {
        let name = stream.as_str();
        (!stream.is_internal()).then(|| name.strip_prefix(FIREHOSE_PREFIX).unwrap_or(name))
    }

    /// Its prefix, if it applies to streams.
    pub fn prefix(&self) -> Option<&str> {
        match &self.subject {
            QuotaSubject::Prefix(prefix) => Some(prefix),
            QuotaSubject::AccessKey(_) => None,
        }
    }

    /// Its access key or role, if it applies to one.
    pub fn access_key(&self) -> Option<&str> {
        match &self.subject {
            QuotaSubject::Prefix(_) => None,
            QuotaSubject::AccessKey(id) => Some(id),
        }
    }

    /// Whether the stream's name has the quota's prefix.
    pub fn covers(&self, stream: &StreamName) -> bool {
        self.prefix().zip(Quota::compared_name(stream)).is_some_and(|(prefix, name)| name.starts_with(prefix))
    }

    /// Checks the rules that do not depend on other quotas.
    pub fn check(&self) -> Result<(), Refusal> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
        for (what, text) in [("name", Some(&*self.name)), ("prefix", self.prefix()), ("access key", self.access_key())]
        {
            if text.is_some_and(|text| !(1..=NAME_CHARS_MAX).contains(&text.len()) || !text.bytes().all(allowed)) {
                return self
                    .refuse(format!("its {what} must have 1 to {NAME_CHARS_MAX} characters from a-z A-Z 0-9 _ . -"));
            }
        }
        if self.prefix().is_some_and(|prefix| prefix.starts_with(FIREHOSE_PREFIX)) {
            return self.refuse(format!(
                "omit `{FIREHOSE_PREFIX}` from the prefix, which is compared with the name of the delivery stream"
            ));
        }
        let QuotaLimits { write_bytes_per_second, read_bytes_per_second, stored_bytes, streams, shards } = self.limits;
        if self.prefix().is_none() && (stored_bytes.is_some() || streams.is_some() || shards.is_some()) {
            return self.refuse(
                "streams do not belong to an access key, so only a quota for a prefix can limit size, streams and shards"
                    .to_owned(),
            );
        }
        match [write_bytes_per_second, read_bytes_per_second, stored_bytes].into_iter().flatten().min() {
            Some(bytes) if bytes < BYTES_MIN => {
                self.refuse(format!("a limit of {bytes} bytes is below the minimum of 1 KiB; add a unit, as in 10MiB"))
            }
            _ => Ok(()),
        }
    }

    /// Adds streams and shards to `used` if the limits allow them.
    pub fn admit(&self, used: &mut QuotaCounts, added: QuotaCounts) -> Result<(), Refusal> {
        let sum = |resource: &str, limit: Option<u32>, used: u32, added: u32| match limit {
            Some(limit) if added > 0 && used.saturating_add(added) > limit => Err(Refusal::QuotaExceeded {
                quota: self.name.clone(),
                resource: resource.to_owned(),
                limit,
                used,
                added,
            }),
            _ => Ok(used.saturating_add(added)),
        };
        *used = QuotaCounts {
            streams: sum("streams", self.limits.streams, used.streams, added.streams)?,
            shards: sum("shards", self.limits.shards, used.shards, added.shards)?,
        };
        Ok(())
    }

    fn refuse(&self, why: String) -> Result<(), Refusal> {
        Err(Refusal::Quota { name: tags::shown(&self.name), why })
    }
}

impl QuotaChange {
    pub(crate) fn event(&self) -> EventKind {
        match self {
            QuotaChange::Put(quota) => EventKind::QuotaSet { name: quota.name.clone() },
            QuotaChange::Delete(name) => EventKind::QuotaDeleted { name: name.clone() },
        }
    }
}

impl Catalog {
    /// Whether the cluster has any quota.
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// All quotas, by name.
    pub fn quotas(&self) -> impl Iterator<Item = &Arc<Quota>> {
        self.quotas.values()
    }

    /// A quota by name.
    pub fn quota(&self, name: &str) -> Option<&Arc<Quota>> {
        self.quotas.get(name)
    }

    /// The quota whose prefix covers this name, whether or not the stream exists.
    pub fn quota_of_stream(&self, stream: &StreamName) -> Option<&Arc<Quota>> {
        self.quotas().find(|quota| quota.covers(stream))
    }

    /// The streams that a quota's prefix covers, except those that are being deleted.
    pub fn streams_of_quota(&self, quota: &Quota) -> Vec<&Arc<Stream>> {
        let Some(prefix) = quota.prefix() else { return Vec::new() };
        let direct = self.streams_with_prefix(prefix).into_iter();
        let direct = direct.filter(|stream| !stream.name.as_str().starts_with(FIREHOSE_PREFIX));
        let all = direct.chain(self.streams_with_prefix(&format!("{FIREHOSE_PREFIX}{prefix}")));
        all.filter(|stream| stream.status != StreamStatus::Deleting && !stream.name.is_internal()).collect()
    }

    fn streams_with_prefix(&self, prefix: &str) -> Vec<&Arc<Stream>> {
        let Ok(first) = prefix.parse::<StreamName>() else { return Vec::new() };
        let from_first = self.streams.get(&first).into_iter().chain(self.streams.after(&first));
        from_first.take_while(|stream| stream.name.as_str().starts_with(prefix)).collect()
    }

    /// The streams and shards that count towards a quota.
    pub fn quota_counts(&self, quota: &Quota) -> QuotaCounts {
        let streams = self.streams_of_quota(quota);
        let shards = streams.iter().map(|stream| self.planned_shards(stream) + self.reserved_shards(stream)).sum();
        QuotaCounts { streams: streams.len() as u32, shards }
    }

    /// Planned shards count too, or concurrent requests could each use the same remainder of a quota.
    pub(crate) fn planned_shards(&self, stream: &Stream) -> u32 {
        let planned = stream.scaling.map_or_else(|| on_demand::shards_to_be(self, stream), |scaling| scaling.target);
        planned.max(stream.counted_shards() as u32)
    }

    /// The further shards that the stream's warm throughput has reserved.
    fn reserved_shards(&self, stream: &Stream) -> u32 {
        on_demand::warm_shards(&stream.settings).saturating_sub(self.planned_shards(stream))
    }

    /// Checks whether its quota allows the stream to exist with `added_shards` more shards than are planned now.
    pub(crate) fn check_quota(&self, stream: &StreamName, added_shards: u32) -> Result<(), Refusal> {
        let Some(quota) = self.quota_of_stream(stream) else { return Ok(()) };
        let added = match self.stream(stream) {
            Some(known) => QuotaCounts { streams: 0, shards: added_shards.saturating_sub(self.reserved_shards(known)) },
            None => QuotaCounts { streams: 1, shards: added_shards },
        };
        quota.admit(&mut self.quota_counts(quota), added)
    }

    pub(crate) fn change_quota(&mut self, change: &QuotaChange) -> Outcome {
        match change {
            QuotaChange::Put(quota) => self.put_quota(quota),
            QuotaChange::Delete(name) => Ok(self.quotas.remove(name).map_or(Applied::Unchanged, |_| Applied::Changed)),
        }
    }

    fn put_quota(&mut self, quota: &Quota) -> Outcome {
        quota.check()?;
        if let Some(other) =
            self.quotas().find(|other| other.name != quota.name && other.subject.overlaps(&quota.subject))
        {
            quota.refuse(format!(
                "it overlaps with quota `{}`, which applies to {}; change or delete that quota",
                other.name, other.subject
            ))?;
        }
        match self.quota(&quota.name) {
            Some(known) if **known == *quota => return Ok(Applied::Unchanged),
            None if self.quotas.len() >= QUOTAS_MAX => {
                quota.refuse(format!("the cluster already has the maximum of {QUOTAS_MAX} quotas; delete one"))?;
            }
            _ => {}
        }
        self.quotas.insert(quota.name.clone(), Arc::new(quota.clone()));
        Ok(Applied::Changed)
    }
}
