//! The processes in which a listener and a worker have statements computed.
//!
//! ```text
//!   listener or worker ── stdin:  the setup, then Postgres' messages or windows ──► this program again, as a child
//!                      └─ stdout: orders ─────────────────────────────────────────►
//! ```
//! Both are sockets, on which the [`child`] answers. A thread cannot be stopped, and a failed allocation or a full stack
//! ends its whole process. So only a process keeps one user's statement from the others. [`memory`] has their budget.
//!
//! Holds: a listener and a worker parse and compute no statement. A child ends when its [`Process`] is dropped, and when
//! its parent ends.

mod child;
mod memory;

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{env, io};

use datafusion::common::runtime::SpawnedTask;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use thalweg_client::{Client, Credentials, Secret, StreamName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};

use crate::limits::{planning, stopping};
use crate::postgres::CancelKey;
use crate::{Options, SqlError, TableDefinition};
pub use child::{is_child, serve_parent, supervise};
use memory::Budget;

/// Set in the environment of a child.
const CHILD_VARIABLE: &str = "THALWEG_SQL_CHILD";
/// The order to cancel the statement, which the child confirms with a byte. Any other order is the part of the memory pool
/// that other processes have taken.
const CANCEL: u64 = u64::MAX;
/// The last byte of a child that ends because planning takes too long.
const OVERDUE: u8 = 1;
/// Likewise if a statement does not stop.
const UNSTOPPABLE: u8 = 2;
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// What a child cannot take from its arguments, which are those of its parent.
#[derive(Serialize, Deserialize)]
struct Setup {
    role: Role,
    key: Option<(String, Secret)>,
    /// The token file and its role, which take precedence over `key`, because the child may outlast a session.
    token: Option<(PathBuf, Option<String>)>,
    tables: BTreeMap<StreamName, TableDefinition>,
}

/// What a child is for.
#[derive(Serialize, Deserialize)]
pub(crate) enum Role {
    Connection(CancelKey),
    Windows,
}

/// Starts children, and keeps them within one budget of memory.
pub(crate) struct Processes {
    tables: BTreeMap<StreamName, TableDefinition>,
    budget: Budget,
    running: Arc<Mutex<Vec<Weak<Process>>>>,
    _watching: SpawnedTask<()>,
}

/// A child.
pub(crate) struct Process {
    child: Mutex<Child>,
    orders: OwnedWriteHalf,
    confirmations: tokio::sync::Mutex<OwnedReadHalf>,
    /// The last order about the memory pool.
    taken_bytes: AtomicU64,
    is_over_budget: AtomicBool,
    budget: Budget,
    /// Has its temporary files, which a killed process would leave behind.
    _folder: Option<TempDir>,
}

impl Processes {
    pub(crate) fn new(options: Options) -> Processes {
        let budget = Budget { pool_bytes: options.memory_bytes };
        let running = Arc::<Mutex<Vec<Weak<Process>>>>::default();
        let watched = running.clone();
        let watching = SpawnedTask::spawn(async move {
            loop {
                watched.lock().retain(|process| process.strong_count() > 0);
                let running = watched.lock().iter().filter_map(Weak::upgrade).collect();
                tokio::time::sleep(enforce(budget, running)).await;
            }
        });
        Processes { tables: options.tables, budget, running, _watching: watching }
    }

    /// Starts a child with the key of `client`. Returns it with the socket for its work.
    pub(crate) async fn start(&self, role: Role, client: &Client) -> Result<(Arc<Process>, UnixStream), SqlError> {
        let failed = |error| SqlError::Failed(format!("cannot start the query process: {error}"));
        let (process, mut socket) = Process::spawn(self.budget).map_err(failed)?;
        self.running.lock().push(Arc::downgrade(&process));
        let key = client.credentials().and_then(Credentials::key);
        let token = client.credentials().and_then(Credentials::token_file);
        let setup = Setup { role, key, token, tables: self.tables.clone() };
        send(&mut socket, &setup).await.map_err(failed)?;
        Ok((process, socket))
    }
}

/// Measures the processes and acts on it. Returns when to do so again.
fn enforce(budget: Budget, running: Vec<Arc<Process>>) -> Duration {
    let used: Vec<u64> = running.iter().map(|process| process.used_bytes()).collect();
    if let Some(nth) = budget.to_end(&used) {
        running[nth].is_over_budget.store(true, Ordering::SeqCst);
        let _ = running[nth].child.lock().start_kill();
    }
    for (nth, process) in running.iter().enumerate() {
        let taken = budget.taken_by_others(&used, nth);
        if process.taken_bytes.load(Ordering::Relaxed) != taken && process.order(taken) {
            process.taken_bytes.store(taken, Ordering::Relaxed);
        }
    }
    budget.pause(&used)
}

impl Process {
    fn spawn(budget: Budget) -> io::Result<(Arc<Process>, UnixStream)> {
        let (socket, stdin) = UnixStream::pair()?;
        let (orders, stdout) = UnixStream::pair()?;
        // The link names this version also after an upgrade has replaced the file.
        let link = Some(PathBuf::from("/proc/self/exe")).filter(|link| link.exists());
        let mut command = Command::new(link.map_or_else(env::current_exe, Ok)?);
        let mut arguments = env::args_os();
        command.arg0(arguments.next().unwrap_or_default()).args(arguments).env(CHILD_VARIABLE, "1");
        command.stdin(OwnedFd::from(stdin.into_std()?)).stdout(OwnedFd::from(stdout.into_std()?));
        if cfg!(target_env = "gnu") {
            // Otherwise an idle process keeps the memory that it has freed, and that would count against the others.
            command.env("_RJEM_MALLOC_CONF", "background_thread:true,max_background_threads:1,dirty_decay_ms:1000");
        }
        // Without a folder, only the statements that need files fail.
        let folder = TempDir::with_prefix("thalweg-sql-").ok();
        command.envs(folder.iter().map(|folder| ("TMPDIR", folder.path())));
        let (confirmations, orders) = orders.into_split();
        let process = Process {
            child: Mutex::new(command.kill_on_drop(true).spawn()?),
            orders,
            confirmations: confirmations.into(),
            taken_bytes: AtomicU64::new(0),
            is_over_budget: AtomicBool::new(false),
            budget,
            _folder: folder,
        };
        Ok((Arc::new(process), socket))
    }

    /// A process that is being killed counts as empty, so that no second one is killed for it.
    fn used_bytes(&self) -> u64 {
        let id = self.child.lock().id().filter(|_| !self.is_over_budget.load(Ordering::SeqCst));
        id.map_or(0, memory::used_bytes)
    }

    /// Returns whether the order is sent. A socket takes so few bytes whole or not at all.
    fn order(&self, order: u64) -> bool {
        self.orders.try_write(&order.to_be_bytes()).is_ok()
    }

    /// Cancels the statement that runs, and waits for that, so that the next one is not hit.
    pub(crate) async fn cancel(&self) {
        let mut confirmations = self.confirmations.lock().await;
        if self.order(CANCEL) {
            let _ = tokio::time::timeout(CONFIRM_TIMEOUT, confirmations.read_u8()).await;
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.child.lock().try_wait(), Ok(None))
    }

    /// Why it has closed its socket unasked.
    pub(crate) async fn failure(&self) -> SqlError {
        if self.is_over_budget.load(Ordering::SeqCst) {
            return self.budget.refusal();
        }
        let mut said = Vec::new();
        let _ = tokio::time::timeout(CONFIRM_TIMEOUT, self.confirmations.lock().await.read_to_end(&mut said)).await;
        if said.contains(&UNSTOPPABLE) {
            return stopping::refusal();
        }
        if said.contains(&OVERDUE) {
            return planning::refusal();
        }
        SqlError::failed(
            "the query process exited, possibly because it exceeded its memory or stack limit: use smaller values or \
             a simpler statement",
        )
    }
}

/// Sends a message to the parent or to a child: its length, and JSON.
pub(crate) async fn send(socket: &mut UnixStream, message: &(impl Serialize + Sync)) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    socket.write_u32(json.len().try_into().map_err(io::Error::other)?).await?;
    socket.write_all(&json).await
}

/// Receives a message of [`send`], and no byte after it.
pub(crate) async fn receive<T: DeserializeOwned>(socket: &mut UnixStream) -> io::Result<T> {
    let mut json = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut json).await?;
    Ok(serde_json::from_slice(&json)?)
}
