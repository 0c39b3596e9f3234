//! Counts what a node has done for the jobs of one kind, for its metrics.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// The counts `T` of each job, by its name.
#[derive(Debug, Default)]
pub struct JobCounts<T>(Mutex<BTreeMap<String, T>>);

impl<T: Clone + Default> JobCounts<T> {
    /// Changes the counts of a job, which begin at their defaults.
    pub fn count(&self, job: &str, count: impl FnOnce(&mut T)) {
        let mut all = self.0.lock();
        match all.get_mut(job) {
            Some(counts) => count(counts),
            None => count(all.entry(job.to_owned()).or_default()),
        }
    }

    /// The counts of the jobs that exist.
    pub fn all(&self, exists: impl Fn(&str) -> bool) -> BTreeMap<String, T> {
        let mut all = self.0.lock();
        all.retain(|job, _| exists(job));
        all.clone()
    }
}
