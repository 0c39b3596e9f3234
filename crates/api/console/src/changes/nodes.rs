//! Draining a node, and taking it back into service.

use maud::html;
use thalweg_client::NodeId;

use super::{Draft, Plan, fields};
use crate::answer::PageError;
use crate::query::Link;
use crate::view::units;
use crate::visit::Visit;

pub(super) async fn drain(visit: &Visit, cancels: bool) -> Result<Draft, PageError> {
    let (id, cluster) = (NodeId(visit.query.required("node")?), visit.client.cluster());
    let nodes = cluster.describe().await?.nodes;
    let node = nodes
        .iter()
        .find(|node| node.id == id)
        .ok_or_else(|| PageError::not_found(format!("the cluster has no node {id}")))?;
    let effect = html! {
        @if cancels { "Node " (id) " can be assigned replicas and lead shards again." } @else {
            "Node " (id) " hands over the " (units::count(node.leader_count, "shard")) " that it leads. Its "
            (units::count(node.replica_count, "replica")) " will be moved to other nodes where possible. No writes fail, and the node keeps running."
        }
    };
    let command = visit.command("admin drain").argument(id);
    let run = async move {
        if cancels { cluster.cancel_drain(id).await } else { cluster.drain(id).await }?;
        Ok(Link::to("cluster"))
    };
    let (title, command) = match cancels {
        true => (format!("return node {id} to service"), command.switch("cancel")),
        false => (format!("drain node {id}"), command),
    };
    Ok(Draft {
        title,
        inputs: Vec::new(),
        plan: Ok(Some(Plan::new(effect, command, fields(visit), run))),
        back: Link::to("cluster"),
    })
}
