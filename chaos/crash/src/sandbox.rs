//! A sandbox in which file systems are created, cut off and removed without leaving anything behind, see
//! [`thalweg_sandbox`]. The images are in memory.

use std::ops::Deref;
use std::path::PathBuf;

use thalweg_sandbox::namespaces::{self, Network};
pub use thalweg_sandbox::namespaces::{die_with_parent, is_inside};
pub use thalweg_sandbox::notice::is_required;
use thalweg_sandbox::tools::run;
pub use thalweg_sandbox::volume::{FileSystem, cut_command};
use thalweg_sandbox::{RunDir, volume};

/// Prefix of the directories of runs.
const PREFIX: &str = "thalweg-crash-";

/// The directory of this process, with a tmpfs that ends with it.
#[derive(Debug)]
pub struct Sandbox {
    memory: PathBuf,
    _dir: RunDir,
}

/// Why a sandbox is not possible on this machine; `None` if it is.
pub fn missing() -> Option<String> {
    namespaces::missing(Network::Shared, &[])
}

/// Runs this program again, with the same arguments, in new namespaces. Returns only if that fails.
pub fn enter() -> anyhow::Error {
    namespaces::enter(Network::Shared)
}

impl Sandbox {
    /// Creates a sandbox. The program must already be [inside](is_inside) its namespaces.
    pub fn new() -> anyhow::Result<Sandbox> {
        let dir = RunDir::new(PREFIX)?;
        let memory = dir.path().join("memory");
        std::fs::create_dir(&memory)?;
        run(&format!("mount -t tmpfs thalweg-crash {}", memory.display()))?;
        Ok(Sandbox { memory, _dir: dir })
    }

    /// Creates a directory in memory.
    pub fn dir(&self, name: &str) -> anyhow::Result<PathBuf> {
        let dir = self.memory.join(name);
        std::fs::create_dir_all(&dir)?;
        Ok(dir)
    }
}

/// A mounted file system. Dropping this value removes it.
pub struct Volume(volume::Volume);

impl Volume {
    /// Creates and mounts a file system of `bytes` bytes. XFS needs at least 300 MiB; images are sparse.
    pub fn make(sandbox: &Sandbox, name: &str, kind: FileSystem, bytes: u64) -> anyhow::Result<Volume> {
        volume::Volume::create(&sandbox.dir("disks")?, name, kind, bytes).map(Volume)
    }

    /// The data directory on it.
    pub fn dir(&self) -> PathBuf {
        self.mount_point().join("data")
    }
}

impl Deref for Volume {
    type Target = volume::Volume;

    fn deref(&self) -> &volume::Volume {
        &self.0
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // The file system may be unmounted already.
        let _ = self.unmount();
        let _ = std::fs::remove_file(self.image());
    }
}
