//! Nodes with the least memory that the settings allow survive writers of large records.
//!
//! Each node runs in a control group of its own with a hard limit: the kernel ends a node that needs more. The nodes are
//! the real program with its allocator, not `test-node`. Those of a debug build have more code, which counts too.

mod jobs;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};
use thalweg_client::{Record, StreamName};
use thalweg_sandbox::notice;
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, TestCluster, short_or_soak};
use tokio::time::Instant;

const MIB: u64 = 1024 * 1024;
/// The least `memory_bytes`.
const MEMORY_BYTES: u64 = 256 * MIB;
const WRITERS: usize = 12;
const RECORD_BYTES: usize = 1_000_000;

/// Control groups that limit the memory of nodes. Dropping this value removes them.
struct MemoryGroups {
    dir: PathBuf,
    nodes: u64,
}

impl MemoryGroups {
    /// Makes a group for each node, or says why that is not possible here.
    fn create(nodes: u64, limit_bytes: u64) -> Result<MemoryGroups, String> {
        let (root, limit) = match Path::new("/sys/fs/cgroup/memory/cgroup.procs").exists() {
            true => (Path::new("/sys/fs/cgroup/memory"), "memory.limit_in_bytes"),
            false => (Path::new("/sys/fs/cgroup"), "memory.max"),
        };
        static CREATED: AtomicU64 = AtomicU64::new(0);
        let name = format!("thalweg-test-{}-{}", std::process::id(), CREATED.fetch_add(1, Relaxed));
        let groups = MemoryGroups { dir: root.join(name), nodes };
        let make = |dir: &Path| std::fs::create_dir(dir).map_err(|error| format!("{}: {error}", dir.display()));
        make(&groups.dir)?;
        // Version 2 needs this for the groups within; version 1 has no such file.
        let _ = std::fs::write(groups.dir.join("cgroup.subtree_control"), "+memory");
        for node in 1..=nodes {
            make(&groups.of(node))?;
            let file = groups.of(node).join(limit);
            let set = std::fs::write(&file, limit_bytes.to_string());
            set.map_err(|error| format!("{}: {error}", file.display()))?;
        }
        Ok(groups)
    }

    fn of(&self, node: u64) -> PathBuf {
        self.dir.join(format!("node-{node}"))
    }

    /// A program that starts `binary` in the group of its node. It gets `server --node-id N` first.
    fn launcher(&self, dir: &Path, binary: &Path) -> PathBuf {
        use std::os::unix::fs::PermissionsExt;
        let launcher = dir.join("launch");
        let (groups, binary) = (self.dir.display(), binary.display());
        let script = format!("#!/bin/sh\necho $$ > '{groups}'/node-\"$3\"/cgroup.procs && exec '{binary}' \"$@\"\n");
        std::fs::write(&launcher, script).unwrap();
        std::fs::set_permissions(&launcher, std::fs::Permissions::from_mode(0o755)).unwrap();
        launcher
    }
}

impl Drop for MemoryGroups {
    fn drop(&mut self) {
        for node in 1..=self.nodes {
            let _ = std::fs::remove_dir(self.of(node));
        }
        let _ = std::fs::remove_dir(&self.dir);
    }
}

/// The bytes of a process that cannot be read again from a file.
pub(crate) fn anonymous_bytes(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok());
    1024 * kib.unwrap_or(0_u64)
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_the_least_memory_survive_writers_of_large_records() {
    let groups = match MemoryGroups::create(3, MEMORY_BYTES) {
        Ok(groups) => groups,
        Err(why) => return notice::not_tested("nodes with the least memory", format!("needs a control group: {why}")),
    };
    let scratch = tempfile::tempdir().unwrap();
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"));
    let options = options.set("THALWEG_MEMORY_BYTES", &MEMORY_BYTES.to_string());
    let binary = groups.launcher(scratch.path(), &thalweg_binary());
    let mut cluster = TestCluster::start(ClusterOptions { binary, ..options }).await.unwrap();
    let stream: StreamName = "orders".parse().unwrap();
    cluster.create_stream(&stream, 4).await.unwrap();
    let processes: Vec<u32> = cluster.nodes().iter().map(|node| node.process_id().unwrap()).collect();
    let idle: Vec<u64> = processes.iter().map(|process| anonymous_bytes(*process) / MIB).collect();

    let (until, written) = (Instant::now() + Duration::from_secs(short_or_soak(20, 300)), Arc::new(AtomicU64::new(0)));
    let writers = (0..WRITERS).map(|writer| {
        let (client, stream, written) = (cluster.client(), stream.clone(), written.clone());
        tokio::spawn(async move {
            // Compression does not make random bytes fewer.
            let mut data = vec![0; RECORD_BYTES];
            StdRng::seed_from_u64(writer as u64).fill_bytes(&mut data);
            while Instant::now() < until {
                let record = Record::new(format!("key-{writer}"), data.clone());
                client.append(&stream, vec![record]).await.unwrap();
                written.fetch_add(1, Relaxed);
            }
        })
    });
    let writers: Vec<_> = writers.collect();
    let mut peaks = vec![0; processes.len()];
    while Instant::now() < until {
        for (peak, process) in peaks.iter_mut().zip(&processes) {
            *peak = anonymous_bytes(*process).max(*peak);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let written = || written.load(Relaxed);
    let peaks: Vec<u64> = peaks.into_iter().map(|peak| peak / MIB).collect();
    let told = format!("MiB idle {idle:?}, at most {peaks:?}, after {} records", written());
    for node in cluster.nodes() {
        assert!(node.ready().await.is_ok(), "node {}: {told}\n{}", node.id(), node.log_end());
    }
    for writer in writers {
        writer.await.unwrap();
    }
    println!("{told}");
    drop(cluster);
}
