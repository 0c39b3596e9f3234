//! Changes that depend on a version, and changes in several steps.
//!
//! The version of a connection, a schema or a function is the time of its last change. That of a quota or an access key
//! is a checksum of the settings that commands read before they write. A name that is free has version 0.
//!
//! Holds: no version depends on a secret, and the repetition of an applied change succeeds.

use crc_fast::{CrcAlgorithm, checksum};
use serde::Serialize;

use crate::revisions::encoding::to_bytes;
use crate::{
    AccessKey, Applied, Catalog, CatalogOperation, Command, FeatureLevel, KeyChange, Outcome, Quota, QuotaChange,
    Refusal,
};

fn version_of(settings: &impl Serialize) -> u64 {
    checksum(CrcAlgorithm::Crc64Nvme, &to_bytes(settings)).max(1)
}

impl Quota {
    /// Changes with its settings.
    pub fn version(&self) -> u64 {
        version_of(self)
    }
}

impl AccessKey {
    /// Changes with its rights and its trust rule.
    pub fn version(&self) -> u64 {
        version_of(&(&self.allowed, &self.streams, &self.groups, &self.trust))
    }
}

impl CatalogOperation {
    /// Makes the operation fail unless its resource has this version, if a cluster at `level` can check that.
    #[must_use]
    pub fn expecting(self, version: Option<u64>, level: FeatureLevel) -> CatalogOperation {
        match version.filter(|_| level >= FeatureLevel::TRANSACTIONS) {
            Some(version) => CatalogOperation::IfVersion(version, Box::new(self)),
            None => self,
        }
    }

    /// Combines changes of settings into one atomic operation, if a cluster at `level` supports that.
    pub fn together(steps: Vec<CatalogOperation>, level: FeatureLevel) -> Vec<CatalogOperation> {
        if steps.len() > 1 && level >= FeatureLevel::TRANSACTIONS {
            vec![CatalogOperation::Together(steps)]
        } else {
            steps
        }
    }
}

impl Command {
    /// The commands of which it consists.
    pub(crate) fn steps(&self) -> &[Command] {
        match self {
            Command::Together(steps) => steps,
            Command::IfVersion(_, command) => command.steps(),
            _ => std::slice::from_ref(self),
        }
    }
}

impl Catalog {
    pub(super) fn apply_if_version(&mut self, version: u64, command: &Command) -> Outcome {
        if self.version_changed_by(command).unwrap_or(0) == version {
            return self.carry_out(command);
        }
        match self.clone().carry_out(command)? {
            Applied::Unchanged => Ok(Applied::Unchanged),
            _ => Err(Refusal::ChangedMeanwhile),
        }
    }

    pub(super) fn apply_together(&mut self, steps: &[Command]) -> Outcome {
        let mut next = self.clone();
        let mut applied = Applied::Unchanged;
        for step in steps {
            if next.carry_out(step)? != Applied::Unchanged {
                applied = Applied::Changed;
            }
        }
        *self = next;
        Ok(applied)
    }

    fn version_changed_by(&self, command: &Command) -> Option<u64> {
        match command {
            Command::PutPlace { place } => Some(self.place(&place.name)?.changed_at.0),
            Command::PutSchema { schema } => Some(self.schema(&schema.name)?.changed_at.0),
            Command::PutFunction { function } => Some(self.function(&function.name)?.changed_at.0),
            Command::ChangeQuota(QuotaChange::Put(quota)) => Some(self.quota(&quota.name)?.version()),
            Command::ChangeKeys { change, .. } => match &**change {
                KeyChange::Update { id, .. } => Some(self.access_key(id)?.version()),
                _ => None,
            },
            _ => None,
        }
    }
}
