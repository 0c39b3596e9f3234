//! Finds out how much memory a node has. [`thalweg_memory`] divides it.

use std::path::{Path, PathBuf};

use thalweg_memory::MEMORY_BYTES_MIN;

const MIB: u64 = 1024 * 1024;

/// What to tell an operator whose container or machine has less memory than a node needs. The node starts all the same,
/// because it may be the one that the cluster needs for a majority.
pub(crate) fn shortage(memory_bytes: u64) -> Option<String> {
    let (has, needs) = (memory_bytes / MIB, MEMORY_BYTES_MIN / MIB);
    (memory_bytes < MEMORY_BYTES_MIN).then(|| {
        format!(
            "this node is limited to {has} MiB of memory, but needs {needs} MiB, so it may run out of memory under \
             load. Raise the memory limit of its container or service, or use a larger machine"
        )
    })
}

/// The memory that this process may use: the least limit of its control groups, or else all of the machine.
pub fn available_memory_bytes() -> u64 {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits =
        limit_files(&groups).into_iter().filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok());
    let machine = rustix::system::sysinfo();
    limits.chain([machine.totalram as u64 * u64::from(machine.mem_unit.max(1))]).min().unwrap_or(u64::MAX)
}

/// Where the limits stand that hold for a process with this `/proc/self/cgroup`. A limit of a group holds for those
/// within it too. In a container the groups above its own are missing.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            named if named.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        let path = Path::new(path.trim_start_matches('/'));
        files.extend(path.ancestors().map(|group| Path::new(root).join(group).join(file)));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_that_is_too_small_is_named_with_the_remedy() {
        assert_eq!(shortage(MEMORY_BYTES_MIN), None);
        assert!(
            shortage(128 * MIB).is_some_and(|told| told.contains("128 MiB") && told.contains("Raise the memory limit"))
        );
    }

    #[test]
    fn the_limits_of_all_groups_around_the_process_count() {
        let files = |groups| limit_files(groups).iter().map(|file| file.display().to_string()).collect::<Vec<_>>();
        assert_eq!(files("0::/\n"), ["/sys/fs/cgroup/memory.max"]);
        assert_eq!(
            files("0::/system.slice/thalweg.service\n"),
            [
                "/sys/fs/cgroup/system.slice/thalweg.service/memory.max",
                "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/memory.max"
            ]
        );
        assert_eq!(
            files("5:cpu,cpuacct:/\n4:memory:/pod\n"),
            ["/sys/fs/cgroup/memory/pod/memory.limit_in_bytes", "/sys/fs/cgroup/memory/memory.limit_in_bytes"]
        );
    }
}
