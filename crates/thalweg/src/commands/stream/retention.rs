//! What a lower retention deletes, and the question or warning before it is set.

use std::fmt;
use std::io::IsTerminal;
use std::time::Duration;

use thalweg_cli::confirm;
use thalweg_client::sizes::RetentionPreview;
use thalweg_client::{Client, StreamDescription, StreamName, UnixMillis};
use thalweg_types::{Clock, SystemClock};

use crate::cli::ConnectArgs;
use crate::human;
use crate::output::tell;

/// How long the estimate may take. Without it, the warning gives only the time.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(8);
const HOUR_MS: u64 = 3_600_000;

/// A change of the retention that deletes records, or may do so.
pub(crate) struct Lowering {
    stream: StreamName,
    from_hours: u32,
    to_hours: u32,
    preview: RetentionPreview,
}

impl Lowering {
    /// What a change to `hours` would delete. `None` if it deletes nothing, or if the stream cannot be described.
    pub(crate) async fn measure(client: Client, stream: &StreamName, hours: u32) -> Option<Lowering> {
        let streams = client.with_request_timeout(MEASURE_TIMEOUT.min(client.request_timeout() / 4)).streams();
        let described = streams.describe(stream).await.ok().filter(|described| hours < described.retention_hours)?;
        let unmeasured = || {
            let before = SystemClock.now().minus_ms(u64::from(hours) * HOUR_MS);
            let unknown_shards = u32::from(described.created < before);
            RetentionPreview { before_ms: before.0, unknown_shards, ..RetentionPreview::default() }
        };
        let preview = streams.preview_retention(stream, hours).await.ok().flatten().unwrap_or_else(unmeasured);
        let lowering =
            Lowering { stream: stream.clone(), from_hours: described.retention_hours, to_hours: hours, preview };
        (preview.records > 0 || preview.unknown_shards > 0).then_some(lowering)
    }
}

/// Says which records a lower retention hides, and how to bring them back. `None` if no lower retention can be undone.
pub(crate) fn hidden(described: &StreamDescription) -> Option<String> {
    let stream = &described.name;
    let grace = described.retention_grace.filter(|grace| grace.runs_at(SystemClock.now()))?;
    let [from, to] =
        [grace.previous_hours, described.retention_hours].map(|hours| human::hours(hours).replace(' ', ""));
    let deadline = grace.until.map(|until| format!(" before {}", human::instant(until))).unwrap_or_default();
    Some(format!(
        "any records older than {to}; to bring them back, run `thalweg stream change {stream} --retention {from}`{deadline}"
    ))
}

impl fmt::Display for Lowering {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RetentionPreview { before_ms, records, bytes, unknown_shards, grace_seconds } = self.preview;
        // The message contains a command, so each duration must be one word.
        let [from, to] = [self.from_hours, self.to_hours].map(|hours| human::hours(hours).replace(' ', ""));
        write!(f, "lowering the retention of `{}` from {from} to {to} deletes ", self.stream)?;
        let before = human::instant(UnixMillis(before_ms));
        let bound = if unknown_shards > 0 { "at least" } else { "about" };
        let plural = if records == 1 { "" } else { "s" };
        match records {
            0 => write!(f, "all records that arrived before {before} (they could not be counted)")?,
            _ => write!(f, "{bound} {records} record{plural} ({}) that arrived before {before}", human::bytes(bytes))?,
        }
        match grace_seconds {
            0 => f.write_str("; this cannot be undone"),
            secs => write!(
                f,
                "; to bring them back, run `thalweg stream change {} --retention {from}` within {}",
                self.stream,
                human::seconds(secs)
            ),
        }
    }
}

/// Asks on a terminal before a lower retention deletes records. A script, or a caller with `--yes`, only gets a warning.
pub(super) async fn confirm(connect: &ConnectArgs, stream: &StreamName, hours: u32, yes: bool) -> anyhow::Result<()> {
    let Some(lowering) = Lowering::measure(connect.client()?, stream, hours).await else { return Ok(()) };
    tell(&format!("warning: {lowering}"));
    let is_script = !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal();
    confirm::by_word(
        "lower the retention",
        "Type the name of the stream to confirm: ",
        stream.as_str(),
        yes || is_script,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_gives_the_amount_and_a_command_that_undoes_the_change() {
        let preview =
            RetentionPreview { before_ms: 0, records: 7, bytes: 540, unknown_shards: 0, grace_seconds: 86_400 };
        let lowering = Lowering { stream: "orders".parse().unwrap(), from_hours: 365 * 24, to_hours: 365, preview };
        let text = lowering.to_string();
        assert!(text.contains("from 365d to 365h deletes about 7 records (540 B)"), "{text}");
        assert!(text.ends_with("run `thalweg stream change orders --retention 365d` within 1d"), "{text}");
        let unmeasured = Lowering { preview: RetentionPreview { unknown_shards: 1, ..Default::default() }, ..lowering };
        assert!(unmeasured.to_string().ends_with("(they could not be counted); this cannot be undone"));
    }
}
