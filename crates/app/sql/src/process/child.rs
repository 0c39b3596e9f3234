//! A process that computes statements: a child of a listener or a worker, or the command itself.
//!
//! Holds: statements run on threads of their own, so the first thread can end the process whatever they do.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::memory_pool::MemoryReservation;
use datafusion_postgres::pgwire::api::ConnectionHandle;
use thalweg_client::{Client, Credentials};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::oneshot;

use super::memory::{Budget, used_bytes};
use super::{CANCEL, CHILD_VARIABLE, OVERDUE, Role, Setup, UNSTOPPABLE, receive};
use crate::limits::{planning, stopping};
use crate::session::PARTITIONS_MAX;
use crate::{Engine, Options, SqlError, postgres, schedule};

/// Enough for the deepest statement within the [`limits`](crate::limits). Only the part that is used takes memory.
const STACK_BYTES: usize = 64 * 1024 * 1024;
/// How long the tasks of an abandoned statement get to remove their temporary files.
const SHUTDOWN_MAX: Duration = Duration::from_millis(100);

/// Whether a listener or a worker has started this process. It must then call [`serve_parent`].
pub fn is_child() -> bool {
    std::env::var_os(CHILD_VARIABLE).is_some()
}

/// Runs the statements of a command. If they exceed the budget that follows from `memory_bytes`, or the time for planning,
/// they go on running, and the caller must end the process.
pub async fn supervise<T: Send + 'static>(
    memory_bytes: u64,
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> Result<T, SqlError> {
    let budget = Budget { pool_bytes: memory_bytes };
    let mut work = std::pin::pin!(on_own_threads(work));
    let mut overdue = std::pin::pin!(planning::overdue());
    loop {
        let used = [used_bytes("self")];
        if budget.to_end(&used).is_some() {
            return Err(budget.refusal());
        }
        tokio::select! {
            outcome = &mut work => return outcome.map_err(SqlError::failed),
            () = &mut overdue => return Err(planning::refusal()),
            () = tokio::time::sleep(budget.pause(&used)) => {}
        }
    }
}

/// Computes for the parent until it closes a socket. `client` has no key, and `options` no tables: the parent sends both.
pub async fn serve_parent(options: Options, client: Client) -> io::Result<()> {
    // If the machine runs out of memory first, the kernel should not choose the parent.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let Setup { role, key, token, tables } = receive(&mut socket(io::stdin())?).await?;
    let engine = Engine::new(Options { tables, ..options }).map_err(io::Error::other)?;
    let statement = Arc::new(ConnectionHandle::new());
    let following = follow_orders(socket(io::stdout())?, engine.reservation("other processes"), statement.clone());
    let work = async move || {
        let client = match (token, key) {
            (Some((path, name)), _) => client.with_credentials(Credentials::from_token_file(path, name)),
            (None, Some((id, secret))) => client.with_credentials(Credentials::new(id, secret)),
            (None, None) => client,
        };
        let socket = socket(io::stdin())?;
        match role {
            Role::Connection(key) => {
                let session = engine.session(client).map_err(io::Error::other)?;
                postgres::serve_statements(socket, session, key, statement).await
            }
            Role::Windows => schedule::serve_windows(socket, &engine, &client).await,
        }
    };
    tokio::select! {
        outcome = on_own_threads(work) => outcome?,
        () = following => Ok(()),
        () = planning::overdue() => socket(io::stdout())?.write_u8(OVERDUE).await,
        () = stopping::overdue() => socket(io::stdout())?.write_u8(UNSTOPPABLE).await,
    }
}

fn socket(inherited: impl AsFd) -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(inherited.as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

async fn follow_orders(mut orders: UnixStream, taken: MemoryReservation, statement: Arc<ConnectionHandle>) {
    while let Ok(order) = orders.read_u64().await {
        if order == CANCEL {
            stopping::note_cancelled();
            statement.cancel().await;
            let _ = orders.write_u8(0).await;
        } else {
            taken.resize(order as usize);
        }
    }
}

async fn on_own_threads<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (done, outcome) = oneshot::channel();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(2 * PARTITIONS_MAX);
    builder.enable_all().worker_threads(threads).thread_stack_size(STACK_BYTES);
    std::thread::Builder::new().name("statements".to_owned()).stack_size(STACK_BYTES).spawn(move || {
        let _ = done.send(builder.build().map(|runtime| {
            let outcome = runtime.block_on(work());
            runtime.shutdown_timeout(SHUTDOWN_MAX);
            outcome
        }));
    })?;
    outcome.await.map_err(|_| io::Error::other(SqlError::panicked()))?
}
