//! Gives the node's keyring the KMS keys of the catalog.

use std::sync::Arc;

use super::{Front, FrontParts, HttpParts};
use crate::kms::KmsKeys;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(HttpParts { config, .. }) = parts.http else { return Front::default() };
    let outside = parts.calling.outside.clone();
    let keys = Arc::new(KmsKeys::new(parts.node.catalog.clone(), outside, config.encryption_kms_recheck));
    parts.core.keyring().set_service(keys.clone());
    Front::default().task(keys.follow_catalog())
}
