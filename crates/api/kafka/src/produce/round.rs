//! Writes the batches of a round: the Produce requests of a connection that have arrived together.
//!
//! ```text
//!   requests ──► a lane for each partition ──► groups of lanes ──► one merged entry ──► the other batches of each lane,
//!                                              of the same shard                        one after the other
//! ```
//! Holds: a lane has the batches of its partition in the order of their requests. A batch is written separately only when
//! all earlier ones of its partition have an outcome.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};
use thalweg_catalog::{Catalog, FeatureLevel, Stream};
use tokio::time::Instant;

use super::ahead::Ahead;
use super::divide::NAMED_RECORDS_MAX;
use super::merge::{self, Group};
use super::quota::Bill;
use super::route::Route;
use super::sequence::{Numbered, WINDOW_BATCHES};
use super::{CALLS_MAX, Incoming, WRITE_PARTITIONS, Written, producer_key, with_epoch};
use crate::connection::{Session, serving, stream_name};
use crate::failure::{Code, Result};
use crate::wire::batch::Batch;
use crate::wire::unpacking::{Expansion, Tally};

/// A request has at most one batch for a partition. So a shard still remembers all batches of a merged entry when the
/// client repeats them, even if it has sent some more since.
pub(crate) const ROUND_REQUESTS_MAX: usize = WINDOW_BATCHES / 2;
/// Lanes of one group that write separate batches at the same time.
const GROUP_CALLS_MAX: usize = 16;
/// Shorter than clients wait by default, so that they get the reason.
const TIMEOUT_MAX: Duration = Duration::from_secs(20);
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Decompressing and storing so many bytes takes about as long as one entry of a request.
const UNPACKED_BYTES_PER_ENTRY: usize = 128;

/// The position of a batch's answer among the responses of a round.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    request: usize,
    topic: usize,
    partition: usize,
}

type Outcomes = Vec<(Slot, Result<Written>)>;

/// The batches of a round for one partition.
#[derive(Default)]
pub(super) struct Lane {
    pub(super) batches: Vec<(Slot, Incoming)>,
    /// How many of the first ones may be part of a merged entry.
    pub(super) mergeable: usize,
    /// The previous batch of the producer, if this lane is sent before that batch has an outcome.
    pub(super) follows: Option<Numbered>,
}

/// A round whose requests are checked.
pub(crate) struct Round {
    pub(super) level: FeatureLevel,
    pub(super) timeout: Duration,
    acks: Vec<i16>,
    /// They report a failure for each batch until it has an outcome.
    responses: Vec<ProduceResponse>,
    pub(super) lanes: BTreeMap<(TopicName, i32), Lane>,
    malformed: Outcomes,
    pub(super) bills: BTreeMap<TopicName, Bill>,
    expansion: Expansion,
    /// Replaces `lanes` if the round is sent ahead.
    pub(super) ahead: Ahead,
}

impl Round {
    pub(crate) fn has_compressed_batch(&self) -> bool {
        self.batches().any(Batch::is_compressed)
    }

    pub(crate) fn record_count(&self) -> usize {
        self.batches().map(|batch| batch.record_count as usize).sum()
    }

    fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.lanes.values().flat_map(|lane| &lane.batches).map(|(_, incoming)| &incoming.batch)
    }
}

impl Session {
    pub(crate) async fn check_round(&mut self, requests: Vec<ProduceRequest>) -> Round {
        let timeout_ms = requests.iter().map(|request| request.timeout_ms).min().unwrap_or(0);
        let names = Vec::from_iter(requests.iter().flat_map(|it| &it.topic_data).map(|topic| topic.name.as_str()));
        let catalog = self.catalog_with(names.into_iter()).await;
        let mut round = Round {
            level: catalog.feature_level(),
            timeout: Duration::from_millis(timeout_ms.max(0) as u64).clamp(TIMEOUT_MIN, TIMEOUT_MAX),
            acks: requests.iter().map(|request| request.acks).collect(),
            responses: Vec::new(),
            lanes: BTreeMap::new(),
            malformed: Outcomes::new(),
            bills: BTreeMap::new(),
            expansion: Expansion::new(requests.iter().flat_map(batches).map(<[u8]>::len).sum()),
            ahead: Ahead::default(),
        };
        // Only an idempotent producer is sure to retry, and to keep its order when it changes brokers.
        let is_idempotent = !round.acks.contains(&0) && requests.iter().flat_map(batches).all(Batch::has_producer);
        let refresh = match is_idempotent {
            true => self.take_refresh().and_then(|()| self.check_detour(&catalog, &requests)),
            false => Ok(()),
        };
        self.is_closing |= refresh.is_err();
        for request in requests {
            self.add_request(&mut round, &catalog, request, &refresh);
        }
        round
    }

    /// Writes what is not stored yet. All earlier rounds must be finished. The timeout counts from `since`.
    ///
    /// Returns the response to each request, or `None` if the producer wants none. It can then only learn of a failure by
    /// the end of its connection, for which the error gives the reason.
    pub(crate) async fn finish_round(
        &mut self,
        mut round: Round,
        since: Instant,
    ) -> Vec<Result<Option<ProduceResponse>, String>> {
        let deadline = since + round.timeout;
        for (topic, bill) in &mut round.bills {
            // The other half of the time is left for writing.
            if !bill.is_paid
                && let Err(failure) = self.prepay(bill, deadline - round.timeout / 2).await
            {
                for (_, lane) in round.lanes.range_mut((topic.clone(), i32::MIN)..=(topic.clone(), i32::MAX)) {
                    lane.batches.iter_mut().for_each(|(_, incoming)| incoming.route = Err(failure.clone()));
                }
            }
        }
        let mut outcomes = take(&mut round.malformed);
        let mut waves = take(&mut round.ahead.waves);
        if waves.is_empty() {
            let mut lanes = Vec::from_iter(take(&mut round.lanes).into_values());
            if round.level >= FeatureLevel::OWNERSHIP {
                lanes.iter_mut().for_each(|lane| self.find_mergeable(lane, None));
            }
            waves.push(merge::groups(lanes));
        }
        for wave in waves {
            let groups = futures::stream::iter(wave).map(|group| self.write_group(group, deadline));
            outcomes.extend(groups.buffer_unordered(CALLS_MAX).concat().await);
        }
        let mut nameable = NAMED_RECORDS_MAX;
        for (slot, outcome) in outcomes {
            let topic = &mut round.responses[slot.request].responses[slot.topic];
            let answer = &mut topic.partition_responses[slot.partition];
            let invalid = outcome.as_ref().err().into_iter().flat_map(|failure| &failure.records).take(nameable);
            answer.record_errors =
                invalid.map(|index| BatchIndexAndErrorMessage::default().with_batch_index(*index)).collect();
            nameable -= answer.record_errors.len();
            self.fill(answer, outcome);
        }
        self.settle_round(&mut round);
        round.responses.iter_mut().for_each(|response| response.throttle_time_ms = self.throttle_time_ms());
        round.acks.into_iter().zip(round.responses).map(|(acks, response)| response_for(acks, response)).collect()
    }

    /// Accounts for what the batches have decompressed to.
    pub(super) fn settle_round(&mut self, round: &mut Round) {
        self.note_expansion(round.expansion.excess_bytes() / UNPACKED_BYTES_PER_ENTRY);
        let pause = round.bills.values_mut().filter_map(|bill| self.settle(bill)).max_by_key(|pause| pause.delay);
        self.pause = pause.or(self.pause.take());
    }

    /// Checks the caller's rights, and adds each batch to its lane.
    fn add_request(&self, round: &mut Round, catalog: &Catalog, request: ProduceRequest, refresh: &Result<()>) {
        let mut topics = Vec::with_capacity(request.topic_data.len());
        for topic in request.topic_data {
            let stream = stream_name(&topic.name).and_then(|name| {
                self.permit(Code::TopicDenied, &[&["PutRecords"]], Some(&name))?;
                check_request(request.acks, catalog.feature_level())?;
                refresh.clone()?;
                serving(catalog, &name)
            });
            let mut bill = stream.as_ref().ok().map(|stream| {
                let new =
                    || Bill { stream: stream.clone(), prepaid_bytes: 0, is_paid: false, unpacked: Tally::default() };
                round.bills.entry(topic.name.clone()).or_insert_with(new)
            });
            let unpacked = bill.as_ref().map(|bill| bill.unpacked.clone()).unwrap_or_default();
            let mut answers = Vec::with_capacity(topic.partition_data.len());
            for data in topic.partition_data {
                let slot = Slot { request: round.responses.len(), topic: topics.len(), partition: answers.len() };
                let key = (topic.name.clone(), data.index);
                let answer = PartitionProduceResponse::default().with_index(data.index);
                answers.push(answer.with_error_code(Code::Unknown as i16));
                match Batch::parse(&data.records.unwrap_or_default(), round.expansion.clone(), unpacked.clone()) {
                    Ok(batch) => {
                        if let Some(bill) = &mut bill {
                            bill.prepaid_bytes += batch.least_payload_bytes();
                        }
                        let incoming = self.incoming(&topic.name, stream.clone(), data.index, batch);
                        round.lanes.entry(key).or_default().batches.push((slot, incoming));
                    }
                    Err(failure) => round.malformed.push((slot, Err(failure))),
                }
            }
            topics.push(TopicProduceResponse::default().with_name(topic.name).with_partition_responses(answers));
        }
        round.responses.push(ProduceResponse::default().with_responses(topics));
    }

    fn incoming(&self, name: &str, stream: Result<Arc<Stream>>, index: i32, batch: Batch) -> Incoming {
        let (id, first) = match batch.producer {
            Some((id, epoch)) => (with_epoch(id, epoch), batch.first_sequence as u64),
            None => {
                (self.producers.random, self.producers.records.fetch_add(batch.record_count.into(), Ordering::Relaxed))
            }
        };
        let route = stream.and_then(|stream| {
            let count = stream.settings.partitions.map_or(WRITE_PARTITIONS, |partitions| partitions.0);
            let partition = crate::read::partition(&stream, count, index)?;
            Ok(Route::new(stream, partition))
        });
        let numbered = Numbered::at(first, batch.record_count);
        Incoming { batch, producer: producer_key(id, index, name), numbered, route }
    }

    /// Writes the mergeable batches of these lanes as one entry, and then all batches that are left separately.
    async fn write_group(&self, Group { mut lanes, attempt }: Group, deadline: Instant) -> Outcomes {
        let mut outcomes = Outcomes::new();
        let mut is_in_doubt = false;
        let has_several = lanes.iter().map(|lane| lane.mergeable).sum::<usize>() > 1;
        if let Some(attempt) = attempt.or_else(|| has_several.then(|| self.attempt(&lanes, deadline))?) {
            match attempt.await {
                Ok(stored) => {
                    let written = self.note_merged(&lanes, &stored);
                    let slots = lanes.iter_mut().flat_map(Lane::take_mergeable);
                    outcomes.extend(slots.zip(written.into_iter().map(Ok)));
                    lanes.retain(|lane| !lane.batches.is_empty());
                }
                Err(failure) => is_in_doubt = failure.perhaps_applied,
            }
        }
        let rest = futures::stream::iter(lanes).map(|lane| self.write_lane(lane, is_in_doubt, deadline).boxed());
        let rest: Outcomes = rest.buffer_unordered(GROUP_CALLS_MAX).concat().await;
        outcomes.extend(rest);
        outcomes
    }

    /// `is_in_doubt` says that the mergeable batches are in an entry whose outcome is unknown.
    async fn write_lane(&self, lane: Lane, is_in_doubt: bool, deadline: Instant) -> Outcomes {
        let mut outcomes = Vec::with_capacity(lane.batches.len());
        for (slot, incoming) in lane.batches {
            let is_retry = is_in_doubt && outcomes.len() < lane.mergeable;
            let outcome = match self.write_batch(incoming, is_retry, deadline).await {
                // Any other code would tell the client that the batch is not written.
                Err(failure) if is_retry => Err(Code::TimedOut.because(failure.text)),
                outcome => outcome,
            };
            outcomes.push((slot, outcome));
        }
        outcomes
    }

    fn fill(&self, answer: &mut PartitionProduceResponse, outcome: Result<Written>) {
        (answer.error_code, answer.error_message) = self.code_and_text(&outcome);
        let Written { offset, log_start, append_time_ms } = outcome.unwrap_or_default();
        answer.base_offset = offset.map_or(-1, u64::cast_signed);
        answer.log_start_offset = log_start.map_or(-1, u64::cast_signed);
        answer.log_append_time_ms = append_time_ms.unwrap_or(-1);
    }
}

impl Lane {
    /// Removes the mergeable batches, and returns the positions of their answers.
    fn take_mergeable(&mut self) -> Vec<Slot> {
        let count = take(&mut self.mergeable);
        self.batches.drain(..count).map(|(slot, _)| slot).collect()
    }
}

fn batches(request: &ProduceRequest) -> impl Iterator<Item = &[u8]> {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    partitions.filter_map(|data| data.records.as_deref())
}

fn check_request(acks: i16, level: FeatureLevel) -> Result<()> {
    match acks {
        _ if level < FeatureLevel::MANAGED_JOBS => {
            Err(Code::LeaderNotAvailable.because("the Kafka API is unavailable until all nodes are upgraded"))
        }
        -1..=1 => Ok(()),
        _ => Err(Code::InvalidAcks.because("`acks` must be 0, 1 or all")),
    }
}

fn response_for(acks: i16, response: ProduceResponse) -> Result<Option<ProduceResponse>, String> {
    if acks != 0 {
        return Ok(Some(response));
    }
    let mut answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let has_failed = answers.any(|answer| answer.error_code != 0);
    if has_failed { Err("records with `acks=0` were not written".to_owned()) } else { Ok(None) }
}
