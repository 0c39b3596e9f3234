//! A node's disk: a file system of its own in a sparse file, which can fill up, freeze, turn
//! read-only, or lose power.
//!
//! Nodes alternate between ext4 and XFS, which lose different data in a power cut.
//!
//! Holds: after [`Disk::cut_power`] nothing reaches the image until it is mounted again, so
//! everything unsynced is lost.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;
use thalweg_sandbox::{FileSystem, Volume};

use crate::tools::{aside, run, run_aside};

/// How often a disk is measured and filled further before the fault fails.
const FILL_STEPS_MAX: u32 = 100;
/// A filled disk may have this much more free space than was asked for.
const FILL_TOLERANCE_BYTES: u64 = 32 * 1024;
/// Name of the file that fills the disk.
const BALLAST: &str = "ballast";
/// Name of the directory whose empty files use up the inodes.
const EMPTY_FILES: &str = "empty-files";
static NEXT_EMPTY_FILE: AtomicU64 = AtomicU64::new(0);

/// Thaws all disks in this directory. Disks that are not frozen are unaffected.
pub(crate) fn thaw_all(dir: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let _ = run(&format!("fsfreeze -u {}", entry.path().display()));
    }
}

/// The disk of one node, mounted while in use.
#[derive(Clone, Debug)]
pub(crate) struct Disk(Volume);

impl Disk {
    /// Creates and mounts an empty disk of `mib` MiB for node `id` in `dir`.
    pub(crate) async fn create(dir: &Path, id: u64, mib: u64) -> anyhow::Result<Disk> {
        let (dir, kind) = (dir.to_owned(), FileSystem::ALL[usize::from(id.is_multiple_of(2))]);
        aside(move || Volume::create(&dir, &id.to_string(), kind, mib * 1024 * 1024)).await.map(Disk)
    }

    /// The node's data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.0.mount_point().join("data")
    }

    /// Number of the underlying device, such as `7:3`.
    pub(crate) fn device(&self) -> anyhow::Result<String> {
        self.0.find("MAJ:MIN")
    }

    async fn aside(&self, work: fn(&Volume) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let volume = self.0.clone();
        aside(move || work(&volume)).await
    }

    /// Cuts the power. Everything that the file system has not written to the image is lost, and
    /// processes that use the disk get errors.
    pub(crate) fn cut_power(&self) -> anyhow::Result<()> {
        self.0.cut()
    }

    /// Mounts the disk again after a power cut, or after it turned read-only. No process may use it meanwhile.
    pub(crate) async fn restore(&self) -> anyhow::Result<()> {
        self.aside(Volume::unmount).await?;
        if self.0.kind() == FileSystem::Ext4 {
            // The exit code 1 means that errors were repaired, which is the purpose of the call.
            run_aside(format!("e2fsck -fy {}", self.0.image().display())).await.ok();
        }
        self.aside(Volume::mount).await.context("after a power cut")
    }

    /// Replaces the file system by an empty one.
    pub(crate) async fn wipe(&self) -> anyhow::Result<()> {
        self.aside(Volume::unmount).await?;
        self.aside(Volume::make).await
    }

    /// Fills the disk except for `left_kib` KiB.
    pub(crate) async fn fill(&self, left_kib: u64) -> anyhow::Result<()> {
        let path = self.ballast();
        let ballast = std::fs::File::create(&path)?;
        let mut step_bytes_max = u64::MAX;
        for _ in 0..FILL_STEPS_MAX {
            let free: u64 = self.0.find("AVAIL")?.parse().context("findmnt tells bytes")?;
            let excess = free.saturating_sub(left_kib * 1024);
            if excess < FILL_TOLERANCE_BYTES {
                return Ok(());
            }
            let (offset, bytes) = (ballast.metadata()?.len(), excess.min(step_bytes_max));
            // XFS refuses to allocate nearly all free space at once. A step also fails if the node has just used some.
            if let Err(error) = run_aside(format!("fallocate -o {offset} -l {bytes} {}", path.display())).await {
                if bytes < FILL_TOLERANCE_BYTES {
                    return Err(error);
                }
                step_bytes_max = bytes / 2;
            }
        }
        anyhow::bail!("the disk is not full after {FILL_STEPS_MAX} steps")
    }

    /// Frees the space that [`Disk::fill`] took.
    pub(crate) fn empty(&self) -> anyhow::Result<()> {
        Ok(std::fs::remove_file(self.ballast())?)
    }

    /// Creates empty files until only `spare` inodes are left.
    pub(crate) async fn use_up_inodes(&self, spare: u64) -> anyhow::Result<()> {
        let volume = self.0.clone();
        aside(move || {
            let mount = volume.mount_point().display();
            let dir = volume.mount_point().join(EMPTY_FILES);
            if !dir.exists() && volume.kind() == FileSystem::Xfs {
                // XFS allocates inodes on demand, by default in up to a quarter of its space.
                run(&format!("xfs_growfs -m 1 {mount}"))?;
            }
            std::fs::create_dir_all(&dir)?;
            let free: u64 = run(&format!("stat -f -c %d {mount}"))?.trim().parse()?;
            // XFS only estimates the number, so the last inode is found by trying.
            for _ in spare..if spare == 0 { u64::MAX } else { free } {
                match std::fs::File::create(dir.join(NEXT_EMPTY_FILE.fetch_add(1, Ordering::Relaxed).to_string())) {
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    created => drop(created?),
                }
            }
            Ok(())
        })
        .await
    }

    /// Removes the files of [`Disk::use_up_inodes`].
    pub(crate) async fn free_inodes(&self) -> anyhow::Result<()> {
        self.aside(|volume| Ok(std::fs::remove_dir_all(volume.mount_point().join(EMPTY_FILES))?)).await
    }

    fn ballast(&self) -> PathBuf {
        self.0.mount_point().join(BALLAST)
    }

    /// Stops all writes and syncs until [`Disk::thaw`].
    pub(crate) async fn freeze(&self) -> anyhow::Result<()> {
        run_aside(format!("fsfreeze -f {}", self.0.mount_point().display())).await.map(drop)
    }

    /// Continues writes and syncs.
    pub(crate) async fn thaw(&self) -> anyhow::Result<()> {
        run_aside(format!("fsfreeze -u {}", self.0.mount_point().display())).await.map(drop)
    }

    /// Makes the kernel detect an error in the file system and turn it read-only while it is in use. Only for ext4.
    pub(crate) fn turn_read_only(&self) -> anyhow::Result<()> {
        self.0.fail_into_read_only()
    }
}
