//! The rows of a window as records, and writing them once.
//!
//! Holds: the rows of a schedule have one partition key, so they stay in order and each request is written whole or not at
//! all. Its requests have one producer id, and numbers that follow from the window. So a shard recognises a repetition, and
//! refuses a worker that was paused while another one went on. The shard may forget the id, so a worker that takes a window
//! over also counts the rows that are there.

use std::ops::Range;

use datafusion::arrow::array::RecordBatch;
use thalweg_client::plain::{PutReason, PutRecord, PutRequest};
use thalweg_client::{Client, EndPosition, HashKey, StartPosition, UnixMillis};
use thalweg_input::{size, time};

use super::Schedule;
use crate::SqlError;
use crate::output::json_lines;

/// The members with which each row begins.
pub(super) const WINDOW_COLUMNS: [&str; 2] = ["window_start", "window_end"];
/// The rows of a window are kept in memory, to be sorted.
const WINDOW_BYTES_MAX: usize = 64 * 1024 * 1024;
const REQUEST_ROWS: usize = 1_000;
const REQUEST_BYTES: usize = 512 * 1024;
/// The bits of a request's number that count within a window. Even the shortest rows need fewer requests.
const REQUEST_BITS: u32 = 12;
/// How far the clock of a worker may be ahead of those of the nodes.
const CLOCKS_DIFFER_MS: u64 = 60_000;

/// The rows of one window, as JSON.
pub(super) struct Results {
    head: String,
    rows: Vec<String>,
    bytes: usize,
}

fn head(window: &Range<UnixMillis>) -> String {
    let ([start_name, end_name], start, end) = (WINDOW_COLUMNS, time::format(window.start), time::format(window.end));
    format!(r#"{{"{start_name}":"{start}","{end_name}":"{end}","#)
}

impl Results {
    pub(super) fn new(window: &Range<UnixMillis>) -> Results {
        Results { head: head(window), rows: Vec::new(), bytes: 0 }
    }

    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<(), SqlError> {
        for line in json_lines(batch)?.lines() {
            let row = format!("{}{}", self.head, &line[1..]);
            self.bytes += row.len();
            self.rows.push(row);
        }
        if self.bytes > WINDOW_BYTES_MAX {
            let most = size::format(WINDOW_BYTES_MAX as u64);
            return Err(SqlError::Failed(format!("the result of the window exceeds {most}: use shorter windows")));
        }
        Ok(())
    }

    /// The rows in the order of the query if it has one, and else in that of their texts.
    pub(super) fn finish(mut self, is_sorted: bool) -> Vec<String> {
        if !is_sorted {
            self.rows.sort_unstable();
        }
        self.rows
    }
}

/// The places of the rows that are written together.
fn requests(rows: &[String]) -> Vec<Range<usize>> {
    let (mut requests, mut bytes) = (Vec::<Range<usize>>::new(), 0);
    for (place, row) in rows.iter().enumerate() {
        bytes += row.len();
        match requests.last_mut().filter(|last| last.len() < REQUEST_ROWS && bytes <= REQUEST_BYTES) {
            Some(last) => last.end += 1,
            None => {
                requests.push(place..place + 1);
                bytes = row.len();
            }
        }
    }
    requests
}

/// Writes the rows of the window with this end. `begun` says when another attempt began, if there was one.
pub(super) async fn write(
    client: &Client,
    schedule: &Schedule,
    (end, begun): (UnixMillis, Option<UnixMillis>),
    rows: &[String],
) -> Result<(), SqlError> {
    let written = match begun.filter(|_| !rows.is_empty()) {
        Some(begun) => count_written(client, schedule, end, begun).await?,
        None => 0,
    };
    let producer = HashKey::of_partition_key(&format!("schedule {} {}", schedule.name, schedule.created.0));
    let record = |row: &String| PutRecord {
        partition_key: schedule.name.clone(),
        data: row.clone().into(),
        ..PutRecord::default()
    };
    for (nth, places) in (0..).zip(requests(rows)).filter(|(_, places)| places.end > written) {
        let request = PutRequest {
            stream_name: schedule.into.to_string(),
            records: rows[places].iter().map(record).collect(),
            producer_id: producer.0.to_be_bytes().to_vec().into(),
            number: (end.0 / 1_000) << REQUEST_BITS | nth,
            is_retry: begun.is_some(),
            timeout_ms: 0,
        };
        if let Some(why) = put(client, request).await? {
            return Err(SqlError::Failed(format!("cannot write to `{}`: {why}", schedule.into)));
        }
    }
    Ok(())
}

/// Returns why the rows are not known to be written.
async fn put(client: &Client, request: PutRequest) -> Result<Option<String>, SqlError> {
    let attempt = async |request| {
        Ok::<_, SqlError>(client.put_numbered(request).await?.into_iter().find_map(|result| result.failure))
    };
    let mut failure = attempt(request.clone()).await?;
    // The shard has forgotten the producer, and counting has shown that the rows are missing.
    if request.is_retry && failure.as_ref().is_some_and(|failure| failure.reason() == PutReason::TooOld) {
        failure = attempt(PutRequest { is_retry: false, ..request }).await?;
    }
    Ok(failure.map(|failure| failure.message))
}

async fn count_written(
    client: &Client,
    schedule: &Schedule,
    end: UnixMillis,
    begun: UnixMillis,
) -> Result<usize, SqlError> {
    let since = StartPosition::At(UnixMillis(begun.0.saturating_sub(CLOCKS_DIFFER_MS)));
    let mut consumer = client.consumer(&schedule.into).from(since).until(EndPosition::Now).start().await?;
    let (head, mut count) = (head(&schedule.timing.window(end)), 0);
    while let Some(batch) = consumer.next().await {
        let is_row = |key: &str, data: &[u8]| key == schedule.name && data.starts_with(head.as_bytes());
        count += batch?.records.iter().filter(|record| is_row(&record.partition_key, &record.data)).count();
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn each_row_is_in_one_request_that_a_node_takes(runs in prop::collection::vec((0..21u32, 1..2_500usize), 0..5)) {
            let run = |(bits, count): (u32, usize)| vec!["x".repeat(1 << bits); count.min((1 << 21) >> bits)];
            let rows: Vec<_> = runs.into_iter().flat_map(run).collect();
            let requests = requests(&rows);
            prop_assert!(requests.iter().cloned().flatten().eq(0..rows.len()));
            for places in requests {
                prop_assert!(places.len() == 1 || (places.len() <= REQUEST_ROWS && rows[places].concat().len() <= REQUEST_BYTES));
            }
        }
    }
}
