//! The Work call of a worker, which is made again whenever it breaks.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{
    Ack, Heartbeat, Join, Leased, Release, Revoking, WorkRecord, WorkRequest, WorkResponse, work_request,
};
use thalweg_proto::zone::REDIRECT_HEADER;
use thalweg_types::{Attributes, ShardId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status, Streaming};

use super::inbox::{EndGuard, Inbox};
use super::leases::Leases;
use super::{Acknowledgement, GroupBatch, LeaseId, WorkError};
use crate::client::Client;
use crate::internal::META_PLANNED;
use crate::shard::read::ConsumedRecord;
use crate::transport::backoff::Backoff;
use crate::transport::retry::{CATALOG_DELAY_MAX, is_broken_connection, leader_hint, may_be_outdated};
use crate::transport::stub;
use crate::user_record::UserRecord;

/// How long a worker asks for no redirect after the node in its zone has failed.
const REDIRECT_PAUSE: Duration = Duration::from_secs(10);

/// How a call ended.
enum CallEnd {
    /// The worker has left, or was dropped.
    Left,
    Failed {
        error: WireError,
        has_joined: bool,
        /// A node has answered, if only with an error.
        is_answered: bool,
    },
}

/// Works until the worker leaves or the cluster refuses it for good.
pub(super) async fn run(
    client: Client,
    join: Join,
    mut done: mpsc::UnboundedReceiver<Acknowledgement>,
    inbox: Arc<Inbox>,
    leases: Arc<Mutex<Leases>>,
) {
    let _end = EndGuard(&inbox);
    let mut backoff = Backoff::seeded(client.random().seed());
    let (mut refused_since, mut next_address): (Option<Instant>, usize) = (None, 0);
    let (started, mut has_answered) = (Instant::now(), false);
    let mut redirect = None;
    let mut redirects_from = started;
    for number in 0.. {
        if done.is_closed() {
            return;
        }
        let addresses = client.pool().addresses();
        let is_redirected = redirect.is_some();
        let may_redirect = client.options().zone.is_some() && !is_redirected && Instant::now() >= redirects_from;
        let address = redirect.take().unwrap_or_else(|| addresses[next_address % addresses.len()].clone());
        *leases.lock() = Leases::of_call(number);
        inbox.change(|pending| pending.lose(|_| true));
        let mut call = Call {
            number,
            may_redirect,
            inbox: &inbox,
            leases: &leases,
            has_joined: false,
            trouble: None,
            node_address: None,
        };
        let error = match call.run(&client, &address, &join, &mut done).await {
            CallEnd::Left => return,
            CallEnd::Failed { error, has_joined, is_answered } => {
                has_answered |= is_answered;
                if has_joined {
                    backoff.reset();
                    refused_since = None;
                }
                error
            }
        };
        redirect = leader_hint(&error).filter(|_| may_redirect);
        if redirect.is_some() {
            continue;
        }
        tracing::debug!(address, %error, "the worker's call ended");
        inbox.stats.lock().nodes.clear();
        if !error.metadata.contains_key(META_PLANNED) {
            let mut stats = inbox.stats.lock();
            stats.retries += 1;
            stats.problem = Some(error.message.clone());
        }
        if !has_answered && started.elapsed() >= client.request_timeout() {
            let text = format!("no node is responding at {}: {}", addresses.join(", "), error.message);
            inbox.end(Some(WorkError::Refused(WireError::new(Reason::Unavailable, text))));
            return;
        }
        if is_redirected && call.node_address.is_none() {
            // The advertised address may be unusable from here.
            redirects_from = Instant::now() + REDIRECT_PAUSE;
        } else if is_final(&error) {
            // Another node may not have heard of a new stream, group or key yet.
            let since = *refused_since.get_or_insert_with(Instant::now);
            let may_pass = may_be_outdated(error.reason) || error.reason == Reason::GroupNotFound;
            if !may_pass || since.elapsed() >= CATALOG_DELAY_MAX {
                inbox.end(Some(WorkError::Refused(error)));
                return;
            }
        }
        next_address += 1;
        // The failed node may also be known under its advertised address.
        let known = client.pool().addresses();
        next_address += usize::from(call.node_address.as_ref() == Some(&known[next_address % known.len()]));
        tokio::time::sleep(backoff.next_for_other_node()).await;
    }
}

fn is_final(error: &WireError) -> bool {
    !matches!(
        error.reason,
        Reason::Unavailable
            | Reason::Timeout
            | Reason::OutcomeUnknown
            | Reason::NotLeader
            | Reason::Throttled
            | Reason::Internal
    )
}

struct Call<'w> {
    number: u64,
    /// Whether the node may send the worker to one in the worker's zone.
    may_redirect: bool,
    inbox: &'w Inbox,
    leases: &'w Mutex<Leases>,
    has_joined: bool,
    /// Why the node cannot read a shard. It is shown while it is kept here.
    trouble: Option<Arc<WireError>>,
    /// The address that the node advertises, from its heartbeats.
    node_address: Option<String>,
}

impl Call<'_> {
    async fn run(
        &mut self,
        client: &Client,
        address: &str,
        join: &Join,
        done: &mut mpsc::UnboundedReceiver<Acknowledgement>,
    ) -> CallEnd {
        let connection = match client.pool().connection(address).await {
            Ok(connection) => connection,
            Err(error) => return CallEnd::Failed { error: error.into(), has_joined: false, is_answered: false },
        };
        let (requests, receiver) = mpsc::unbounded_channel();
        let _ = requests.send(request(work_request::What::Join(join.clone())));
        let mut work = Request::new(UnboundedReceiverStream::new(receiver));
        if self.may_redirect {
            work.metadata_mut().insert(REDIRECT_HEADER, 1.into());
        }
        let (status, is_answered) = match stub::groups(client.pool().call_channel(&connection, None)).work(work).await {
            Ok(responses) => {
                self.inbox.stats.lock().nodes = vec![address.to_owned()];
                let Err(status) = self.follow(client, responses.into_inner(), requests, done).await else {
                    return CallEnd::Left;
                };
                (status, true)
            }
            Err(status) => (status, false),
        };
        let is_broken = is_broken_connection(&status);
        let error = if is_broken {
            client.pool().forget(&connection);
            WireError::new(Reason::Unavailable, status.message())
        } else {
            client.pool().leave(&connection);
            WireError::from_status(&status)
        };
        CallEnd::Failed { error, has_joined: self.has_joined, is_answered: is_answered || !is_broken }
    }

    async fn follow(
        &mut self,
        client: &Client,
        mut responses: Streaming<WorkResponse>,
        requests: mpsc::UnboundedSender<WorkRequest>,
        done: &mut mpsc::UnboundedReceiver<Acknowledgement>,
    ) -> Result<(), Status> {
        // Dropped when the worker leaves, which closes this side of the call.
        let mut requests = Some(requests);
        let send = |requests: Option<&mpsc::UnboundedSender<WorkRequest>>, what| {
            let _ = requests.map(|requests| requests.send(request(what)));
        };
        let release = |lease| work_request::What::Release(Release { lease });
        loop {
            tokio::select! {
                next = done.recv(), if requests.is_some() => match next {
                    Some(Acknowledgement { lease, up_to }) if lease.call == self.number => {
                        let ack = Ack {
                            lease: lease.lease,
                            up_to: up_to.sequence_number.to_string(),
                            sub_sequence_number: up_to.sub_sequence_number,
                        };
                        send(requests.as_ref(), work_request::What::Ack(ack));
                        if self.leases.lock().acknowledge(lease.lease, up_to) {
                            send(requests.as_ref(), release(lease.lease));
                        }
                    }
                    // The records of an earlier call are delivered again.
                    Some(_) => {}
                    None => requests = None,
                },
                response = responses.message() => match response {
                    Ok(Some(WorkResponse { what: Some(What::Revoking(Revoking { lease, .. })) })) => {
                        if self.revoke(lease) {
                            send(requests.as_ref(), release(lease));
                        }
                    }
                    Ok(Some(WorkResponse { what: Some(What::Heartbeat(heartbeat)) })) => {
                        self.note_heartbeat(client, heartbeat);
                        send(requests.as_ref(), work_request::What::Heartbeat(self.inbox.heartbeat(self.number)));
                    }
                    Ok(Some(response)) => self.handle(response)?,
                    Ok(None) if requests.is_none() => return Ok(()),
                    Ok(None) => return Err(WireError::new(Reason::Unavailable, "the node ended the call").into()),
                    // The node has learnt that the worker leaves, or the successor of the connection will.
                    Err(_) if requests.is_none() => return Ok(()),
                    Err(status) => return Err(status),
                },
            }
        }
    }

    fn id(&self, lease: u64) -> LeaseId {
        LeaseId { call: self.number, lease }
    }

    /// Returns whether the shard has to be released now.
    fn revoke(&self, lease: u64) -> bool {
        let id = self.id(lease);
        if let Some(kept) = self.inbox.change(|pending| pending.revoke(id)) {
            self.leases.lock().hand_out(id, kept);
        }
        self.leases.lock().revoke(lease)
    }

    fn note_heartbeat(&mut self, client: &Client, heartbeat: Heartbeat) {
        let Heartbeat { problem, lag_ms, unacked_bytes, node_address, .. } = heartbeat;
        self.node_address = Some(node_address);
        let problem = Some(problem).filter(|problem| !problem.is_empty());
        let mut stats = self.inbox.stats.lock();
        if problem.is_some() && problem != stats.problem {
            tracing::warn!(problem, "the worker is waiting for a shard that cannot be read");
        }
        self.trouble =
            problem.clone().map(|problem| client.read_trouble.show(WireError::new(Reason::Unavailable, problem)));
        stats.problem = problem;
        stats.lag = Duration::from_millis(lag_ms);
        stats.buffered_bytes = unacked_bytes;
    }

    fn handle(&mut self, response: WorkResponse) -> Result<(), WireError> {
        match response.what {
            Some(What::Leased(Leased { lease, shard, token, ancestors, .. })) => {
                self.has_joined = true;
                self.leases.lock().begin(lease, ShardId(shard), token);
                self.inbox.change(|pending| pending.begin(self.id(lease), ShardId(shard), token, ancestors));
            }
            Some(What::Batch(batch)) => {
                let unknown = || WireError::new(Reason::Internal, "received a batch for an unknown lease");
                let (shard, token) = self.leases.lock().shard(batch.lease).ok_or_else(unknown)?;
                let sub_sequence_numbers = batch.records.iter().map(|record| record.sub_sequence_number).collect();
                let (records, attributes) = consumed(shard, batch.records)?;
                let batch = GroupBatch {
                    lease: self.id(batch.lease),
                    shard,
                    token,
                    records,
                    millis_behind_latest: batch.millis_behind_latest,
                    sub_sequence_numbers,
                    attributes,
                };
                self.inbox.stats.lock().records += batch.records.len() as u64;
                self.inbox.change(|pending| pending.push(batch, Instant::now()));
            }
            Some(What::Flush(flush)) => {
                self.inbox.change(|pending| pending.flush(self.id(flush.lease), flush.is_shard_end))
            }
            Some(What::Lost(lost)) => {
                self.leases.lock().end(lost.lease);
                self.inbox.change(|pending| pending.lose(|id| id == self.id(lost.lease)));
            }
            Some(What::Finished(finished)) => {
                self.leases.lock().end(finished.lease);
                // Nodes of earlier releases send no `Flush`.
                self.inbox.change(|pending| pending.flush(self.id(finished.lease), true));
            }
            // `follow` answers the first two. Later versions may send further messages.
            Some(What::Revoking(_) | What::Heartbeat(_) | What::Committed(_)) | None => {}
        }
        Ok(())
    }
}

fn request(what: work_request::What) -> WorkRequest {
    WorkRequest { what: Some(what) }
}

/// The records of a message, and their attributes up to the last record that has any.
fn consumed(shard: ShardId, received: Vec<WorkRecord>) -> Result<(Vec<ConsumedRecord>, Vec<Attributes>), WireError> {
    let mut records = Vec::with_capacity(received.len());
    let mut attributes = Vec::new();
    for record in received {
        let mut record = UserRecord::from_wire(shard, record)?;
        if !record.attributes.view().is_empty() {
            attributes.resize(records.len(), Attributes::NONE);
            attributes.push(std::mem::take(&mut record.attributes));
        }
        records.push(record.into());
    }
    Ok((records, attributes))
}
