//! The cluster's identity, its controller voters and its limits.

use thalweg_types::{NodeId, UnixMillis};

use super::replicas::check_distinct;
use crate::catalog::Cluster;
use crate::{Applied, Catalog, Demands, FeatureLevel, FormerSecret, NodesProblem, Outcome, Refusal, Secret};

impl Catalog {
    pub(super) fn form_cluster(&mut self, id: &str, secret: &str, voters: &[NodeId], now: UnixMillis) -> Outcome {
        if let Some(cluster) = &self.cluster {
            let same = cluster.id == id;
            let refusal = Refusal::ClusterFormed { cluster_id: cluster.id.clone() };
            return if same { Ok(Applied::Unchanged) } else { Err(refusal) };
        }
        check_distinct(voters)?;
        let (id, token_secret) = (id.to_owned(), secret.to_owned());
        self.cluster = Some(Cluster {
            id,
            token_secret,
            former_secret: None,
            formed_at: now,
            former: Vec::new(),
            last_loss_ms: 0,
        });
        self.controller_voters = voters.to_vec();
        Ok(Applied::Changed)
    }

    pub(super) fn replace_secret(&mut self, secret: &Secret, now: UnixMillis) -> Outcome {
        // Every log begins with the command that forms the cluster.
        let Some(cluster) = self.cluster.as_mut().filter(|cluster| cluster.token_secret != secret.reveal()) else {
            return Ok(Applied::Unchanged);
        };
        // A third secret would end the validity of the former one too early.
        if cluster.former_secret.is_some() {
            return Err(Refusal::SecretReplaced);
        }
        let former = std::mem::replace(&mut cluster.token_secret, secret.reveal().to_owned());
        cluster.former_secret = Some(FormerSecret { secret: Secret::new(former), replaced_at: now });
        Ok(Applied::Changed)
    }

    pub(super) fn retire_secret(&mut self, replaced_at: UnixMillis) -> Applied {
        let former = self.cluster.as_mut().map(|cluster| &mut cluster.former_secret);
        let retired = former.and_then(|former| former.take_if(|former| former.replaced_at == replaced_at));
        if retired.is_some() { Applied::Changed } else { Applied::Unchanged }
    }

    pub(super) fn set_controller_voters(&mut self, voters: &[NodeId]) -> Outcome {
        check_distinct(voters)?;
        for &voter in voters {
            let node = self.nodes.get(&voter).ok_or(Refusal::Nodes { problem: NodesProblem::Unknown(voter) })?;
            if !node.is_alive() && !self.controller_voters.contains(&voter) {
                let problem = NodesProblem::NotActive { node: voter, state: node.state };
                return Err(Refusal::Nodes { problem });
            }
        }
        if self.controller_voters == voters {
            return Ok(Applied::Unchanged);
        }
        self.controller_voters = voters.to_vec();
        Ok(Applied::Changed)
    }

    pub(super) fn raise_feature_level(&mut self, to: FeatureLevel) -> Applied {
        if to <= self.feature_level {
            return Applied::Unchanged;
        }
        self.feature_level = to;
        Applied::Changed
    }

    pub(super) fn set_demands(&mut self, demands: &Demands) -> Applied {
        if self.demands == *demands {
            return Applied::Unchanged;
        }
        self.demands = demands.clone();
        Applied::Changed
    }

    pub(super) fn set_shard_limit(&mut self, shards: u32) -> Outcome {
        if self.shard_limit == shards {
            return Ok(Applied::Unchanged);
        }
        self.shard_limit = shards;
        Ok(Applied::Changed)
    }
}
