//! Reads the definitions of a cluster, and carries a plan out.
//!
//! Holds: after a failure no further step begins. The next plan has the steps that are left.

use futures::future::{BoxFuture, join_all};
use thalweg_client::quotas::{QuotaCounts, QuotaUsage};
use thalweg_client::standby::StandbyState;
use thalweg_client::tables::TableError;
use thalweg_client::{CallError, Client, Reason, StreamDescription, UnixMillis};
use thalweg_schedules::ScheduleError;

use crate::kinds::Listed;
use crate::values::normal;
use crate::{ADMINISTER, Action, Kind, Plan, Present, Step, replacement};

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

impl<'p> StepError<'p> {
    fn new(step: &'p Step, mut error: ApplyError) -> StepError<'p> {
        match &mut error {
            ApplyError::Call(CallError::Refused(refusal)) => refusal.message = step.in_file_terms(&refusal.message),
            ApplyError::Invalid(why) | ApplyError::Conflict(why) => *why = step.in_file_terms(why),
            ApplyError::Call(_) => {}
        }
        StepError { step, error }
    }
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
        // Denied attempts would appear in the audit log. A node of an earlier version cannot predict them.
        let is_restricted = client.cluster().would_deny(&[ADMINISTER], None).await?;
        let is_standby = !is_restricted
            && match client.standby().describe().await {
                Err(error) if error.reason() == Some(Reason::PermissionDenied) => false,
                standby => standby?.is_some_and(|standby| standby.state() != StandbyState::Open),
            };
        let caller = client.cluster().describe_caller().await?;
        let mut present = Present {
            is_standby,
            is_caller_unknown: caller.is_none(),
            caller: caller.and_then(|caller| caller.key),
            ..Present::default()
        };
        for kind in Kind::ALL {
            if present.loads(kind) {
                continue;
            }
            if is_restricted && kind.is_for_administrators() {
                present.hidden.push(kind);
                continue;
            }
            let listed = present.list(kind, client, &streams).await;
            match listed {
                Err(ApplyError::Call(error)) if error.reason() == Some(Reason::PermissionDenied) => {
                    present.hidden.push(kind)
                }
                listed => {
                    let mut listed = listed?;
                    let of_kafka = listed.extract_if(.., |(_, values)| kind == Kind::Group && values.is_null());
                    present.kafka_groups.extend(of_kafka.map(|(name, _)| name));
                    present.entries.extend(listed.into_iter().map(|(name, values)| ((kind, name), normal(values))))
                }
            }
        }
        if !present.hidden.contains(&Kind::AccessKey) {
            present.keys = client.cluster().access_keys().await?.into_iter().map(|key| (key.id.clone(), key)).collect();
        }
        for QuotaUsage { quota, streams, shards, .. } in client.quotas().list().await? {
            present.quotas.push((quota, QuotaCounts { streams, shards }));
        }
        Ok(present)
    }

    /// Another team may share a stream without its readers. That must not hide the readers of the caller's streams.
    async fn list(&self, kind: Kind, client: &Client, streams: &[StreamDescription]) -> Result<Listed, ApplyError> {
        if !matches!(kind, Kind::Consumer | Kind::Group) {
            return kind.list(client, streams).await;
        }
        let (own, shared): (Vec<_>, Vec<_>) =
            streams.iter().cloned().partition(|stream| self.has_name(&stream.name.to_string()));
        let mut all = kind.list(client, &own).await?;
        for stream in shared.chunks(1) {
            match kind.list(client, stream).await {
                Err(ApplyError::Call(error)) if error.reason() == Some(Reason::PermissionDenied) => {}
                listed => all.extend(listed?),
            }
        }
        Ok(all)
    }
}

impl Plan {
    /// Takes the steps, and calls `on_done` after each.
    pub async fn apply(&self, cluster: &Cluster, mut on_done: impl FnMut(&Step)) -> Result<(), StepError<'_>> {
        let mut steps: Vec<&Step> =
            self.steps.iter().filter(|step| !matches!(step.action, Action::Keep | Action::Leave)).collect();
        // A stream may need the shards that another one returns to their quota.
        let shrinks = |step: &Step| step.freed_shards() > 0;
        for of_kind in steps.chunk_by_mut(|one, next| one.kind == next.kind) {
            of_kind.sort_by_key(|step| !shrinks(step));
        }
        let alike = steps.chunk_by(|one, next| {
            one.kind == next.kind
                && (one.action == Action::Delete) == (next.action == Action::Delete)
                && shrinks(one) == shrinks(next)
        });
        // Each schedule starts a query engine, and the last key may be the one with which these calls are signed.
        // A quota may take over a prefix that the step before it has released.
        let size =
            |kind: Kind| if matches!(kind, Kind::Schedule | Kind::Quota) || kind.is_key() { 1 } else { CALLS_MAX };
        let batches: Vec<_> = alike.flat_map(|steps| steps.chunks(size(steps[0].kind))).collect();
        let mut begun = 0;
        for batch in batches {
            begun += batch.len();
            for &later in &steps[begun..] {
                if batch[0].action == Action::Delete
                    && let Some(deletion) = batch.iter().find(|step| replacement::makes_way(step, later))
                {
                    replacement::check(cluster, deletion, later).await.map_err(|error| StepError::new(later, error))?;
                }
            }
            // Quotas that exchange their prefixes have no valid order. The later one's own step creates it again.
            for &later in &steps[begun..] {
                if batch[0].takes_from(later) {
                    let deleted = cluster.client.quotas().delete(&later.name).await;
                    deleted.map_err(|error| StepError::new(later, error.into()))?;
                }
            }
            let calls: Vec<_> = batch.iter().map(|step| step.kind.apply(cluster, step)).collect();
            let mut failure = None;
            let outcomes = join_all(calls).await;
            for (step, outcome) in batch.iter().zip(outcomes) {
                match outcome {
                    Ok(()) => on_done(step),
                    Err(error) => failure = failure.or(Some(StepError::new(step, error))),
                }
            }
            failure.map_or(Ok(()), Err)?;
        }
        Ok(())
    }
}
