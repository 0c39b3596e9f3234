//! Reports that a node is too small for what is asked of it: too many replicas, or a tenant that fills a shared pool.
//!
//! Holds: a tenant is named only while it holds its fair share or more, so its victims are not. Short bursts and short
//! waits are not reported, and a full pool that harms no request is only a warning. The texts name no stream, because
//! every access key may read the problems of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::capacity;
use thalweg_controller::{ClusterImage, Problems, Severity, Topic};
use thalweg_memory::{Budget, Purpose, TenantUse};
use thalweg_proto::peer::TenantProblem;
use thalweg_shard::ShardHost;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::ports::connection_memory::OPEN_FILES;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A tenant is reported after so many samples in which it was held back.
const SAMPLES_MIN: u32 = 3;
/// A tenant is forgotten after this time without such a sample.
const QUIET: Duration = Duration::from_secs(10);
/// A problem becomes a warning after this time without harm, and ends after this time without a noticeable wait.
const HARMLESS: Duration = Duration::from_secs(20);
/// Most tenants that one node reports.
const REPORTED_MAX: usize = 5;
/// The share of the replica capacity from which a node warns.
const NEARLY_USED_PERCENT: u64 = 90;

/// Keeps the problems up to date while the node runs.
pub(crate) async fn watch(host: ShardHost, image: watch::Receiver<Arc<ClusterImage>>, problems: Problems) {
    let mut crowding = Crowding::default();
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let replicas = capacity::replicas_counted(&image.borrow().catalog, host.node_id());
        let problem = replica_problem(host.memory().limit_bytes(), replicas, host.deferred_replicas());
        problems.set_with_severity(Topic::Replicas, problem);
        problems.set_of_tenants(Topic::SharedPools, crowding.sample(host.memory(), Instant::now()));
    }
}

fn replica_problem(memory_bytes: u64, replicas: u64, deferred: usize) -> Option<(Severity, String)> {
    let limit = capacity::replicas_max(memory_bytes);
    // A split needs two more replicas, and no caller sees the refusal of an automatic one.
    let wanted = replicas + 2;
    if deferred == 0 && wanted <= limit {
        let text = format!(
            "this node holds {replicas} of the {limit} shard replicas that its memory allows (a closed one counts as a \
             quarter). At the limit, new shards and splits will be refused. Delete streams, add nodes, or raise \
             `memory_bytes`"
        );
        return (replicas * 100 / limit >= NEARLY_USED_PERCENT).then_some((Severity::Warning, text));
    }
    let effect = match deferred {
        0 => "new shards and splits are refused".to_owned(),
        _ => format!("{deferred} replicas of the largest streams stay closed (their records are kept)"),
    };
    let text = format!(
        "this node holds {replicas} shard replicas, and its {} MiB of memory allow {limit}, so {effect}. Delete \
         streams (see `thalweg stream ls`), add nodes, or give the node at least {} MiB (`memory_bytes`)",
        memory_bytes >> 20,
        capacity::needed_mib(wanted)
    );
    Some((Severity::Error, text))
}

/// For each tenant and pool: the number of samples in which the tenant was held back, and the time of the last one.
#[derive(Default)]
struct Crowding(BTreeMap<(Arc<str>, &'static str), (u32, Instant)>);

impl Crowding {
    /// Adds a sample, and returns the problems at that time.
    fn sample(&mut self, memory: &Budget, now: Instant) -> Vec<TenantProblem> {
        self.0.retain(|_, (_, last)| now - *last < QUIET);
        let mut harmful = Vec::new();
        let mut delaying = Vec::new();
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now.saturating_duration_since(at) < HARMLESS);
        // The tenants of that share are streams.
        for (pool, share) in memory.pools().into_iter().filter(|(pool, _)| *pool != Purpose::Appends.name()) {
            harmful.extend(is_recent(share.harmed_at()).then_some(pool));
            delaying.extend(is_recent(share.delayed_at()).then_some(pool));
            for held in share.tenants().into_iter().filter(|of| is_held_back(of, share.limit_bytes(), now)) {
                let (samples, last) = self.0.entry((held.tenant, pool)).or_insert((0, now));
                *samples = samples.saturating_add(1);
                *last = now;
            }
        }
        let is_noticed = |pool| harmful.contains(pool) || delaying.contains(pool);
        let lasting = self.0.iter().filter(|((_, pool), (samples, _))| *samples >= SAMPLES_MIN && is_noticed(pool));
        let mut all =
            Vec::from_iter(lasting.map(|((tenant, pool), _)| pool_problem(tenant, pool, !harmful.contains(pool))));
        all.sort_by_key(|problem| problem.is_warning);
        all.truncate(REPORTED_MAX);
        all
    }
}

fn is_held_back(of: &TenantUse, limit: usize, now: Instant) -> bool {
    let Some(ago) = of.held_back.over_share_at.map(|at| now.saturating_duration_since(at)) else { return false };
    ago < SAMPLE_INTERVAL || (of.used_bytes >= limit / 4 && (of.waiting > 0 || ago < QUIET))
}

fn pool_problem(tenant: &str, pool: &str, is_warning: bool) -> TenantProblem {
    let effect = match is_warning {
        true => "so its own requests wait. That is normal for a bulk load; otherwise check",
        false => "and requests are refused or other clients are delayed. Check",
    };
    let more = if pool == OPEN_FILES { "open files (`LimitNOFILE`)" } else { "memory (`memory_bytes`)" };
    let text = format!(
        "has used up its fair share of the pool `{pool}`, {effect} whether its clients are stalled or too many, or give \
         the node more {more}"
    );
    TenantProblem { tenant: tenant.to_owned(), text, is_warning }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_replicas_are_named_with_the_memory_that_they_need() {
        assert_eq!(replica_problem(256 << 20, 460, 0), None);
        let (severity, text) = replica_problem(256 << 20, 510, 0).unwrap();
        assert!(severity == Severity::Warning && text.contains("510 of the 512"), "{text}");
        assert!(replica_problem(256 << 20, 511, 0).unwrap().1.contains("splits are refused"));
        let text = replica_problem(256 << 20, 5_000, 3_976).unwrap().1;
        assert!(text.contains("3976 replicas") && text.contains("at least 2501 MiB"), "{text}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_pool_is_a_warning_until_another_tenant_waits_or_a_request_times_out() {
        for (waiter, timeout_secs, is_warning) in [("team-a", 60, true), ("team-b", 60, false), ("team-a", 3, false)] {
            let memory = Budget::default();
            let [filling, waiting] = ["team-a", waiter].map(|name| memory.pool("slots", 80).for_tenant(name));
            let _slots: Vec<_> = std::iter::from_fn(|| filling.try_reserve(1)).collect();
            let request = async move { drop(waiting.reserve(50).await) };
            tokio::spawn(tokio::time::timeout(Duration::from_secs(timeout_secs), request));
            let mut crowding = Crowding::default();
            for _ in 0..5 {
                crowding.sample(&memory, Instant::now());
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
            assert_eq!(crowding.sample(&memory, Instant::now()), [pool_problem("team-a", "slots", is_warning)]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn readers_that_take_turns_in_a_small_pool_are_no_problem() {
        let memory = Budget::default();
        let pool = memory.pool("answers", 80).for_tenant("team-a");
        let read = async || {
            let _page = pool.reserve(80).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let mut crowding = Crowding::default();
        for _ in 0..10 {
            tokio::join!(read(), read(), read());
            assert_eq!(crowding.sample(&memory, Instant::now()), []);
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_is_named_while_it_fills_a_pool_but_its_victim_is_not() {
        let memory = Budget::default();
        let [a, b] = ["team-a", "team-b"].map(|name| memory.pool("slots", 80).for_tenant(name));
        let slots: Vec<_> = std::iter::from_fn(|| a.try_reserve(1)).collect();
        assert!(b.reserve_or_refuse(50).is_none());
        let mut crowding = Crowding::default();
        let mut after = |seconds| crowding.sample(&memory, Instant::now() + Duration::from_secs(seconds));
        assert!(after(0).is_empty() && after(1).is_empty());
        assert_eq!(after(2), [pool_problem("team-a", "slots", false)]);
        drop(slots);
        assert!(after(12).is_empty());
    }
}
