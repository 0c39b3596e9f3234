//! Triggers: their gRPC service, and the job that calls webhooks and functions.

use thalweg_triggers::{Account, Trigger, trigger_service};

use super::{Calling, Front, FrontParts};
use crate::metrics::triggers::TriggerMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (core, Calling { client, outside, .. }) = (parts.core, parts.calling);
    // A node without sockets calls no function.
    let account =
        parts.http.map(|http| Account { region: http.config.region.clone(), id: http.config.account.clone() });
    let trigger = Trigger::new(client.clone(), core.clock(), outside.outgoing.clone(), account.unwrap_or_default());
    Front::default()
        .service(trigger_service(parts.consumer_groups.clone(), outside.outgoing.clone()))
        .metrics(Some("trigger"), TriggerMetrics { counts: trigger.counts(), image: core.image() })
        .job(trigger)
}
