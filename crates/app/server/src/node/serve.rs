//! Serves the ports of a node.

use std::sync::Arc;

use axum::Router;
use futures::future::OptionFuture;
use thalweg_kafka::Listener;
use tokio::sync::watch;

use crate::access::grpc_access::{GrpcAccess, NodeKeyCheck};
use crate::core::Core;
use crate::descriptors::{DescriptorShare, Port, Refusals};
use crate::health::disk;
use crate::health::fitness;
use crate::metrics::calls::CallMetrics;
use crate::metrics::zones::ZoneMetrics;
use crate::metrics::{self, Sources};
use crate::ports::connection_memory::{ConnectionMemory, grpc_answers};
use crate::ports::public::Connections;
use crate::ports::zones::Zones;
use crate::ports::{admin, grpc, gzip, outdated_view, public};
use crate::tls::{Tls, peer_sockets};
use crate::{Calling, InProcessPort, Listeners, PublicServices, node_calls};

/// What the ports need besides the core and the fronts.
pub(super) struct PortParts {
    pub(super) tls: Option<Tls>,
    pub(super) grpc_access: GrpcAccess,
    pub(super) metrics_token: Option<Arc<str>>,
    /// Why the name of the node does not lead to it yet.
    pub(super) unfound: watch::Receiver<Option<String>>,
}

/// Starts the tasks that serve the ports, the jobs and the fronts, and hands them to `core`.
pub(super) fn start(
    core: &mut Core,
    listeners: Listeners,
    calling: &Calling,
    fronts: PublicServices,
    parts: PortParts,
) {
    let PortParts { tls, grpc_access, metrics_token, unfound } = parts;
    let PublicServices { routes, jobs, tasks, http, metrics: mut collectors, cross_zone, kafka } = fronts;
    let zones = Zones { bytes: cross_zone.clone(), image: core.image(), peers_up: core.groups().peers_up() };
    let memory = ConnectionMemory::new(core.host().memory());
    core.add_task(tokio::spawn(grpc_answers::close_stalled(memory.clone())));
    let connections = Connections::new(memory.clone()).closed_during(core.checks().isolation());
    let refusals = Refusals::default();
    let (groups, checks, problems) = (core.groups().clone(), core.checks().clone(), core.controller().problems());
    core.add_task(tokio::spawn(fitness::watch(groups, checks, core.agreed_clock(), refusals.clone(), problems)));
    let disk_seconds_left = tokio::sync::watch::Sender::new(f64::INFINITY);
    let port = |listener, share| Port::new(listener, share, refusals.clone());
    let (public, left_for_nodes) = port(listeners.public, DescriptorShare::Clients).with_reserve(connections.clone());
    let peers = port(listeners.peer, DescriptorShare::Nodes);
    let monitoring = port(listeners.admin, DescriptorShare::Monitoring);
    let kafka_inner = listeners.kafka_inner.map(|listener| {
        let inner = Listener::Inner { port: listener.local_addr().expect("the socket is bound").port() };
        let kafka = kafka.clone().map(|kafka| (kafka, inner));
        let port = port(listener, DescriptorShare::Clients);
        public::serve(port, connections.clone(), Router::new(), kafka, tls.clone(), core.stopping())
    });
    let sources = Sources {
        node: core.id(),
        log: core.log().clone(),
        groups: core.groups().clone(),
        host: core.host().clone(),
        image: core.image(),
        membership: core.controller().membership(),
        refusals,
        reports: core.reports(),
        checks: core.checks().clone(),
        tls: tls.clone(),
        problems: core.controller().problems(),
        agreed_clock: core.agreed_clock(),
        disk_seconds_left: disk_seconds_left.subscribe(),
        connections: connections.clone(),
    };
    collectors.push((None, Box::new(CallMetrics::of_grpc(grpc_access.calls()))));
    collectors.push((None, Box::new(ZoneMetrics(cross_zone))));
    let (health, registry) = ((core.checks().clone(), unfound), metrics::registry(sources, collectors));
    let admin = admin::serve(
        monitoring,
        Connections::new(memory),
        health,
        core.other_port("health and metrics"),
        registry,
        metrics_token,
        core.ending(),
    );
    let services = outdated_view::marked(routes.into_axum_router(), core.checks().isolation());
    let router = public::by_content_type(zones.redirecting(services), http, grpc_access);
    let router = zones.counting_clients(gzip::supported(router, zones.bytes.zone()));
    let peer_routes = zones.counting_peers(core.peer_routes().into_axum_router()).into();
    if let Some(tls) = &tls {
        let reloading = tls.clone().keep_current(calling.address.clone(), core.clock(), core.controller().problems());
        core.add_task(tokio::spawn(reloading));
    }
    let nodes = NodeKeyCheck::new(core.image(), core.clock());
    let in_process = InProcessPort::open(&calling.client, calling.address.clone(), router.clone());
    let for_nodes = node_calls::serve(left_for_nodes, router.clone(), nodes, tls.clone(), core.stopping());
    let kafka = kafka.map(|kafka| (kafka, Listener::Public));
    let for_clients = public::serve(public, connections, router, kafka, tls.clone(), core.stopping());
    let sockets = async move {
        tokio::join!(for_clients, for_nodes, OptionFuture::from(kafka_inner));
    };
    core.serve_clients(tokio::spawn(in_process.serve_with(sockets, core.stopping())));
    core.add_task(tokio::spawn(grpc::serve(peer_sockets(peers, tls), peer_routes, core.ending())));
    core.add_task(tokio::spawn(admin));
    core.add_task(tokio::spawn(disk::watch(core, disk_seconds_left)));
    core.add_task(tokio::spawn(jobs));
    for task in tasks {
        core.add_task(tokio::spawn(task));
    }
}
