//! Reports the committed entries that this node had and the cluster has lost, until an operator deletes their files.

use std::path::Path;
use std::time::Duration;

use thalweg_controller::{Problems, Topic};
use thalweg_raft::RaftGroups;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Lists the files while the node runs. This is a task of its own, because a stalled disk blocks it.
pub(crate) async fn watch(groups: RaftGroups, problems: Problems) {
    loop {
        problems.set(Topic::Withdrawn, groups.withdrawn().await.iter().map(|file| problem(file)));
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn problem(file: &Path) -> String {
    format!(
        "this node had to withdraw committed entries from its log, because the newly elected leader did not have them. \
         Their records are saved in `{}`: write the records that are missing from the stream again, and then delete \
         the file",
        file.display()
    )
}
