//! An operator makes backups during the faults, and restores the last complete one with its jobs into another cluster.
//!
//! The original counts as lost at the end of that backup. For each job, every restored record must have been handled by
//! the original until then, or be handled by the new cluster. The jobs do nothing before they are resumed, the queue hands out
//! no record that was acknowledged before the backup, and the new cluster delivers no record twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, Free, Progress, Restore, manifest};
use thalweg_checker::{DeliveredObject, Hash, RecordPlace, Settle, known_records};
use thalweg_client::{Client, ListShards, Position, ReadOptions, Record, SequenceNumber};
use thalweg_types::Clock;
use tokio::time::{Instant, sleep, timeout};

use super::{APP, LASTING_RETENTION_HOURS, client, client_of, delivery, kafka, now_ns, queue, stream, trigger};
use crate::elsewhere::Elsewhere;
use crate::features::Features;
use crate::store::{self, User};
use crate::world::{Phase, World};

/// Maximum time from the end of the faults until the new cluster has handled everything.
const ENDS_WITHIN: Duration = Duration::from_secs(200);
/// The part of it that the delivery and the trigger may take.
const HANDLED_WITHIN: Duration = Duration::from_secs(90);
/// Time in which a job that is not paused would have begun.
const WAIT: Duration = Duration::from_secs(3);

/// A complete backup, and what the original had done around it.
struct Saved {
    backup: Backup,
    began_ns: u64,
    ended_ns: u64,
    /// The bucket and the number of calls at its end.
    objects: BTreeMap<String, Bytes>,
    calls: usize,
}

/// Runs until the new cluster has been checked.
pub async fn drill(world: &Arc<World>) {
    if !world.plan.features.backs_up {
        return;
    }
    let is_shared = world.plan.features.tiering.is_some_and(|tiering| tiering.has_backups);
    let store = if is_shared { store::open(world, User::Other) } else { Store::in_memory() };
    let mut last = None;
    let mut phase = world.phase.subscribe();
    // The end of the load interrupts a backup, as the loss of a cluster would.
    tokio::select! {
        biased;
        _ = phase.wait_for(|phase| *phase > Phase::Load) => {}
        () = back_up_repeatedly(world, &store, &mut last) => {}
    }
    let checked = async {
        loop {
            if let Some(saved) = &last {
                return restore_and_check(world, &store, saved).await;
            }
            sleep(WAIT).await;
            last = back_up(world, &client(world, 761), &store).await;
        }
    };
    match timeout(ENDS_WITHIN, checked).await.context("no backup was restored and checked in time").flatten() {
        Ok(()) => world.cover("operator: backup restored with jobs"),
        Err(error) => world.violated("backup", format!("{error:#}")),
    }
}

async fn back_up_repeatedly(world: &World, store: &Store, last: &mut Option<Saved>) {
    let client = client(world, 760);
    let mut random = StdRng::seed_from_u64(world.plan.seed ^ 760);
    loop {
        sleep(Duration::from_millis(random.random_range(3_000..20_000))).await;
        let Some(saved) = back_up(world, &client, store).await else { continue };
        let earlier = last.replace(saved).filter(|_| world.plan.features.tiering.is_some());
        // Otherwise the tiered objects that it names would stay until the end.
        if let Some(Saved { backup, .. }) = earlier {
            let deleted = thalweg_backup::delete(store, &[backup.id], Free::Later, world.restored.clock.now()).await;
            world.trace(format_args!("app: the earlier backup is deleted: {deleted:?}"));
        }
    }
}

/// `None` if the backup fails, is partial, or comes before all jobs of the plan exist.
async fn back_up(world: &World, client: &Client, store: &Store) -> Option<Saved> {
    let began_ns = now_ns();
    let created = thalweg_backup::create(client, store, &[], world.restored.clock.now(), &Progress::default()).await;
    let backup = created.map_err(|error| world.trace(format_args!("app: no backup: {error}"))).ok()?.backup;
    world.trace(format_args!("app: {backup:?}"));
    world.cover(if backup.is_partial() { "operator: partial backup" } else { "operator: complete backup" });
    let Features { trigger, queue, delivery, encryption, .. } = world.plan.features;
    // With encryption, a further queue waits for a missing key.
    let jobs = [trigger.is_some(), queue.is_some(), delivery.is_some(), encryption.is_some()];
    let has_jobs = backup.jobs.len() == jobs.into_iter().filter(|is_planned| *is_planned).count();
    let has_letters = trigger.is_none() || backup.stream(&trigger::letters_stream()).is_some();
    let is_usable = !backup.is_partial() && has_jobs && has_letters;
    let calls = world.calls.lock().len();
    is_usable.then(|| Saved { backup, began_ns, ended_ns: now_ns(), objects: world.bucket.objects(world), calls })
}

async fn restore_and_check(world: &Arc<World>, store: &Store, saved: &Saved) -> anyhow::Result<()> {
    let client = client_of(world, APP, [world.restored.name.clone()], 762).with_request_timeout(HANDLED_WITHIN);
    let backup = &saved.backup;
    // The new cluster starts when the faults have ended.
    while client.backups().restore_job_resources(&backup.resources).await.is_err() {
        sleep(WAIT).await;
    }
    for stream in &backup.streams {
        let restore = Restore {
            backup,
            stream,
            name: stream.name.clone(),
            retention_hours: (!stream.name.eq(&kafka::compacted::stream())).then_some(LASTING_RETENTION_HOURS),
            skip_damaged: false,
            now: world.restored.clock.now(),
        };
        let jobs = manifest::read_jobs(store, stream).await?;
        thalweg_backup::restore_with_jobs(&client, store, restore, &jobs, &Progress::default()).await?;
    }
    let records = read_all(&client).await?;
    check_records(world, saved, &records)?;
    kafka::judge_copy(world, &client, saved.began_ns).await;
    // A job gets to this record only if it finishes the restored shards, where its position may be beyond the last record.
    let new = client.append(&stream(), vec![Record::new("k", "after the restore")]).await?;
    resume_jobs(world, &client).await?;
    // Records may have expired unhandled while they were copied.
    let kept = records.into_keys().filter(|place| !may_have_expired(world, *place));
    let owed: BTreeSet<RecordPlace> = kept.chain([place(new[0].sequence_number)]).collect();
    if world.plan.features.queue.is_some() {
        check_queue(world, &client, saved, &owed).await?;
    }
    check_output(world, &client, saved, &owed).await
}

/// Gives the jobs time to show that they are not paused, and then resumes them.
async fn resume_jobs(world: &Arc<World>, client: &Client) -> anyhow::Result<()> {
    let Features { trigger, queue, delivery, .. } = world.plan.features;
    if trigger.is_some() {
        client.triggers().set_secret(trigger::NAME, trigger::SECRET).await?;
    }
    if queue.is_some() {
        ensure!(client.queue(queue::NAME).receive(1, WAIT).await?.records.is_empty(), "the queue is not paused");
        client.queues().pause(queue::NAME, false).await?;
    } else {
        sleep(WAIT).await;
    }
    Elsewhere::of(world, &world.restored).release();
    if delivery.is_some() {
        client.deliveries().pause(delivery::NAME, false).await?;
        client.deliveries().flush(delivery::NAME).await?;
    }
    if trigger.is_some() {
        client.triggers().pause(trigger::NAME, false).await?;
    }
    Ok(())
}

fn may_have_expired(world: &World, place: RecordPlace) -> bool {
    world.time.was_moved() || world.recorder.is_trimmed(place)
}

fn place(number: SequenceNumber) -> RecordPlace {
    (number.shard(), number.into())
}

async fn read_all(client: &Client) -> anyhow::Result<BTreeMap<RecordPlace, Hash>> {
    let mut records = BTreeMap::new();
    let shards = client.streams().list_shards(&stream(), ListShards::default()).await?;
    for shard in shards.iter().filter(|shard| !shard.is_open()) {
        let mut next = Some(Position::TrimHorizon);
        while let Some(position) = next {
            let page = client.read_page(&stream(), shard.id, position, ReadOptions::default()).await?;
            let read = page.records.iter();
            records.extend(
                read.map(|record| (place(record.sequence_number), Hash::of(&record.partition_key, &record.data))),
            );
            next = page.end.is_none().then_some(Position::Index(page.next_index));
        }
    }
    Ok(records)
}

/// What a producer or a reader had seen before the backup is restored, at its place and unchanged.
fn check_records(world: &World, saved: &Saved, records: &BTreeMap<RecordPlace, Hash>) -> anyhow::Result<()> {
    for (place, hash, since_ns) in world.recorder.check(|history| Vec::from_iter(known_records(history))) {
        match records.get(&place) {
            Some(restored) => ensure!(*restored == hash, "{place:?} is restored with other bytes"),
            None if since_ns >= saved.began_ns || may_have_expired(world, place) => {}
            // A restore completes a trim.
            None => ensure!(world.recorder.awaits_trim(place), "{place:?} is not restored"),
        }
    }
    Ok(())
}

async fn check_queue(
    world: &World,
    client: &Client,
    saved: &Saved,
    owed: &BTreeSet<RecordPlace>,
) -> anyhow::Result<()> {
    let mut handled = BTreeSet::new();
    let queues = [client.queue(queue::NAME), client.queue(queue::NAME).dead_letters()];
    for queue in &queues {
        loop {
            let received = queue.receive(500, WAIT).await?.records;
            if received.is_empty() {
                break;
            }
            for record in received.iter().flat_map(|received| &received.records) {
                handled.insert(place(record.sequence_number.parse()?));
            }
            queue.ack(received.into_iter().map(|received| received.receipt).collect()).await?;
        }
    }
    // A worker notes an acknowledgement when its call has ended.
    let _ = world.queue_is_left.subscribe().wait_for(|is_left| *is_left).await;
    let history = world.queue.lock();
    let acks = || history.settlements.iter().filter(|settlement| settlement.what == Settle::Ack);
    let mut before = acks().filter(|ack| ack.done.is_some_and(|done| done < saved.began_ns));
    if let Some(ack) = before.find(|ack| handled.contains(&ack.receipt.place)) {
        bail!("the restored queue hands out {:?}, which was acknowledged before the backup", ack.receipt.place);
    }
    handled.extend(acks().filter(|ack| ack.receipt.done <= saved.ended_ns).map(|ack| ack.receipt.place));
    has_all("queue", &handled, owed)
}

async fn check_output(
    world: &Arc<World>,
    client: &Client,
    saved: &Saved,
    owed: &BTreeSet<RecordPlace>,
) -> anyhow::Result<()> {
    let Features { trigger, delivery, .. } = world.plan.features;
    let letters = if trigger.is_some() { trigger::letters(client).await } else { Some(Vec::new()) };
    let letters = letters.context("the restored dead letters cannot be read")?;
    let mut called: BTreeSet<RecordPlace> = letters.iter().map(|letter| letter.place).collect();
    for call in &world.calls.lock()[..saved.calls] {
        called.extend(call.records[..call.taken].iter().map(|record| record.place));
    }
    let mut delivered = in_objects(&saved.objects)?;
    let deadline = Instant::now() + HANDLED_WITHIN;
    loop {
        let output = Elsewhere::of(world, &world.restored).output();
        called.extend(output.called.into_iter().map(place));
        delivered.extend(in_objects(&output.objects)?);
        let triggered = trigger.map_or(Ok(()), |_| has_all("trigger", &called, owed));
        let checked = triggered.and(delivery.map_or(Ok(()), |_| has_all("delivery", &delivered, owed)));
        if checked.is_ok() || Instant::now() >= deadline {
            return checked;
        }
        sleep(WAIT).await;
    }
}

/// The records in the objects of one cluster.
fn in_objects(objects: &BTreeMap<String, Bytes>) -> anyhow::Result<BTreeSet<RecordPlace>> {
    let mut places = BTreeSet::new();
    for (name, content) in objects {
        for (shard, position, _) in DeliveredObject::from_json_lines(name, content).map_err(anyhow::Error::msg)?.records
        {
            ensure!(places.insert((shard, position)), "{name} repeats {position:?} of {shard}");
        }
    }
    Ok(places)
}

fn has_all(job: &str, handled: &BTreeSet<RecordPlace>, owed: &BTreeSet<RecordPlace>) -> anyhow::Result<()> {
    let lost: Vec<_> = owed.difference(handled).collect();
    ensure!(
        lost.is_empty(),
        "the {job} has handled {} restored records in neither cluster, such as {:?}",
        lost.len(),
        lost[0]
    );
    Ok(())
}
