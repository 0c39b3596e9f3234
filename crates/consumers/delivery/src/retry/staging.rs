//! Marks the error object for which a retry has stored a function's verdicts, so that the next call cleans up after a failure.
//!
//! Holds: the verdicts are deleted only when the error object has changed or is gone, so no repetition needs them.

use serde::{Deserialize, Serialize};
use thalweg_types::HashKey;

use super::Retry;
use crate::error::TargetError;
use crate::function::kept::KeptVerdicts;
use crate::storage::{Existing, Object, Storage};

#[derive(Serialize, Deserialize)]
struct Marker {
    object: String,
    content_hash: u128,
    verdicts: u64,
}

impl Retry<'_> {
    /// Precedes the storing of the verdicts with this number.
    pub(super) async fn mark_staged(&self, object: &str, lines: &[u8], verdicts: u64) -> Result<(), TargetError> {
        let Some(storage) = KeptVerdicts::storage(self.target) else { return Ok(()) };
        let marker = Marker { object: object.to_owned(), content_hash: HashKey::of_bytes(lines).0, verdicts };
        let content = serde_json::to_vec(&marker).expect("strings and numbers are JSON");
        Ok(storage.put(Object::plain(self.marker_name(), content), Existing::Replace).await?)
    }

    /// Deletes the verdicts with this number, and then their marker.
    pub(super) async fn delete_staged(&self, verdicts: u64) {
        KeptVerdicts::of(self.target, self.owners.delivery, verdicts).delete().await;
        if let Some(storage) = KeptVerdicts::storage(self.target)
            && let Err(error) = storage.delete(&self.marker_name()).await
        {
            tracing::warn!(object = self.marker_name(), %error, "cannot delete the marker of a retry");
        }
    }

    /// Deletes what an interrupted call has left behind.
    pub(super) async fn delete_abandoned(&self, errors: &dyn Storage) -> Result<(), TargetError> {
        let Some(storage) = KeptVerdicts::storage(self.target) else { return Ok(()) };
        let content = storage.get(&self.marker_name()).await?.unwrap_or_default();
        let Ok(marker) = serde_json::from_slice::<Marker>(&content) else { return Ok(()) };
        let lines = errors.get(&marker.object).await?;
        if lines.is_none_or(|lines| HashKey::of_bytes(&lines).0 != marker.content_hash) {
            self.delete_staged(marker.verdicts).await;
        }
        Ok(())
    }

    fn marker_name(&self) -> String {
        format!("_thalweg/{}.retry", self.owners.delivery)
    }
}
