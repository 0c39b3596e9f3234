//! Keeps the verdicts of a plan in the storage of its objects, or in the error output of its table, until it is written.
//!
//! The note of a shard is too small for them. Query engines pass over a folder that begins with an underscore.

use std::sync::Arc;

use thalweg_sink::compute;

use crate::error::TargetError;
use crate::storage::{Existing, Object, Storage};
use crate::target::Target;
use crate::verdict::Verdicts;

/// The verdicts of one plan.
pub(crate) struct KeptVerdicts {
    /// `None` for a service, which may get records twice anyway.
    storage: Option<Arc<dyn Storage>>,
    name: String,
}

impl KeptVerdicts {
    pub(crate) fn of(target: &Target, delivery: &str, plan: u64) -> KeptVerdicts {
        KeptVerdicts {
            storage: KeptVerdicts::storage(target),
            name: format!("_thalweg/{delivery}-{plan:016x}.answers"),
        }
    }

    pub(crate) fn storage(target: &Target) -> Option<Arc<dyn Storage>> {
        if target.table().is_some() { target.errors.clone() } else { target.storage.clone() }
    }

    pub(crate) async fn put(&self, verdicts: Verdicts, existing: Existing) -> Result<(), TargetError> {
        let Some(storage) = &self.storage else { return Ok(()) };
        let content = compute(move || serde_json::to_vec(&verdicts).expect("texts and numbers are JSON")).await;
        Ok(storage.put(Object::plain(self.name.clone(), content), existing).await?)
    }

    /// `None` if none are kept.
    pub(crate) async fn get(&self) -> Result<Option<Verdicts>, TargetError> {
        let Some(storage) = &self.storage else { return Ok(None) };
        let Some(content) = storage.get(&self.name).await? else { return Ok(None) };
        let verdicts = compute(move || serde_json::from_slice(&content)).await;
        verdicts.map_err(|error| TargetError::Service(format!("`{}` cannot be read: {error}; delete it", self.name)))
    }

    /// A failure leaves an object that nothing reads.
    pub(crate) async fn delete(&self) {
        if let Some(storage) = &self.storage
            && let Err(error) = storage.delete(&self.name).await
        {
            tracing::warn!(object = self.name, %error, "cannot delete the stored results of a function");
        }
    }
}
