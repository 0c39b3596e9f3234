//! What is different in a play with a queue: the cluster tells when all is done, and records have no order.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use anyhow::{Context, ensure};
use thalweg_client::{Client, ShardId};
use thalweg_test_cluster::eventually;

use crate::log::{Event, Noted};
use crate::play::STEP_TIMEOUT;
use crate::scenario::Await;
use crate::verdict::{COMPLAINTS_MAX, failures};

/// What agents give as the reason for a record that they do not finish.
const REASON: &str = "as told";
/// Data that begins so fails at each receive, while its worker goes on.
const FAILING: [&str; 3] = ["fail", "hang", "cancel"];

/// Waits until each record is acknowledged or a dead letter. The awaited dead letters must be there, and are removed.
pub(crate) async fn drain(client: &Client, queue: &str, what: &Await) -> anyhow::Result<()> {
    let reason = what.reason.as_deref().unwrap_or(REASON);
    let mut last = None;
    let drained = eventually("the queue is empty", STEP_TIMEOUT, async || {
        let described = client.queues().describe(queue).await.ok()?;
        last = described.counts;
        let counts = described.counts.filter(|_| described.unknown_shards.is_empty())?;
        (counts.visible + counts.in_flight == 0 && !counts.has_more_visible).then_some(counts.visible_dead_letters)
    });
    let mut left = drained.await.with_context(|| format!("{last:?}"))?;
    ensure!(left == what.dead_letters, "the queue has {left} dead letters");
    let dead = client.queue(queue).dead_letters();
    while left > 0 {
        let letters = dead.receive(1, Duration::from_secs(20)).await?.records;
        let letter = letters.into_iter().next().context("a dead letter is counted and does not come")?;
        // A library that rejects a record gives its own reason.
        let is_unanswered = letter.reason.is_empty() || letter.reason.starts_with("no answer");
        ensure!(
            is_unanswered == what.restarting.is_some() && letter.reason.contains(reason),
            "the reason of a dead letter is `{}`",
            letter.reason
        );
        dead.ack(vec![letter.receipt]).await?;
        left -= 1;
    }
    Ok(())
}

/// The complaints about a play whose queue has `receives_max`.
pub(crate) fn judge(events: &[Noted], receives_max: u32, may_repeat: impl Fn(ShardId) -> bool) -> Vec<String> {
    let mut counts: HashMap<(u32, &str, &str), Vec<u32>> = HashMap::new();
    for noted in events {
        if let Event::Handled { shard, sequence_number, data, receive_count, .. } = &noted.event {
            counts.entry((*shard, sequence_number, data)).or_default().push(*receive_count);
        }
    }
    let wrong = events.iter().filter_map(|noted| {
        let Event::Written { id, n, shard, sequence_number } = &noted.event else { return None };
        let data = format!("{id} {n}");
        let counts = counts.get(&(*shard, sequence_number.as_str(), data.as_str())).cloned().unwrap_or_default();
        let due = if FAILING.iter().any(|kind| id.starts_with(*kind)) { receives_max as usize } else { 1 };
        let has_number = if may_repeat(ShardId(*shard)) { !counts.is_empty() } else { counts.len() == due };
        let are_distinct = counts.iter().collect::<HashSet<_>>().len() == counts.len() && !counts.contains(&0);
        (!has_number || !are_distinct).then(|| format!("`{data}` was handled with the receive counts {counts:?}"))
    });
    failures(events).into_iter().chain(wrong.take(COMPLAINTS_MAX)).collect()
}

#[test]
fn a_record_of_a_queue_is_handled_once_unless_it_fails_or_there_are_faults() {
    let is_right = |id: &str, counts: &[u32], may_repeat| {
        let written = Event::Written { id: id.to_owned(), n: 0, shard: 0, sequence_number: "7".to_owned() };
        let handled = counts.iter().map(|count| Event::Handled {
            id: "w".to_owned(),
            shard: 0,
            sequence_number: "7".to_owned(),
            token: 0,
            receive_count: *count,
            key: "k".to_owned(),
            data: format!("{id} 0"),
        });
        let events: Vec<Noted> = handled.chain([written]).map(|event| Noted { process: 0, at: 0, event }).collect();
        judge(&events, 2, |_| may_repeat).is_empty()
    };
    assert!(is_right("p", &[1], false) && is_right("fail", &[1, 2], false) && is_right("p", &[1, 2], true));
    assert!(!is_right("p", &[1, 2], false) && !is_right("fail", &[1], false));
    assert!(!is_right("p", &[], true) && !is_right("p", &[1, 1], true));
}
