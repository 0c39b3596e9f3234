//! Looks while the node runs whether `sealing_key_file` still opens its secrets. Otherwise a lost key would be noticed
//! at the next start, when the copy of it in this process is gone too.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use super::check_sealing;
use crate::Config;

/// How often the files are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two lines in the log about the same problem.
const LOG_INTERVAL: Duration = Duration::from_secs(24 * 3_600);

/// Whether the node could start again. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct KeyWatch {
    is_lost: Arc<AtomicBool>,
}

impl KeyWatch {
    /// Whether the next start would fail, because the secrets do not open.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Relaxed)
    }

    /// Looks at the files while the node runs. A problem counts when it is seen twice, because someone may be writing the
    /// file just now.
    pub(crate) async fn watch(self, config: Config) {
        let (mut before, mut told) = (None, None);
        loop {
            let config = config.clone();
            let checked = tokio::task::spawn_blocking(move || check_sealing(&config)).await;
            let problem = checked.ok().and_then(Result::err).map(|error| error.to_string());
            let lasting = problem.clone().filter(|_| before.is_some());
            before = problem;
            self.is_lost.store(lasting.is_some(), Relaxed);
            told = tell(lasting, told);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Logs a problem that is new or was last logged a day ago, and its end. Returns what was logged, and when.
fn tell(problem: Option<String>, told: Option<(String, Instant)>) -> Option<(String, Instant)> {
    match (problem, told) {
        (None, None) => None,
        (None, Some(_)) => {
            tracing::info!("`sealing_key_file` can decrypt this node's secrets again");
            None
        }
        (Some(problem), Some((known, at))) if known == problem && at.elapsed() < LOG_INTERVAL => Some((known, at)),
        (Some(problem), _) => {
            tracing::error!(
                problem,
                "this node is running, but would fail to restart: restore the sealing key before the node stops"
            );
            Some((problem, Instant::now()))
        }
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
        let state = KeyWatch::default();
        let watching = tokio::spawn(state.clone().watch(config));
        let becomes = async |is_lost: bool| {
            while state.is_lost() != is_lost {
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

    #[tokio::test(start_paused = true)]
    async fn a_problem_that_stays_is_logged_once_a_day() {
        let first = tell(Some("lost".to_owned()), None);
        let at = first.as_ref().unwrap().1;
        tokio::time::advance(LOG_INTERVAL / 2).await;
        let again = tell(Some("lost".to_owned()), first);
        assert_eq!(again.as_ref().unwrap().1, at);
        tokio::time::advance(LOG_INTERVAL / 2).await;
        assert_ne!(tell(Some("lost".to_owned()), again).unwrap().1, at);
        assert_eq!(tell(None, Some(("lost".to_owned(), at))), None);
    }
}
