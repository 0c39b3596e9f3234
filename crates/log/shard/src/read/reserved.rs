//! Reads within the memory that a client's unsent responses may use.
//!
//! Holds: a reader that waits for memory holds no records.

use thalweg_memory::Unsent;

use super::ReadError;

/// Reserves `expected_bytes` for `read`, and keeps the actual size of the result reserved until the response is encoded.
pub(crate) async fn read_reserved<T, F>(
    memory: &Unsent,
    mut expected_bytes: usize,
    read: impl Fn() -> F,
    bytes_of: fn(&T) -> usize,
) -> Result<T, ReadError>
where
    F: Future<Output = Result<T, ReadError>>,
{
    loop {
        let mut reserved = memory.share().reserve(expected_bytes).await;
        let result = read().await?;
        expected_bytes = bytes_of(&result);
        // A single batch may exceed the estimate. It is read again, so that it is not in memory during the wait.
        if reserved.try_grow(expected_bytes) {
            reserved.resize(expected_bytes);
            memory.keep(reserved);
            return Ok(result);
        }
    }
}
