//! The steps that make a cluster match a file. Pure.
//!
//! Holds: a definition is made after those that it names, and deleted before them. Nothing is deleted in order to change it.

mod compacted;
mod drift;
#[cfg(test)]
mod plan_test;
mod quotas;

use serde_json::Value;
use thalweg_types::secrets::MASK;

use crate::file::{Entry, inline};
use crate::kinds::{access_key, encryption, forms, quota, stream};
use crate::setting::{Form, Rule};
use crate::values::{Values, fill, normal};
use crate::{Definitions, Kind, Mistake, Present, replacement};
pub use drift::Drift;

/// What has to be done.
#[derive(Default)]
pub struct Plan {
    /// In their order, with one for each definition of the file.
    pub steps: Vec<Step>,
    /// What differs from the file and stays so.
    pub remarks: Vec<String>,
}

/// What happens to one definition.
pub struct Step {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// Its line, if the file has it.
    pub line: Option<usize>,
    /// What is done.
    pub action: Action,
    /// The settings that differ, or for a new one those that are no defaults.
    pub changes: Vec<Change>,
    /// What is lost for good.
    pub loss: Option<&'static str>,
    pub(crate) before: Values,
    pub(crate) after: Values,
}

/// What a step does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Nothing: the cluster matches the file.
    Keep,
    /// Sends its secrets again, because the cluster shows none and so they cannot be compared.
    SetSecrets,
    /// Creates it.
    Create,
    /// Changes it in place.
    Change,
    /// Deletes it.
    Delete,
    /// Nothing, although the file lacks it.
    Leave,
}

/// A setting before and after a step, as in a file. Secrets are masked.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    /// Its name.
    pub setting: &'static str,
    /// `None` if it is not set.
    pub before: Option<String>,
    /// `None` if it is removed.
    pub after: Option<String>,
}

impl Step {
    /// The definitions that this one needs, each with the setting that names it.
    pub(crate) fn references(&self) -> Vec<(&'static str, Kind, String)> {
        let table = self.kind.table();
        let mut named = (table.implied)(&self.name, &self.after);
        for setting in table.settings {
            if let (Form::Name(kind), Some(name)) = (setting.form, self.after[setting.name].as_str()) {
                named.push((setting.name, kind, name.to_owned()));
            }
        }
        named
    }

    /// The stream that a group or a job reads after this step.
    pub(crate) fn source(&self) -> Option<&str> {
        match self.kind {
            Kind::Group => self.name.rsplit_once('/').map(|(stream, _)| stream),
            Kind::Queue | Kind::Trigger | Kind::Delivery => self.after["stream"].as_str(),
            _ => None,
        }
    }

    /// Whether a setting must be sent: it changes, or has a secret.
    pub(crate) fn sends(&self, setting: &str) -> bool {
        self.before[setting] != self.after[setting]
    }

    /// Whether any other setting than these must be sent.
    pub(crate) fn sends_beside(&self, settings: &[&str]) -> bool {
        self.kind.table().settings.iter().any(|setting| !settings.contains(&setting.name) && self.sends(setting.name))
    }
}

impl Plan {
    /// The plan for a file. With `prunes`, it deletes what the file lacks.
    pub fn new(file: &Definitions, present: &Present, prunes: bool) -> Result<Plan, Vec<Mistake>> {
        let mut plan = Plan::default();
        let mut mistakes = Vec::new();
        for (key @ (kind, name), entry) in &file.entries {
            if present.hidden.contains(kind) {
                let text =
                    format!("this access key may not list {}: use one that may administer the cluster", kind.section());
                mistakes.push(Mistake::at(entry.line, text));
                continue;
            }
            if present.loads(*kind) {
                let text = format!(
                    "this cluster is a standby, and loads its {} from the other site: apply them to the source \
                     cluster, or promote this cluster first with `thalweg standby open`",
                    kind.section()
                );
                mistakes.push(Mistake::at(entry.line, text));
                continue;
            }
            if *kind == Kind::Group && present.kafka_groups.contains(name) {
                mistakes
                    .push(Mistake::at(entry.line, format!("group `{name}` exists as a Kafka group: use another name")));
                continue;
            }
            let planned = step(*kind, name, entry, present.entries.get(key).unwrap_or(&Value::Null));
            match planned.and_then(|step| with_key_compared(step, entry, file, present)) {
                Ok(step) if step.action != Action::Keep && !present.may_change(*kind) => {
                    mistakes.push(Mistake::at(
                        entry.line,
                        format!("only an administrator's access key can change {}", kind.section()),
                    ));
                }
                Ok(step) => {
                    if step.action == Action::Create && Kind::ALL.iter().any(|kind| kind.section() == name) {
                        plan.remarks.push(format!(
                            "warning: line {} defines a {kind} `{name}`; if you meant to start a section, remove \
                             the indentation",
                            entry.line
                        ));
                    }
                    mistakes.extend(unknown_names(&step, entry, file, present, prunes));
                    if step.after["paused"] == true && entry.values["paused"].is_null() {
                        plan.remarks.push(format!("{kind} `{name}` stays paused; `paused: false` resumes it"));
                    }
                    plan.remarks.extend(
                        entry
                            .unset
                            .iter()
                            .map(|unset| format!("{kind} `{name}` keeps its current value of {}", unset.mistake.text)),
                    );
                    plan.steps.push(step);
                }
                Err(found) => mistakes.extend(found),
            }
        }
        for ((kind, name), values) in present.entries.iter().rev().filter(|(key, _)| present.is_missing_from(file, key))
        {
            if prunes && present.is_caller(*kind, name) {
                plan.remarks.push(format!("{kind} `{name}` is kept, because this command is using it"));
                continue;
            }
            if prunes && !present.may_prune(*kind) {
                plan.remarks.push(format!("{kind} `{name}` is kept: this access key may not delete it"));
                continue;
            }
            if prunes && *kind == Kind::Tiering {
                plan.remarks.push(
                    "tiering is kept: `thalweg tiering delete` removes a location that no stream has used".to_owned(),
                );
                continue;
            }
            plan.steps.push(Step {
                kind: *kind,
                name: name.clone(),
                line: None,
                action: if prunes { Action::Delete } else { Action::Leave },
                changes: Vec::new(),
                loss: prunes.then_some(kind.table().lost_with_it),
                before: values.clone(),
                after: Value::Null,
            });
        }
        if prunes && present.is_caller_unknown && present.hidden.contains(&Kind::Connection) {
            let text = "warning: a node of an earlier version cannot report which names this access key owns, so \
                        --prune also covers streams that other teams share with it";
            plan.remarks.push(text.to_owned());
        }
        mistakes.extend(quota::overlaps(&plan.steps));
        mistakes.extend(compacted::conflicts(&plan.steps));
        // A new secret for the caller's own key would make the steps after it fail.
        plan.steps.sort_by_key(|step| (present.is_caller(step.kind, &step.name), phase(step)));
        quotas::order_changes(&mut plan.steps);
        replacement::order(&mut plan.steps);
        mistakes.sort();
        if mistakes.is_empty() { Ok(plan) } else { Err(mistakes) }
    }
}

/// Old quotas are deleted or changed early, because they could refuse the file's new quotas and streams.
fn phase(step: &Step) -> u8 {
    match (step.kind, step.action) {
        (Kind::Quota, Action::Delete) => 1,
        (Kind::Quota, Action::Change) => 2,
        _ if step.kind < Kind::Quota && step.line.is_some() => 0,
        _ => 3,
    }
}

fn with_key_compared(
    mut step: Step,
    entry: &Entry,
    file: &Definitions,
    present: &Present,
) -> Result<Step, Vec<Mistake>> {
    let compared = match present.keys.get(&step.name) {
        _ if step.kind == Kind::Role && file.has(Kind::AccessKey, &step.name) => {
            Err("the file has an access key of the same name: rename one of them".to_owned())
        }
        Some(known) if step.kind.is_key() => access_key::compare(&mut step, known),
        _ => Ok(()),
    };
    match compared {
        Ok(()) => Ok(step),
        Err(why) => Err(vec![Mistake::at(entry.line, format!("{} `{}`: {why}", step.kind, step.name))]),
    }
}

/// The values of the file, with what it leaves to the cluster and to the defaults.
fn wanted(kind: Kind, entry: &Entry, before: &Values) -> Result<Values, Vec<Mistake>> {
    let table = kind.table();
    let mut values = entry.values.clone();
    let mut mistakes = Vec::new();
    for unset in &entry.unset {
        let known = unset.path.iter().fold(before, |value, name| &value[name]);
        if !unset.form.hides(known) {
            mistakes.push(unset.mistake.clone());
        }
        *unset.path.iter().fold(&mut values, |value, name| &mut value[name]) = known.clone();
    }
    for setting in table.settings.iter().filter(|_| !before.is_null()) {
        match setting.rule {
            Rule::Kept => fill(&mut values[setting.name], &before[setting.name]),
            Rule::Initial => values[setting.name] = before[setting.name].clone(),
            Rule::Set | Rule::Fixed => {}
        }
    }
    let mut values = normal(values);
    let defaults = (table.defaults)(&values);
    fill(&mut values, &defaults);
    if mistakes.is_empty() { Ok(values) } else { Err(mistakes) }
}

fn step(kind: Kind, name: &str, entry: &Entry, before: &Values) -> Result<Step, Vec<Mistake>> {
    let table = kind.table();
    let mut after = wanted(kind, entry, before)?;
    let refuse = |setting, text: String| vec![entry.mistake(setting, format!("{kind} `{name}`: {text}"))];
    if let Some(missing) = table.settings.iter().find(|setting| setting.is_required && after[setting.name].is_null()) {
        return Err(refuse(missing.name, format!("`{}` is missing", missing.name)));
    }
    (table.settle)(before, &mut after).map_err(|(setting, text)| refuse(setting, text))?;
    let after = normal(after);
    let shown = if before.is_null() { table.without_defaults(&after) } else { after.clone() };
    let mut changes = Vec::new();
    for setting in table.settings {
        let old = &before[setting.name];
        let new = &setting.form.masked(&shown[setting.name]);
        if old == new {
            continue;
        }
        let text = |value: &Value| {
            (!value.is_null()).then(|| if *value == MASK { MASK.to_owned() } else { inline(setting.form, value) })
        };
        if setting.rule == Rule::Fixed && !before.is_null() {
            let old = text(old).unwrap_or_else(|| "not set".to_owned());
            let text = format!(
                "`{}` is {old} in the cluster, and cannot be changed: use a new name, or delete it first",
                setting.name
            );
            return Err(refuse(setting.name, text));
        }
        changes.push(Change { setting: setting.name, before: text(old), after: text(new) });
    }
    let action = match (before.is_null(), changes.is_empty()) {
        (true, _) => Action::Create,
        (false, false) => Action::Change,
        (false, true) if *before == after => Action::Keep,
        (false, true) => Action::SetSecrets,
    };
    let loss = loss(before, &after).filter(|_| action == Action::Change);
    let step = Step {
        kind,
        name: name.to_owned(),
        line: Some(entry.line),
        action,
        changes,
        loss,
        before: before.clone(),
        after,
    };
    forms::check_tags(&step).map_err(|text| refuse("tags", text))?;
    // A definition that an earlier release accepted may stay as it is.
    if step.sends_beside(&["paused", "secret", "headers"]) {
        (table.check)(&step).map_err(|(setting, text)| refuse(setting, text))?;
    }
    Ok(step)
}

/// What a change deletes, or which protection it ends.
fn loss(before: &Values, after: &Values) -> Option<&'static str> {
    let falls = |setting: &str| after[setting].as_u64() < before[setting].as_u64();
    let begins_to_drop =
        after["when_full"] == "drop-oldest" && (falls("max_size") || before["when_full"] != "drop-oldest");
    let leaves_key = before[stream::IS_ENCRYPTED] == true
        && !before["encryption_key"].is_null()
        && after["encryption_key"].is_null();
    [
        (
            leaves_key && (falls("retention") || begins_to_drop),
            "the oldest records, and the encryption of new records with this key",
        ),
        (falls("retention"), "records that are older than the new retention"),
        (
            !stream::kafka(before).is_compacted() && stream::kafka(after).is_compacted(),
            "all but the newest record of each key",
        ),
        (begins_to_drop, "the oldest records beyond the new size"),
        (
            before["video"] == true && !before["max_size"].is_null() && after["max_size"].is_null(),
            "the size limit that keeps this camera from filling the disks",
        ),
        (
            before["video"] == true && before["when_full"] == "drop-oldest" && after["when_full"] != "drop-oldest",
            "new video, as soon as the stream is full",
        ),
        (leaves_key, "the encryption of new records with this key"),
        (
            encryption::coverage(after) < encryption::coverage(before),
            "the encryption of streams that are created later",
        ),
        (falls("hold"), "undelivered records that are retained only because of `hold`"),
        (falls("keep"), "scheduled backups that are older than the new `keep`"),
        (falls("delete_after"), "objects of expired records and deleted streams, sooner than before"),
    ]
    .into_iter()
    .find_map(|(is_lost, what)| is_lost.then_some(what))
}

/// A mistake for each definition that a step names, and that will not exist.
fn unknown_names(step: &Step, entry: &Entry, file: &Definitions, present: &Present, prunes: bool) -> Vec<Mistake> {
    let mistake = |(setting, kind, name): (&str, Kind, String)| {
        let key = (kind, name);
        let why = match present.entries.contains_key(&key) {
            _ if file.entries.contains_key(&key) || present.hidden.contains(&kind) => return None,
            true if prunes
                && present.is_missing_from(file, &key)
                && present.may_prune(kind)
                && kind != Kind::Tiering =>
            {
                "--prune would delete"
            }
            // `thalweg dev` has folders in place of buckets, so the cluster judges this one.
            false if kind == Kind::Connection && setting == "to" => return None,
            false if step.action != Action::Keep => "does not exist",
            _ => return None,
        };
        let text = format!(
            "{} `{}` needs the {kind} `{}`, which {why}: add it under `{}`",
            step.kind,
            step.name,
            key.1,
            kind.section()
        );
        Some(entry.mistake(setting, text))
    };
    step.references().into_iter().filter_map(mistake).collect()
}
