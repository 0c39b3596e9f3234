//! The QueueShardService: the parts of queues in shards, for the nodes that serve their receivers.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::MutexGuard;
use thalweg_catalog::{ReplicaSpec, VISIBILITY_MS_MAX};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::receipt::{RECEIPTS_MAX, Receipt};
use thalweg_proto::v1::queue_shard_service_server::{QueueShardService, QueueShardServiceServer};
use thalweg_proto::v1::settle_request::What;
use thalweg_proto::v1::{self, ReceiptFailure};
use thalweg_types::UnixMillis;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::cursor::number;
use super::{Directory, LeaderCheck, MESSAGE_BYTES_MAX};
use crate::cursor::lag::CursorStart;
use crate::host::ShardHost;
use crate::queue::count::Count;
use crate::queue::offers::Offers;
use crate::queue::rules::{ANY_DELIVERY, ReceiptError, Verdict};
use crate::queue::turns::{Delivery, QueueError, Take};
use crate::queue::{KnownQueues, Place, QueueSpec};
use crate::read::first_from;
use crate::replica::Replica;
use crate::replica::spec::ReplicaRules;

/// The longest wait for visible records.
const WATCH_MAX: Duration = Duration::from_millis(2_500);
/// Most queues that a call may name. It is far more than a stream may have, and they fit into an entry.
const KNOWN_MAX: usize = 1_000;

/// Answers other nodes. Cheap to clone.
#[derive(Clone)]
pub struct QueueShardApi(LeaderCheck);

/// The service for the parts of queues in shards.
pub fn queue_shard_service(host: ShardHost, directory: Arc<dyn Directory>) -> QueueShardServiceServer<QueueShardApi> {
    QueueShardServiceServer::new(QueueShardApi(LeaderCheck::new(host, directory)))
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// A queue in a shard that this node leads.
struct Led {
    replica: Arc<Replica>,
    spec: QueueSpec,
}

/// Keeps other nodes from hearing of the records that a take is about to hide, until it is dropped.
struct HeldOffer<'a>(&'a Led);

impl Drop for HeldOffer<'_> {
    fn drop(&mut self) {
        self.0.offers().release(self.0.spec.generation);
    }
}

impl Led {
    async fn supply(&self, dead_letters: bool) -> v1::ShardSupply {
        let supply = self.replica.queue_supply(&self.spec, dead_letters).await;
        v1::ShardSupply { shard: self.replica.spec().shard.0, visible: supply.visible as u32, full: supply.is_full }
    }

    fn offers(&self) -> MutexGuard<'_, Offers> {
        self.replica.queue_keeper().offers.lock()
    }

    /// Holds the offer if a take has room for all visible records. Another node would ask for them in vain.
    async fn hold_offer(&self, take: Take) -> Option<HeldOffer<'_>> {
        if take.dead_letters || self.supply(false).await.visible as usize > take.limit {
            return None;
        }
        self.offers().hold(self.spec.generation);
        Some(HeldOffer(self))
    }

    /// The supply for a node that watches, without records that are offered to another one.
    async fn offer(&self, dead_letters: bool) -> v1::ShardSupply {
        let supply = self.supply(dead_letters).await;
        let is_told =
            dead_letters || supply.visible == 0 || self.offers().try_begin(self.spec.generation, Instant::now());
        if is_told { supply } else { v1::ShardSupply { visible: 0, ..supply } }
    }

    /// Returns when records can be offered, or the replica does not lead, or `was_full` is wrong.
    async fn news(&self, dead_letters: bool, was_full: bool) {
        let (mut events, mut status) = (self.replica.reader_events(), self.replica.status_changes());
        loop {
            events.ignore_past();
            let supply = self.replica.queue_supply(&self.spec, dead_letters).await;
            let offered = self.offers().time_left(self.spec.generation, Instant::now()).filter(|_| !dead_letters);
            if (supply.visible > 0 && offered.is_none()) || supply.is_full != was_full || self.replica.is_removed() {
                return;
            }
            let now = self.replica.node().clock.now();
            let hidden = supply.next_visible_at.map(|at| Duration::from_millis(at.0.saturating_sub(now.0)));
            tokio::select! {
                () = events.next() => {}
                () = tokio::time::sleep(offered.or(hidden).unwrap_or(WATCH_MAX).min(WATCH_MAX)) => {}
                () = async { drop(status.wait_for(|status| !status.leading).await) } => return,
            }
        }
    }
}

impl QueueShardApi {
    fn led(&self, queue: &v1::QueueRef, shard: &v1::QueueShardRef) -> Result<Led, WireError> {
        let replica = self.0.replica(shard.shard.as_ref())?;
        let since = (queue.start_ms > 0).then_some(UnixMillis(queue.start_ms));
        let start = CursorStart { after: number(&shard.start_after, &replica.spec())?, since };
        let v1::QueueRef { generation, max_receives, open_shards, delay_ms, .. } = *queue;
        Ok(Led { replica, spec: QueueSpec { generation, start, max_receives, open_shards, delay_ms } })
    }

    async fn open(&self, queue: Option<v1::QueueRef>, shard: Option<v1::QueueShardRef>) -> Result<Led, WireError> {
        let queue = queue.unwrap_or_default();
        let led = self.led(&queue, &shard.unwrap_or_default())?;
        let opened = led.replica.open_queue(&led.spec, &known_queues(queue.known)?).await;
        opened.map_err(|error| self.error(&led.replica, error))?;
        Ok(led)
    }

    fn error(&self, replica: &Replica, error: QueueError) -> WireError {
        match error {
            QueueError::Read(error) => self.0.read_error(replica, error),
            QueueError::NotReplicated(error) => self.0.append_error(replica, error),
            QueueError::Busy => WireError::new(Reason::Throttled, error.to_string()),
            QueueError::Gone => WireError::new(Reason::TakenOver, error.to_string()),
        }
    }

    async fn take_records(&self, request: v1::TakeRequest) -> Result<v1::TakeResponse, WireError> {
        let led = self.open(request.queue, request.shard).await?;
        let (limit, dead_letters) = ((request.limit as usize).clamp(1, RECEIPTS_MAX), request.dead_letters);
        let take = Take { limit, hidden_ms: request.visibility_ms.min(VISIBILITY_MS_MAX), dead_letters };
        let _held = led.hold_offer(take).await;
        let taken = led.replica.take(led.spec.clone(), take).await.map_err(|error| self.error(&led.replica, error))?;
        let supply = led.supply(dead_letters).await;
        // The node keeps the offer while one receive at a time has room for all records.
        match !dead_letters && taken.len() < limit && (1..=limit).contains(&(supply.visible as usize)) {
            true => led.offers().renew(led.spec.generation, Instant::now()),
            false => led.offers().end(led.spec.generation),
        }
        let shard = led.replica.spec();
        let records = taken.into_iter().map(|delivery| to_message(delivery, led.spec.generation, &shard)).collect();
        Ok(v1::TakeResponse { records, supply: Some(supply) })
    }

    async fn settle_records(&self, request: v1::SettleRequest) -> Result<v1::ReceiptsResponse, WireError> {
        let Led { replica, spec } = self.open(request.queue, request.shard).await?;
        let (receipts, verdict) = verdict(request.what.ok_or_else(|| invalid("`what` is missing"))?);
        let is_of_queue =
            |receipt: &Receipt| (receipt.shard, receipt.generation) == (replica.spec().shard, spec.generation);
        let receipts: Option<Vec<_>> =
            receipts.iter().map(|text| Some(receipt_of(text, spec.generation, &replica)).filter(is_of_queue)).collect();
        let receipts = receipts.filter(|receipts| receipts.len() <= RECEIPTS_MAX);
        let receipts = receipts
            .ok_or_else(|| invalid("there are too many receipts, or they do not belong to this queue and shard"))?;
        let settled = replica.settle(spec, receipts, verdict).await.map_err(|error| self.error(&replica, error))?;
        let failed = (0..).zip(settled).filter_map(|(index, settled)| Some(to_failure(index, settled.err()?)));
        Ok(v1::ReceiptsResponse { failed: failed.collect() })
    }

    async fn count_records(&self, request: v1::CountRequest) -> Result<v1::CountResponse, WireError> {
        let Led { replica, spec } = self.open(request.queue, request.shard).await?;
        let count = replica.count_queue(&spec).await.map_err(|error| self.error(&replica, error))?;
        let Count { tally, has_more, delayed, oldest_visible } = count;
        let counts = v1::QueueCounts {
            visible: tally.visible,
            has_more_visible: has_more,
            delayed,
            in_flight: tally.in_flight,
            visible_dead_letters: tally.visible_dead_letters,
            in_flight_dead_letters: tally.in_flight_dead_letters,
            oldest_visible_ms: oldest_visible.map_or(0, |time| time.0),
        };
        Ok(v1::CountResponse { counts: Some(counts), full: tally.is_full })
    }

    async fn peek_letters(&self, request: v1::PeekRequest) -> Result<v1::PeekDeadLettersResponse, WireError> {
        let Led { replica, spec } = self.led(&request.queue.unwrap_or_default(), &request.shard.unwrap_or_default())?;
        let found = replica.state().with(|state| {
            let queue = state.queues().get(spec.generation)?;
            let places = queue.open_records(true).all().take((request.limit as usize).min(RECEIPTS_MAX));
            let noted = |place| Some((place, queue.record(place)?.receives, queue.reason(place).to_owned()));
            Some(places.filter_map(noted).collect::<Vec<_>>())
        });
        let mut letters = Vec::new();
        for (place, receive_count, reason) in found.unwrap_or_default() {
            let batch =
                first_from(&replica, place.index()).await.map_err(|error| self.0.read_error(&replica, error))?;
            letters.extend(batch.filter(|batch| batch.index == place.index()).map(|batch| v1::PeekedDeadLetter {
                sequence_number: replica.spec().sequence_number(batch, place.record()).to_string(),
                arrived_ms: batch.arrived.0,
                receive_count,
                reason,
            }));
        }
        Ok(v1::PeekDeadLettersResponse { letters })
    }

    async fn watch_shards(&self, request: v1::WatchQueueRequest) -> Result<v1::WatchQueueResponse, WireError> {
        let (queue, dead_letters) = (request.queue.unwrap_or_default(), request.dead_letters);
        let (mut led, mut refusal) = (Vec::new(), None);
        for shard in &request.shards {
            match self.led(&queue, shard) {
                Ok(shard) => led.push(shard),
                Err(error) => refusal = Some(error),
            }
        }
        match refusal {
            Some(error) if led.is_empty() => return Err(error),
            Some(_) => {}
            None => {
                let was_full = |led: &Led| request.full_shards.contains(&led.replica.spec().shard.0);
                let mut news: FuturesUnordered<_> =
                    led.iter().map(|led| led.news(dead_letters, was_full(led))).collect();
                let _ = tokio::time::timeout(Duration::from_millis(request.wait_ms).min(WATCH_MAX), news.next()).await;
            }
        }
        let still_led = led.iter().filter(|led| led.replica.status().leading && !led.replica.is_removed());
        let supplies: Vec<_> = still_led.map(|led| led.offer(dead_letters)).collect();
        Ok(v1::WatchQueueResponse { supplies: futures::future::join_all(supplies).await })
    }
}

fn invalid(text: &str) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

/// A receipt, or one for the dead letter with this sequence number.
fn receipt_of(text: &str, generation: u64, replica: &Replica) -> Receipt {
    Receipt::parse(text).unwrap_or_else(|| {
        let shard = replica.spec();
        // A number of another stream names no record.
        let named = number(text, &shard).ok().flatten();
        let place = named.map_or(u64::MAX, |named| Place::new(named.raft_index(), named.record()).0);
        Receipt { is_dead_letter: true, shard: shard.shard, generation, place, received_ms: ANY_DELIVERY }
    })
}

fn known_queues(known: Option<v1::KnownQueues>) -> Result<KnownQueues, WireError> {
    let v1::KnownQueues { generations, revision } = known.unwrap_or_default();
    match generations.len() {
        ..=KNOWN_MAX => Ok(KnownQueues { generations, revision }),
        _ => Err(invalid("`known` lists too many queues")),
    }
}

/// The receipts of a request, and what it says about their records.
fn verdict(what: What) -> (Vec<String>, Verdict) {
    match what {
        What::Ack(request) => (request.receipts, Verdict::Ack),
        What::Restore(request) => (request.receipts, Verdict::Restore),
        What::Extend(request) => (request.receipts, Verdict::Extend { hidden_ms: request.visibility_ms }),
        What::Reject(v1::RejectRequest { receipts, reason, delay_ms, give_up, unhandled, .. }) => {
            let hidden_ms = delay_ms.map(|delay_ms| delay_ms.min(VISIBILITY_MS_MAX));
            let verdict = match (give_up, unhandled) {
                (true, _) => Verdict::GiveUp { reason },
                (_, true) => Verdict::Unhandled { hidden_ms: hidden_ms.unwrap_or(0) },
                _ => Verdict::Failed { reason, hidden_ms },
            };
            (receipts, verdict)
        }
    }
}

fn to_failure(index: u32, error: ReceiptError) -> v1::FailedReceipt {
    let failure = match error {
        ReceiptError::NeverReceived | ReceiptError::HiddenTooLong => ReceiptFailure::Invalid,
        ReceiptError::NotInFlight | ReceiptError::NoDeadLetter => ReceiptFailure::NotInFlight,
    };
    v1::FailedReceipt { index, failure: failure.into(), message: error.to_string() }
}

fn to_message(delivery: Delivery, generation: u64, spec: &ReplicaSpec) -> v1::ReceivedRecord {
    let shard = spec.shard;
    let receipt = delivery.receipt(shard, generation);
    let Delivery { place, batch, record, attributes, state, reason, is_alone } = delivery;
    let record = v1::WorkRecord {
        sequence_number: spec.sequence_number(batch, place.record()).to_string(),
        arrived_ms: batch.arrived.0,
        partition_key: record.partition_key,
        data: record.data,
        explicit_hash_key: record.explicit_hash_key.map(|key| key.to_string()).unwrap_or_default(),
        ..thalweg_proto::attributes::to_work(attributes.view())
    };
    v1::ReceivedRecord {
        receipt: receipt.to_string(),
        shard: shard.0,
        records: vec![record],
        receive_count: state.receives,
        first_received_ms: state.first_received,
        alone: is_alone,
        reason,
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl QueueShardService for QueueShardApi {
    async fn take(&self, request: Request<v1::TakeRequest>) -> Answer<v1::TakeResponse> {
        Ok(Response::new(self.take_records(request.into_inner()).await?))
    }

    async fn settle(&self, request: Request<v1::SettleRequest>) -> Answer<v1::ReceiptsResponse> {
        Ok(Response::new(self.settle_records(request.into_inner()).await?))
    }

    async fn count(&self, request: Request<v1::CountRequest>) -> Answer<v1::CountResponse> {
        Ok(Response::new(self.count_records(request.into_inner()).await?))
    }

    async fn peek(&self, request: Request<v1::PeekRequest>) -> Answer<v1::PeekDeadLettersResponse> {
        Ok(Response::new(self.peek_letters(request.into_inner()).await?))
    }

    async fn watch(&self, request: Request<v1::WatchQueueRequest>) -> Answer<v1::WatchQueueResponse> {
        Ok(Response::new(self.watch_shards(request.into_inner()).await?))
    }

    async fn forget(&self, request: Request<v1::ForgetRequest>) -> Answer<v1::ForgetResponse> {
        let v1::ForgetRequest { shard, known } = request.into_inner();
        let replica = self.0.replica(shard.as_ref())?;
        replica.forget_queues(&known_queues(known)?).await.map_err(|error| self.error(&replica, error))?;
        Ok(Response::new(v1::ForgetResponse {}))
    }
}
