//! Separate namespaces for a run: network, mounts and processes, see [`thalweg_sandbox`].
//!
//! Holds: outside of them, a run changes only files in its own directory and in that of the results.

use std::path::{Path, PathBuf};

use anyhow::Context;
pub(crate) use thalweg_sandbox::RunDir;
use thalweg_sandbox::namespaces::{self, Network};
pub(crate) use thalweg_sandbox::namespaces::{die_with_parent, is_inside};
pub(crate) use thalweg_sandbox::notice::is_required;

use crate::tools;

/// Prefix of the directories of runs.
pub(crate) const PREFIX: &str = "thalweg-chaos-";
/// Tools that only runs with a network need, and their packages.
const TOOLS: [(&str, &str); 3] = [("nsenter", "util-linux"), ("ip", "iproute2"), ("ss", "iproute2")];

/// Why runs are not possible on this machine; `None` if they are.
pub(crate) fn missing() -> Option<String> {
    if let Some(why) = namespaces::missing(Network::Own, &TOOLS) {
        return Some(why);
    }
    (!Path::new("/dev/net/tun").exists()).then(|| "there is no /dev/net/tun".to_owned())
}

/// Replaces this process by one that runs this program with the same arguments inside the sandbox.
/// Returns only if that fails.
pub(crate) fn enter() -> anyhow::Error {
    namespaces::enter(Network::Own)
}

/// Creates the directory for the names of network namespaces. Only this sandbox sees it.
pub(crate) fn prepare() -> anyhow::Result<()> {
    std::fs::create_dir_all("/run/netns")?;
    tools::run("mount -t tmpfs tmpfs /run/netns").map(drop)
}

/// Copies a program into the directory of a run, because a concurrent build would replace it while it is in use.
pub(crate) fn copy_program(dir: &RunDir, program: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let copy = dir.path().join(name);
    std::fs::copy(program, &copy).with_context(|| format!("no program at {}", program.display()))?;
    Ok(copy)
}
