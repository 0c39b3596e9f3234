//! The log messages of the nodes: printed on request, and watched for batches that a shard has refused.
//!
//! Clients cannot observe every refusal, because nodes and the native producer retry by themselves.

use std::collections::BTreeSet;
use std::fmt::{self, Debug};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{ParseError, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Layer};

/// The module that logs the offsets of each refused batch.
const REFUSALS_TARGET: &str = "thalweg_shard::topic::stamp";

/// Partitions and offsets. A process runs one seed, and a run has one topic.
static REFUSED: Mutex<BTreeSet<(i32, i64)>> = Mutex::new(BTreeSet::new());

/// The time of the printed lines, which matches that of the trace. Reading a clock of the process would change the run.
static NOW_MS: AtomicU64 = AtomicU64::new(0);

pub(crate) fn set_time(now_ms: u64) {
    NOW_MS.store(now_ms, Ordering::Relaxed);
}

/// Starts to watch the logs, and prints those that pass the `RUST_LOG` rules in `printed`. Call it before a run.
pub fn init(printed: Option<&str>) -> Result<(), ParseError> {
    let timer: fn(&mut Writer<'_>) -> fmt::Result = |to| write!(to, "{:>8}", NOW_MS.load(Ordering::Relaxed));
    let printer = tracing_subscriber::fmt::layer().with_timer(timer).with_ansi(false).with_writer(std::io::stderr);
    let printer = printer.with_filter(EnvFilter::try_new(printed.unwrap_or("off"))?);
    let refusals = RefusalWatcher.with_filter(Targets::new().with_target(REFUSALS_TARGET, Level::DEBUG));
    tracing_subscriber::registry().with(printer).with(refusals).init();
    Ok(())
}

/// Whether a leader has assigned this offset to a batch that it then did not acknowledge as written.
pub(crate) fn was_refused(partition: i32, offset: i64) -> bool {
    REFUSED.lock().contains(&(partition, offset))
}

struct RefusalWatcher;

impl<S: Subscriber> Layer<S> for RefusalWatcher {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut refused = RefusedOffsets::default();
        event.record(&mut refused);
        REFUSED.lock().extend((refused.first..refused.end).map(|offset| (refused.partition, offset)));
    }
}

#[derive(Default)]
struct RefusedOffsets {
    partition: i32,
    first: i64,
    end: i64,
}

impl Visit for RefusedOffsets {
    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "partition" => self.partition = value as i32,
            "first" => self.first = value as i64,
            "end" => self.end = value as i64,
            _ => {}
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}
