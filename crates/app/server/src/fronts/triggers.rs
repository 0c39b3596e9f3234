//! Triggers: their gRPC service, and the job that calls webhooks and functions.

use thalweg_triggers::{Trigger, trigger_service};

use super::{Calling, Front, FrontParts};
use crate::metrics::triggers::TriggerMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let (core, Calling { client, outside, triggers, .. }) = (parts.core, parts.calling);
    let trigger = Trigger::new(
        client.clone(),
        core.clock(),
        outside.outgoing.clone(),
        parts.functions.clone(),
        core.host().memory(),
        triggers.clone(),
    );
    Front::default()
        .service(trigger_service(parts.consumer_groups.clone(), &trigger))
        .metrics(Some("trigger"), TriggerMetrics { counts: trigger.counts(), image: core.image() })
        .job(trigger)
}
