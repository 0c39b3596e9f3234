//! Prints a plan.

use serde_json::{Value, json};
use thalweg_definitions::{Action, Change, Drift, Plan, Step};

use super::is_change;
use crate::cli::Format;
use crate::output::{print_text, tell};

/// Definitions that a remark names.
const NAMES_SHOWN: usize = 5;

/// The steps that change something, and then the drift.
pub(super) fn differences(plan: &Plan, drift: &[Drift], format: Format) -> String {
    let steps = plan.steps.iter().filter(|step| is_change(step));
    if format == Format::Json {
        steps.map(object).chain(drift.iter().map(drift_object)).map(|object| object.to_string() + "\n").collect()
    } else {
        steps.map(lines).chain(drift.iter().map(drift_lines)).collect()
    }
}

pub(super) fn plan(plan: &Plan, drift: &[Drift], format: Format) -> std::io::Result<()> {
    print_text(&differences(plan, drift, format))?;
    plan.remarks.iter().for_each(|remark| tell(remark));
    let with = |action| plan.steps.iter().filter(move |step| step.action == action);
    for (action, remark) in [
        (Action::SetSecrets, "secrets cannot be compared, so they are set again"),
        (Action::Leave, "not in the file, but kept (use --prune to delete)"),
    ] {
        let names: Vec<_> =
            with(action).take(NAMES_SHOWN).map(|step| format!("{} `{}`", step.kind, step.name)).collect();
        match with(action).count() {
            0 => {}
            1..=NAMES_SHOWN => tell(&format!("{remark}: {}", names.join(", "))),
            count => tell(&format!("{remark}: {} and {} more", names.join(", "), count - NAMES_SHOWN)),
        }
    }
    match [Action::Create, Action::Change, Action::Delete].map(|action| with(action).count()) {
        [create, change, _] if !drift.is_empty() => {
            tell(&format!("plan: {create} to create, {change} to change, {} left as drift", drift.len()))
        }
        _ if plan.steps.iter().all(|step| step.line.is_none()) => tell("warning: the file defines nothing"),
        [0, 0, 0] => tell("no changes: the cluster already matches the file"),
        [create, change, delete] => tell(&format!("plan: {create} to create, {change} to change, {delete} to delete")),
    }
    Ok(())
}

fn sign_and_verb(step: &Step) -> (char, &'static str) {
    match step.action {
        Action::Create => ('+', "create"),
        Action::Delete => ('-', "delete"),
        _ => ('~', "change"),
    }
}

fn lines(step: &Step) -> String {
    let (sign, verb) = sign_and_verb(step);
    let mut text = format!("{sign} {verb} {} {}\n", step.kind, step.name);
    for Change { setting, before, after } in &step.changes {
        let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("(none)"));
        text += &match step.action {
            Action::Create => format!("    {setting}: {after}\n"),
            _ => format!("    {setting}: {before} -> {after}\n"),
        };
    }
    text.extend(step.loss.map(|loss| format!("    LOST: {loss}\n")));
    text
}

pub(super) fn drift_lines(Drift { kind, name, changes, reason }: &Drift) -> String {
    let mut text = format!("! drift in {kind} {name}\n");
    for Change { setting, before, after } in changes {
        let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("(none)"));
        text += &format!("    {setting}: stays {before}, the file has {after}\n");
    }
    text += &format!("    not {}: {reason}\n", if changes.is_empty() { "deleted" } else { "changed" });
    text
}

fn changes_object(changes: &[Change]) -> Value {
    changes.iter().map(|change| (change.setting, json!({"before": change.before, "after": change.after}))).collect()
}

fn drift_object(Drift { kind, name, changes, reason }: &Drift) -> Value {
    json!({"action": "drift", "kind": kind.to_string(), "name": name, "changes": changes_object(changes), "reason": reason})
}

fn object(step: &Step) -> Value {
    let changes = changes_object(&step.changes);
    json!({"action": sign_and_verb(step).1, "kind": step.kind.to_string(), "name": step.name, "changes": changes, "lost": step.loss})
}
