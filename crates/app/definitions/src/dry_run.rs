//! Checks the steps of a plan for the mistakes that only the cluster can detect.
//!
//! Holds: nothing is changed, and a step is not refused if an earlier step could remove the cause.

use futures::future::join_all;
use thalweg_client::deliveries::DeliveryPreview;
use thalweg_client::internal::UncompactedTail;
use thalweg_client::{CallError, GroupStart, Reason, StreamName};
use thalweg_delivery::META_PREDECESSOR;
use thalweg_types::UnixMillis;

use crate::cluster::CALLS_MAX;
use crate::kinds::{delivery, forms, stream};
use crate::{Action, Cluster, Kind, Mistake, Plan, Step, replacement};

impl Plan {
    /// Shows the warnings about deliveries, and returns the delivery settings and start times that would be refused.
    pub async fn dry_run(&self, cluster: &Cluster) -> Result<(), Vec<Mistake>> {
        let changing: Vec<_> =
            self.steps.iter().filter(|step| matches!(step.action, Action::Create | Action::Change)).collect();
        let mut mistakes = Vec::new();
        for batch in changing.chunks(CALLS_MAX) {
            mistakes.extend(join_all(batch.iter().map(|step| self.mistake(cluster, step))).await.into_iter().flatten());
        }
        mistakes.sort();
        if mistakes.is_empty() { Ok(()) } else { Err(mistakes) }
    }

    async fn mistake(&self, cluster: &Cluster, step: &Step) -> Option<Mistake> {
        let stream = step.source()?.parse().ok()?;
        let of_start = match self.pending(Kind::Stream, step.source()?).filter(|topic| topic.sends("kafka_settings")) {
            Some(topic) => {
                if start_time(cluster, step).is_some() && stream::kafka(&topic.after).is_compacted() {
                    postpone(cluster, step, topic.kind, &topic.name);
                }
                None
            }
            None => start_refusal(cluster, step, &stream).await,
        };
        let why = match of_start {
            Some(why) => why,
            None => self.delivery_refusal(cluster, step, &stream).await?,
        };
        Some(Mistake::at(step.line?, format!("{} `{}`: {}", step.kind, step.name, step.in_file_terms(&why))))
    }

    async fn delivery_refusal(&self, cluster: &Cluster, step: &Step, stream: &StreamName) -> Option<String> {
        if step.kind != Kind::Delivery || !step.sends_beside(&["paused"]) {
            return None;
        }
        // The cluster validates the settings before it looks for the stream.
        let references = step.references().into_iter().filter(|(_, kind, _)| *kind != Kind::Stream);
        let pending: Vec<_> = references.filter_map(|(_, kind, name)| self.pending(kind, &name)).collect();
        if let Some(needed) = pending.iter().find(|needed| needed.action != Action::SetSecrets) {
            postpone(cluster, step, needed.kind, &needed.name);
            return None;
        }
        let previewed = delivery::preview(cluster, step, stream).await;
        let deletion = self.steps.iter().find(|other| replacement::makes_way(other, step));
        if let (Some(deletion), Ok(preview)) = (deletion, &previewed)
            && let Some(why) = replacement::other_table(deletion, step, preview)
        {
            return Some(why);
        }
        if let Some(deletion) = deletion.filter(|_| previewed.as_ref().is_err_and(replacement::is_in_use)) {
            if let Some(why) = replacement::skipped_backlog(cluster, deletion, step).await {
                return Some(why);
            }
            (cluster.warn)(&format!(
                "delivery `{}` can be fully checked only after `{}` is deleted",
                step.name, deletion.name
            ));
            // Without its predecessor, the preview still checks the table and the records.
            let alone = delivery::preview_continuing(cluster, step, stream, "").await;
            delivery::warn(
                cluster,
                step,
                alone.map(|preview| DeliveryPreview { existing_rows: String::new(), ..preview }),
            );
            return None;
        }
        // New secrets may repair the connections that receive them, but no others.
        let is_certain = |error: &CallError| {
            let is_named = |(_, kind, name): &(_, Kind, String)| {
                self.pending(*kind, name).is_none() && error.to_string().contains(&format!("no {kind} `{name}`"))
            };
            pending.is_empty() || step.references().iter().any(is_named)
        };
        match previewed {
            Err(CallError::Refused(error)) if error.metadata.contains_key(META_PREDECESSOR) => {
                return Some(error.message);
            }
            Ok(preview) if replacement::is_unreadable(step, &preview) && pending.is_empty() => {
                return Some(replacement::unreadable(&preview));
            }
            Err(error) if error.reason() == Some(Reason::InvalidArgument) && is_certain(&error) => {
                return Some(error.to_string());
            }
            Err(error) if error.reason() == Some(Reason::InvalidArgument) => {
                (cluster.warn)(&format!(
                    "delivery `{}` will be refused, unless new secrets fix this: {error}",
                    step.name
                ));
            }
            Err(error) if error.reason() == Some(Reason::StreamNotFound) => {
                postpone(cluster, step, Kind::Stream, stream.as_str())
            }
            previewed => delivery::warn(cluster, step, previewed),
        }
        None
    }

    /// The step that would modify this definition.
    fn pending(&self, kind: Kind, name: &str) -> Option<&Step> {
        self.steps
            .iter()
            .find(|step| step.kind == kind && step.name == name && !matches!(step.action, Action::Keep | Action::Leave))
    }
}

/// Warns that the step depends on a definition that the plan changes.
fn postpone(cluster: &Cluster, step: &Step, kind: Kind, name: &str) {
    (cluster.warn)(&format!(
        "{} `{}` can be fully checked only after the {kind} `{name}` is applied",
        step.kind, step.name
    ));
}

/// The time at which a new reader starts, if it has one.
fn start_time(cluster: &Cluster, step: &Step) -> Option<UnixMillis> {
    let (Action::Create, GroupStart::At(since)) = (step.action, forms::start(cluster, step)) else { return None };
    Some(since)
}

/// Why the step cannot start at its time in a compacted topic.
pub(crate) async fn start_refusal(cluster: &Cluster, step: &Step, stream: &StreamName) -> Option<String> {
    let since = start_time(cluster, step)?;
    if !cluster.client.streams().describe(stream).await.ok()?.settings.kafka.is_compacted() {
        return None;
    }
    UncompactedTail::of(&cluster.client, stream).await.ok()?.check_start(since, cluster.now).err()
}
