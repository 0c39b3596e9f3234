//! The writer: the only thread that writes to this node's write-ahead log.
//!
//! All groups share one log. The writer takes all jobs in its queue, up to a limit, writes their records as one
//! block, syncs once, and answers all callers. While it syncs, the queue fills with the next batch, so no linger
//! timer is needed.
//!
//! Holds:
//! - Calls are answered in their order, and with success only after a sync that covers them (or after the write,
//!   if they requested no sync).
//! - After a failed write or sync the content of the disk is unknown, so the log accepts nothing until the node
//!   restarts.
//! - Jobs that could not be written for want of file descriptors or memory return to the front of the queue.

pub(crate) mod busy_share;
pub(crate) mod cache;
pub(crate) mod cache_bypass;
pub(crate) mod control_records;
pub(crate) mod pace;
pub(crate) mod queue;
pub(crate) mod resource_shortage;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use thalweg_wal::{AppendError, FenceError, RecordKind, Wal, WalPosition, WalRecord};

use self::cache_bypass::Block;
use self::queue::{AnsweredJobs, Job, NumberedJobs, QueuedJob, WrittenBatch};
use crate::group::GroupMemory;
use crate::shared::{PanicGuard, Shared};
use crate::{Driver, Health, LogEntry, StorageError, mover, space};

/// How often the writer writes the fence file and checks the free space.
const TICK: Duration = Duration::from_millis(100);
/// After so many ticks the writer notes how far the logs are committed.
const TICKS_A_NOTE: u64 = 10;

/// The writer's thread. Ends when the queue is closed and empty.
pub(crate) fn run(shared: &Shared) {
    let _guard = PanicGuard(shared);
    let mut ticked = Instant::now();
    loop {
        wait_for_mover(shared);
        let worked = run_once(shared, TICK);
        if shared.resource_shortage.is_active() {
            let mut stop = shared.mover.stop.lock();
            shared.mover.progress.wait_for(&mut stop, TICK);
        }
        if !worked && shared.queue.is_closed() && shared.queue.is_empty() {
            return;
        }
        if worked && ticked.elapsed() >= TICK {
            tick(shared);
            ticked = Instant::now();
        }
    }
}

/// Back-pressure: a slow mover must not let memory grow, nor the disk space of kept segments. The writer waits only for a
/// mover that has something to do.
fn wait_for_mover(shared: &Shared) {
    if !awaits_mover(shared) {
        return;
    }
    let _hurry = shared.mover.hurry();
    shared.write_load.begin(Instant::now());
    let mut stop = shared.mover.stop.lock();
    while !*stop && awaits_mover(shared) {
        shared.mover.wake.notify_one();
        shared.mover.progress.wait_for(&mut stop, TICK);
        // On a full disk the mover makes no progress. The health must say so, and nothing else updates it now.
        space::update_health(shared);
    }
    shared.write_load.end(Instant::now());
}

pub(crate) fn awaits_mover(shared: &Shared) -> bool {
    if shared.store_outage.is_backing_off() || *shared.health.borrow() != Health::Ok {
        return false;
    }
    // A pass may take hours, and votes must not wait for it. The health refuses records when the log is full.
    if shared.mover.is_paused.load(Relaxed) {
        return false;
    }
    let is_behind = shared.gauges.movable_bytes.load(Relaxed) > shared.options.movable_bytes_max();
    let [appended, copied] = shared.counters.appended_and_moved();
    (is_behind && mover::is_due(shared)) || shared.mover.kept_brake.lock().holds(appended, copied)
}

/// Takes one batch, makes it durable and answers. False if the queue was empty.
pub(crate) fn run_once(shared: &Shared, wait: Duration) -> bool {
    let Some(batch) = begin(shared, wait) else { return false };
    finish(shared, batch);
    true
}

/// Takes one batch and writes it. None if the queue was empty, or if nothing can be written now.
pub(crate) fn begin(shared: &Shared, wait: Duration) -> Option<WrittenBatch> {
    let options = &shared.options;
    let jobs = shared.queue.take(options.batch_bytes_max, options.batch_records_max, wait);
    if jobs.is_empty() {
        tick(shared);
        return None;
    }
    shared.write_load.begin(Instant::now());
    if shared.driver == Driver::Manual {
        space::update_health(shared);
    }
    let (jobs, mut refused) = refuse_after_refused(shared, jobs);
    let (written, more, postponed) = write_or_refuse(shared, jobs);
    refused.extend(more);
    if let Some(first) = postponed.first().map(|(at, _)| *at) {
        // Refused jobs behind the postponed ones are tried again, too, so that all are answered in order.
        let (behind, before) = refused.into_iter().partition(|(at, ..)| *at > first);
        refused = before;
        postpone(shared, postponed, behind);
        if written.is_empty() && refused.is_empty() {
            shared.write_load.end(Instant::now());
            return None;
        }
    }
    Some(WrittenBatch { written, refused })
}

fn postpone(shared: &Shared, postponed: NumberedJobs, behind: AnsweredJobs) {
    let behind = behind.into_iter().map(|(at, job, _)| (at, job));
    let mut jobs: NumberedJobs = postponed.into_iter().chain(behind).collect();
    jobs.sort_by_key(|(at, _)| *at);
    shared.queue.put_back(jobs.into_iter().map(|(_, job)| job));
    let gives_up = || shared.driver == Driver::Manual || shared.resource_shortage.exceeds_closing_wait();
    if shared.queue.is_closed() && gives_up() {
        shared.fail("the log was closed while it was waiting for file descriptors or memory".into());
    }
}

/// Syncs the batch that [`begin`] wrote, and answers.
pub(crate) fn finish(shared: &Shared, batch: WrittenBatch) {
    let synced = sync(shared, &batch.written);
    if synced.is_ok() && needs_sync(&batch.written) {
        debug_assert!(
            shared.wal.lock().as_ref().is_none_or(Wal::is_synced),
            "a success follows the sync that covers it"
        );
    }
    let mut answered = batch.refused;
    answered.extend(batch.written.into_iter().map(|(at, job)| {
        let answer = if let Job::Answer(result) = &job.job { result.clone() } else { Ok(()) };
        (at, job, synced.clone().and(answer))
    }));
    answered.sort_by_key(|(at, ..)| *at);
    debug_assert!(answered.iter().map(|(at, ..)| *at).eq(0..answered.len()), "no answer overtakes an earlier call");
    answered.into_iter().for_each(|(_, job, answer)| (job.done)(answer));
    shared.queue.note_batch_done();
    shared.cache.evict();
    shared.write_load.end(Instant::now());
    if mover::is_due(shared) {
        shared.mover.wake();
    }
}

/// Refuses the appends that follow a refused one: their entries are in no memory any more.
fn refuse_after_refused(shared: &Shared, jobs: Vec<QueuedJob>) -> (NumberedJobs, AnsweredJobs) {
    let (mut accepted, mut refused) = (Vec::with_capacity(jobs.len()), Vec::new());
    let failure = shared.failure();
    for (at, job) in jobs.into_iter().enumerate() {
        match gap_before(&job.job).or_else(|| failure.clone()) {
            Some(error) => refused.push((at, job, Err(error))),
            None => accepted.push((at, job)),
        }
    }
    (accepted, refused)
}

fn gap_before(job: &Job) -> Option<StorageError> {
    let Job::Append { group, entries, append_id, .. } = job else { return None };
    let state = group.lock();
    (*append_id <= state.refused_through).then(|| StorageError::NotContiguous {
        group: group.id,
        expected: state.log.end(),
        found: entries[0].index,
    })
}

/// Writes the jobs. Returns those that were written, those that were refused, and those to try again. If the disk
/// has no room for all of them, the control records are written alone.
fn write_or_refuse(shared: &Shared, jobs: NumberedJobs) -> (NumberedJobs, AnsweredJobs, NumberedJobs) {
    let refuse = |jobs: NumberedJobs, error: &StorageError| {
        jobs.into_iter().map(|(at, job)| (at, job, Err(error.clone()))).collect::<AnsweredJobs>()
    };
    let (written, rest, error) = match write(shared, jobs) {
        WriteResult { written, rest, error: None } => return (written, Vec::new(), rest),
        WriteResult { written, rest, error: Some(error) } => (written, rest, error),
    };
    if !matches!(error, StorageError::Full { .. }) {
        return (written, refuse(rest, &error), Vec::new());
    }
    let (controls, appends): (NumberedJobs, NumberedJobs) =
        rest.into_iter().partition(|(_, job)| matches!(job.job, Job::Control(_) | Job::Answer(_)));
    let mut refused = refuse(appends, &error);
    let WriteResult { written, rest, error } = write(shared, controls);
    match error {
        None => (written, refused, rest),
        Some(error) => {
            refused.extend(refuse(rest, &error));
            (written, refused, Vec::new())
        }
    }
}

struct WriteResult {
    written: NumberedJobs,
    /// Not written: refused with the error, or to be tried again if there is none.
    rest: NumberedJobs,
    error: Option<StorageError>,
}

fn write(shared: &Shared, jobs: NumberedJobs) -> WriteResult {
    let blocks = blocks(&jobs, shared.options.wal().block_bytes_max());
    if blocks.is_empty() {
        return WriteResult { written: jobs, rest: Vec::new(), error: None };
    }
    let mut guard = shared.wal.lock();
    let Some(wal) = guard.as_mut() else {
        return WriteResult { written: Vec::new(), rest: jobs, error: Some(StorageError::Closed) };
    };
    let positions = match append_blocks(shared, wal, &blocks, needs_sync(&jobs)) {
        Ok(positions) => positions,
        Err(error) => {
            remove_refused(shared, &jobs);
            return WriteResult { written: Vec::new(), rest: jobs, error: Some(error) };
        }
    };
    let (written, rest) = split(jobs, positions.len());
    set_positions(&written, &positions);
    let counters = &shared.counters;
    counters.blocks.fetch_add(blocks.len() as u64, Relaxed);
    counters.appended_bytes.fetch_add(written.iter().map(|(_, job)| job.job.byte_count()).sum(), Relaxed);
    counters.measure(wal);
    WriteResult { written, rest, error: None }
}

/// The jobs whose records are among the first `records`, and the others.
fn split(jobs: NumberedJobs, mut records: usize) -> (NumberedJobs, NumberedJobs) {
    let (mut written, mut rest) = (Vec::with_capacity(jobs.len()), Vec::new());
    for (at, job) in jobs {
        let count = job.job.record_count();
        if count <= records && rest.is_empty() {
            records -= count;
            written.push((at, job));
            continue;
        }
        let (first, others) = job.split(std::mem::take(&mut records));
        written.extend(first.map(|first| (at, first)));
        rest.push((at, others));
    }
    (written, rest)
}

fn needs_sync(jobs: &[(usize, QueuedJob)]) -> bool {
    jobs.iter().any(|(_, job)| job.job.needs_sync())
}

/// Syncs the log if any of the jobs needs it.
fn sync(shared: &Shared, jobs: &[(usize, QueuedJob)]) -> Result<(), StorageError> {
    if !needs_sync(jobs) {
        return Ok(());
    }
    let mut guard = shared.wal.lock();
    let wal = guard.as_mut().ok_or(StorageError::Closed)?;
    let started = Instant::now();
    wal.sync().map_err(|error| shared.fail(error.to_string()))?;
    shared.counters.synced(started.elapsed());
    shared.counters.measure(wal);
    Ok(())
}

fn records(job: &Job) -> Vec<WalRecord> {
    let entry = |group, entry: &LogEntry| WalRecord {
        group,
        kind: RecordKind::Entry,
        index: entry.index,
        term: entry.term,
        head: entry.head.clone(),
        body: entry.body.clone(),
    };
    match job {
        Job::Append { group, entries, .. } => entries.iter().map(|e| entry(group.id, e)).collect(),
        Job::Relog { group, entries } => entries.iter().map(|(e, _)| entry(group.id, e)).collect(),
        Job::Control(record) => vec![record.clone()],
        Job::Answer(_) => Vec::new(),
    }
}

/// Puts the records of all jobs into blocks of at most `limit` bytes, almost always one. Only an append that no
/// block can hold is split. The copies of a relog must be in one block, see `mover/relog.rs`.
fn blocks(jobs: &[(usize, QueuedJob)], limit: u64) -> Vec<Vec<WalRecord>> {
    let empty = Wal::block_bytes(&[]);
    let mut blocks: Vec<Vec<WalRecord>> = Vec::new();
    let mut room = 0;
    for (_, job) in jobs {
        let records = records(&job.job);
        let bytes = Wal::block_bytes(&records) - empty;
        let fits_in_one = bytes + empty <= limit;
        if fits_in_one && bytes > room && !records.is_empty() {
            blocks.push(Vec::new());
            room = limit - empty;
        }
        for record in records {
            let bytes = Wal::block_bytes(std::slice::from_ref(&record)) - empty;
            if bytes > room {
                blocks.push(Vec::new());
                room = limit - empty;
            }
            room = room.saturating_sub(bytes);
            blocks.last_mut().expect("a block was begun").push(record);
        }
    }
    blocks
}

/// Appends the blocks. If the process lacks a resource, it stops before the block that needs it.
fn append_blocks(
    shared: &Shared,
    wal: &mut Wal,
    blocks: &[Vec<WalRecord>],
    needs_sync: bool,
) -> Result<Vec<WalPosition>, StorageError> {
    let mut positions = Vec::new();
    for block in blocks {
        let (bytes, file_reads) = (Wal::block_bytes(block), shared.counters.file_reads.load(Relaxed));
        let cache = shared.cache_bypass.lock().decide(Block { bytes, needs_sync, file_reads });
        let mut appended = wal.append_with(block, cache);
        if matches!(appended, Err(AppendError::DiskFull { .. })) && shared.reserve.release(shared.options.segment_bytes)
        {
            appended = wal.append_with(block, cache);
        }
        match appended {
            Ok(more) => positions.extend(more),
            Err(AppendError::Exhausted { source }) => {
                shared.resource_shortage.on_failure(&source);
                return Ok(positions);
            }
            Err(error) if positions.is_empty() => return Err(refusal(shared, error)),
            // A part of the batch is written, so it must not look refused.
            Err(error) => return Err(shared.fail(format!("batch was only partially written: {error}"))),
        }
    }
    shared.resource_shortage.on_success();
    Ok(positions)
}

fn refusal(shared: &Shared, error: AppendError) -> StorageError {
    match error {
        AppendError::DiskFull { .. } => space::on_disk_full(shared),
        AppendError::BlockTooLarge { bytes, limit } => StorageError::TooLarge { bytes, limit_bytes: limit },
        AppendError::Exhausted { source } => shared.fail(source.to_string()),
        AppendError::Failed { reason } => shared.fail(reason),
    }
}

/// Records in memory where the written entries are.
fn set_positions(jobs: &[(usize, QueuedJob)], positions: &[WalPosition]) {
    let mut rest = positions;
    for (_, job) in jobs {
        let (here, later) = rest.split_at(job.job.record_count());
        rest = later;
        match &job.job {
            Job::Append { group, entries, append_id, .. } => {
                group.update(|state| state.log.set_positions(entries[0].index, *append_id, here));
            }
            Job::Relog { group, entries } => group.update(|state| {
                for ((entry, append_id), position) in entries.iter().zip(here) {
                    state.log.set_positions(entry.index, *append_id, std::slice::from_ref(position));
                }
            }),
            Job::Control(_) | Job::Answer(_) => {}
        }
    }
    debug_assert!(rest.is_empty(), "every written record belongs to a job that counts as written");
}

/// Removes the entries of refused appends from memory. Appends in the queue that follow them will be refused.
fn remove_refused(shared: &Shared, jobs: &[(usize, QueuedJob)]) {
    for (_, job) in jobs {
        let Job::Append { group, entries, append_id, .. } = &job.job else { continue };
        group.update(|state| {
            let first = entries[0].index;
            if state.log.hot(first).is_some_and(|hot| hot.append_id == *append_id) {
                state.truncate(first);
                state.refused_through = shared.next_append_id();
            }
        });
    }
}

/// Notes how far the logs are committed. After a power cut a replica then knows that of entries that another leader may
/// make it withdraw.
fn note_commits(shared: &Shared) {
    let is_due = shared.ticks.fetch_add(1, Relaxed) >= TICKS_A_NOTE;
    if !is_due || !shared.has_unnoted_commits.swap(false, Relaxed) {
        return;
    }
    shared.ticks.store(0, Relaxed);
    let note =
        |group: &Arc<GroupMemory>| Some(control_records::committed(group.id, group.lock().take_committed_end()?));
    let notes: Vec<WalRecord> = shared.all_groups().iter().filter_map(note).collect();
    let blocks: Vec<Vec<WalRecord>> = notes.chunks(shared.options.batch_records_max).map(<[_]>::to_vec).collect();
    let mut guard = shared.wal.lock();
    let Some(wal) = guard.as_mut().filter(|_| !blocks.is_empty()) else { return };
    // A refusal loses nothing but the note.
    if append_blocks(shared, wal, &blocks, true).is_ok() && shared.failure().is_none() {
        let _ = wal.sync().map_err(|error| shared.fail(error.to_string()));
    }
    shared.counters.measure(wal);
}

/// Updates the health, notes how far the logs are committed, and writes the fence file, which bounds how much a cut-off
/// log can hide.
pub(crate) fn tick(shared: &Shared) {
    space::update_health(shared);
    if shared.failure().is_none() {
        note_commits(shared);
    }
    if shared.failure().is_some() {
        return;
    }
    let fenced = shared.wal.lock().as_mut().map_or(Ok(()), Wal::write_fence);
    match fenced {
        // The next tick tries again.
        Ok(()) | Err(FenceError::Exhausted { .. }) => {}
        Err(error) => drop(shared.fail(error.to_string())),
    }
}
