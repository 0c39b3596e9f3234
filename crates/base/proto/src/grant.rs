//! The resources for which a front has authorized a request.
//!
//! ```text
//!   front: authorize ──► Grant::add       client: Grant::current ──► metadata       service's node: Grant::read
//! ```
//! A front calls the cluster with the key of the nodes. Each such call carries the grant of its request, and the node
//! that receives it refuses every other resource. A grant only takes rights away, so it needs no signature.
//!
//! Holds: a grant begins empty, and a name in it never stands for another one.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use thalweg_types::StreamName;
use tonic::metadata::MetadataMap;

/// The metadata with a grant: the word `for`, and its resources, with blanks between them.
pub const GRANT_HEADER: &str = "x-thalweg-grant";
/// Most characters of a resource. All valid names are shorter.
const CHARS_MAX: usize = 256;

tokio::task_local! {
    static CURRENT: Grant;
}

/// Something that a grant may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Granted<'a> {
    /// A stream with its consumers and jobs.
    Stream(&'a StreamName),
    /// An action that concerns no single stream.
    Action(&'a str),
    /// An action, and the function or the place that it uses.
    Named(&'a str, &'a str),
}

impl fmt::Display for Granted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Granted::Stream(name) => write!(f, "stream/{name}"),
            Granted::Action(action) => write!(f, "action/{action}"),
            Granted::Named(action, name) => write!(f, "{action}:{name}"),
        }
    }
}

/// The resources of one request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Grant(Arc<Mutex<BTreeSet<String>>>);

impl Grant {
    /// The grant under which this task works, if there is one.
    pub fn current() -> Option<Grant> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// Does work whose calls carry this grant.
    pub fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Adds a resource, unless nothing can have such a name.
    pub fn add(&self, resource: Granted<'_>) {
        let text = resource.to_string();
        if text.len() <= CHARS_MAX && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            self.resources().insert(text);
        }
    }

    /// Whether a resource was added.
    pub fn has(&self, resource: Granted<'_>) -> bool {
        self.resources().contains(&resource.to_string())
    }

    /// Adds the grant to the metadata of a call.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let text = self.resources().iter().fold("for".to_owned(), |text, resource| text + " " + resource);
        metadata.insert(GRANT_HEADER, text.parse().expect("resources are visible ASCII"));
    }

    /// The grant in a value of [`GRANT_HEADER`].
    pub fn read(text: &str) -> Grant {
        Grant(Arc::new(Mutex::new(text.split(' ').skip(1).map(str::to_owned).collect())))
    }

    fn resources(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_arrives_with_its_resources_and_no_name_adds_another() {
        let [own, other]: [StreamName; 2] = ["a", "b"].map(|name| name.parse().unwrap());
        let (grant, mut metadata) = (Grant::default(), MetadataMap::new());
        grant.add(Granted::Stream(&own));
        grant.add(Granted::Named("UsePlace", "x stream/b"));
        grant.add(Granted::Named("UsePlace", "ü\n"));
        grant.write(&mut metadata);
        let read = Grant::read(metadata.get(GRANT_HEADER).unwrap().to_str().unwrap());
        assert!(read.has(Granted::Stream(&own)));
        assert!(!read.has(Granted::Stream(&other)) && !read.has(Granted::Named("UsePlace", "x")));
    }
}
