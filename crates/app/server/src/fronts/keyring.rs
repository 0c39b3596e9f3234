//! The node's encryption keys: rereading their file, their problems and their metrics.

use super::{Front, FrontParts};
use crate::encryption::KeyMonitor;
use crate::metrics::encryption::EncryptionMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(http) = parts.http else { return Front::default() };
    let controller = parts.core.controller();
    let monitor = KeyMonitor::new(parts.core.keyring().clone(), controller.problems());
    let front = Front::default()
        .metrics(Some("encryption"), EncryptionMetrics(monitor.clone()))
        .task(monitor.clone().check_keys(controller.catalog()));
    match &http.config.encryption_key_file {
        Some(path) => front.task(monitor.follow_file(path.clone())),
        None => front,
    }
}
