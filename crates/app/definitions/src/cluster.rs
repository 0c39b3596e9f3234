//! Reads the definitions of a cluster, and carries a plan out.
//!
//! Holds: after a failure no further step begins. The next plan has the steps that are left.

use futures::future::{BoxFuture, join_all};
use thalweg_client::standby::StandbyState;
use thalweg_client::tables::TableError;
use thalweg_client::{CallError, Client, Reason, UnixMillis};
use thalweg_schedules::ScheduleError;

use crate::values::normal;
use crate::{Action, Kind, Plan, Present, Step};

/// Calls at a time.
pub(crate) const CALLS_MAX: usize = 8;

/// Checks a schedule with the query engine, and fills in its tables. Both are JSON; the error is a text for people.
pub type CompleteSchedule = fn(Client, serde_json::Value) -> BoxFuture<'static, Result<Vec<u8>, String>>;

/// What steps work with.
pub struct Cluster {
    /// Makes the calls.
    pub client: Client,
    /// What times such as `-1h` are relative to.
    pub now: UnixMillis,
    /// The way to the query engine.
    pub complete_schedule: CompleteSchedule,
    /// Shows a warning to the user.
    pub warn: fn(&str),
}

/// Why the cluster cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// A call has failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The definition is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The state of the cluster does not allow it now.
    #[error("{0}")]
    Conflict(String),
}

/// A step that has failed.
pub struct StepError<'p> {
    /// The step.
    pub step: &'p Step,
    /// Why.
    pub error: ApplyError,
}

impl From<ScheduleError> for ApplyError {
    fn from(error: ScheduleError) -> ApplyError {
        match error {
            ScheduleError::Table(TableError::Failed(error)) => ApplyError::Call(error),
            error => ApplyError::Conflict(error.to_string()),
        }
    }
}

impl Present {
    /// Reads all that the access key may list.
    pub async fn read(client: &Client) -> Result<Present, ApplyError> {
        let streams = client.streams().list().await?;
        let is_standby = match client.standby().describe().await {
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => false,
            standby => standby?.is_some_and(|standby| standby.state() != StandbyState::Open),
        };
        let mut present = Present { is_standby, ..Present::default() };
        for kind in Kind::ALL {
            if present.loads(kind) {
                continue;
            }
            match kind.list(client, &streams).await {
                Err(ApplyError::Call(error)) if error.reason() == Some(Reason::PermissionDenied) => {
                    present.hidden.push(kind)
                }
                listed => {
                    present.entries.extend(listed?.into_iter().map(|(name, values)| ((kind, name), normal(values))))
                }
            }
        }
        Ok(present)
    }
}

impl Plan {
    /// Takes the steps, and calls `on_done` after each.
    pub async fn apply(&self, cluster: &Cluster, mut on_done: impl FnMut(&Step)) -> Result<(), StepError<'_>> {
        let steps: Vec<&Step> =
            self.steps.iter().filter(|step| !matches!(step.action, Action::Keep | Action::Leave)).collect();
        let alike = steps.chunk_by(|one, next| {
            one.kind == next.kind && (one.action == Action::Delete) == (next.action == Action::Delete)
        });
        // Each schedule starts a query engine.
        let batches: Vec<_> =
            alike.flat_map(|steps| steps.chunks(if steps[0].kind == Kind::Schedule { 1 } else { CALLS_MAX })).collect();
        for batch in batches {
            let calls: Vec<_> = batch.iter().map(|step| step.kind.apply(cluster, step)).collect();
            let mut failure = None;
            let outcomes = join_all(calls).await;
            for (step, outcome) in batch.iter().zip(outcomes) {
                match outcome {
                    Ok(()) => on_done(step),
                    Err(error) => failure = failure.or(Some(StepError { step, error })),
                }
            }
            failure.map_or(Ok(()), Err)?;
        }
        Ok(())
    }
}
