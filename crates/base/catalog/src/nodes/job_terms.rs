//! What decides, besides the catalog, whether and where jobs run. Nodes report it, and no log stores it.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::NodeId;

/// Why jobs do nothing while they are [held](JobTerms::is_held), and the remedy.
pub const JOBS_HELD: &str = "jobs are held, because this cluster may be a copy or has been replaced (see the ownership \
                             state in `thalweg status`). If this cluster should run the jobs, run `thalweg admin \
                             confirm-move`";

/// The settings of a node that say what its jobs may use outside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutgoingSettings {
    /// The rules of `outgoing_hosts`.
    pub hosts: BTreeSet<String>,
    /// Whether `outgoing_dir` is set. Nodes may mount one folder at different paths.
    pub has_dir: bool,
    /// The setting `buckets_as_folders`.
    pub buckets_as_folders: bool,
}

/// The terms on which a node works on jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobTerms {
    /// Whether deliveries and triggers wait for an operator: after a move, or because of a [dispute](crate::Dispute).
    pub is_held: bool,
    /// How often the cluster has started at other addresses.
    pub moves: u64,
    /// Whether an operator has yet to confirm the last of these moves.
    pub is_move_unconfirmed: bool,
    /// Whether the catalog's feature level stays below that of this node for now, because of an older node or of
    /// `rollback_window`. Otherwise a lower level is about to rise, and a call may wait for that.
    pub is_upgrading: bool,
    /// The settings that each node reported last. Versions below feature level 4 report none.
    pub outgoing: BTreeMap<NodeId, OutgoingSettings>,
}

impl JobTerms {
    /// The nodes among which a piece of work is assigned: those of `up` whose settings allow it.
    ///
    /// If the settings of no node do, all remain, so that one tries the work and reports why it fails. All remain also
    /// while one has an older version, which would not take over the work of a node that is passed over.
    pub fn candidates(&self, up: &[NodeId], allows: impl Fn(&OutgoingSettings) -> bool) -> Vec<NodeId> {
        let known: Option<Vec<_>> = up.iter().map(|node| Some((*node, self.outgoing.get(node)?))).collect();
        let differing = known.filter(|known| known.windows(2).any(|pair| pair[0].1 != pair[1].1));
        let able: Vec<NodeId> =
            differing.into_iter().flatten().filter(|(_, settings)| allows(settings)).map(|(node, _)| node).collect();
        if able.is_empty() { up.to_vec() } else { able }
    }
}

impl OutgoingSettings {
    /// What `others` have and these settings lack, in a text for operators.
    pub fn lack<'a>(&self, others: impl Iterator<Item = &'a OutgoingSettings> + Clone) -> Option<String> {
        let hosts: BTreeSet<&str> =
            others.clone().flat_map(|other| other.hosts.difference(&self.hosts)).map(String::as_str).collect();
        let mut lacking = Vec::new();
        if !hosts.is_empty() {
            lacking.push(format!("{} in `outgoing_hosts`", Vec::from_iter(hosts).join(", ")));
        }
        if !self.has_dir && others.clone().any(|other| other.has_dir) {
            lacking.push("`outgoing_dir`".to_owned());
        }
        if !self.buckets_as_folders && others.clone().any(|other| other.buckets_as_folders) {
            lacking.push("`buckets_as_folders`".to_owned());
        }
        (!lacking.is_empty()).then(|| {
            format!(
                "this node lacks {}, which other nodes have, so it cannot run the jobs that depend on those settings: \
                 use the same settings on all nodes",
                lacking.join(" and ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_node_is_passed_over_only_if_another_one_takes_its_work(dirs in prop::collection::vec(any::<Option<bool>>(), 1..5)) {
            let up: Vec<NodeId> = (0..dirs.len() as u64).map(NodeId).collect();
            let dir_of = |node: &NodeId| dirs[node.0 as usize];
            let reported = |node: &NodeId| Some((*node, OutgoingSettings { has_dir: dir_of(node)?, ..Default::default() }));
            let terms = JobTerms { outgoing: up.iter().filter_map(reported).collect(), ..Default::default() };
            let candidates = terms.candidates(&up, |settings| settings.has_dir);
            let all_remain = dirs.contains(&None) || !dirs.contains(&Some(true));
            for node in &up {
                prop_assert_eq!(candidates.contains(node), all_remain || dir_of(node) == Some(true));
            }
        }
    }

    #[test]
    fn a_node_names_the_settings_that_only_others_have() {
        let few = OutgoingSettings { hosts: ["a".to_owned()].into(), ..Default::default() };
        let all = OutgoingSettings { hosts: ["a", "b"].map(str::to_owned).into(), has_dir: true, ..Default::default() };
        assert_eq!(all.lack([&few, &all].into_iter()), None);
        assert!(
            few.lack([&few, &all].into_iter()).unwrap().contains("lacks b in `outgoing_hosts` and `outgoing_dir`,")
        );
    }
}
