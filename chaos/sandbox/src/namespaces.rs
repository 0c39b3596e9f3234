//! Starts a program again inside its own mount, process and, on request, network namespaces.
//!
//! There the program is process 1. When it ends, the kernel ends all processes in the namespaces, and then removes
//! their mounts, loop devices and networks.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::tools;

/// Set for a program inside the namespaces.
const INSIDE: &str = "THALWEG_CHAOS_INSIDE";

/// Tools that every run needs, and the Debian packages that bring them.
const TOOLS: [(&str, &str); 6] = [
    ("unshare", "util-linux"),
    ("findmnt", "util-linux"),
    ("mount", "mount"),
    ("mkfs.ext4", "e2fsprogs"),
    ("mkfs.xfs", "xfsprogs"),
    ("xfs_io", "xfsprogs"),
];

/// The network of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// It uses the machine's.
    Shared,
    /// One of its own, empty at first.
    Own,
}

impl Network {
    fn option(self) -> &'static str {
        match self {
            Network::Shared => "",
            Network::Own => "--net",
        }
    }
}

/// Why this machine cannot provide namespaces and file systems; none if it can. `more` are further tools with their
/// packages.
pub fn missing(network: Network, more: &[(&str, &str)]) -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("it takes root: namespaces, loop devices".to_owned());
    }
    if let Some((tool, package)) = TOOLS.iter().chain(more).find(|(tool, _)| !tools::exists(tool)) {
        return Some(format!("`{tool}` is missing: apt-get install {package}"));
    }
    if !Path::new("/dev/loop-control").exists() {
        return Some("there are no loop devices".to_owned());
    }
    let net = network.option();
    let probe = format!("unshare {net} --mount --pid --fork --mount-proc mount -t tmpfs probe /mnt");
    tools::run(&probe).err().map(|error| format!("no namespaces or mounts: {error}"))
}

/// Whether this process is inside.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// The beginning of a command line. The program that follows runs inside.
pub fn command(network: Network) -> Command {
    let mut command = Command::new("unshare");
    command.args(Some(network.option()).filter(|option| !option.is_empty()));
    command.args(["--mount", "--pid", "--fork", "--mount-proc", "--kill-child=KILL", "--"]).env(INSIDE, "1");
    command
}

/// Replaces this process by one that runs this program with the same arguments inside. Returns only if that fails.
pub fn enter(network: Network) -> anyhow::Error {
    let enter = || {
        let program = std::env::current_exe()?;
        anyhow::Ok(command(network).arg(program).args(std::env::args_os().skip(1)).exec())
    };
    match enter() {
        Ok(error) => anyhow::Error::new(error).context("cannot run unshare"),
        Err(error) => error,
    }
}

/// Ends this process when the one that started it ends.
pub fn die_with_parent() -> anyhow::Result<()> {
    let signal = Some(rustix::process::Signal::KILL);
    rustix::process::set_parent_process_death_signal(signal).context("cannot ask to end with the parent")
}
