//! The data of a node, opened from one directory: its identity and its log.
//!
//! [`identity`] is the file that says to which node the directory belongs, and [`node_id`] chooses the id of a new one.
//! [`sealing`] and [`private_files`] keep what is in the directory from others. [`presence`] notices if it disappears.
//! [`catalog_file`] has the node's copy of the catalog, and [`stopped`] opens the directory of a stopped node.
//!
//! Holds: an identity without its log is refused; see [`identity`].

pub(crate) mod catalog_file;
pub(crate) mod identity;
pub(crate) mod node_id;
pub(crate) mod presence;
pub(crate) mod private_files;
pub(crate) mod sealing;
pub(crate) mod stopped;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thalweg_controller::{Identity, IdentityStore};
use thalweg_storage::{Driver, NodeLog, RecordStore, RocksOptions, RocksStore, Sealing, StoreError};
use thalweg_types::{Incarnation, NodeId};
use thalweg_wal::{Disk, RealDisk, Wal};

use crate::{Config, SealingError, StartError};
use catalog_file::CatalogFile;
use identity::IdentityFile;

/// How often the record store is checked for damage.
const DAMAGE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The log keeps at least this many segments free, whatever `reserve_bytes` says.
const RESERVE_SEGMENTS_MIN: u64 = 4;
/// What can be done about a damaged record store.
pub(crate) const REBUILD_HINT: &str = "If all of this node's shards have replicas on other nodes, start it with \
                                       THALWEG_REBUILD_DAMAGED_STORE=true to rebuild its data from those replicas";

/// Why a disk with free bytes is full, and the remedy.
pub(crate) const NO_INODES: &str = "its file system has no inodes left. Remove other files from it (`df -i` shows the \
                                    use), or enlarge it";

/// Refuses sizes with which the log would never take a record, because the whole disk is smaller than its
/// reserve and one segment. A node that has data may start all the same: it still votes, and serves what it has.
pub(crate) fn check_sizes(config: &Config) -> Result<(), StartError> {
    let existing = config.data_dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
    // If the file system does not report its size, all sizes are accepted.
    let total_bytes = rustix::fs::statvfs(existing).map_or(u64::MAX, |disk| disk.f_blocks * disk.f_frsize);
    let (reserve_bytes, segment_bytes) = (config.reserve_bytes, config.segment_bytes);
    let needed_bytes = needed_bytes(reserve_bytes, segment_bytes);
    if needed_bytes < total_bytes || total_bytes == 0 {
        return Ok(());
    }
    let dir = config.data_dir.display().to_string();
    let refused = StartError::Sizes { reserve_bytes, segment_bytes, needed_bytes, dir, total_bytes };
    if let Ok(None) = identity::kept(&RealDisk, &config.data_dir) {
        return Err(refused);
    }
    tracing::warn!("{refused}. The node starts anyway, because it already contains data");
    Ok(())
}

/// The file in which the log preallocates part of its reserve.
pub(crate) fn reserve_file(config: &Config) -> PathBuf {
    config.data_dir.join("reserve")
}

/// Refuses a data directory in which this user cannot write, or cannot make it.
pub(crate) fn check_writable(config: &Config) -> Result<(), StartError> {
    let dir = &config.data_dir;
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.clone());
    let existing = absolute.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(Path::new("/"));
    let (shown, held) = (dir.display(), existing.display());
    let why = if !existing.is_dir() {
        format!("{held} is not a directory: specify a different --data-dir")
    } else if RealDisk.lacks_inodes(existing) {
        NO_INODES.to_owned()
    } else if let Err(error) = tempfile::tempfile_in(existing) {
        // The file had no name, so nothing is left of it.
        format!(
            "this user cannot write to {held} ({error}): make {shown} writable by the user that runs the node, or \
             specify a different --data-dir"
        )
    } else {
        return Ok(());
    };
    Err(StartError::Storage { dir: shown.to_string(), reason: why })
}

/// Bytes that a disk has to exceed so that the log takes records.
fn needed_bytes(reserve_bytes: u64, segment_bytes: u64) -> u64 {
    let segment_bytes = segment_bytes.min(thalweg_wal::Options::SEGMENT_BYTES_MAX);
    reserve_bytes.max(RESERVE_SEGMENTS_MIN * segment_bytes).saturating_add(segment_bytes)
}

/// Resolves with the reason when the record store is damaged and the next start can rebuild it, because other
/// nodes have its data and the disk has room. Otherwise the node keeps running.
pub(crate) async fn damage_to_rebuild(log: &NodeLog, identity: &dyn IdentityStore, rebuild: &Rebuild) -> String {
    let mut obstacle = None;
    loop {
        let has_peers = || identity.load().is_ok_and(|identity| identity.has_peers());
        if let Some(damage) = log.store_damage().filter(|_| has_peers()) {
            match RocksStore::check_put_aside(&rebuild.dir, rebuild.free_bytes()) {
                Ok(()) => {
                    return format!("the record store is damaged, and will be rebuilt at the next start: {damage}");
                }
                Err(why) if obstacle.as_ref() != Some(&why) => {
                    tracing::error!(damage, "the record store is damaged, and a restart cannot rebuild it: {why}");
                    obstacle = Some(why);
                }
                Err(_) => {}
            }
        }
        tokio::time::sleep(DAMAGE_CHECK_INTERVAL).await;
    }
}

/// Whether a damaged record store may be put aside.
#[derive(Clone, Debug)]
pub(crate) struct Rebuild {
    /// Whether the operator allows it.
    pub(crate) allowed: bool,
    /// The directory of the record store.
    dir: PathBuf,
    /// Disk space in bytes that must stay free besides the old and the new store.
    keeps_free: u64,
}

impl Rebuild {
    pub(crate) fn of(config: &Config) -> Rebuild {
        Rebuild {
            allowed: config.rebuild_damaged_store,
            dir: config.data_dir.join("store"),
            keeps_free: config.reserve_bytes.saturating_add(config.hot_tail_bytes),
        }
    }

    /// Disk space in bytes for a new record store beside the damaged one.
    fn free_bytes(&self) -> u64 {
        let data_dir = self.dir.parent().unwrap_or(&self.dir);
        let free_bytes = RealDisk.free_bytes(data_dir).unwrap_or(0);
        // The new store gets these records, too, while the old files still exist.
        let kept_bytes = Wal::kept_bytes(Arc::new(RealDisk), &data_dir.join("wal")).unwrap_or(0);
        free_bytes.saturating_sub(self.keeps_free).saturating_sub(kept_bytes)
    }
}

/// The identity of a node and its log.
pub struct Data {
    /// The identity, kept in the same directory.
    pub identity: Arc<dyn IdentityStore>,
    /// The copy of the catalog, kept there too.
    pub catalog: Arc<CatalogFile>,
    /// The log.
    pub log: NodeLog,
    /// Whether its secrets are sealed.
    pub sealing: Sealing,
    /// Whether the log lost acknowledged bytes. If so, the absence of an entry proves nothing.
    pub damaged: bool,
}

impl Data {
    /// Opens the data in `dir`, and creates it for the node `id` with the `incarnation` at the first start.
    /// The log uses `options`, except for their directory, identity and sealing. `store` locks the directory before
    /// `sealing` says how its secrets are sealed. Blocks while the log is replayed.
    pub fn open(
        (id, incarnation): (NodeId, Incarnation),
        dir: &Path,
        options: thalweg_storage::Options,
        disk: Arc<dyn Disk>,
        store: impl FnOnce(&Identity) -> Result<Arc<dyn RecordStore>, String>,
        sealing: impl FnOnce(&Identity) -> Result<Sealing, SealingError>,
        driver: Driver,
    ) -> Result<Data, StartError> {
        let failed = |reason: String| StartError::Storage { dir: dir.display().to_string(), reason };
        let identity = IdentityFile::open(disk.clone(), dir, id, incarnation).map_err(StartError::Identity)?;
        let kept = identity.stored().map_err(StartError::Identity)?;
        let store = store(&kept).map_err(failed)?;
        let sealing = sealing(&kept)?;
        let identity = identity.sealed_by(sealing.clone());
        let catalog = Arc::new(CatalogFile::new(disk.clone(), dir, sealing.clone()));
        let (dir, incarnation) = (dir.join("wal"), kept.incarnation.0);
        let options = thalweg_storage::Options { identity: incarnation, dir, sealing: sealing.clone(), ..options };
        let (log, report) = NodeLog::open(options, disk, store, driver).map_err(|error| failed(error.to_string()))?;
        if let Some(damage) = &report.damaged {
            tracing::error!(
                damage,
                groups = report.fenced_groups,
                "acknowledged data may be missing on this node: its replicas are fenced until they have recovered the \
                 data from their peers"
            );
        }
        Ok(Data { identity: Arc::new(identity), catalog, log, sealing, damaged: report.damaged.is_some() })
    }
}

/// RocksDB writes a few small files when it opens.
const OPEN_BYTES_MIN: u64 = 1024 * 1024;

/// Opens the record store of a node, or an empty one if it is damaged and may be put aside.
pub(crate) fn open_store(
    options: RocksOptions,
    identity: &Identity,
    rebuild: &Rebuild,
) -> Result<Arc<dyn RecordStore>, String> {
    let opened = if rebuild.allowed && identity.has_peers() {
        RocksStore::open_or_put_aside(&rebuild.dir, options, || rebuild.free_bytes())
    } else {
        RocksStore::open_with(&rebuild.dir, options)
    };
    match opened {
        Ok(store) => Ok(Arc::new(store)),
        Err(StoreError::Damaged(reason)) if !rebuild.allowed => {
            Err(format!("{}. {REBUILD_HINT}", reason.trim_end_matches('.')))
        }
        Err(error) if RealDisk.free_bytes(&rebuild.dir).is_ok_and(|bytes| bytes < OPEN_BYTES_MIN) => {
            Err(format!("{error}. The disk is full: enlarge it, or remove files outside the data directory"))
        }
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_storage::{MemoryStore, Options};

    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn a_data_directory_that_cannot_be_written_is_refused_before_the_start() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(&file, "").unwrap();
        let check = |data_dir: &Path| check_writable(&Config { data_dir: data_dir.to_owned(), ..Config::default() });
        assert!(check(dir.path()).is_ok() && check(&dir.path().join("new/node-1")).is_ok());
        // The kernel refuses new files in /proc, also to root.
        for (refused, why) in
            [(&*file, "is not a directory"), (&*file.join("x"), "is not a directory"), (Path::new("/proc/x"), "/proc")]
        {
            let refused = check(refused).unwrap_err().to_string();
            assert!(refused.contains(why) && refused.contains("--data-dir"), "{refused}");
        }
    }

    #[test]
    fn the_disk_is_compared_with_the_reserve_that_the_log_really_keeps() {
        for (reserve_bytes, segment_bytes) in [(0, 48 * MIB), (64 * MIB, 48 * MIB), (1024 * MIB, 48 * MIB)] {
            let dir = tempfile::tempdir().unwrap();
            let options = Options { reserve_bytes, segment_bytes, ..Options::new(dir.path()) };
            let store = Arc::new(MemoryStore::default());
            let (log, _) = NodeLog::open(options, Arc::new(RealDisk), store, Driver::Manual).unwrap();
            assert_eq!(needed_bytes(reserve_bytes, segment_bytes), log.stats().reserve_bytes + segment_bytes);
        }
        // A segment has 2 GiB at most, and the log keeps four of them free besides the one that it writes.
        assert_eq!(needed_bytes(0, u64::MAX), 5 * 2048 * MIB);
        assert_eq!(needed_bytes(u64::MAX, 48 * MIB), u64::MAX);
    }
}
