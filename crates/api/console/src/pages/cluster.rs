//! The nodes, and what is wrong with them.

use maud::{Html, html};
use thalweg_access::ADMINISTER;
use thalweg_client::history::HistoryOf;
use thalweg_client::internal::ClusterView;
use thalweg_client::internal::balancing::{self, Balancing};
use thalweg_client::{ClusterDescription, NodeDescription, NodeId, NodeState};

use super::{charts, encryption, events, quotas};
use crate::answer::{Answer, PageError};
use crate::changes::{self, Action};
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::{text, units};
use crate::visit::Visit;

fn nodes(cluster: &ClusterDescription) -> impl Iterator<Item = &NodeDescription> {
    cluster.nodes.iter().filter(|node| node.state != NodeState::Removed)
}

/// The health of the cluster in one sentence.
pub(super) fn health(view: &ClusterView) -> Html {
    let problems = view.problems();
    match problems.first() {
        None if !view.warnings.is_empty() => Tone::Warn.note(
            html! { (text::message(&view.warnings[0])) ". " a href="cluster" { "See " (units::count(view.warnings.len(), "warning")) } },
        ),
        None => {
            html! { p.health { (Tone::Good.label("nodes healthy")) " " a href="cluster" { (units::count(nodes(&view.cluster).count(), "node")) } " reachable, and no replica is missing." } }
        }
        Some(first) => Tone::Bad.note(
            html! { (text::message(first)) ". " a href="cluster" { "See " (units::count(problems.len(), "problem")) } },
        ),
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let (view, latest, quotas) =
        tokio::join!(ClusterView::read(&visit.client), events::latest(visit), quotas::section(visit));
    let view = view?;
    let cluster = &view.cluster;
    let headings =
        ["Node", "State", "Address", "Zone", "#Leads", "#Replicas", "#Data", "#Disk used", "Controller", "Change"];
    let problems = view.problems();
    let balancing = match visit.may(ADMINISTER, None) && cluster.controller_leader.is_some() {
        true => balancing::describe_if_available(&visit.client).await,
        false => Balancing::default(),
    };
    let rows = html! { @for node in nodes(cluster) { (row(visit, cluster, node, &balancing)) } };
    let (disk, notices) = tokio::join!(disk(visit, cluster), encryption::notices(visit, None));
    let disk = disk?;
    let content = html! {
        @if problems.is_empty() && view.warnings.is_empty() { (health(&view)) }
        @for problem in &problems { (Tone::Bad.note(html! { (text::message(problem)) "." })) }
        @for warning in &view.warnings { (Tone::Warn.note(html! { (text::message(warning)) "." })) }
        (parts::table("Nodes", &headings, rows))
        p.caption { "Choose a node to see its disk. Cluster " code { (cluster.cluster_id) } }
        @if !balancing.moves.is_empty() { (moves(&balancing)) }
        (notices)
        (disk)
        (quotas)
        section { div.heading { h2 { "Latest events" } a href="events" { "All events" } } (latest) }
        (parts::commands(&[visit.command("admin nodes"), visit.command("stream check")]))
    };
    Ok(Frame::new("cluster", "Cluster").refreshed(3).around(visit, content))
}

fn moves(balancing: &Balancing) -> Html {
    let rows = html! {
        @for moving in &balancing.moves {
            tr {
                th scope="row" { (text::line(&moving.stream_name)) }
                td { (text::line(&moving.shard_id)) }
                td { @if let Some(from) = moving.from_node_id { "Node " (from) } }
                td { "Node " (moving.to_node_id) }
                td { (text::line(&moving.reason)) }
                td.n { (units::bytes(moving.copied_bytes)) " of " (units::bytes(moving.total_bytes)) }
            }
        }
    };
    let headings = ["Stream", "Shard", "From", "To", "Reason", "#Copied"];
    html! { section { h2 { "Moving replicas" } (parts::table("Moving replicas", &headings, rows)) } }
}

/// The charts of the node in the field `node`, or of the first one.
async fn disk(visit: &Visit, cluster: &ClusterDescription) -> Result<Html, PageError> {
    let chosen = visit.query.parsed("node")?.map(NodeId);
    Ok(match nodes(cluster).find(|node| chosen.is_none_or(|id| id == node.id)) {
        _ if !visit.may(ADMINISTER, None) => {
            html! { p.faint { "Viewing disk usage requires an admin access key." } }
        }
        Some(node) => charts::section(visit, "cluster", HistoryOf::Node(node.id)).await,
        None => Tone::Plain.note("The cluster has no such node. Choose one in the table to see its disk."),
    })
}

fn row(visit: &Visit, cluster: &ClusterDescription, node: &NodeDescription, balancing: &Balancing) -> Html {
    let disk = balancing.disks.iter().find(|disk| disk.node_id == node.id.0);
    let state = match (node.state, node.connected) {
        _ if cluster.controller_leader.is_none() => Tone::Warn.label("unknown"),
        _ if node.is_retired() => Tone::Plain.label("drained and stopped"),
        (NodeState::Dead, _) => Tone::Bad.label("dead"),
        (_, false) => Tone::Bad.label("out of contact"),
        (NodeState::Draining, _) => Tone::Warn.label("draining"),
        _ if !node.problems.is_empty() => Tone::Warn.label("has a problem"),
        _ => Tone::Good.label("active"),
    };
    let action = if node.state == NodeState::Draining { Action::CancelDrain } else { Action::Drain };
    html! {
        tr {
            th scope="row" { a href=(visit.query.link("cluster").without(&["done"]).with("node", node.id)) title="Show its disk" { "Node " (node.id) } }
            td { (state) }
            td { code { (text::line(&node.public_address)) } }
            td { @if node.zone.is_empty() { span.faint { "none" } } (text::line(&node.zone)) }
            td.n { (units::number(node.leader_count.into())) }
            td.n {
                @if let Some(present) = node.present_replica_count.filter(|present| *present < node.replica_count) { (units::number(present.into())) " of " }
                (units::number(node.replica_count.into()))
            }
            td.n { @if let Some(disk) = disk { (units::bytes(disk.replica_bytes)) } }
            td.n { @if let Some(disk) = disk { (units::percent(balancing::used_share(disk))) " of " (units::bytes(disk.total_bytes)) } }
            td { @if cluster.controller_leader == Some(node.id) { "leads" } @else if node.controller_voter { "votes" } }
            td { (changes::button(visit, action, None, |link| link.with("node", node.id))) }
        }
    }
}
