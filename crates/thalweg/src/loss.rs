//! What readers lose by a trim or a deletion: letting jobs catch up first, and naming the rest.
//!
//! Holds: nothing here fails a command. A deletion may be the way out of the failure that keeps a job from catching up.

use std::io::IsTerminal;
use std::time::Duration;

use thalweg_client::readers::{ReaderHealth, ReaderKind};
use thalweg_client::sizes::{JobKind, LossPreview, LossSubject, UnhandledRecords};
use thalweg_client::{CallError, Client, StreamName, UnixMillis};
use thalweg_types::visible;
use tokio::time::{Instant, sleep, timeout};

use crate::cli::ConnectArgs;
use crate::connection::Connection;
use crate::output::tell;

/// How long one count may take.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long jobs may take to catch up, and how long without any progress.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
const STALL_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

/// What a command is about to delete.
pub(crate) struct Deletion<'a> {
    subject: LossSubject,
    /// Only records that arrived earlier.
    before: Option<UnixMillis>,
    connect: &'a ConnectArgs,
}

/// What readers had not handled, or why that is unknown.
#[must_use]
pub(crate) struct Loss(Result<LossPreview, CallError>);

impl<'a> Deletion<'a> {
    pub(crate) fn of_job(subject: LossSubject, connect: &'a ConnectArgs) -> Deletion<'a> {
        Deletion { subject, before: None, connect }
    }

    pub(crate) fn of_records(
        stream: &StreamName,
        before: Option<UnixMillis>,
        connect: &'a ConnectArgs,
    ) -> Deletion<'a> {
        Deletion { subject: LossSubject::StreamName(stream.to_string()), before, connect }
    }

    /// The command names the unhandled records before it asks for confirmation on a terminal.
    pub(crate) async fn warn_unless(&self, is_confirmed: bool) {
        if !is_confirmed
            && std::io::stdin().is_terminal()
            && let Ok(client) = self.connect.client()
            && let Ok(preview) = self.preview(&client, self.before).await
        {
            preview.lost.iter().for_each(|unhandled| tell(&format!("may be lost: {unhandled}")));
            self.tell_dependents("may be lost", &client).await;
        }
    }

    /// Names the readers of other streams that depend on this one.
    pub(crate) async fn tell_dependents(&self, label: &str, client: &Client) {
        tokio::join!(self.tell_schedules(label, client), self.tell_triggers(label, client));
    }

    async fn tell_triggers(&self, label: &str, client: &Client) {
        let LossSubject::StreamName(stream) = &self.subject else { return };
        let (which, effect) = match self.before {
            Some(_) => ("any earlier", ""),
            None => ("all", "; without this stream, the trigger stalls the next time it needs to dead-letter a record"),
        };
        for trigger in self.impatient(client).triggers().list(None).await.unwrap_or_default() {
            if trigger.settings.is_some_and(|settings| settings.dead_letters == *stream) {
                tell(&format!("{label}: {which} dead letters of the trigger `{}`{effect}", trigger.name));
            }
        }
    }

    /// Names the schedules that need the deleted records, or write to the deleted stream. No shard knows their positions.
    async fn tell_schedules(&self, label: &str, client: &Client) {
        let LossSubject::StreamName(stream) = &self.subject else { return };
        let is_affected = |schedule: &&ReaderHealth| match self.before {
            Some(before) => schedule.read_streams.contains(stream) && schedule.oldest_needed_ms < before.0,
            None => schedule.read_streams.contains(stream) || schedule.stream_name == *stream,
        };
        // Only an administrator's key may list schedules, and only an upgraded cluster does.
        let Ok(report) = self.impatient(client).readers().of_kind(ReaderKind::Schedule).health().await else { return };
        report.problems.iter().for_each(|problem| tell(problem));
        for schedule in report.readers.iter().filter(is_affected) {
            tell(&format!("{label}: windows that the schedule `{}` has not computed", visible(&schedule.name)));
        }
    }

    /// What would be lost now.
    pub(crate) async fn count(&self, cluster: &Connection) -> Loss {
        Loss(cluster.wait("counting unhandled records", self.preview(cluster.watcher(), self.before)).await)
    }

    /// Flushes the deliveries, and waits while they and the triggers make progress with the records that are there.
    pub(crate) async fn let_jobs_catch_up(&self, cluster: &Connection) {
        // The deletion itself needs a part of `--timeout`.
        let patience = self.connect.timeout.map_or(CATCH_UP_TIMEOUT, |all| all / 3);
        let catching_up = timeout(patience, self.catch_up(cluster.watcher()));
        // The count that follows names what is left.
        let _ = cluster.wait("waiting for deliveries and triggers to catch up (--now skips this)", catching_up).await;
    }

    async fn catch_up(&self, client: &Client) -> Result<(), CallError> {
        let preview = self.preview(client, self.before).await?;
        // Producers may go on writing.
        let before = self.before.unwrap_or(UnixMillis(preview.at.0 + 1));
        let mut awaited = Vec::new();
        for reader in preview.lost.into_iter().filter(|reader| preview.working_groups.contains(&reader.group)) {
            if let Some((JobKind::Deliver, name)) = reader.job()
                && let Err(error) = client.deliveries().flush(name).await
            {
                tell(&format!("cannot flush the delivery `{name}`: {error}"));
            } else {
                awaited.push(reader);
            }
        }
        let mut progress_at = Instant::now();
        while !awaited.is_empty() && progress_at.elapsed() < STALL_MAX {
            sleep(POLL).await;
            let mut left = self.preview(client, Some(before)).await?.lost;
            left.retain(|reader| awaited.iter().any(|earlier| earlier.group == reader.group));
            if left != awaited {
                progress_at = Instant::now();
            }
            awaited = left;
        }
        Ok(())
    }

    async fn preview(&self, client: &Client, before: Option<UnixMillis>) -> Result<LossPreview, CallError> {
        self.impatient(client).streams().preview_loss(self.subject.clone(), before).await
    }

    fn impatient(&self, client: &Client) -> Client {
        client.with_request_timeout(self.connect.timeout.map_or(COUNT_TIMEOUT, |all| COUNT_TIMEOUT.min(all / 4)))
    }
}

impl Loss {
    /// Names it, after the deletion.
    pub(crate) fn tell(self) {
        match self.0 {
            Ok(preview) => tell_lost(&preview.lost),
            Err(error) => tell(&format!("any unhandled records are lost; they could not be counted: {error}")),
        }
    }
}

pub(crate) fn tell_lost(lost: &[UnhandledRecords]) {
    lost.iter().for_each(|unhandled| tell(&format!("lost: {unhandled}")));
}
