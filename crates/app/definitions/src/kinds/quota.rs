//! Quotas.

use serde_json::json;
use thalweg_client::quotas::{Quota, QuotaLimits, QuotaSubject, QuotaUsage};
use thalweg_client::{Client, Refusal};
use thalweg_types::trim_invisible;

use super::{Listed, Settled, Table, forms, refuse};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, Values};
use crate::{Action, ApplyError, Cluster, Kind, Mistake, Step};

const SETTINGS: &[Setting] = &[
    setting("prefix", Form::Parsed(|given| forms::name(trim_invisible(given).trim_end_matches('*')))),
    setting("access_key", Form::Parsed(|given| forms::name(trim_invisible(given)))),
    setting("write_rate", Form::Size),
    setting("read_rate", Form::Size),
    setting("max_size", Form::Size),
    setting("max_streams", Form::Number(0, u32::MAX)),
    setting("max_shards", Form::Number(0, u32::MAX)),
];

pub(super) const TABLE: Table = Table { settle, lost_with_it: "its limits", ..Table::new("quota", "quotas", SETTINGS) };

fn settle(_: &Values, after: &mut Values) -> Settled {
    let has_prefix = !after["prefix"].is_null();
    refuse(&[(has_prefix != after["access_key"].is_null(), "prefix", "give either `prefix` or `access_key`")])?;
    match quota("unnamed", after).check() {
        Err(Refusal::Quota { why, .. }) => Err(("", why)),
        _ => Ok(()),
    }
}

fn subject(values: &Values) -> QuotaSubject {
    match values["prefix"].as_str() {
        Some(prefix) => QuotaSubject::Prefix(prefix.to_owned()),
        None => QuotaSubject::AccessKey(values["access_key"].text()),
    }
}

/// Whether two quotas with these values cannot both exist.
pub(crate) fn collide(one: &Values, other: &Values) -> bool {
    !one.is_null() && !other.is_null() && subject(one).overlaps(&subject(other))
}

/// A mistake for each new or changed quota that would overlap with another one after all steps.
pub(crate) fn overlaps(steps: &[Step]) -> Vec<Mistake> {
    let remaining: Vec<(&Step, QuotaSubject)> = steps
        .iter()
        .filter(|step| step.kind == Kind::Quota && step.action != Action::Delete)
        .map(|step| (step, subject(if step.action == Action::Leave { &step.before } else { &step.after })))
        .collect();
    let mut mistakes = Vec::new();
    for (step, own) in remaining.iter().filter(|(step, _)| step.action != Action::Keep) {
        let overlapping = remaining.iter().find(|(other, theirs)| other.name != step.name && theirs.overlaps(own));
        if let (Some(line), Some((other, theirs))) = (step.line, overlapping) {
            let remedy = if other.action == Action::Leave { "use --prune to replace it" } else { "change one of them" };
            let text = format!(
                "quota `{}` overlaps with quota `{}`, which applies to {theirs}: {remedy}",
                step.name, other.name
            );
            mistakes.push(Mistake::at(line, text));
        }
    }
    mistakes
}

pub(crate) fn quota(name: &str, values: &Values) -> Quota {
    let limits = QuotaLimits {
        write_bytes_per_second: values["write_rate"].as_u64(),
        read_bytes_per_second: values["read_rate"].as_u64(),
        stored_bytes: values["max_size"].as_u64(),
        streams: values["max_streams"].count(),
        shards: values["max_shards"].count(),
    };
    Quota { name: name.to_owned(), subject: subject(values), limits }
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |QuotaUsage { quota, .. }| {
        let QuotaLimits { write_bytes_per_second, read_bytes_per_second, stored_bytes, streams, shards } = quota.limits;
        let values = json!({
            "prefix": quota.prefix(),
            "access_key": quota.access_key(),
            "write_rate": write_bytes_per_second,
            "read_rate": read_bytes_per_second,
            "max_size": stored_bytes,
            "max_streams": streams,
            "max_shards": shards,
        });
        (quota.name, values)
    };
    Ok(client.quotas().list_all().await?.into_iter().map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, Step { name, action, after, .. }: &Step) -> Result<(), ApplyError> {
    let quotas = cluster.client.quotas();
    match action {
        Action::Delete => Ok(quotas.delete(name).await?),
        _ => Ok(quotas.put(&quota(name, after)).await?),
    }
}
