//! Measures how long appends take while the mover works beside them, at a steady load.
//!
//! `cargo run --release -p thalweg-storage --example append_latency [-- DIR [MEGABYTES_PER_SECOND [SECONDS]]]`
//!
//! An append of 64 KiB begins at fixed times, however long earlier ones take, and its latency counts from then. The
//! rounds matter on a disk that they keep busy, so run it on a slow one, or in a control group with a limited rate.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use bytes::Bytes;
use thalweg_storage::{Driver, LogEntry, NodeLog, Options, RocksStore};
use thalweg_types::GroupId;
use thalweg_wal::RealDisk;

type Error = Box<dyn std::error::Error>;

const GROUPS: u64 = 16;
const ENTRY_BYTES: usize = 64 << 10;

fn main() -> Result<(), Error> {
    let mut args = std::env::args().skip(1);
    let scratch = tempfile::tempdir()?;
    let dir = args.next().map_or_else(|| scratch.path().to_path_buf(), PathBuf::from).join("append-latency");
    let rate = args.next().map_or(Ok(10.0), |text| text.parse::<f64>())? * 1e6;
    let seconds = args.next().map_or(Ok(60.0), |text| text.parse::<f64>())?;
    std::fs::create_dir_all(&dir)?;
    let store = Arc::new(RocksStore::open(&dir.join("records"))?);
    let (log, _) = NodeLog::open(Options::new(dir.join("wal")), Arc::new(RealDisk), store, Driver::Threads)?;

    let (sender, answers) = channel();
    let mut latencies: Vec<Duration> = Vec::new();
    let began = Instant::now();
    let count = (rate * seconds / ENTRY_BYTES as f64) as u64;
    for at in 0..count {
        let due = began + Duration::from_secs_f64(at as f64 * ENTRY_BYTES as f64 / rate);
        while let Ok(latency) = answers.recv_timeout(due.saturating_duration_since(Instant::now())) {
            latencies.push(latency);
        }
        let (group, index, sender) = (log.group(GroupId(at % GROUPS)), at / GROUPS, sender.clone());
        let applied = group.clone();
        let done = move |result: Result<(), _>| {
            result.expect("the disk is well");
            applied.set_applied(index);
            let _ = sender.send(due.elapsed());
        };
        let body = Bytes::from(vec![at as u8; ENTRY_BYTES]);
        group.append(vec![LogEntry { index, term: 1, head: Bytes::new(), body }], true, Box::new(done));
    }
    drop(sender);
    let waiting = count as usize - latencies.len();
    latencies.extend(answers.iter().take(waiting));
    let (took, stats) = (began.elapsed(), log.stats());
    latencies.sort_unstable();
    let at = |share: f64| latencies[((count - 1) as f64 * share) as usize].as_secs_f64() * 1e3;
    println!(
        "{:>8} {:>8} {:>8} {:>8} {:>8} {:>7} {:>9}",
        "MB/s", "p50 ms", "p99 ms", "p99.9", "max", "rounds", "moved MB"
    );
    println!(
        "{:>8.1} {:>8.1} {:>8.1} {:>8.1} {:>8.1} {:>7} {:>9.0}",
        (count * ENTRY_BYTES as u64) as f64 / 1e6 / took.as_secs_f64(),
        at(0.5),
        at(0.99),
        at(0.999),
        at(1.0),
        stats.moves,
        stats.moved_bytes as f64 / 1e6,
    );
    log.close()?;
    std::fs::remove_dir_all(dir)?;
    Ok(())
}
