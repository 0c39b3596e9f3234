//! Networks that are cut, lossy or slow, and connections that are reset.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use thalweg_client::NodeId;

use super::arena::{Arena, FaultOutcome, Hold, named};
use super::{FaultKind, flapping};
use crate::net::{CLIENTS, LinkRules, Switch};
use crate::node::port;

/// Pause between two resets of a node's connections.
const RESET_INTERVAL: Duration = Duration::from_millis(700);

/// The delay in each direction between a far node and its peers.
const FAR_DELAY: Duration = Duration::from_millis(100);

/// 10 Mbit/s, in bytes per second.
const THIN_RATE: u64 = 1_250_000;
/// The queue of a thin link is so short that its node does not appear to be far away.
const THIN_BACKLOG: Duration = Duration::from_millis(40);

/// Runs a network fault.
pub(super) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind {
        FaultKind::Loss | FaultKind::Delay | FaultKind::Jitter | FaultKind::Duplicate | FaultKind::RateLimit => {
            disturb(kind, arena, lasts, random).await
        }
        FaultKind::Flapping => flapping::happen(arena, lasts, random).await,
        FaultKind::Reset => reset(arena, lasts, random).await,
        _ => cut(kind, arena, lasts, random).await,
    }
}

async fn cut(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_network) = arena.try_hold(Hold::Network) else { return Ok(FaultOutcome::NotNow("the network is taken")) };
    let mut nodes = arena.cluster.active();
    nodes.shuffle(random);
    if let Some(victim) = arena.victim {
        nodes.sort_by_key(|id| (*id != victim, *id != arena.neighbour(victim)));
    }
    let switch = arena.cluster.network().switch();
    let Some(target) = apply_cut(kind, arena, switch, &nodes, random) else {
        return Ok(FaultOutcome::NotNow("no such node is known"));
    };
    last(switch, lasts, target).await
}

/// Waits and heals the links. The fault counts as happened only if a rule affected a frame.
async fn last(switch: &Switch, lasts: Duration, target: String) -> anyhow::Result<FaultOutcome> {
    let before = switch.touched();
    tokio::time::sleep(lasts).await;
    let touched = switch.touched() - before;
    switch.heal();
    Ok(if touched > 0 { FaultOutcome::Happened(target) } else { FaultOutcome::NotNow("no frame used these links") })
}

fn apply_cut(kind: FaultKind, arena: &Arena, switch: &Switch, nodes: &[NodeId], random: &mut StdRng) -> Option<String> {
    let apart = |a: &[NodeId], b: &[NodeId]| {
        a.iter().for_each(|a| b.iter().for_each(|b| switch.set_both(port(*a), port(*b), LinkRules::cut())));
    };
    let others = |one: NodeId| nodes.iter().copied().filter(move |id| *id != one).collect::<Vec<_>>();
    match kind {
        FaultKind::Partition => {
            let (one, other) = nodes.split_at(random.random_range(1..nodes.len()));
            apart(one, other);
            Some(format!("{} | {}", list(one), list(other)))
        }
        FaultKind::OneWay => {
            let (one, hears) = (nodes[0], random.random::<bool>());
            for other in others(one) {
                let (from, to) = if hears { (one, other) } else { (other, one) };
                switch.set(port(from), port(to), LinkRules::cut());
            }
            Some(format!("node {one} {}", if hears { "cannot send" } else { "cannot receive" }))
        }
        FaultKind::IsolateLeader | FaultKind::IsolateController => {
            let one = match kind {
                FaultKind::IsolateController => arena.view().controller?,
                _ => nodes.iter().copied().find(|id| arena.leading().contains(id))?,
            };
            apart(&[one], &others(one));
            Some(named(&[one]))
        }
        FaultKind::Bridge => {
            let (bridge, rest) = nodes.split_first()?;
            let (one, other) = rest.split_at(rest.len() / 2);
            apart(one, other);
            Some(format!("{} | {bridge} | {}", list(one), list(other)))
        }
        FaultKind::LinkDown => {
            apart(&nodes[..1], &nodes[1..2]);
            Some(named(&nodes[..2]))
        }
        FaultKind::OneWayLink => {
            switch.set(port(nodes[0]), port(nodes[1]), LinkRules::cut());
            Some(format!("node {} cannot send to node {}", nodes[0], nodes[1]))
        }
        FaultKind::ZoneCut => {
            let [one, other] = [nodes[0], arena.neighbour(nodes[0])].map(|id| arena.cluster.zone_of(id));
            apart(&one, &other);
            Some(format!("{} | {}", list(&one), list(&other)))
        }
        FaultKind::ThinLink => {
            let thin = LinkRules {
                rate: Some(THIN_RATE),
                rate_shared_at: Some(port(nodes[0])),
                backlog_max: Some(THIN_BACKLOG),
                ..LinkRules::default()
            };
            nodes[1..].iter().for_each(|other| switch.set_both(port(nodes[0]), port(*other), thin));
            Some(named(&nodes[..1]))
        }
        FaultKind::SmallMtu => {
            let narrow = LinkRules { frame_bytes_max: Some(1_280), ..LinkRules::default() };
            nodes[1..].iter().for_each(|other| switch.set(port(nodes[0]), port(*other), narrow));
            Some(named(&nodes[..1]))
        }
        FaultKind::FarNode => {
            let far = LinkRules { delay: FAR_DELAY, ..LinkRules::default() };
            nodes[1..].iter().for_each(|other| switch.set_both(port(nodes[0]), port(*other), far));
            Some(named(&nodes[..1]))
        }
        FaultKind::HalfOpen => {
            apart(&[nodes[0]], &others(nodes[0]));
            Some(cut_clients(switch, &nodes[..1]))
        }
        _ => Some(cut_clients(switch, &nodes[..random.random_range(1..nodes.len())])),
    }
}

fn cut_clients(switch: &Switch, nodes: &[NodeId]) -> String {
    nodes.iter().for_each(|id| switch.set_both(port(*id), CLIENTS, LinkRules::cut()));
    format!("clients | {}", list(nodes))
}

fn list(ids: &[NodeId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

async fn disturb(kind: FaultKind, arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let Some(_network) = arena.try_hold(Hold::Network) else { return Ok(FaultOutcome::NotNow("the network is taken")) };
    let (link, what) = disturbance(kind, random);
    let switch = arena.cluster.network().switch();
    let nodes = arena.cluster.active();
    let slow = nodes[random.random_range(0..nodes.len())];
    let mut ports: Vec<_> = nodes.iter().map(|id| port(*id)).collect();
    ports.push(CLIENTS);
    for (at, one) in ports.iter().enumerate() {
        for other in &ports[at + 1..] {
            if kind != FaultKind::RateLimit || [*one, *other].contains(&port(slow)) {
                switch.set_both(*one, *other, link);
            }
        }
    }
    let target = if kind == FaultKind::RateLimit { named(&[slow]) } else { "all links".to_owned() };
    last(switch, lasts, format!("{target}: {what}")).await
}

fn disturbance(kind: FaultKind, random: &mut StdRng) -> (LinkRules, String) {
    let plain = LinkRules::default();
    let ms = Duration::from_millis;
    match kind {
        FaultKind::Loss => {
            let percent = random.random_range(1..=30u32);
            (LinkRules { loss: f64::from(percent) / 100.0, ..plain }, format!("{percent} % lost"))
        }
        FaultKind::Delay => {
            let delay = random.random_range(5..=150);
            (LinkRules { delay: ms(delay), ..plain }, format!("{delay} ms"))
        }
        FaultKind::Jitter => {
            let jitter = random.random_range(5..=80);
            (LinkRules { delay: ms(2), jitter: ms(jitter), ..plain }, format!("up to {jitter} ms"))
        }
        FaultKind::Duplicate => (LinkRules { duplicated: 0.1, ..plain }, "10 % twice".to_owned()),
        _ => {
            let kilobytes = random.random_range(50..=500u64);
            (LinkRules { rate: Some(kilobytes * 1_000), ..plain }, format!("{kilobytes} KB/s"))
        }
    }
}

async fn reset(arena: &Arena, lasts: Duration, random: &mut StdRng) -> anyhow::Result<FaultOutcome> {
    let nodes = arena.cluster.active();
    let one = nodes[random.random_range(0..nodes.len())];
    let until = tokio::time::Instant::now() + lasts;
    while tokio::time::Instant::now() < until {
        for other in nodes.iter().map(|id| port(*id)).filter(|other| *other != port(one)).chain([CLIENTS]) {
            arena.cluster.network().reset(port(one), other).await?;
        }
        tokio::time::sleep(RESET_INTERVAL).await;
    }
    Ok(FaultOutcome::Happened(named(&[one])))
}
