//! Waits for the node's log without blocking the runtime.

use std::io;

use thalweg_storage::{Done, Driver, GroupLog, LogEntry};
use tokio::sync::oneshot;

/// Stored entries: from memory if they are there, else from disk without blocking the runtime. If the log
/// starts no threads, the read runs on the caller's.
pub(crate) async fn read_entries(log: &GroupLog, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<LogEntry>> {
    if let Some(entries) = log.cached(from, to, max_bytes) {
        return Ok(entries);
    }
    let reader = log.clone();
    blocking(log.driver(), move || reader.read(from, to, max_bytes)).await?.map_err(io::Error::other)
}

/// Runs a blocking call of a log: on a thread for such calls, or on the caller's if the log starts no
/// threads.
pub(crate) async fn blocking<T: Send + 'static>(
    driver: Driver,
    call: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    match driver {
        Driver::Manual => Ok(call()),
        Driver::Threads => tokio::task::spawn_blocking(call).await.map_err(io::Error::other),
    }
}

/// Starts an operation on the log and waits until it is durable.
pub(crate) async fn durable(start: impl FnOnce(Done)) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    start(Box::new(move |result| drop(sender.send(result))));
    receiver.await.map_err(|_| io::Error::other("the log was closed"))?.map_err(io::Error::other)
}
