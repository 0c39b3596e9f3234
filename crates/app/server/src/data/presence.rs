//! Notices that the data of a running node was deleted, renamed or unmounted.
//!
//! Open files go on working without their names, and the next start finds nothing. The write-ahead log checks its own
//! file before each acknowledgement. This watch ends a node that is idle, or has lost another part.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Resolves with the reason when a part of the data directory is gone.
pub(crate) async fn lost(data_dir: &Path) -> String {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let dir = data_dir.to_owned();
        if let Ok(Some(part)) = tokio::task::spawn_blocking(move || missing_part(&dir)).await {
            return format!(
                "{} was deleted or moved while the node was running: restore it, or start with an empty data directory \
                 and an unused node id",
                part.display()
            );
        }
    }
}

/// An error other than "not found" proves no loss.
fn missing_part(data_dir: &Path) -> Option<PathBuf> {
    ["wal", "store"].into_iter().map(|part| data_dir.join(part)).find(|part| matches!(part.try_exists(), Ok(false)))
}
