//! A node that vanishes again and again. It must wait longer for its leaders each time.

use std::time::Duration;

use rand::rngs::StdRng;
use tokio::time::{Instant, sleep};

use super::arena::{Arena, FaultOutcome, Hold, NO_NODE, wait_until};
use crate::net::{CLIENTS, LinkRules};
use crate::node::port;

/// How long the node must lead nothing after each of its returns.
const WAITS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(15), Duration::from_secs(30)];
/// The cluster may start the wait slightly before the node returns.
const TOLERANCE: Duration = Duration::from_secs(1);
/// Maximum time until the node loses its leaders, or receives leaders again.
const MOVED_WITHIN: Duration = Duration::from_secs(90);

/// Cuts all links of a node three times, each time for `lasts`.
pub(super) async fn happen(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_network) = arena.try_hold(Hold::Network) else { return Ok(FaultOutcome::NotNow("the network is taken")) };
    let Some(node) = arena.any_node(random, |id| arena.leading().contains(&id)) else { return Ok(NO_NODE) };
    let id = node.id();
    let switch = arena.cluster.network().switch();
    let leads = || arena.leading().contains(&id);
    let mut waits = Vec::new();
    for (absence, wait_min) in (1..).zip(WAITS) {
        for other in arena.cluster.ids().into_iter().map(port).chain([CLIENTS]) {
            switch.set_both(node.port(), other, LinkRules::cut());
        }
        sleep(lasts).await;
        switch.heal();
        let returned = Instant::now();
        wait_until(MOVED_WITHIN, &format!("node {id} loses its leaders"), || async { !leads() }).await?;
        wait_until(MOVED_WITHIN, &format!("node {id} leads again"), || async { leads() }).await?;
        let waited = returned.elapsed();
        if waited + TOLERANCE < wait_min {
            arena.recorder.violation(format!(
                "node {id} leads again {waited:.1?} after its absence number {absence}, but must wait {wait_min:?}"
            ));
        }
        waits.push(waited);
    }
    Ok(FaultOutcome::Happened(format!("node {id} led again after {waits:.1?}")))
}
