//! Members of one group in the consumer protocol (KIP-848). They join, leave and lose their coordinator, and an
//! operator may move their group.
//!
//! Holds: no two members read a partition at once. A member stops reading when it has had no answer for [`LEASE`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::Rng;
use thalweg_client::GroupStart;
use tokio::time::{Instant, timeout};

use super::wire::{Connection, Failure, Heartbeat, Partition};
use super::{Actor, TOPIC, name};
use crate::workload::client;

const GROUP: &str = "members";
/// Shorter than the coordinator's session timeout, by more than a replaced coordinator keeps answering.
const LEASE: Duration = Duration::from_secs(20);
const LEAVING: i32 = -1;
/// How many pauses the operator makes before each seek.
const PAUSES_BEFORE_SEEK: std::ops::Range<u32> = 10..100;
const SEEK_TIMEOUT: Duration = Duration::from_secs(5);

/// The partitions that each member reads, and until when.
pub(super) type Owners = Arc<Mutex<BTreeMap<u32, (BTreeSet<i32>, Instant)>>>;

/// Takes part in the group until the load ends.
pub(super) async fn take_part(mut actor: Actor, owners: Owners) {
    // A new coordinator waits for unknown members only if the group has offsets.
    let first = Partition { stream: TOPIC, index: 0 };
    while actor.is_loading() && owners.lock().is_empty() {
        actor.pause().await;
        if actor.call("first commit", async |it: &mut Connection| it.commit(GROUP, first, 0).await).await.is_ok() {
            break;
        }
    }
    for life in 0.. {
        if !actor.is_loading() {
            return;
        }
        let member = format!("{}.{life}", actor.number);
        live(&mut actor, &member, &owners).await;
    }
}

/// Moves the group now and then until the load ends. The members keep their partitions until they learn of a seek.
pub(super) async fn seek(mut actor: Actor) {
    let world = actor.shared.world.clone();
    let groups = client(&world, actor.number.into()).groups();
    let topic = name(TOPIC);
    loop {
        for _ in 0..actor.random.random_range(PAUSES_BEFORE_SEEK) {
            actor.pause().await;
            if !actor.is_loading() {
                return;
            }
        }
        if let Ok(Ok(_)) = timeout(SEEK_TIMEOUT, groups.seek(&topic, GROUP, GroupStart::TrimHorizon)).await {
            world.trace(format_args!("kafka {}: has moved the group", actor.number));
            world.cover("kafka group is moved");
        }
    }
}

/// Returns when the member has left, or has lost its membership.
async fn live(actor: &mut Actor, member: &str, owners: &Owners) {
    let mut beat = Heartbeat { group: GROUP, member, topic: TOPIC, ..Heartbeat::default() };
    let mut until = Instant::now() + LEASE;
    while actor.is_loading() && Instant::now() < until && !actor.random.random_bool(0.03) {
        actor.pause().await;
        let sent = Instant::now();
        match actor.call("heartbeat", async |it: &mut Connection| it.heartbeat(&beat).await).await {
            Ok(_) if Instant::now() >= until => break,
            Ok((epoch, assignment)) => {
                until = sent + LEASE;
                beat.epoch = epoch;
                beat.is_partial = assignment.as_ref().is_none_or(|assigned| *assigned == beat.owned);
                beat.owned = assignment.unwrap_or(beat.owned);
                own(actor, owners, beat.owned.values().flatten().copied().collect(), until);
            }
            Err(Failure::UNKNOWN_MEMBER | Failure::FENCED_EPOCH) => break,
            Err(_) => beat.is_partial = false,
        }
    }
    own(actor, owners, BTreeSet::new(), until);
    beat.epoch = LEAVING;
    let _ = actor.call("leave", async |it: &mut Connection| it.heartbeat(&beat).await).await;
}

fn own(actor: &Actor, owners: &Owners, partitions: BTreeSet<i32>, until: Instant) {
    let mut owners = owners.lock();
    for (other, (theirs, their_lease)) in owners.iter().filter(|(other, _)| **other != actor.number) {
        if let Some(shared) = partitions.intersection(theirs).next().filter(|_| Instant::now() < *their_lease) {
            actor.shared.violated(format!("clients {} and {other} both own partition {shared}", actor.number));
        }
    }
    if !partitions.is_empty() {
        actor.shared.world.cover("kafka member owns partitions");
    }
    owners.insert(actor.number, (partitions, until));
}
