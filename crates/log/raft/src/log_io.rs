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

/// The stored entries at the first of these rising indexes, until they reach `max_bytes`. All that are on disk are read in
/// one blocking call. The result ends before an entry that cannot be read.
pub(crate) async fn read_entries_at(log: &GroupLog, indexes: &[u64], max_bytes: usize) -> Vec<LogEntry> {
    let cached = gather(indexes, max_bytes, |from, to, bytes| log.cached(from, to, bytes));
    if !cached.is_empty() {
        return cached;
    }
    let reader = log.clone();
    let indexes = indexes.to_vec();
    let read = move || gather(&indexes, max_bytes, |from, to, bytes| reader.read(from, to, bytes).ok());
    blocking(log.driver(), read).await.unwrap_or_default()
}

/// Calls `read` for each range of consecutive indexes, until a range is incomplete or the entries reach `max_bytes`.
fn gather(indexes: &[u64], max_bytes: usize, read: impl Fn(u64, u64, usize) -> Option<Vec<LogEntry>>) -> Vec<LogEntry> {
    let mut entries = Vec::new();
    let mut bytes_left = max_bytes;
    for range in indexes.chunk_by(|index, next| *index + 1 == *next) {
        let found = read(range[0], range[0] + range.len() as u64, bytes_left).unwrap_or_default();
        let is_complete = found.len() == range.len();
        bytes_left = bytes_left.saturating_sub(found.iter().map(LogEntry::byte_count).sum());
        entries.extend(found);
        if !is_complete || bytes_left == 0 {
            break;
        }
    }
    entries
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
