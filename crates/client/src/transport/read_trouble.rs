//! Why reads of a client keep failing while it tries again, for programs that would otherwise wait in silence.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_proto::errors::WireError;

use crate::Client;

/// The most problems that a summary spells out.
const PROBLEMS_MAX: usize = 3;

/// The errors that readers still hold, oldest first. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ReadTrouble(Arc<Mutex<Vec<Weak<WireError>>>>);

impl ReadTrouble {
    /// The newest error.
    pub(crate) fn get(&self) -> Option<WireError> {
        self.0.lock().iter().rev().find_map(Weak::upgrade).as_deref().cloned()
    }

    /// Shows the error for as long as the result is kept.
    pub(crate) fn show(&self, error: WireError) -> Arc<WireError> {
        let error = Arc::new(error);
        let mut shown = self.0.lock();
        shown.retain(|error| error.strong_count() > 0);
        shown.push(Arc::downgrade(&error));
        error
    }
}

/// As [`Client::read_trouble`], with the error of each reader.
pub fn read_troubles(client: &Client) -> Vec<WireError> {
    client.read_trouble.0.lock().iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
}

/// The summary of [`read_troubles`].
pub fn read_problem(client: &Client) -> String {
    summarize(read_troubles(client).into_iter().map(|error| error.message))
}

/// One line of bounded length that does not depend on the order of the problems; empty if there are none.
pub fn summarize(problems: impl Iterator<Item = String>) -> String {
    let distinct: BTreeSet<String> = problems.collect();
    let more = (distinct.len() > PROBLEMS_MAX).then(|| format!("and {} more", distinct.len() - PROBLEMS_MAX));
    distinct.into_iter().take(PROBLEMS_MAX).chain(more).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use thalweg_proto::errors::Reason;

    use super::*;

    #[test]
    fn the_recovery_of_one_shard_does_not_hide_the_outage_of_another() {
        let trouble = ReadTrouble::default();
        let lasting = trouble.show(WireError::new(Reason::Unavailable, "shard 0"));
        drop(trouble.show(WireError::new(Reason::Unavailable, "shard 1")));
        assert_eq!(trouble.get().as_ref(), Some(&*lasting));
        drop(lasting);
        assert_eq!(trouble.get(), None);
    }
}
