//! Reports when deliveries write to an `outgoing_dir` that the nodes do not share.
//!
//! Paths prove nothing: nodes may mount one directory at different paths, or separate disks at the same path. Each node
//! therefore keeps a marker in the directory, and looks for the markers of its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use thalweg_catalog::{Catalog, FeatureLevel, JobTerms, OutgoingSettings};
use thalweg_delivery::Deliver;
use thalweg_jobs::Work;
use thalweg_types::NodeId;

use super::{Front, FrontParts};

/// Nodes below this level write no marker.
const MARKERS: FeatureLevel = FeatureLevel(6);
const INTERVAL: Duration = Duration::from_secs(2);
/// The checks in a row that must miss a marker, so that its node has had time to write it.
const MISSES_MIN: u32 = 5;

pub(super) fn check(parts: &FrontParts<'_>, deliver: Deliver) -> Front {
    // The nodes of a development cluster always share their directory.
    let http = parts.http.filter(|http| http.dev.is_none());
    let Some(dir) = http.and_then(|http| http.config.outgoing_dir.clone()) else { return Front::default() };
    let own = parts.core.id();
    let node = parts.node.clone();
    let peers_up = parts.core.groups().peers_up();
    let report = parts.core.controller().unshared_dir_reporter();
    Front::default().task(async move {
        let mut misses = BTreeMap::<NodeId, u32>::new();
        let mut is_first = true;
        let mut examined = None;
        let mut is_needed = false;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let catalog = node.catalog.borrow().clone();
            let terms = node.job_terms.borrow().clone();
            let mut peers = peers_up.borrow().clone();
            peers.retain(|peer| terms.outgoing.get(peer).is_some_and(|settings| settings.has_dir));
            let current = Some((catalog.revision(), terms.outgoing.clone()));
            if examined != current {
                examined = current;
                is_needed = catalog.feature_level() >= MARKERS && is_used(&deliver, &catalog, &terms);
            }
            let mut missing = BTreeSet::new();
            if let Some(cluster) = catalog.cluster().filter(|_| is_needed && !peers.is_empty()) {
                let markers = dir.join(".nodes").join(&cluster.id);
                // A delivery reports a directory that cannot be written.
                if let Ok(Ok(found)) = tokio::task::spawn_blocking(move || exchange(&markers, own, is_first)).await {
                    missing = &peers - &found;
                    is_first = false;
                }
            }
            misses = missing.iter().map(|peer| (*peer, misses.get(peer).map_or(1, |count| count + 1))).collect();
            report(describe(&misses));
        }
    })
}

/// Whether a delivery depends on the directory.
fn is_used(deliver: &Deliver, catalog: &Catalog, terms: &JobTerms) -> bool {
    let hosts = terms.outgoing.values().flat_map(|settings| settings.hosts.iter().cloned()).collect();
    let with = OutgoingSettings { hosts, has_dir: true, buckets_as_folders: true };
    let without = OutgoingSettings { has_dir: false, ..with.clone() };
    catalog.jobs().any(|(_, _, job)| {
        job.kind == deliver.kind()
            && !deliver.is_allowed(job, catalog, &without)
            && deliver.is_allowed(job, catalog, &with)
    })
}

/// Writes this node's marker, and lists all. Markers are empty folders, which readers of the delivered files ignore.
fn exchange(markers: &Path, own: NodeId, is_first: bool) -> io::Result<BTreeSet<NodeId>> {
    if is_first {
        // The directory may be a copy of the shared one. Peers that do share it write their markers again.
        let _ = fs::remove_dir_all(markers);
    }
    fs::create_dir_all(markers.join(own.0.to_string()))?;
    Ok(fs::read_dir(markers)?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok().map(NodeId)).collect())
}

fn describe(misses: &BTreeMap<NodeId, u32>) -> Option<String> {
    let nodes = misses.iter().filter(|(_, count)| **count >= MISSES_MIN).map(|(node, _)| format!("node {node}"));
    let nodes = Vec::from_iter(nodes).join(", ");
    (!nodes.is_empty()).then(|| {
        format!(
            "this node does not share its `outgoing_dir` with {nodes}, so the files of a delivery are scattered: mount \
             the same writable directory on all nodes, and move the existing files into it"
        )
    })
}
