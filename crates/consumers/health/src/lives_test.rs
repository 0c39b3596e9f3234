//! Every kind of reader in every state of its life, from what its shards and workers report to the state that alerts watch.
//!
//! Each row is judged twice: in one shard, and after a split, when its records wait in the parent and in a child.

use std::sync::Arc;

use serde_json::json;
use thalweg_catalog::{Catalog, ConsumerGroup, QueueDefinition, Stream};
use thalweg_consumer_groups::KclReader;
use thalweg_proto::v1::ReaderState::{self, Active, Failing, Late, NoWorkers, Paused};
use thalweg_proto::v1::{CursorLag, GroupMember, KclApplication, MemberState, ReaderFacts, WorkerWaits};
use thalweg_schedules::{Owner, Progress, Schedule, Timing};
use thalweg_types::{ReaderCounts, Tally, UnixMillis};

use crate::assess::{Observation, assess};
use crate::kcl::of_checkpoints;
use crate::measure::{add, of_members};
use crate::observe::{of_group, of_kafka};
use crate::schedules::of_schedule;

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
/// Long enough for the alerts on lag, which need ten minutes.
const LONG: u64 = 20 * MINUTE;
const NOW: UnixMillis = UnixMillis(100_000 * MINUTE);

/// Observes a reader, given a function that sums the facts of its oldest shard with those of the others.
type Reader = Box<dyn Fn(fn(ReaderFacts) -> ReaderFacts) -> Observation>;

fn lives() -> Vec<(&'static str, Reader, &'static [ReaderState])> {
    let batching = |overdue_ms| WorkerWaits { batch_wait_ms: 60 * MINUTE, overdue_ms, ..WorkerWaits::default() };
    let running = |overdue_ms| WorkerWaits { overdue_ms, ..WorkerWaits::default() };
    let paused = |paused_lag_ms| WorkerWaits { paused_shards: vec![0], paused_lag_ms, ..WorkerWaits::default() };
    let held = |age_ms, done_ms| ReaderFacts { in_flight: 1, oldest_held_ms: ago(age_ms), ..done(done_ms, waiting(0)) };
    let retried_later = ReaderFacts { oldest_held_ms: 0, ..held(LONG, LONG) };
    let refused = || ReaderFacts { problem: "no response".to_owned(), ..waiting(LONG) };
    vec![
        ("group, healthy", group(SECOND, vec![running(SECOND)]), &[]),
        ("group, idle", group(0, vec![running(0)]), &[]),
        ("group, batching", group(LONG, vec![batching(0)]), &[]),
        ("group, paused for a moment", group(SECOND, vec![paused(SECOND)]), &[]),
        ("group, paused", group(LONG, vec![paused(LONG)]), &[Paused]),
        ("group, stuck", group(LONG, vec![running(LONG)]), &[Late]),
        ("group, stuck after its batch", group(60 * MINUTE + LONG, vec![batching(LONG)]), &[Late]),
        ("group, stuck beside a batching worker", group(LONG, vec![batching(0), running(LONG)]), &[Late]),
        ("group, stuck beside a paused worker", group(LONG, vec![paused(LONG), running(LONG)]), &[Paused, Late]),
        ("group, dead", group(LONG, vec![]), &[NoWorkers, Late]),
        ("Kafka, healthy", kafka(5 * SECOND, 1), &[]),
        ("Kafka, idle", kafka(0, 1), &[]),
        ("Kafka, batching", kafka(MINUTE, 1), &[]),
        ("Kafka, paused or stuck", kafka(LONG, 1), &[Late]),
        ("Kafka, dead", kafka(LONG, 0), &[NoWorkers, Late]),
        ("KCL, healthy", kcl(waiting(SECOND), SECOND, true), &[]),
        ("KCL, idle", kcl(ReaderFacts { oldest_undone_ms: 0, ..waiting(LONG) }, SECOND, true), &[]),
        ("KCL, batching", kcl(waiting(2 * MINUTE), SECOND, true), &[]),
        ("KCL, paused or stuck", kcl(waiting(LONG), SECOND, true), &[Late]),
        ("KCL, idle or stuck without metrics", kcl(waiting(LONG), SECOND, false), &[Late]),
        ("KCL, dead", kcl(waiting(LONG), LONG, false), &[NoWorkers, Late]),
        ("queue, healthy", queue(held(SECOND, SECOND), |_| {}), &[]),
        ("queue, idle", queue(waiting(0), |_| {}), &[]),
        ("queue, delayed", queue(waiting(LONG), |queue| queue.delay_ms = LONG), &[]),
        ("queue, postponed", queue(retried_later, |_| {}), &[]),
        ("queue, one stuck job among others", queue(held(LONG, SECOND), |_| {}), &[Late]),
        ("queue, long jobs", queue(held(LONG, LONG), |queue| queue.time_limit_ms = 60 * MINUTE), &[]),
        ("queue, paused", job("queue", waiting(LONG), true, 0), &[Paused]),
        ("queue, stuck", queue(held(LONG, LONG), |_| {}), &[Late]),
        ("queue, dead or paused workers", queue(waiting(LONG), |_| {}), &[NoWorkers, Late]),
        ("delivery, healthy", job("deliver", waiting(SECOND), false, 1), &[]),
        ("delivery, idle", job("deliver", waiting(0), false, 1), &[]),
        ("delivery, batching", job("deliver", waiting(5 * MINUTE), false, 1), &[]),
        ("delivery, paused", job("deliver", waiting(LONG), true, 0), &[Paused]),
        ("delivery, stuck", job("deliver", refused(), false, 1), &[Failing, Late]),
        ("delivery, dead", job("deliver", waiting(LONG), false, 0), &[NoWorkers, Late]),
        ("trigger, healthy", job("trigger", waiting(SECOND), false, 1), &[]),
        ("trigger, idle", job("trigger", waiting(0), false, 1), &[]),
        ("trigger, batching", job("trigger", waiting(5 * MINUTE), false, 1), &[]),
        ("trigger, paused", job("trigger", waiting(LONG), true, 0), &[Paused]),
        ("trigger, stuck", job("trigger", refused(), false, 1), &[Failing, Late]),
        ("trigger, dead", job("trigger", waiting(LONG), false, 0), &[NoWorkers, Late]),
        ("schedule, healthy", schedule(SECOND, true, false), &[]),
        ("schedule, idle", schedule(0, false, false), &[]),
        ("schedule, batching", schedule(4 * MINUTE, true, false), &[]),
        ("schedule, paused", schedule(LONG, false, true), &[Paused]),
        ("schedule, stuck", schedule(LONG, true, false), &[Late]),
        ("schedule, dead", schedule(LONG, false, false), &[NoWorkers, Late]),
    ]
}

#[test]
fn a_stuck_reader_always_raises_an_alert_and_a_healthy_one_never_does() {
    for (life, reader, states) in lives() {
        for (shards, sum) in [("one shard", in_one_shard as fn(_) -> _), ("after a split", after_a_split)] {
            let health = assess(reader(sum), NOW);
            let found = Vec::from_iter(health.conditions.iter().map(|condition| condition.state()));
            assert_eq!(found, states, "{life}, {shards}: {health:?}");
            assert_eq!(health.state() == Active, states.is_empty());
            assert!(!states.contains(&Late) || health.millis_behind > 10 * MINUTE, "{life} is too recent for an alert");
            assert_eq!(health.reason().contains("`metricsLevel`"), life.ends_with("without metrics"), "{life}");
            assert!(!life.ends_with("paused workers") || health.reason().contains("paused"), "{life}");
        }
    }
}

fn in_one_shard(facts: ReaderFacts) -> ReaderFacts {
    let mut sum = ReaderFacts::default();
    add(&mut sum, facts);
    sum
}

/// One child is empty. The other has newer records, if the parent has any.
fn after_a_split(parent: ReaderFacts) -> ReaderFacts {
    let mut sum = in_one_shard(waiting(if parent.oldest_undone_ms > 0 { SECOND } else { 0 }));
    add(&mut sum, parent);
    add(&mut sum, waiting(0));
    sum
}

fn ago(age_ms: u64) -> u64 {
    if age_ms == 0 { 0 } else { NOW.0 - age_ms }
}

/// A shard whose oldest unprocessed record has this age; with 0, it has none.
fn waiting(age_ms: u64) -> ReaderFacts {
    let lag = CursorLag { records: age_ms.min(1), oldest_arrived_ms: ago(age_ms), ..CursorLag::default() };
    ReaderFacts { waiting: Some(lag), oldest_undone_ms: ago(age_ms), ..ReaderFacts::default() }
}

fn done(age_ms: u64, facts: ReaderFacts) -> ReaderFacts {
    let counts = ReaderCounts { done: Tally::new(1, NOW.minus_ms(age_ms)), ..ReaderCounts::default() };
    ReaderFacts { counts: Some((&counts).into()), ..facts }
}

fn stream() -> Stream {
    let stream = json!({
        "id": 7, "name": "orders", "status": "Active", "shards": {}, "next_shard": "shardId-000000000000",
        "retention_hours": 24, "replication": 1, "durability": "fsync", "record_bytes_max": 1_048_576, "created_at": 0,
        "trimmed_until": 0, "reshards": [], "scaling": null,
    });
    serde_json::from_value(stream).unwrap()
}

fn group(age_ms: u64, workers: Vec<WorkerWaits>) -> Reader {
    let member = |waits| GroupMember { state: MemberState::Working.into(), waits: Some(waits), ..Default::default() };
    let members = Vec::from_iter(workers.into_iter().map(member));
    Box::new(move |sum| {
        let mut facts = of_members(members.clone());
        add(&mut facts, sum(waiting(age_ms)));
        of_group(&stream(), &ConsumerGroup::unregistered("billing"), facts, NOW)
    })
}

fn kafka(age_ms: u64, members: u32) -> Reader {
    Box::new(move |sum| {
        let seen = of_group(&stream(), &ConsumerGroup::unregistered("billing"), sum(waiting(age_ms)), NOW);
        of_kafka(seen, Some(members), NOW)
    })
}

fn kcl(facts: ReaderFacts, silent_ms: u64, has_metrics: bool) -> Reader {
    let application = KclApplication { name: "billing".to_owned(), silent_ms, ..KclApplication::default() };
    let reader = KclReader { application, lacks_metrics: !has_metrics, ..KclReader::default() };
    Box::new(move |sum| of_checkpoints(&reader, sum(facts.clone()), &stream(), NOW))
}

fn job_group(kind: &str, definition: &QueueDefinition, is_paused: bool) -> ConsumerGroup {
    let definition = json!(definition).to_string();
    let job = json!({"kind": kind, "version": 1, "definition": definition, "changed_at": 0, "is_paused": is_paused});
    let job = Some(Arc::new(serde_json::from_value(job).unwrap()));
    ConsumerGroup { job, ..ConsumerGroup::unregistered(&format!("{kind}:billing")) }
}

fn queue(facts: ReaderFacts, change: fn(&mut QueueDefinition)) -> Reader {
    let mut definition = QueueDefinition::new(1);
    change(&mut definition);
    Box::new(move |sum| of_group(&stream(), &job_group("queue", &definition, false), sum(facts.clone()), NOW))
}

/// A job that collects records for five minutes, and runs on so many nodes.
fn job(kind: &'static str, facts: ReaderFacts, is_paused: bool, nodes: u32) -> Reader {
    let group = job_group(kind, &QueueDefinition::new(1), is_paused);
    Box::new(move |sum| {
        let facts = ReaderFacts { workers: Some(nodes), ..sum(facts.clone()) };
        Observation { gathers_ms: 5 * MINUTE, ..of_group(&stream(), &group, facts, NOW) }
    })
}

/// A schedule with windows of five minutes, the next of which has been due for so long.
fn schedule(due_ms: u64, has_worker: bool, is_paused: bool) -> Reader {
    let schedule = Schedule {
        name: "totals".to_owned(),
        query: String::new(),
        into: "totals".parse().unwrap(),
        timing: Timing { every_ms: 5 * MINUTE, over_ms: 5 * MINUTE, by: None, delay_ms: 0 },
        tables: Default::default(),
        created: UnixMillis(0),
    };
    let owner = has_worker.then(|| Owner { name: "worker".to_owned(), until: NOW });
    let progress = Progress { owner, ..Progress::new(NOW.minus_ms(due_ms)) };
    Box::new(move |_| of_schedule(schedule.clone(), progress.clone(), is_paused, &Catalog::new(), NOW))
}
