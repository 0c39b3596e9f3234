//! The Work call of a worker, which is made again whenever it breaks.

use std::sync::Arc;

use parking_lot::Mutex;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::work_response::What;
use thalweg_proto::v1::{
    Ack, Heartbeat, Join, Leased, Release, Revoking, WorkRecord, WorkRequest, WorkResponse, work_request,
};
use thalweg_types::{Attributes, ShardId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::inbox::{EndGuard, Inbox};
use super::leases::Leases;
use super::{Acknowledgement, GroupBatch, LeaseId, WorkError};
use crate::client::Client;
use crate::shard::read::ConsumedRecord;
use crate::transport::backoff::Backoff;
use crate::transport::retry::{CATALOG_DELAY_MAX, may_be_outdated};
use crate::transport::stub;
use crate::user_record::UserRecord;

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
    for number in 0.. {
        if done.is_closed() {
            return;
        }
        let addresses = client.pool().addresses();
        let address = addresses[next_address % addresses.len()].clone();
        *leases.lock() = Leases::of_call(number);
        inbox.clear();
        let call = Call { number, inbox: &inbox, leases: &leases, has_joined: false, trouble: None };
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
        tracing::debug!(address, %error, "the worker's call ended");
        if !has_answered && started.elapsed() >= client.request_timeout() {
            let text = format!("no node is responding at {}: {}", addresses.join(", "), error.message);
            inbox.end(Some(WorkError::Refused(WireError::new(Reason::Unavailable, text))));
            return;
        }
        if is_final(&error) {
            // Another node may not have heard of a new stream, group or key yet.
            let since = *refused_since.get_or_insert_with(Instant::now);
            let may_pass = may_be_outdated(error.reason) || error.reason == Reason::GroupNotFound;
            if !may_pass || since.elapsed() >= CATALOG_DELAY_MAX {
                inbox.end(Some(WorkError::Refused(error)));
                return;
            }
        }
        next_address += 1;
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
    inbox: &'w Inbox,
    leases: &'w Mutex<Leases>,
    has_joined: bool,
    /// Why the node cannot read a shard. It is shown while it is kept here.
    trouble: Option<Arc<WireError>>,
}

impl Call<'_> {
    async fn run(
        mut self,
        client: &Client,
        address: &str,
        join: &Join,
        done: &mut mpsc::UnboundedReceiver<Acknowledgement>,
    ) -> CallEnd {
        let (requests, receiver) = mpsc::unbounded_channel();
        let _ = requests.send(request(work_request::What::Join(join.clone())));
        let (ended, is_answered) = match open(client, address, receiver).await {
            Ok(responses) => (self.follow(client, responses, requests, done).await, true),
            Err((error, is_answered)) => (Err(error), is_answered),
        };
        match ended {
            Ok(()) => CallEnd::Left,
            Err(error) => CallEnd::Failed { error, has_joined: self.has_joined, is_answered },
        }
    }

    async fn follow(
        &mut self,
        client: &Client,
        mut responses: Streaming<WorkResponse>,
        requests: mpsc::UnboundedSender<WorkRequest>,
        done: &mut mpsc::UnboundedReceiver<Acknowledgement>,
    ) -> Result<(), WireError> {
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
                        if self.leases.lock().revoke(lease) {
                            send(requests.as_ref(), release(lease));
                        }
                    }
                    Ok(Some(WorkResponse { what: Some(What::Heartbeat(heartbeat)) })) => {
                        self.note_problem(client, heartbeat.problem);
                        send(requests.as_ref(), work_request::What::Heartbeat(Heartbeat::default()));
                    }
                    Ok(Some(response)) => self.handle(response)?,
                    Ok(None) if requests.is_none() => return Ok(()),
                    Ok(None) => return Err(WireError::new(Reason::Unavailable, "the node ended the call")),
                    // The node has learnt that the worker leaves, or the successor of the connection will.
                    Err(_) if requests.is_none() => return Ok(()),
                    Err(status) => return Err(failure(&status)),
                },
            }
        }
    }

    fn note_problem(&mut self, client: &Client, problem: String) {
        if self.trouble.is_none() && !problem.is_empty() {
            tracing::warn!(problem, "the worker is waiting for a shard that cannot be read");
        }
        self.trouble =
            (!problem.is_empty()).then(|| client.read_trouble.show(WireError::new(Reason::Unavailable, problem)));
    }

    fn handle(&mut self, response: WorkResponse) -> Result<(), WireError> {
        match response.what {
            Some(What::Leased(Leased { lease, shard, token, .. })) => {
                self.has_joined = true;
                self.leases.lock().begin(lease, ShardId(shard), token);
            }
            Some(What::Batch(batch)) => {
                let unknown = || WireError::new(Reason::Internal, "received a batch for an unknown lease");
                let (shard, token) = self.leases.lock().shard(batch.lease).ok_or_else(unknown)?;
                let sub_sequence_numbers = batch.records.iter().map(|record| record.sub_sequence_number).collect();
                let (records, attributes) = consumed(shard, batch.records)?;
                let batch = GroupBatch {
                    lease: LeaseId { call: self.number, lease: batch.lease },
                    shard,
                    token,
                    records,
                    millis_behind_latest: batch.millis_behind_latest,
                    sub_sequence_numbers,
                    attributes,
                };
                self.inbox.push(batch);
            }
            Some(What::Lost(lost)) => self.leases.lock().end(lost.lease),
            Some(What::Finished(finished)) => self.leases.lock().end(finished.lease),
            // `follow` answers the first two. Later versions may send further messages.
            Some(What::Revoking(_) | What::Heartbeat(_) | What::Committed(_)) | None => {}
        }
        Ok(())
    }
}

/// An error comes with whether it is the answer of a node.
async fn open(
    client: &Client,
    address: &str,
    requests: mpsc::UnboundedReceiver<WorkRequest>,
) -> Result<Streaming<WorkResponse>, (WireError, bool)> {
    let connection = client.pool().connection(address).await.map_err(|error| (error.into(), false))?;
    let mut groups = stub::groups(client.pool().call_channel(&connection, None));
    match groups.work(UnboundedReceiverStream::new(requests)).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => {
            let is_broken = crate::transport::retry::is_broken_connection(&status);
            if is_broken {
                client.pool().forget(&connection);
            }
            Err((failure(&status), !is_broken))
        }
    }
}

/// A broken connection counts as a node that is not available.
fn failure(status: &Status) -> WireError {
    match crate::transport::retry::is_broken_connection(status) {
        true => WireError::new(Reason::Unavailable, status.message()),
        false => WireError::from_status(status),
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
