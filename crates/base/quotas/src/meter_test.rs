//! Callers on several nodes, in simulated time.

use std::sync::Arc;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_catalog::{Catalog, Command, Quota, QuotaChange, QuotaLimits, QuotaSubject};
use thalweg_proto::credentials::{NODE_KEY, OPERATOR_KEY};
use thalweg_types::{NodeId, StreamName};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::rate::fair_share;
use crate::{Flow, Meter, Meters, REPORT_INTERVAL};

const RATE: u64 = 1_000_000;
const STEP_MS: u64 = 10;

fn name(text: &str) -> StreamName {
    text.parse().unwrap()
}

/// Nodes whose quota `a` limits the traffic of streams with the prefix `a-`.
struct Cluster {
    catalog: watch::Sender<Arc<Catalog>>,
    nodes: Vec<Arc<Meters>>,
}

impl Cluster {
    fn of(nodes: usize) -> Cluster {
        let catalog = watch::channel(Arc::new(Catalog::new())).0;
        let cluster = Cluster { nodes: (0..nodes).map(|_| Meters::new(catalog.subscribe())).collect(), catalog };
        cluster.put("a", QuotaSubject::Prefix("a-".to_owned()), RATE);
        cluster
    }

    fn put(&self, name: &str, subject: QuotaSubject, rate: u64) {
        let limits = QuotaLimits {
            write_bytes_per_second: Some(rate),
            read_bytes_per_second: Some(rate),
            ..QuotaLimits::default()
        };
        self.change(QuotaChange::Put(Box::new(Quota { name: name.to_owned(), subject, limits })));
    }

    fn change(&self, change: QuotaChange) {
        self.catalog.send_modify(|catalog| drop(Arc::make_mut(catalog).apply(&Command::ChangeQuota(change)).unwrap()));
    }

    fn meter(&self, key: Option<&str>) -> Meter {
        Meter::new(&self.nodes[0], key)
    }

    fn exchange_reports(&self) {
        let reports = Vec::from_iter(self.nodes.iter().map(|node| node.report()));
        for (from, reports) in reports.iter().enumerate() {
            let others = self.nodes.iter().enumerate().filter(|(to, _)| *to != from);
            others.for_each(|(_, node)| node.receive(NodeId(from as u64), reports.clone()));
        }
    }

    /// Offers each node `offered(node, ms)` bytes per step for 30 s, and returns the part of the rate that each admitted.
    async fn run(&self, offered: impl Fn(usize, u64) -> usize) -> Vec<f64> {
        let mut parts = vec![0.0; self.nodes.len()];
        let stream = name("a-x");
        for ms in (0..30_000).step_by(STEP_MS as usize) {
            for (place, node) in self.nodes.iter().enumerate() {
                let bytes = offered(place, ms);
                if bytes > 0 && Meter::new(node, None).admit(Flow::Write, &stream, bytes).is_ok() {
                    parts[place] += bytes as f64 / (30 * RATE) as f64;
                }
            }
            sleep(Duration::from_millis(STEP_MS)).await;
            if (ms + STEP_MS).is_multiple_of(REPORT_INTERVAL.as_millis() as u64) {
                self.exchange_reports();
            }
        }
        parts
    }
}

#[track_caller]
fn assert_near(parts: &[f64], expected: f64) {
    assert!((parts.iter().sum::<f64>() / expected - 1.0).abs() < 0.1, "{parts:?} should total {expected}");
}

#[tokio::test(start_paused = true)]
async fn a_flood_receives_the_rate_however_it_is_spread_over_the_nodes() {
    assert_near(&Cluster::of(3).run(|node, _| if node == 0 { 50_000 } else { 0 }).await, 1.0);
    let even = Cluster::of(3).run(|_, _| 50_000).await;
    even.iter().for_each(|part| assert_near(&[*part], 1.0 / 3.0));
    assert_near(&Cluster::of(3).run(|_, ms| if ms % 1_000 < 100 { 100_000 } else { 0 }).await, 1.0);
    for stay_ms in [10, 200] {
        let hopping = |node, ms: u64| if (ms / stay_ms % 3) as usize == node { 50_000 } else { 0 };
        assert_near(&Cluster::of(3).run(hopping).await, 1.0);
    }
}

#[tokio::test(start_paused = true)]
async fn traffic_below_the_rate_is_not_throttled() {
    let cluster = Cluster::of(3);
    assert_near(&cluster.run(|node, _| [7_000, 2_000, 0][node]).await, 0.9);
    assert!(cluster.nodes.iter().all(|node| node.totals("a", Flow::Write).throttled.is_zero()));
    assert_near(&[cluster.nodes[2].traffic("a", Flow::Write).bytes_per_second as f64], 900_000.0);
}

#[tokio::test(start_paused = true)]
async fn a_flood_on_one_node_leaves_a_modest_caller_on_another_its_traffic() {
    let cluster = Cluster::of(3);
    let parts = cluster.run(|node, _| [50_000, 2_000, 0][node]).await;
    assert_near(&parts, 1.0);
    assert!(cluster.nodes[1].totals("a", Flow::Write).throttled.is_zero());
    assert_eq!(cluster.nodes[2].traffic("a", Flow::Write).throttled_streams, ["a-x"]);
    cluster.run(|_, _| 0).await;
    assert!(cluster.nodes.iter().all(|node| node.report().is_empty() && !node.traffic("a", Flow::Write).is_throttled));
}

#[tokio::test(start_paused = true)]
async fn the_share_of_a_failed_node_passes_to_the_others() {
    let mut cluster = Cluster::of(3);
    cluster.run(|_, _| 50_000).await;
    cluster.nodes.pop();
    assert_near(&cluster.run(|_, _| 50_000).await, 1.0);
}

#[tokio::test(start_paused = true)]
async fn callers_that_wait_and_callers_that_retry_do_not_starve_each_other() {
    let cluster = Cluster::of(1);
    for meter in [cluster.meter(None), cluster.meter(None)] {
        tokio::spawn(async move {
            loop {
                meter.pay(Flow::Write, &name("a-x"), 100_000).await;
            }
        });
    }
    let of_retries = cluster.run(|_, _| 50_000).await[0];
    assert!((0.2..0.8).contains(&of_retries), "{of_retries}");
    assert_near(&[cluster.nodes[0].totals("a", Flow::Write).bytes as f64], (30 * RATE) as f64);
}

/// Reads pages of this size for 100 seconds, and returns the bytes. After a refusal, it pauses for `retry`.
async fn poll(meter: Meter, page_bytes: usize, pause: Duration, retry: Duration) -> usize {
    let (stream, end, mut bytes) = (name("a-x"), Instant::now() + Duration::from_secs(100), 0);
    while Instant::now() < end {
        let read = meter.check(Flow::Read, &stream).and_then(|()| meter.admit(Flow::Read, &stream, page_bytes));
        bytes += if read.is_ok() { page_bytes } else { 0 };
        sleep(if read.is_ok() { pause } else { retry }).await;
    }
    bytes
}

async fn pay_forever(meter: Meter, page_bytes: usize) {
    loop {
        meter.pay(Flow::Read, &name("a-x"), page_bytes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_waits_for_small_pages_gets_its_part_beside_one_with_many_large_calls() {
    for charges_afterwards in [false, true] {
        let (cluster, stream) = (Cluster::of(1), name("a-x"));
        let large: Vec<_> =
            (0..8).map(|_| tokio::spawn(pay_forever(cluster.meter(None).for_reader(0), RATE as usize / 4))).collect();
        let (small, end, mut bytes) = (cluster.meter(None).for_reader(1), Instant::now() + Duration::from_secs(100), 0);
        while Instant::now() < end {
            if charges_afterwards {
                small.wait(Flow::Read, &stream).await;
                small.charge(Flow::Read, &stream, 2_000);
            } else {
                small.pay(Flow::Read, &stream, 2_000).await;
            }
            bytes += 2_000;
        }
        large.iter().for_each(|call| call.abort());
        assert!((40 * RATE..60 * RATE).contains(&bytes), "{bytes}");
        let total = cluster.nodes[0].totals("a", Flow::Read).bytes;
        assert!((95 * RATE..110 * RATE).contains(&total), "{total}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_polls_rarely_gets_its_part_beside_any_other_reader() {
    let (at_once, second, page) = (Duration::from_millis(1), Duration::from_secs(1), 3 * RATE as usize);
    for other_waits in [false, true] {
        let cluster = Cluster::of(1);
        let reader = |number: u8| cluster.meter(None).for_reader(number);
        let other = reader(0);
        let other = tokio::spawn(async move {
            if other_waits {
                pay_forever(other, page).await;
            } else {
                poll(other, page, at_once, at_once).await;
            }
        });
        let (modest, greedy) =
            tokio::join!(poll(reader(1), 100, second, second), poll(reader(2), page, at_once, second));
        other.abort();
        assert!(modest >= 97 * 100, "{modest}");
        assert!(greedy >= 27 * RATE as usize, "{greedy}");
        let total = cluster.nodes[0].totals("a", Flow::Read).bytes;
        assert!((95 * RATE..115 * RATE).contains(&total), "{total}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_gains_nothing_from_new_connections() {
    let (cluster, mut bytes) = (Cluster::of(1), 0);
    for connection in 0..10_000 {
        let is_served = cluster.meter(None).for_reader(connection / 2).admit(Flow::Read, &name("a-x"), 5_000).is_ok();
        bytes += if is_served { 5_000 } else { 0 };
        sleep(Duration::from_millis(1)).await;
    }
    assert!(bytes <= 11 * RATE + 5_000, "{bytes}");
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_charged_afterwards_gains_nothing_from_pauses() {
    let (cluster, page) = (Cluster::of(1), 200 * RATE as usize);
    for pause_seconds in [1, 1, 35].repeat(5) {
        if cluster.meter(None).check(Flow::Read, &name("a-x")).is_ok() {
            cluster.meter(None).charge(Flow::Read, &name("a-x"), page);
        }
        sleep(Duration::from_secs(pause_seconds)).await;
        cluster.exchange_reports();
    }
    assert_eq!(cluster.nodes[0].totals("a", Flow::Read).bytes, page as u64);
}

/// With the real clock, the debt of one small record is paid while the request is still being judged.
#[tokio::test]
async fn every_admitted_record_is_counted() {
    let (cluster, mut admitted) = (Cluster::of(1), 0);
    for _ in 0..1_000 {
        let outcome = cluster.meter(None).admit_first(Flow::Write, &name("a-x"), [1; 20_000]);
        admitted += outcome.map_or_else(|(records, _)| records, |()| 20_000) as u64;
    }
    assert_eq!(cluster.nodes[0].totals("a", Flow::Write).bytes, admitted);
}

#[tokio::test(start_paused = true)]
async fn many_small_callers_that_charge_after_their_wait_reach_the_rate() {
    let cluster = Cluster::of(1);
    for _ in 0..50 {
        let meter = cluster.meter(None);
        tokio::spawn(async move {
            loop {
                meter.wait(Flow::Write, &name("a-x")).await;
                sleep(Duration::from_millis(2)).await;
                meter.charge(Flow::Write, &name("a-x"), 2_000);
            }
        });
    }
    cluster.run(|_, _| 0).await;
    assert_near(&[cluster.nodes[0].totals("a", Flow::Write).bytes as f64], (30 * RATE) as f64);
}

#[tokio::test(start_paused = true)]
async fn both_quotas_of_a_call_apply_and_refused_records_cost_nothing() {
    let cluster = Cluster::of(1);
    cluster.put("app", QuotaSubject::AccessKey("app".to_owned()), 10_000);
    let (admitted, throttle) =
        cluster.meter(Some("app")).admit_first(Flow::Write, &name("a-x"), [6_000; 5]).unwrap_err();
    assert_eq!((admitted, &*throttle.quota, throttle.delay), (2, "app", Duration::from_millis(200)));
    assert!(cluster.meter(Some("app")).admit(Flow::Write, &name("b-x"), 1).is_err());
    assert!(cluster.meter(Some("app")).check(Flow::Read, &name("a-x")).is_ok());
    assert_eq!(["a", "app"].map(|quota| cluster.nodes[0].totals(quota, Flow::Write).bytes), [12_000; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_prefix_covers_delivery_streams_but_neither_nodes_nor_the_operator() {
    let cluster = Cluster::of(1);
    let applies = |key, stream| cluster.meter(key).applies_to(&name(stream));
    assert!(applies(None, "a-") && applies(Some("any"), "firehose.a-x") && applies(None, "a-x@eu-west-1"));
    assert!(!applies(None, "a") && !applies(None, "b-x"));
    assert!(!applies(Some(NODE_KEY), "a-x") && !applies(Some(OPERATOR_KEY), "a-x"));
}

#[tokio::test(start_paused = true)]
async fn deleting_the_last_quota_releases_the_callers_that_wait() {
    let cluster = Cluster::of(1);
    let meter = cluster.meter(None);
    assert!(meter.charge(Flow::Write, &name("a-x"), 100 * RATE as usize).is_some());
    let waiting = tokio::spawn(async move { meter.wait(Flow::Write, &name("a-x")).await });
    sleep(Duration::from_secs(1)).await;
    let deleted = Instant::now();
    cluster.change(QuotaChange::Delete("a".to_owned()));
    cluster.exchange_reports();
    waiting.await.unwrap();
    assert!(deleted.elapsed() < Duration::from_secs(1));
}

proptest! {
    #[test]
    fn the_nodes_together_use_the_limit_or_their_whole_demand(demands in vec(0..2 * RATE, 1..8)) {
        let used = (0..demands.len()).map(|node| {
            let mut others = demands.clone();
            let own = others.remove(node);
            fair_share(RATE, others).min(own as f64)
        });
        prop_assert!((used.sum::<f64>() - demands.iter().sum::<u64>().min(RATE) as f64).abs() < 1.0);
    }
}
