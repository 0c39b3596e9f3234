//! Deliveries: their gRPC service, and the job that writes records to destinations.

use thalweg_delivery::{Deliver, delivery_service};
use thalweg_memory::{Lender, Purpose};

use super::{Calling, Front, FrontParts, outgoing_dir};
use crate::metrics::deliveries::DeliveryMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (core, Calling { client, outside, seed, .. }) = (parts.core, parts.calling);
    let (catalog, clock) = (core.controller().catalog(), core.clock());
    let called = (outside.clone(), parts.functions.clone());
    let memory = Lender::new(core.host().memory().share(Purpose::Deliveries).clone());
    let change = parts.consumer_groups.node.change.clone();
    let deliver = Deliver::new(client.clone(), catalog, change, clock, called, memory.clone(), *seed);
    outgoing_dir::check(parts, deliver.clone())
        .service(delivery_service(
            parts.consumer_groups.clone(),
            outside.clone(),
            parts.functions.clone(),
            memory,
            !*seed,
        ))
        .metrics(Some("delivery"), DeliveryMetrics { counts: deliver.counts(), image: core.image() })
        .job(deliver)
}
