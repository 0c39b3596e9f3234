//! Data directories to damage: one that was closed, one whose process was killed, and an older copy of each.

use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::Context;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thalweg_storage::Driver;

use super::files::{FileKind, list};
use crate::call::Event;
use crate::model::History;
use crate::node::Node;
use crate::workload::{Owner, Run};

/// Number of groups in a directory.
const GROUPS: u64 = 4;
/// Number of calls of each group before the older copy is made, and again after it.
const CALLS: usize = 120;

/// Between two looks at the files of an idle log.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Within this time, an idle log has written its fence file and a blob file, also on a busy machine.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(300);
/// Where each of the two pages of a fence file has the number of the last durable block.
const FENCED_BLOCK_AT: [usize; 2] = [32, 4096 + 32];

/// How a directory was left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Left {
    /// The log was closed.
    Closed,
    /// The process was killed while no call was in progress.
    Killed,
}

/// A filled data directory.
pub struct Golden {
    dir: PathBuf,
}

impl Golden {
    /// The directory `dir`. It contains `data`, `older` (an earlier copy of it) and `events`.
    pub fn at(dir: &Path) -> Golden {
        Golden { dir: dir.to_owned() }
    }

    /// The data directory. Copy it, do not modify it.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// An earlier copy of the data directory.
    pub fn older(&self) -> PathBuf {
        self.dir.join("older")
    }

    /// Fills the directory. Both copies are made while no log is open in it.
    pub fn fill(&self, left: Left, seed: u64) -> anyhow::Result<()> {
        let work = self.dir.join("work");
        let events = Arc::new(Mutex::new(Vec::new()));
        let numbers = Arc::new(AtomicU64::new(0));
        for (target, left, seed) in [(self.older(), Left::Closed, seed), (self.data(), left, seed + 1)] {
            let node = Node::open_whole(&work, Driver::Threads)?;
            let run = Run { log: node.log.clone(), sink: events.clone(), numbers: numbers.clone() };
            let mut owners: Vec<Owner> = (0..GROUPS).map(|group| Owner::new(&run, group, seed)).collect();
            calls(&mut owners)?;
            if left == Left::Closed {
                node.log.close()?;
            } else {
                // Damage to anything acknowledged since the last write of the fence file looks like a torn tail. An idle
                // log writes that file soon, and copies large entries into blob files.
                let began = Instant::now();
                let is_written = || anyhow::Ok(has_blobs(&work)? && fenced_block(&work)? >= node.log.durable_block());
                while (!is_written()? || node.log.stats().kept_bytes > 0) && began.elapsed() < IDLE_WAIT_MAX {
                    crate::fault_disk::wait(POLL_INTERVAL);
                }
            }
            drop((run, owners, node));
            copy_tree(&work, &target)?;
        }
        let mut file = BufWriter::new(std::fs::File::create(self.dir.join("events"))?);
        for event in events.lock().iter() {
            serde_json::to_writer(&mut file, event)?;
            file.write_all(b"\n")?;
        }
        file.flush()?;
        Ok(())
    }

    /// The calls and answers from filling it.
    pub fn history(&self) -> anyhow::Result<History> {
        let mut history = History::default();
        for line in BufReader::new(std::fs::File::open(self.dir.join("events"))?).lines() {
            let event: Event = serde_json::from_str(&line?)?;
            history.take(&event);
        }
        Ok(history)
    }
}

fn calls(owners: &mut [Owner]) -> anyhow::Result<()> {
    for _ in 0..CALLS {
        for owner in owners.iter_mut() {
            anyhow::ensure!(owner.step(&|| {}), "a log without faults failed");
        }
    }
    owners.iter().for_each(|owner| owner.settle(0, &|| {}));
    Ok(())
}

fn has_blobs(dir: &Path) -> anyhow::Result<bool> {
    Ok(list(dir)?.iter().any(|(kind, _)| *kind == FileKind::Blob))
}

/// The last block that the fence file of a log names.
fn fenced_block(dir: &Path) -> anyhow::Result<u64> {
    let files = list(dir)?;
    let (_, path) = files.iter().find(|(kind, _)| *kind == FileKind::Fence).context("the log has no fence file")?;
    let bytes = std::fs::read(dir.join(path))?;
    let block = |at: usize| Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
    let blocks = FENCED_BLOCK_AT.into_iter().filter_map(block);
    Ok(blocks.max().unwrap_or(0))
}

/// Copies a directory recursively.
pub fn copy_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
