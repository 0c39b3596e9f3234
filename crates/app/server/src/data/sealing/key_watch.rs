//! Looks while the node runs whether `sealing_key_file` still opens its secrets. Otherwise a lost key would be noticed
//! at the next start, when the copy of it in this process is gone too.

use std::time::Duration;

use thalweg_controller::{Problems, Topic};

use super::check_sealing;
use crate::Config;

/// How often the files are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Looks at the files while the node runs. A problem counts when it is seen twice, because someone may be writing the
/// file just now.
pub(crate) async fn watch_key(config: Config, problems: Problems) {
    let mut has_failed = false;
    loop {
        let config = config.clone();
        let checked = tokio::task::spawn_blocking(move || check_sealing(&config)).await;
        let error = checked.ok().and_then(Result::err);
        let problem = error.as_ref().filter(|_| has_failed).map(|error| {
            format!("this node is running, but would fail to restart: {error}. Restore the sealing key before the node stops")
        });
        problems.set(Topic::SealingKeyFile, problem);
        has_failed = error.is_some();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use thalweg_wal::RealDisk;

    use super::super::data_key;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_key_that_is_lost_while_the_node_runs_is_noticed_and_so_is_its_return() {
        let dir = tempfile::tempdir().unwrap();
        let keys = dir.path().join("keys");
        std::fs::write(&keys, "k".repeat(32)).unwrap();
        let config =
            Config { data_dir: dir.path().to_owned(), sealing_key_file: Some(keys.clone()), ..Config::default() };
        data_key(&config, &RealDisk, Some(&[7; 32])).unwrap();
        let problems = Problems::default();
        let watching = tokio::spawn(watch_key(config, problems.clone()));
        let becomes = async |is_lost: bool| {
            while problems.list().is_empty() == is_lost {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        std::fs::write(&keys, "o".repeat(32)).unwrap();
        becomes(true).await;
        std::fs::write(&keys, "k".repeat(32)).unwrap();
        becomes(false).await;
        std::fs::remove_file(&keys).unwrap();
        becomes(true).await;
        watching.abort();
    }
}
