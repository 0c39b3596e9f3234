//! Has windows computed in other [processes](crate::process), so that no query ends its worker.
//!
//! Holds: a process has one window at a time, and only reads. It is ended if the worker stops waiting for it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thalweg_client::{Client, UnixMillis};
use thalweg_input::duration;
use thalweg_schedules::{Counts, Cuts};
use tokio::net::UnixStream;

use super::{Schedule, window};
use crate::process::{Process, Processes, Role, receive, send};
use crate::{Engine, Options, SqlError};

/// A window may take this long, or the time between two windows if that is longer. A query without an end would keep its
/// worker from other schedules.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The processes of a worker: at most as many as it has computed windows at the same time.
pub struct WindowProcesses {
    processes: Processes,
    idle: Mutex<Vec<(Arc<Process>, UnixStream)>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct WindowRequest {
    pub(super) schedule: Schedule,
    pub(super) end: UnixMillis,
    pub(super) cuts: (Cuts, Cuts),
    /// Whether the schedule has done no window yet.
    pub(super) is_first: bool,
}

/// What [`window::compute`] returns.
type Computed = (Vec<String>, Counts);

impl WindowProcesses {
    /// Starts none yet.
    pub fn new(options: Options) -> WindowProcesses {
        WindowProcesses { processes: Processes::new(options), idle: Mutex::default() }
    }

    pub(super) async fn compute(&self, request: &WindowRequest, client: &Client) -> Result<Computed, SqlError> {
        let idle = self.idle.lock().pop().filter(|(process, _)| process.is_running());
        let (process, mut socket) = match idle {
            Some(idle) => idle,
            None => self.processes.start(Role::Windows, client).await?,
        };
        let asking = async {
            send(&mut socket, request).await?;
            receive::<Result<Computed, String>>(&mut socket).await
        };
        let timeout = WINDOW_TIMEOUT.max(Duration::from_millis(request.schedule.timing.every_ms));
        let late = |_| {
            let most = duration::format(timeout);
            SqlError::Limit(format!("the window takes too long: the limit is {most}; use a simpler query"))
        };
        let Ok(answer) = tokio::time::timeout(timeout, asking).await.map_err(late)? else {
            return Err(process.failure().await);
        };
        self.idle.lock().push((process, socket));
        answer.map_err(SqlError::Failed)
    }
}

/// The work of such a process.
pub(crate) async fn serve_windows(mut socket: UnixStream, engine: &Engine, client: &Client) -> io::Result<()> {
    while let Ok(request) = receive::<WindowRequest>(&mut socket).await {
        let computed = SqlError::catching(window::compute(&request, engine, client)).await;
        send(&mut socket, &computed.flatten().map_err(|error| error.to_string())).await?;
    }
    Ok(())
}
