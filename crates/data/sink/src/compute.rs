//! Runs work that takes milliseconds of processor time, such as compression, beside the tasks of the node.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on a thread of its own. A runtime with one thread runs it in place: the simulation needs the same order of
/// events in each run.
pub async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return work();
    }
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime ends, and drops this task too.
        Err(Err(_)) => std::future::pending().await,
    }
}
