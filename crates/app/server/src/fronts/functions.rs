//! Lambda functions: their gRPC service, and the Runtime API.

use thalweg_catalog::JobKind;
use thalweg_jobs::JobAdmin;
use thalweg_lambda::{Account, Dispatcher, DispatcherParts, function_service, runtime_routes};
use thalweg_memory::{Lender, Purpose};
use thalweg_raft::Fitness;
use thalweg_types::GroupId;

use super::{Calling, Front, FrontParts, HttpParts};
use crate::core::Core;

/// What triggers, deliveries and this front call functions with.
pub(super) fn dispatcher(core: &Core, calling: &Calling, http: Option<HttpParts<'_>>) -> Dispatcher {
    // A node without sockets calls no function.
    let account = http.map(|http| Account { region: http.config.region.clone(), id: http.config.account.clone() });
    let groups = core.groups().clone();
    Dispatcher::new(DispatcherParts {
        node: core.id(),
        client: calling.client.clone(),
        catalog: core.controller().catalog(),
        job_terms: core.controller().job_terms(),
        peers_up: core.groups().peers_up(),
        is_fit: Box::new(move |node| groups.fitness(node, GroupId::CONTROLLER) < Fitness::PartlyUnreachable),
        stopping: core.stopping(),
        outgoing: calling.outside.outgoing.clone(),
        account: account.unwrap_or_default(),
        memory: Lender::new(core.host().memory().share(Purpose::Inboxes).clone()),
        clock: core.clock(),
        seed: calling.seed,
    })
}

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let routes = parts.http.map(|http| runtime_routes(parts.functions.clone(), http.access.clone()));
    let triggers = JobAdmin::new(JobKind::Trigger, parts.consumer_groups.clone());
    let service = function_service(parts.functions.clone(), &parts.node, triggers);
    Front::default().service(service).http(routes.unwrap_or_default())
}
