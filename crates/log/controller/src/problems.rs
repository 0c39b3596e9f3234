//! What is wrong with this node although it runs, such as a setting that does not fit its cluster.
//!
//! The parts of the node that notice a problem keep it up to date here. Each change is logged once, and the node
//! reports its problems to the controller, so that every node can show those of all.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use tracing::{error, info};

/// The problems of this node by their topics. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Problems(Arc<watch::Sender<BTreeMap<&'static str, Vec<String>>>>);

impl Default for Problems {
    fn default() -> Problems {
        Problems(Arc::new(watch::channel(BTreeMap::new()).0))
    }
}

impl Problems {
    /// Sets all problems of a topic, in texts for operators that name the remedy.
    pub fn set(&self, topic: &'static str, problems: impl IntoIterator<Item = String>) {
        let problems: Vec<String> = problems.into_iter().collect();
        self.0.send_if_modified(|known| {
            let before = known.remove(topic).unwrap_or_default();
            let is_news = before != problems;
            problems.iter().filter(|problem| !before.contains(problem)).for_each(|problem| error!(topic, "{problem}"));
            if problems.is_empty() && is_news {
                info!(topic, "solved");
            }
            if !problems.is_empty() {
                known.insert(topic, problems);
            }
            is_news
        });
    }

    /// All problems.
    pub fn list(&self) -> Vec<String> {
        self.0.borrow().values().flatten().cloned().collect()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<&'static str, Vec<String>>> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_stays_until_its_topic_has_none() {
        let problems = Problems::default();
        let mut changes = problems.watch();
        problems.set("auth", None);
        assert!(!changes.has_changed().unwrap());
        problems.set("seeds", Some("wrong seeds".to_owned()));
        problems.set("auth", ["no keys".to_owned(), "old keys".to_owned()]);
        assert!(changes.has_changed().unwrap());
        assert_eq!(problems.list(), ["no keys", "old keys", "wrong seeds"]);
        changes.mark_unchanged();
        problems.set("seeds", Some("wrong seeds".to_owned()));
        assert!(!changes.has_changed().unwrap(), "the same again");
        problems.set("auth", None);
        assert_eq!(problems.list(), ["wrong seeds"]);
    }
}
