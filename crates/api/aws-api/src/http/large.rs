//! Keeps the hashing, parsing and encoding of large bodies from delaying the other requests of a node.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Work on fewer bytes is too short to be worth a change of threads.
const LARGE_BYTES: usize = 1024 * 1024;

/// Runs work on so many bytes. If they are many, another thread takes over the tasks of this one meanwhile. The bytes
/// are reserved in a share, which bounds the number of such threads.
pub(crate) fn compute<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes >= LARGE_BYTES && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}
