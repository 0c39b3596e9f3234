//! Up to where each source is done, while its records finish in any order.
//!
//! Holds: only unfinished records take memory. Each keeps the position before it, which is the position of its source
//! when it is the oldest one.

use std::collections::BTreeMap;

#[derive(Debug)]
struct Source<P> {
    /// By record number, the position before the record; `None` if the caller has that position already.
    unfinished: BTreeMap<u64, Option<P>>,
    /// How many of them will never finish.
    abandoned: usize,
    newest: Option<P>,
}

/// The sources that have unfinished records.
#[derive(Debug)]
pub(crate) struct Positions<S, P>(BTreeMap<S, Source<P>>);

impl<S: Ord + Clone, P: Clone> Positions<S, P> {
    pub(crate) fn new() -> Self {
        Positions(BTreeMap::new())
    }

    pub(crate) fn add(&mut self, source: S, number: u64, position: P) {
        let empty = || Source { unfinished: BTreeMap::new(), abandoned: 0, newest: None };
        let source = self.0.entry(source).or_insert_with(empty);
        source.unfinished.insert(number, source.newest.replace(position));
    }

    /// Notes a record that needs no work. Returns the position if it has moved.
    pub(crate) fn pass(&mut self, source: &S, position: P) -> Option<P> {
        let Some(source) = self.0.get_mut(source) else { return Some(position) };
        source.newest = Some(position);
        None
    }

    /// Returns the position if it has moved.
    pub(crate) fn finish(&mut self, name: &S, number: u64) -> Option<P> {
        let source = self.0.get_mut(name)?;
        source.unfinished.remove(&number);
        let position = match source.unfinished.first_key_value() {
            Some((oldest, _)) if *oldest < number => None,
            Some((_, before)) => before.clone(),
            None => source.newest.clone(),
        };
        self.forget_if_idle(name);
        position
    }

    /// Notes that a record will never finish, so that the position stays before it.
    pub(crate) fn abandon(&mut self, name: &S) {
        if let Some(source) = self.0.get_mut(name) {
            source.abandoned += 1;
        }
        self.forget_if_idle(name);
    }

    fn forget_if_idle(&mut self, name: &S) {
        if self.0.get(name).is_some_and(|source| source.unfinished.len() == source.abandoned) {
            self.0.remove(name);
        }
    }

    #[cfg(test)]
    pub(crate) fn entries(&self) -> usize {
        self.0.values().map(|source| source.unfinished.len().max(1)).sum()
    }
}
