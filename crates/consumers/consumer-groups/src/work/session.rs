//! The session of a member: follows the advice which shards to hold, and distributes the client's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use thalweg_client::internal::{CallsEnd, KeyProblem, META_PLANNED, Outages, ReadAhead, read_troubles, summarize};
use thalweg_client::{CallError, Client};
use thalweg_node_handles::CallerZone;
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::heartbeat::HEARTBEAT_INTERVAL;
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::work_request;
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{
    AdviseRequest, AdviseResponse, Finished, Heartbeat, Join, Lost, MemberState, Release, WorkRequest,
};
use thalweg_quotas::Meter;
use thalweg_types::ShardId;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tonic::Streaming;

use super::checkpoint::{LeaseEnd, REVOKE_TIMEOUT};
use super::lease::Lease;
use super::outbox::{Outbox, Responses};
use super::progress::Stop;
use super::waits::{ChosenWaits, Unacknowledged};
use crate::context::{ConsumerGroupImage, Context};
use crate::kafka::check_protocol;
use crate::service::of_application;

/// How often a member is reported to the adviser.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The same while the member's shards are probably moving from one of its calls to the next.
const HANDOVER_REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// After such a silence, a client that has lost its connection is about to join again.
const REJOIN_SILENCE: Range<Duration> = Duration::from_millis(1_800)..Duration::from_secs(5);
/// Shorter series of failures are normal during elections and splits.
const OUTAGE_REPORT_AFTER: Duration = Duration::from_secs(2);
/// Failed calls are repeated, and fail again within this time unless the outage is over.
const OUTAGE_OVER_AFTER: Duration = Duration::from_secs(8);
/// A call whose credentials expire sooner just runs until then: its client has evidently been unable to renew them.
const CREDENTIALS_LIFE_MIN: Duration = Duration::from_secs(2);
/// How long a client may take to finish its records when the node stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the client, or a node that is stopping, waits for the last acknowledgements of a call to be saved.
const END_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the node keeps trying to save them. This covers several elections.
const SAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of buffered requests that are still read after a call has ended.
const LAST_REQUESTS_MAX: usize = 16 * 1024;
const UNACKED_BYTES_DEFAULT: u64 = 8 * 1024 * 1024;
const UNACKED_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Most bytes of a member's name.
const MEMBER_BYTES_MAX: usize = 128;

/// Serves a call in a task of its own, and returns its responses.
pub(crate) fn serve(
    context: Arc<Context>,
    permit: CallerPermit,
    meter: Meter,
    zone: CallerZone,
    read_ahead: ReadAhead,
    requests: Streaming<WorkRequest>,
) -> Responses {
    let (mut outbox, responses) = Outbox::new();
    outbox.read_ahead = read_ahead;
    tokio::spawn(async move {
        if let Err(error) = join(context, permit, meter, zone, requests, outbox.clone()).await {
            outbox.fail(error).await;
        }
    });
    responses
}

async fn join(
    context: Arc<Context>,
    permit: CallerPermit,
    meter: Meter,
    zone: CallerZone,
    mut requests: Streaming<WorkRequest>,
    mut outbox: Outbox,
) -> Result<(), WireError> {
    let first = requests.message().await.ok().flatten().and_then(|request| request.what);
    let Some(work_request::What::Join(join)) = first else {
        return Err(invalid("the first message must be `join`"));
    };
    let stream = stream_name(&join.stream_name)?;
    check_member(&join.member)?;
    outbox.set_room(match join.max_unacked_bytes {
        0 => UNACKED_BYTES_DEFAULT,
        bytes => bytes.min(UNACKED_BYTES_MAX),
    });
    let _open = context.parts.worker_calls.begin().ok_or(CallsEnd::Stopping)?;
    // A caller that may not read the stream does not learn which groups it has.
    permit.check_name(&stream, RecordUse::Read)?;
    permit.check_group(&join.group)?;
    let image = context.find_soon(&stream, &of_application(join.group.clone())?).await?;
    permit.check(image.stream.id, RecordUse::Read)?;
    check_protocol(&image)?;
    tracing::debug!(%stream, group = join.group, member = join.member, "a worker joined");
    let (began_ms, call_id) = (context.parts.node.clock.now().0, context.next_call());
    let session = MemberSession {
        reader: zone.reader(&context.parts.node.client),
        zone,
        context,
        permit,
        meter,
        join,
        began_ms,
        call_id,
        image,
        outbox,
        leases: BTreeMap::new(),
        tasks: JoinSet::new(),
        next_lease: 1,
        finished: BTreeSet::new(),
        outages: Outages::over_after(OUTAGE_OVER_AFTER).reported_after(OUTAGE_REPORT_AFTER),
        heard_at: None,
        chosen_waits: ChosenWaits::default(),
        advising: FuturesUnordered::new(),
        report_at: Instant::now(),
        is_ending: false,
    };
    session.run(requests).await
}

fn check_member(name: &str) -> Result<(), WireError> {
    match name.len() {
        1..=MEMBER_BYTES_MAX => Ok(()),
        0 => Err(invalid("`member` is missing: give the worker a name that it keeps when it restarts")),
        bytes => Err(invalid(&format!("`member` has {bytes} bytes; the maximum is {MEMBER_BYTES_MAX}"))),
    }
}

fn invalid(text: &str) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

/// Why a call ends without an error.
enum SessionEnd {
    /// The client has closed its side.
    Left,
    /// The connection broke.
    Broken,
}

struct MemberSession {
    context: Arc<Context>,
    /// Reads the shards of this member, and knows why it cannot.
    reader: Client,
    zone: CallerZone,
    permit: CallerPermit,
    meter: Meter,
    join: Join,
    began_ms: u64,
    call_id: u64,
    image: ConsumerGroupImage,
    outbox: Outbox,
    leases: BTreeMap<u64, Arc<Lease>>,
    tasks: JoinSet<(u64, LeaseEnd)>,
    next_lease: u64,
    /// Shards of this generation that the member has finished.
    finished: BTreeSet<ShardId>,
    outages: Outages<ShardId>,
    /// When the client last answered a heartbeat.
    heard_at: Option<Instant>,
    chosen_waits: ChosenWaits,
    /// The report on its way, if there is one.
    advising: FuturesUnordered<BoxFuture<'static, Result<AdviseResponse, CallError>>>,
    report_at: Instant,
    /// The call is about to end: shards are given back, and no others taken.
    is_ending: bool,
}

impl MemberSession {
    async fn run(mut self, mut requests: Streaming<WorkRequest>) -> Result<(), WireError> {
        let ended = self.work(&mut requests).await;
        let (stop, state) = match ended {
            Ok(SessionEnd::Left) => (Stop::Left, MemberState::Left),
            Ok(SessionEnd::Broken) | Err(_) => (Stop::Disconnected, MemberState::Disconnected),
        };
        if matches!(ended, Ok(SessionEnd::Broken)) {
            let Join { stream_name, group, member, .. } = &self.join;
            let shards = self.leases.len();
            tracing::info!(
                stream_name,
                group,
                member,
                shards,
                "a worker disconnected; its shards stay reserved in case it reconnects"
            );
        }
        let error = ended.as_ref().err().cloned();
        let reason = error.as_ref().map(|error| error.reason);
        if stop == Stop::Disconnected && reason != Some(Reason::InvalidArgument) {
            self.handle_buffered(&mut requests);
        }
        self.leases.values().for_each(|lease| lease.stop(stop.clone()));
        if reason == Some(Reason::TakenOver) && self.leases.is_empty() {
            return ended.map(drop);
        }
        // A node that is cut off cannot reach the leaders, and its client can continue elsewhere in the meantime.
        let is_cut_off = reason == Some(Reason::Unavailable) && !self.is_ending;
        let outbox = self.outbox.clone();
        let has_heartbeats = self.join.heartbeats;
        let dismiss_at = Instant::now() + if is_cut_off { Duration::ZERO } else { END_TIMEOUT };
        let dismiss_client = async {
            // Without heartbeats, the client would reconnect before it learns why the call has ended.
            while Instant::now() < dismiss_at {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                if has_heartbeats {
                    outbox.send_heartbeat(Heartbeat::default());
                }
            }
            let unconfirmed = "the cluster has not confirmed the last acknowledgements; the node keeps trying";
            outbox.fail(error.unwrap_or_else(|| WireError::new(Reason::Unavailable, unconfirmed))).await;
            std::future::pending::<()>().await;
        };
        tokio::pin!(dismiss_client);
        tokio::select! {
            () = self.wait_for_leases(state) => {}
            () = &mut dismiss_client => {}
        }
        // A slow adviser does not fail a clean leave whose acknowledgements are saved.
        let has_failed = ended.is_err() || !self.leases.is_empty();
        tokio::select! {
            () = self.report_end(state) => {}
            () = &mut dismiss_client, if has_failed => {}
        }
        ended.map(drop)
    }

    /// Handles the acknowledgements that had already arrived when the call ended.
    fn handle_buffered(&mut self, requests: &mut Streaming<WorkRequest>) {
        let buffered = std::iter::from_fn(|| requests.message().now_or_never()?.ok().flatten());
        let _ = buffered.take(LAST_REQUESTS_MAX).try_for_each(|request| self.handle(request));
    }

    /// Waits until the stopped leases have saved their acknowledgements. Until then it reports their shards as held, so
    /// that the adviser does not reassign them.
    async fn wait_for_leases(&mut self, state: MemberState) {
        let deadline = Instant::now() + if self.is_ending { END_TIMEOUT } else { SAVE_TIMEOUT };
        while !self.tasks.is_empty() {
            tokio::select! {
                Some(ended) = self.tasks.join_next() => {
                    if let Ok((lease, _)) = ended {
                        self.leases.remove(&lease);
                    }
                }
                Some(_) = self.advising.next() => {}
                () = tokio::time::sleep_until(self.report_at), if self.advising.is_empty() => self.start_report(state),
                () = tokio::time::sleep_until(deadline) => break,
            }
        }
        if !self.leases.is_empty() {
            let Join { stream_name, group, member, .. } = &self.join;
            tracing::warn!(
                stream_name,
                group,
                member,
                shards = self.leases.len(),
                "cannot save the last acknowledgements of a worker; its records may be redelivered"
            );
        }
    }

    /// Reports that the call has ended and holds no shards.
    async fn report_end(&mut self, state: MemberState) {
        // A regular report that arrived after the final one would register the member again.
        while self.advising.next().await.is_some() {}
        self.leases.clear();
        if let Some(report) = self.report(state) {
            let _ = report.await;
        }
    }

    fn start_report(&mut self, state: MemberState) {
        let report = self.report(state);
        self.advising.extend(report);
        let may_rejoin = self.heard_at.is_some_and(|heard_at| REJOIN_SILENCE.contains(&heard_at.elapsed()));
        self.report_at = Instant::now() + if may_rejoin { HANDOVER_REPORT_INTERVAL } else { REPORT_INTERVAL };
    }

    async fn work(&mut self, requests: &mut Streaming<WorkRequest>) -> Result<SessionEnd, WireError> {
        let node = self.context.parts.node.clone();
        let mut catalog = node.catalog.clone();
        let mut expiring = pin!(self.credentials_expiring());
        let (outbox, mut ending) = (self.outbox.clone(), self.context.parts.worker_calls.ending());
        let mut heartbeats = tokio::time::interval(HEARTBEAT_INTERVAL);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let zone = self.zone.clone();
        let mut cause = WireError::from(CallsEnd::Stopping);
        while !self.is_ending || !self.leases.is_empty() {
            tokio::select! {
                request = requests.message() => match request {
                    Ok(Some(request)) => self.handle(request)?,
                    Ok(None) => return Ok(SessionEnd::Left),
                    Err(_) => return Ok(SessionEnd::Broken),
                },
                Some(advice) = self.advising.next() => self.follow_advice(advice)?,
                Some(ended) = self.tasks.join_next() => match ended {
                    Ok((lease, end)) => self.end_lease(lease, end),
                    Err(error) => return Err(WireError::new(Reason::Internal, error.to_string())),
                },
                () = tokio::time::sleep_until(self.report_at), if self.advising.is_empty() && !self.is_ending => {
                    self.permit.check(self.image.stream.id, RecordUse::Read)?;
                    self.permit.check_group(&self.join.group)?;
                    self.start_report(MemberState::Working);
                }
                _ = heartbeats.tick(), if self.join.heartbeats => outbox.send_heartbeat(self.heartbeat()),
                changed = catalog.changed() => match changed {
                    Ok(()) => self.follow_catalog()?,
                    Err(_) => return Err(WireError::from(CallsEnd::Stopping)),
                },
                _ = ending.wait_for(|ending| *ending), if !self.is_ending => self.begin_ending(STOP_TIMEOUT),
                error = zone.failback(), if !self.is_ending => {
                    cause = error;
                    self.begin_ending(STOP_TIMEOUT);
                }
                broken = outbox.broken() => return broken.map_or(Ok(SessionEnd::Broken), Err),
                left = &mut expiring, if !self.is_ending => {
                    cause = WireError::new(Reason::Unavailable, "the call's credentials are about to expire: rejoin")
                        .with(META_PLANNED, "true");
                    self.begin_ending(left);
                }
                error = node.calls_ended() => return Err(error),
            }
        }
        Err(cause)
    }

    /// Resolves shortly before the credentials of the call expire, with the time that is left. Clients renew a session
    /// after half of its life.
    fn credentials_expiring(&self) -> impl Future<Output = Duration> + use<> {
        let now = self.context.parts.node.clock.now();
        let life = self.permit.expiry().map(|expiry| Duration::from_millis(expiry.0.saturating_sub(now.0)));
        async move {
            let Some(life) = life.filter(|life| *life >= CREDENTIALS_LIFE_MIN) else {
                return std::future::pending().await;
            };
            let left = REVOKE_TIMEOUT.min(life / 4);
            tokio::time::sleep(life.saturating_sub(left)).await;
            left
        }
    }

    /// Lets the client finish its records, so that the next node does not deliver them again.
    fn begin_ending(&mut self, timeout: Duration) {
        self.is_ending = true;
        let until = Instant::now() + timeout;
        self.leases.values().for_each(|lease| lease.stop(Stop::Revoked { until }));
    }

    fn handle(&mut self, request: WorkRequest) -> Result<(), WireError> {
        use work_request::What::{Ack as Acked, Heartbeat, Join as Joined, Release as Released};
        match request.what {
            Some(Acked(ack)) => match self.lease(ack.lease)? {
                Some(lease) => lease.acknowledge(&ack),
                None => Ok(()),
            },
            Some(Released(Release { lease })) => {
                if let Some(lease) = self.lease(lease)? {
                    lease.stop(Stop::Released);
                }
                Ok(())
            }
            Some(Heartbeat(heartbeat)) => {
                self.heard_at = Some(Instant::now());
                self.chosen_waits = ChosenWaits::of(heartbeat, |lease| self.leases.contains_key(lease));
                Ok(())
            }
            Some(Joined(_)) => Err(invalid("`join` is allowed only as the first message of a call")),
            None => Err(invalid("this node's version does not support the message type")),
        }
    }

    /// A lease that the client names; `None` if it has ended, which the client may not have read yet.
    fn lease(&self, id: u64) -> Result<Option<&Arc<Lease>>, WireError> {
        match id {
            0 => Err(invalid("`lease` is missing: copy it from the batch")),
            id if id >= self.next_lease => Err(invalid(&format!("lease {id} was not granted in this call"))),
            id => Ok(self.leases.get(&id)),
        }
    }

    fn heartbeat(&self) -> Heartbeat {
        let now_ms = self.context.parts.node.clock.now().0;
        let of_reads = read_troubles(&self.reader).into_iter().map(|error| error.message);
        let problem = summarize(of_reads.chain(self.outages.lasting(Instant::now())));
        Heartbeat {
            problem: self.context.parts.node.problem_or_isolation(problem),
            lag_ms: self.leases.values().map(|lease| lease.progress.lock().lag_ms(now_ms)).max().unwrap_or(0),
            unacked_bytes: self.leases.values().map(|lease| lease.progress.lock().unacked_bytes()).sum(),
            node_address: self.context.parts.address.clone(),
            ..Heartbeat::default()
        }
    }

    /// Names the encryption key for which a shard of the member waits; empty if none does. The group's health has its own
    /// check for unavailable shards.
    fn key_problem(&self) -> String {
        let trouble = read_troubles(&self.reader).into_iter().find(|error| KeyProblem::of(error).is_some());
        trouble.map(|error| error.message).unwrap_or_default()
    }

    /// Tells the adviser of the member. `None` while the stream has no open shard.
    fn report(&self, state: MemberState) -> Option<BoxFuture<'static, Result<AdviseResponse, CallError>>> {
        let now = Instant::now();
        let now_ms = self.context.parts.node.clock.now().0;
        let waiting = |lease: &Arc<Lease>| {
            let mut progress = lease.progress.lock();
            if self.chosen_waits.is_paused(lease.id) {
                progress.note_pause(now);
            }
            (progress.stalled(now), lease.shard.0)
        };
        let unacknowledged = self.leases.values().filter_map(|lease| {
            let age_ms = lease.progress.lock().unacked_age_ms(now_ms)?;
            Some(Unacknowledged { lease: lease.id, shard: lease.shard, age_ms })
        });
        let mut held: Vec<(Duration, u32)> = self.leases.values().map(waiting).collect();
        // A shard with a record that takes long would be delivered to its next member while this one still handles it.
        held.sort_by_key(|(unacked, _)| std::cmp::Reverse(*unacked));
        let oldest_unacked = self.leases.values().map(|lease| lease.progress.lock().oldest_unacked(now)).max();
        let stalled = held.first().map_or(Duration::ZERO, |(stalled, _)| *stalled);
        let request = AdviseRequest {
            adviser_shard: Some(self.image.shard_ref(self.image.adviser_shard()?)),
            group: Some(self.image.group_ref()),
            member: self.join.member.clone(),
            call_began_ms: self.began_ms,
            call_id: self.call_id,
            max_shards: self.join.max_shards,
            held_shards: held.iter().map(|(_, shard)| *shard).collect(),
            finished_shards: self.finished.iter().map(|shard| shard.0).collect(),
            state: state.into(),
            oldest_unacked_ms: oldest_unacked.unwrap_or_default().as_millis() as u64,
            stalled_ms: Some(stalled.saturating_sub(self.chosen_waits.batch_wait()).as_millis() as u64),
            waits: Some(self.chosen_waits.report(unacknowledged)),
            address: self.context.parts.address.clone(),
            one_process: self.join.one_process,
            revision: self.image.revision,
            problem: self.key_problem(),
        };
        let cursors = self.context.cursors(&self.image.stream.name);
        Some(Box::pin(async move { cursors.advise(request).await }))
    }

    fn follow_advice(&mut self, advice: Result<AdviseResponse, CallError>) -> Result<(), WireError> {
        let advice = match advice {
            Ok(advice) => advice,
            Err(error) => {
                // The member keeps what it holds.
                tracing::debug!(group = self.join.group, %error, "cannot get the shard assignment");
                if let Some(shard) = self.image.adviser_shard() {
                    let problem = format!("{shard}, whose leader assigns the group's shards, is unavailable: {error}");
                    self.outages.note(shard, problem, Instant::now());
                }
                return Ok(());
            }
        };
        if advice.replaced {
            let text = format!("another worker has joined as `{}`: give each worker its own name", self.join.member);
            return Err(WireError::new(Reason::TakenOver, text));
        }
        if self.is_ending {
            return Ok(());
        }
        if advice.awaits_earlier_call {
            self.report_at = self.report_at.min(Instant::now() + HANDOVER_REPORT_INTERVAL);
        }
        for lease in self.leases.values().filter(|lease| lease.progress.lock().has_begun) {
            self.outages.end(&lease.shard);
        }
        for shard in advice.unavailable_shards.into_iter().map(ShardId) {
            let problem =
                format!("{shard}: no leader is responding (check that a majority of its replicas are running)");
            self.outages.note(shard, problem, Instant::now());
        }
        let wanted: BTreeSet<ShardId> = advice.shards.into_iter().map(ShardId).collect();
        for lease in self.leases.values().filter(|lease| !wanted.contains(&lease.shard)) {
            lease.stop(Stop::Revoked { until: Instant::now() + REVOKE_TIMEOUT });
        }
        let held: BTreeSet<ShardId> = self.leases.values().map(|lease| lease.shard).collect();
        wanted.difference(&held).filter(|shard| !self.finished.contains(shard)).for_each(|shard| {
            let lease = Arc::new(Lease {
                context: self.context.clone(),
                reader: self.reader.clone(),
                image: self.image.clone(),
                shard: *shard,
                id: self.next_lease,
                member: self.join.member.clone(),
                only_free: advice.only_free,
                whole_records: self.join.whole_records,
                opens_batches: self.join.opens_batches,
                accepts_large_headers: self.join.accepts_large_headers,
                flushes: self.join.flushes,
                meter: self.meter.clone(),
                outbox: self.outbox.clone(),
                progress: Default::default(),
                changed: Notify::new(),
                freed: Notify::new(),
            });
            self.next_lease += 1;
            self.leases.insert(lease.id, lease.clone());
            self.tasks.spawn(async move { (lease.id, lease.run().await) });
        });
        self.divide_room();
        Ok(())
    }

    fn end_lease(&mut self, id: u64, end: LeaseEnd) {
        let Some(lease) = self.leases.remove(&id) else { return };
        self.divide_room();
        match end {
            LeaseEnd::Finished => {
                self.note_finished(&lease);
                self.outbox.send(What::Finished(Finished { lease: id }));
            }
            LeaseEnd::NotNeeded => self.note_finished(&lease),
            LeaseEnd::Released(reason) | LeaseEnd::Lost(reason) => {
                self.outbox.send(What::Lost(Lost { lease: id, reason }));
            }
            LeaseEnd::Over => {
                let reason = "the consumer group was moved to another position".to_owned();
                self.outbox.send(What::Lost(Lost { lease: id, reason }));
            }
            // It is tried again with the next regular report.
            LeaseEnd::NotBegun => return,
            LeaseEnd::Unclaimed(error) => {
                let problem = format!("{} is unavailable: {error}", lease.shard);
                return self.outages.note(lease.shard, problem, Instant::now());
            }
        }
        // The shard's children, or its next owner, wait for this report.
        self.report_at = Instant::now();
    }

    /// Divides the room for unacknowledged records among the shards.
    fn divide_room(&self) {
        self.outbox.room.divide(self.leases.len());
        self.leases.values().for_each(|lease| lease.freed.notify_one());
    }

    fn note_finished(&mut self, lease: &Lease) {
        let generation = |image: &ConsumerGroupImage| image.group.generation_in(lease.shard);
        if generation(&lease.image) == generation(&self.image) {
            self.finished.insert(lease.shard);
        }
    }

    /// Notices that the group was moved or deleted.
    fn follow_catalog(&mut self) -> Result<(), WireError> {
        let newest = self.context.find(&self.image.stream.name, &self.join.group)?;
        if newest.stream.id != self.image.stream.id {
            let text = format!("stream `{}` was deleted and created again", newest.stream.name);
            return Err(WireError::new(Reason::StreamNotFound, text));
        }
        check_protocol(&newest)?;
        let has_moved = |image: &ConsumerGroupImage, shard: ShardId| {
            newest.group.generation_in(shard) != image.group.generation_in(shard)
        };
        for lease in self.leases.values().filter(|lease| has_moved(&lease.image, lease.shard)) {
            lease.stop(Stop::Void);
            self.report_at = Instant::now();
        }
        self.finished.retain(|shard| !has_moved(&self.image, *shard));
        self.image = newest;
        Ok(())
    }
}
