//! Follows a file with secrets while the node runs.
//!
//! Holds: a result is used only when two consecutive reads agree, so that a half-written file has no effect. Each read
//! opens the path again, and therefore follows the symbolic link that Kubernetes swaps when it updates a Secret.

use std::path::Path;
use std::time::Duration;

const READ_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the file periodically, and calls `apply` once for each new result.
pub(crate) async fn follow<T: PartialEq + Send + 'static>(
    path: &Path,
    read: impl Fn(&Path) -> T + Clone + Send + 'static,
    mut apply: impl FnMut(&T),
) {
    let mut previous = None;
    let mut is_applied = false;
    loop {
        tokio::time::sleep(READ_INTERVAL).await;
        let path = path.to_owned();
        let read = read.clone();
        let Ok(result) = tokio::task::spawn_blocking(move || read(&path)).await else { return };
        let is_stable = previous.as_ref() == Some(&result);
        if is_stable && !is_applied {
            apply(&result);
        }
        is_applied = is_stable;
        previous = Some(result);
    }
}
