//! Tells the fronts when to end the long calls of their clients, which then continue at another node.

use std::time::Duration;

use tokio::sync::watch;

use crate::core::Core;

/// How often a node checks whether it is cut off.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node that stays cut off sends its clients away once in so many checks.
const CHECKS_UNTIL_REPEATED: u32 = 60;

/// Why this node ends the long calls of its clients, once it does: they continue at another node. A node that is cut off
/// from the others would let them wait, although another one can serve them. If most nodes are lost, the clients come back,
/// and it serves them as far as it can.
pub(super) fn watch(core: &Core) -> watch::Receiver<Option<&'static str>> {
    let (sender, receiver) = watch::channel(None);
    let (checks, mut stopping) = (core.checks().clone(), core.stopping());
    tokio::spawn(async move {
        let mut checks_cut_off = 0_u32;
        loop {
            tokio::select! {
                _ = stopping.wait_for(|stopping| *stopping) => break,
                () = sender.closed() => return,
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
            let is_due = checks.is_cut_off() && checks_cut_off.is_multiple_of(CHECKS_UNTIL_REPEATED);
            checks_cut_off = if checks.is_cut_off() { checks_cut_off + 1 } else { 0 };
            let why = is_due.then_some("is cut off from the other nodes");
            sender.send_if_modified(|known| std::mem::replace(known, why) != why);
        }
        sender.send_replace(Some("is shutting down"));
    });
    receiver
}
