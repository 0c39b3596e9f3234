//! Keeps the verdicts of a plan in the storage of its objects, or in the error output of its table, until it is written.
//!
//! The note of a shard is too small for them. Query engines pass over a folder that begins with an underscore.

use std::sync::Arc;

use thalweg_sink::compute;

use super::Verdicts;
use crate::storage::{Existing, Object, Storage};
use crate::target::{Target, TargetError};

/// The verdicts of one plan.
pub(crate) struct KeptVerdicts {
    /// `None` for a service, which may get records twice anyway.
    storage: Option<Arc<dyn Storage>>,
    name: String,
}

impl KeptVerdicts {
    pub(crate) fn of(target: &Target, delivery: &str, plan: u64) -> KeptVerdicts {
        let storage = if target.table().is_some() { &target.errors } else { &target.storage };
        KeptVerdicts { storage: storage.clone(), name: format!("_thalweg/{delivery}-{plan:016x}.answers") }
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
            tracing::warn!(object = self.name, %error, "the answers of a function stay in the storage");
        }
    }
}

/// Bytes as a text.
pub(super) mod base64 {
    use base64_simd::STANDARD;
    use bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(data: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode_to_string(data))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        STANDARD.decode_to_vec(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays() {
        let stored = r#"{"1.0":{"ok":{"data":"aGk=","keys":{"c":"7"}}},"2.0":"dropped","3.0":{"failed":{"cause":"function_error","message":"no","attempts":4}}}"#;
        let verdicts: Verdicts = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&verdicts).unwrap(), stored);
    }
}
