//! Finds the surviving nodes, and asks each what its disk has.
//!
//! The node that receives the command may have an old catalog or none, so the search continues at every address that a
//! survivor knows.
//!
//! Holds: a node that responds is never taken for lost, however long it needs for its survey.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use thalweg_proto::errors::WireError;
use thalweg_proto::peer::{IdentifyRequest, SurveyRequest, SurveyResponse};
use thalweg_types::NodeId;
use tokio::time::timeout;
use tonic::Code;

use super::refused;
use crate::membership::recovery::{self, plan::Disk};
use crate::node::Node;

/// A node that does not identify itself within this time counts as lost.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a node may take to read the ends of its logs.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

/// The disks of all responding nodes of the cluster. Two disks that answer as one node both count.
pub(super) async fn survey_all(
    node: &Node,
    cluster_id: &str,
    left_out: &BTreeSet<NodeId>,
) -> Result<Vec<Disk>, WireError> {
    let own = node.options.advertised.peer_address.clone();
    let mut asked = BTreeSet::from([own.clone()]);
    let mut disks = vec![Disk { address: own, survey: recovery::survey(node, SurveyRequest::default()).await }];
    let mut due = recovery::addresses(node);
    loop {
        let peers = disks.iter().flat_map(|disk| &disk.survey.peers).filter(|peer| !peer.is_gone);
        due.extend(peers.map(|peer| peer.peer_address.clone()));
        due.retain(|address| asked.insert(address.clone()));
        if due.is_empty() {
            return Ok(disks);
        }
        let answers = join_all(due.iter().map(|address| survey(node, address, cluster_id, left_out))).await;
        for (address, answer) in std::mem::take(&mut due).into_iter().zip(answers) {
            let is_new = |survey: &SurveyResponse| {
                !disks.iter().any(|disk| disk.survey.node_id == survey.node_id && disk.survey.run == survey.run)
            };
            let survey = answer?.filter(is_new);
            disks.extend(survey.map(|survey| Disk { address, survey }));
        }
    }
}

/// `None` if no node of the cluster responds at `address`.
async fn survey(
    node: &Node,
    address: &str,
    cluster_id: &str,
    left_out: &BTreeSet<NodeId>,
) -> Result<Option<SurveyResponse>, WireError> {
    let Ok(mut peer) = node.dialer.peer(address) else { return Ok(None) };
    let Ok(Ok(identity)) = timeout(IDENTIFY_TIMEOUT, peer.identify(IdentifyRequest {})).await else { return Ok(None) };
    let (other, is_member) = (NodeId(identity.get_ref().node_id), identity.get_ref().cluster_id == cluster_id);
    if !is_member {
        return Ok(None);
    }
    let request = SurveyRequest { brief: false, caller: recovery::own_contact(node) };
    let why = match timeout(SURVEY_TIMEOUT, peer.survey(request)).await {
        Ok(Ok(answer)) => return Ok(Some(answer.into_inner())),
        _ if left_out.contains(&other) => return Ok(None),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            "it runs an earlier version, so upgrade it".to_owned()
        }
        Ok(Err(status)) => status.message().to_owned(),
        Err(_) => format!("no response within {SURVEY_TIMEOUT:?}"),
    };
    Err(refused(&format!(
        "node {other} is running at {address}, but did not report what its disk has ({why}): run the command again, \
         with `--leave-out {other}` to continue without that node"
    )))
}
