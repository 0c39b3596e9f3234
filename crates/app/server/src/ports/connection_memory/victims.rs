//! Selects the connections that a node closes when they use too much memory. Pure.
//!
//! Holds: unauthenticated connections are closed first, but they keep a quarter of the memory, so that a new client has
//! the time to authenticate. Among either kind, only the tenant that uses most loses a connection.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

/// Connections whose sizes differ by less than this are closed in the order of their last use.
const SIZE_CLASS_BYTES: usize = 1024 * 1024;

/// A connection that may be closed.
#[derive(Debug)]
pub(super) struct Candidate<C> {
    pub(super) connection: C,
    pub(super) tenant: Arc<str>,
    pub(super) is_authenticated: bool,
    /// Whether it has no open request.
    pub(super) is_idle: bool,
    pub(super) used_at: u64,
    pub(super) bytes: usize,
}

/// Frees a sixteenth more than the limit requires, so that a flood does not cause a selection for each connection.
pub(super) fn select<C>(candidates: Vec<Candidate<C>>, limit_bytes: usize) -> Vec<Candidate<C>> {
    let excess = bytes_of(&candidates).saturating_sub(limit_bytes - limit_bytes / 16);
    let (authenticated, others): (Vec<_>, Vec<_>) = candidates.into_iter().partition(|one| one.is_authenticated);
    let of_others = excess.min(bytes_of(&others).saturating_sub(limit_bytes / 4));
    let mut victims = take(others, of_others);
    victims.extend(take(authenticated, excess.saturating_sub(bytes_of(&victims))));
    victims
}

fn bytes_of<C>(candidates: &[Candidate<C>]) -> usize {
    candidates.iter().map(|one| one.bytes).sum()
}

/// Takes connections with at least so many bytes, each from the tenant that then uses most.
fn take<C>(mut candidates: Vec<Candidate<C>>, mut bytes: usize) -> Vec<Candidate<C>> {
    // A new connection is idle until its first request, which must not count against it.
    candidates
        .sort_by_key(|one| (one.bytes / SIZE_CLASS_BYTES, one.is_idle && one.is_authenticated, Reverse(one.used_at)));
    let mut tenants: BTreeMap<Arc<str>, Vec<Candidate<C>>> = BTreeMap::new();
    candidates.into_iter().for_each(|one| tenants.entry(one.tenant.clone()).or_default().push(one));
    let mut largest: BinaryHeap<_> = tenants.iter().map(|(name, all)| (bytes_of(all), name.clone())).collect();
    let mut victims = Vec::new();
    while bytes > 0
        && let Some((used, tenant)) = largest.pop()
        && let Some(victim) = tenants.get_mut(&tenant).and_then(Vec::pop)
    {
        bytes = bytes.saturating_sub(victim.bytes);
        largest.push((used - victim.bytes, tenant));
        victims.push(victim);
    }
    victims
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_rest_fits_and_a_modest_tenant_loses_nothing(
            others in prop::collection::vec((0..3, any::<bool>(), 1_usize..500), 0..60),
        ) {
            let candidate = |(tenant, is_authenticated, bytes): (i32, bool, usize)| {
                let name = tenant.to_string().into();
                Candidate { connection: tenant, tenant: name, is_authenticated, is_idle: true, used_at: 0, bytes }
            };
            let all: Vec<_> = others.into_iter().chain([(9, true, 150)]).map(candidate).collect();
            let before = bytes_of(&all);
            let victims = select(all, 1_000);
            prop_assert!(before - bytes_of(&victims) <= 1_000);
            prop_assert!(victims.iter().all(|victim| victim.connection != 9));
        }
    }
}
