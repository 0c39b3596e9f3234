//! The plan of a rollback: as close to the file as the cluster can get without a loss. Pure.
//!
//! Holds: no step of this plan loses anything, and every difference that remains is reported as [`Drift`].

use serde_json::Value;

use super::{Action, Change, Plan, step, wanted};
use crate::file::{Entry, inline};
use crate::kinds::quota::collide;
use crate::values::Values;
use crate::{Definitions, Kind, Mistake, Present};

/// If holding back this many settings does not make a change safe, all its settings are held back.
const HELD_MAX: usize = 3;
/// Held back together: a size meant for `drop-oldest` would otherwise make the stream refuse writes.
const SIZE_LIMIT: [&str; 2] = ["max_size", "when_full"];

/// A difference from the file that a plan leaves in place.
#[derive(Debug)]
pub struct Drift {
    /// The kind of the definition.
    pub kind: Kind,
    /// The name of the definition.
    pub name: String,
    /// The changes that are not made. Empty for a deletion.
    pub changes: Vec<Change>,
    /// Why they are not made.
    pub reason: String,
}

impl Plan {
    /// As [`Plan::new`], without deletions, changes that lose data, and changes that the cluster cannot make.
    pub fn without_loss(
        file: &Definitions,
        present: &Present,
        prunes: bool,
    ) -> Result<(Plan, Vec<Drift>), Vec<Mistake>> {
        let mut file = file.clone();
        let mut drift = Vec::new();
        for (key, entry) in &mut file.entries {
            if let Some(before) = present.entries.get(key) {
                drift.extend(make_safe(key.0, &key.1, entry, before)?);
            }
        }
        drift.extend(hold_colliding_quotas(&mut file, present));
        let mut plan = Plan::new(&file, present, prunes)?;
        for step in plan.steps.extract_if(.., |step| step.loss.is_some() || step.action == Action::Delete) {
            let reason = would_lose(step.loss.unwrap_or("its definition"));
            drift.push(Drift { kind: step.kind, name: step.name, changes: step.changes, reason });
        }
        Ok((plan, drift))
    }
}

/// Holds back each quota of the file that could only replace one that stays, as when a rollback would undo a renaming.
fn hold_colliding_quotas(file: &mut Definitions, present: &Present) -> Vec<Drift> {
    let mut staying = Vec::from_iter(
        present.entries.iter().filter(|(key, _)| key.0 == Kind::Quota && !file.entries.contains_key(*key)),
    );
    let mut drift = Vec::new();
    while let Some(((_, other), theirs)) = staying.pop() {
        file.entries.retain(|key, entry| {
            if key.0 != Kind::Quota || key.1 == *other || !collide(&entry.values, theirs) {
                return true;
            }
            let known = present.entries.get_key_value(key);
            let changes = differences(Kind::Quota, known.map_or(&Value::Null, |(_, before)| before), &entry.values);
            let reason = format!("it would overlap with quota `{other}`");
            drift.push(Drift { kind: Kind::Quota, name: key.1.clone(), changes, reason });
            if let Some((_, before)) = known {
                entry.values = before.clone();
            }
            staying.extend(known);
            known.is_some()
        });
    }
    drift
}

fn would_lose(loss: &str) -> String {
    format!("that would lose {loss}")
}

/// The date in an earlier file may already have passed. Dates have one format, so they compare as strings.
fn expires_sooner(before: &Values, after: &Values) -> bool {
    after["expires"].as_str().is_some_and(|date| before["expires"].as_str().is_none_or(|present| date < present))
}

/// Sets as few settings of `entry` as possible to their present values, so that its step is possible and loses nothing.
fn make_safe(kind: Kind, name: &str, entry: &mut Entry, before: &Values) -> Result<Option<Drift>, Vec<Mistake>> {
    let obstacle = |entry: &Entry| match step(kind, name, entry, before) {
        Ok(step) if expires_sooner(before, &step.after) => Some("that would lock its clients out sooner".to_owned()),
        Ok(step) => step.loss.map(would_lose),
        Err(mistakes) => mistakes.into_iter().next().map(|mistake| mistake.text),
    };
    let Some(reason) = obstacle(entry) else { return Ok(None) };
    let mut changes = differences(kind, before, &wanted(kind, entry, before)?);
    let differing: Vec<&'static str> = changes.iter().map(|change| change.setting).collect();
    let candidates = (1..=HELD_MAX).flat_map(|size| subsets(&differing, size)).chain([differing.clone()]);
    let mut candidates = candidates.map(with_companions);
    // If none helps, `Plan::new` reports the obstacle.
    let Some(held) = candidates.find(|held| obstacle(&holding(entry, before, held)).is_none()) else { return Ok(None) };
    *entry = holding(entry, before, &held);
    changes.retain(|change| held.contains(&change.setting));
    let reason = reason.trim_start_matches(&format!("{kind} `{name}`: ")).to_owned();
    Ok(Some(Drift { kind, name: name.to_owned(), changes, reason }))
}

fn differences(kind: Kind, before: &Values, after: &Values) -> Vec<Change> {
    let changes = kind.table().settings.iter().map(|setting| {
        let text = |value: &Value| (!value.is_null()).then(|| inline(setting.form, &setting.form.masked(value)));
        Change { setting: setting.name, before: text(&before[setting.name]), after: text(&after[setting.name]) }
    });
    changes.filter(|change| change.before != change.after).collect()
}

fn subsets(settings: &[&'static str], size: usize) -> Vec<Vec<&'static str>> {
    if size == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (index, last) in settings.iter().enumerate() {
        for mut subset in subsets(&settings[..index], size - 1) {
            subset.push(last);
            all.push(subset);
        }
    }
    all
}

fn with_companions(mut held: Vec<&'static str>) -> Vec<&'static str> {
    if held.iter().any(|setting| SIZE_LIMIT.contains(setting)) {
        held.extend(SIZE_LIMIT);
    }
    held
}

fn holding(entry: &Entry, before: &Values, held: &[&str]) -> Entry {
    let mut entry = entry.clone();
    for setting in held {
        entry.values[*setting] = before[*setting].clone();
    }
    entry
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn stream(settings: &str) -> Definitions {
        Definitions::parse(&format!("streams: {{a: {{{settings}}}}}"), &()).unwrap()
    }

    fn after(plan: Plan) -> Present {
        let entries = plan.steps.into_iter().map(|step| ((step.kind, step.name), step.after)).collect();
        Present { entries, ..Present::default() }
    }

    fn created(settings: &str) -> Present {
        after(Plan::new(&stream(settings), &Present::default(), false).unwrap())
    }

    fn names(changes: &[Change]) -> Vec<&'static str> {
        changes.iter().map(|change| change.setting).collect()
    }

    #[test]
    fn only_the_lossy_or_impossible_part_of_a_change_is_held_back() {
        for (now, file, held) in [
            ("retention: 7d", "retention: 2d", vec!["retention"]),
            ("partitions: 8, retention: 7d", "partitions: 4", vec!["partitions", "retention"]),
            ("max_size: 9GiB", "max_size: 1GiB, when_full: drop-oldest", vec!["max_size", "when_full"]),
            ("durability: os", "durability: fsync", vec!["durability"]),
        ] {
            let file = stream(&format!("{file}, tags: {{a: b}}"));
            let (plan, drift) = Plan::without_loss(&file, &created(now), false).unwrap();
            assert_eq!(names(&plan.steps[0].changes), ["tags"], "{now}");
            assert_eq!(names(&drift[0].changes), held, "{now}");
        }
    }

    #[test]
    fn a_deletion_becomes_drift() {
        let (plan, drift) = Plan::without_loss(&Definitions::default(), &created(""), true).unwrap();
        assert!(plan.steps.is_empty());
        assert_eq!(drift[0].reason, "that would lose all its records");
    }

    #[test]
    fn a_role_does_not_expire_sooner() {
        let [earlier, later] = [2030, 2031].map(|year| {
            let text =
                format!("roles: {{r: {{issuer: kubernetes, audience: a, subjects: [s], expires: {year}-01-01}}}}");
            Definitions::parse(&text, &()).unwrap()
        });
        let present = after(Plan::new(&later, &Present::default(), false).unwrap());
        let (plan, drift) = Plan::without_loss(&earlier, &present, false).unwrap();
        assert_eq!((plan.steps[0].action, names(&drift[0].changes)), (Action::Keep, vec!["expires"]));
    }

    fn settings() -> impl Strategy<Value = String> {
        let limits = vec!["", ", max_size: 2GiB", ", max_size: 1GiB, when_full: drop-oldest"];
        (1..4, 1..4, select(limits))
            .prop_map(|(days, partitions, limit)| format!("retention: {days}d, partitions: {partitions}{limit}"))
    }

    proptest! {
        #[test]
        fn a_second_run_changes_nothing_and_finds_the_same_drift(now in settings(), file in settings()) {
            let (plan, drift) = Plan::without_loss(&stream(&file), &created(&now), true).unwrap();
            prop_assert!(plan.steps[0].loss.is_none());
            let (again, remaining) = Plan::without_loss(&stream(&file), &after(plan), true).unwrap();
            prop_assert_eq!(again.steps[0].action, Action::Keep);
            prop_assert_eq!(format!("{drift:?}"), format!("{remaining:?}"));
        }
    }
}
