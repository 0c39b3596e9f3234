//! The node that the system tests start: `thalweg server`, without the rest of the command line.

// The tests of memory use need the allocator of the released program.
#[path = "../../crates/thalweg/src/allocator.rs"]
mod allocator;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, bail};
use thalweg_server::{Config, Listeners, Node, Setting, available_memory_bytes, start_again};
use thalweg_test_cluster::CLOCK_AHEAD_HOURS;
use thalweg_types::{Clock, SystemClock, UnixMillis};
use tokio::signal::unix::{SignalKind, signal};

/// Runs the node that the arguments of this process describe, until SIGTERM or until it fails. The
/// arguments are those of `thalweg server`.
fn main() -> anyhow::Result<()> {
    let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| "info,openraft=warn".to_owned());
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr).init();
    let config = Config::load(None, &flags()?)?;
    allocator::adapt_to(config.memory_bytes.unwrap_or_else(available_memory_bytes));
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(serve(config))
}

/// The settings that the arguments give: pairs of a flag and its value.
fn flags() -> anyhow::Result<Vec<(&'static str, String)>> {
    let mut arguments = std::env::args().skip(1);
    if arguments.next().as_deref() != Some("server") {
        bail!("usage: server --node-id N --data-dir DIR ...");
    }
    let mut flags = Vec::new();
    while let Some(flag) = arguments.next() {
        let setting = Setting::all().iter().find(|setting| flag.strip_prefix("--") == Some(&setting.flag));
        let setting = setting.with_context(|| format!("unknown flag {flag}"))?;
        flags.push((setting.key.as_str(), arguments.next().with_context(|| format!("{flag} takes a value"))?));
    }
    Ok(flags)
}

const HOUR_MS: u64 = 3_600_000;

/// A clock that is ahead of the machine's, so that days can pass between two starts. Each SIGUSR1 adds a day.
struct ClockAhead {
    by_ms: AtomicU64,
}

impl Clock for ClockAhead {
    fn now(&self) -> UnixMillis {
        UnixMillis(SystemClock.now().0 + self.by_ms.load(Ordering::Relaxed))
    }

    /// The node would distrust a clock that jumps for any other reason.
    fn suspended(&self) -> Duration {
        Duration::from_millis(self.by_ms.load(Ordering::Relaxed))
    }
}

fn clock() -> anyhow::Result<Arc<ClockAhead>> {
    let hours: u64 = std::env::var(CLOCK_AHEAD_HOURS).map_or(Ok(0), |hours| hours.parse())?;
    let clock = Arc::new(ClockAhead { by_ms: AtomicU64::new(hours * HOUR_MS) });
    let mut days = signal(SignalKind::user_defined1())?;
    let advanced = clock.clone();
    tokio::spawn(async move {
        while days.recv().await.is_some() {
            advanced.by_ms.fetch_add(24 * HOUR_MS, Ordering::Relaxed);
        }
    });
    Ok(clock)
}

async fn serve(config: Config) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let listeners = Listeners::bind(&config).await?;
    let node = Node::start_with(config, listeners, clock()?).await?;
    let (mut failed, mut restarts) = (None, false);
    tokio::select! {
        _ = terminate.recv() => {}
        () = node.restart_due() => restarts = true,
        reason = node.failed() => failed = Some(reason),
    }
    node.shutdown().await;
    if restarts {
        return Err(start_again().into());
    }
    failed.map_or(Ok(()), |reason| bail!("the node failed: {reason}"))
}
