//! Bounds the memory of gRPC responses that their clients have not read.
//!
//! Every frame counts for its tenant until it is sent, and reads of shards wait for that pool. HTTP/2 cannot take a frame
//! back, so the memory of a client that stops reading is freed only by closing its connection. The libraries then resume
//! at their positions.
//!
//! Holds: a client may pause for any time while no call waits for the pool and the pool is within its limit.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use thalweg_client::internal::ReadAhead;
use thalweg_memory::{Reservation, Share, Unsent};
use thalweg_proto::errors::{Reason, WireError};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tower::ServiceExt;

use super::bodies::hold_until_sent;
use super::{Connection, ConnectionMemory};

/// A client that reads at this rate does not count as stalled.
const SLOW_BYTES_PER_SECOND: f64 = 1024.0 * 1024.0;
/// How long a client may be stalled while calls wait for the pool, and while the pool exceeds its limit.
const STALL_WHILE_WANTED: Duration = Duration::from_secs(5);
const STALL_WHILE_EXCEEDED: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The method whose service fills a buffer without a reservation. Each of its unsent bytes stands for several in the node.
const FOLLOW: &str = "/thalweg.v1.PlainRecordService/Follow";
const FOLLOW_WEIGHT: usize = 4;
const FOLLOW_READ_AHEAD_BYTES: usize = 3 * 1024 * 1024;
/// How long a new call holds that many bytes. By then its frames show whether its client keeps up.
const FOLLOW_START: Duration = Duration::from_millis(250);
const FOLLOW_WAIT_MAX: Duration = Duration::from_secs(5);

/// Lets the services answer a call, whose responses count for `tenant`. Calls of nodes have no tenant.
pub(crate) async fn serve(services: Router, mut request: Request, tenant: Option<Arc<str>>) -> Response {
    let Some((tenant, connection)) = tenant.zip(request.extensions().get::<Arc<Connection>>().cloned()) else {
        let Ok(response) = services.oneshot(request).await;
        return response;
    };
    let unsent = Unsent::new(connection.node.grpc_answers.for_tenant(&tenant));
    let reads_ahead = request.uri().path() == FOLLOW;
    if reads_ahead && let Err(refusal) = admit_follow(unsent.share()).await {
        return Status::from(refusal).into_http();
    }
    request.extensions_mut().insert(unsent.clone());
    let pages = connection.node.read_ahead.for_tenant_of(unsent.share());
    request.extensions_mut().insert(ReadAhead::new(move |bytes| pages.try_reserve(bytes)));
    let Ok(response) = services.oneshot(request).await;
    hold_until_sent(response, move |bytes| {
        let read_ahead = if reads_ahead { (FOLLOW_WEIGHT * bytes).min(FOLLOW_READ_AHEAD_BYTES) } else { 0 };
        let id = connection.node.tick();
        let due = Instant::now() + Duration::from_secs_f64(bytes as f64 / SLOW_BYTES_PER_SECOND);
        connection.state.lock().frames_due.insert(id, due);
        Some(UnsentFrame { connection: connection.clone(), id, _memory: unsent.encoded(bytes + read_ahead) })
    })
}

async fn admit_follow(memory: &Share) -> Result<(), WireError> {
    let text = "this caller's share of the node's memory for responses is used up: read the open calls faster, open \
                fewer of them, or raise `memory_bytes`";
    let reserved = timeout(FOLLOW_WAIT_MAX, memory.reserve(FOLLOW_READ_AHEAD_BYTES)).await;
    let reserved = reserved.map_err(|_| WireError::new(Reason::Unavailable, text))?;
    tokio::spawn(async move {
        sleep(FOLLOW_START).await;
        drop(reserved);
    });
    Ok(())
}

struct UnsentFrame {
    connection: Arc<Connection>,
    id: u64,
    _memory: Reservation,
}

impl Drop for UnsentFrame {
    fn drop(&mut self) {
        self.connection.state.lock().frames_due.remove(&self.id);
    }
}

/// While the pool is short, closes the stalled connections of the tenants that hold most. Runs until the node ends.
pub(crate) async fn close_stalled(node: Arc<ConnectionMemory>) {
    let pool = &node.grpc_answers;
    loop {
        sleep(CHECK_INTERVAL).await;
        let stall_max = match pool.used_bytes() > pool.limit_bytes() {
            true => STALL_WHILE_EXCEEDED,
            false if pool.waiting() > 0 => STALL_WHILE_WANTED,
            false => continue,
        };
        let stalled = node.connections().into_iter().filter_map(|connection| {
            let state = connection.state.lock();
            state.frames_due.values().next().filter(|due| due.elapsed() > stall_max)?;
            let memory = pool.for_tenant(&state.tenant);
            memory.has_fair_share().then(|| (connection.clone(), memory))
        });
        // Collected first, because each eviction lowers the fair share by which the next tenant would be judged.
        for (connection, memory) in Vec::from_iter(stalled) {
            memory.note_held_back();
            connection.evict();
        }
    }
}
