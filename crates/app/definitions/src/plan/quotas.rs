//! How quotas affect a plan: the order in which they pass on their prefixes, and the streams that they refuse. Pure.

use thalweg_client::quotas::{Quota, QuotaCounts};

use super::{Action, Plan, Step};
use crate::kinds::quota::{collide, quota};
use crate::kinds::stream::quota_counts;
use crate::{Kind, Mistake, Present};

impl Step {
    /// Whether this quota takes a prefix or an access key that the other one has before its step.
    pub(crate) fn takes_from(&self, other: &Step) -> bool {
        self.kind == Kind::Quota
            && other.kind == Kind::Quota
            && self.name != other.name
            && collide(&self.after, &other.before)
    }

    /// The shards that a change of a stream returns to its quota.
    pub(crate) fn freed_shards(&self) -> u32 {
        match (self.kind, self.action) {
            (Kind::Stream, Action::Change) => {
                quota_counts(&self.before).shards.saturating_sub(quota_counts(&self.after).shards)
            }
            _ => 0,
        }
    }
}

/// Moves each change of a quota behind those that it takes from, unless they form a cycle.
pub(super) fn order_changes(steps: &mut [Step]) {
    let is_change = |step: &Step| step.kind == Kind::Quota && step.action == Action::Change;
    for changes in steps.chunk_by_mut(|one, next| is_change(one) && is_change(next)) {
        for done in 0..changes.len() {
            let rest = &mut changes[done..];
            let free = rest.iter().position(|step| !rest.iter().any(|other| step.takes_from(other)));
            rest[..=free.unwrap_or(0)].rotate_right(1);
        }
    }
}

impl Plan {
    /// A mistake for each stream that a quota would refuse. Streams shrink before others grow, but are deleted last.
    pub fn check_quotas(&self, present: &Present) -> Result<(), Vec<Mistake>> {
        let mut mistakes = Vec::new();
        for quota in self.final_quotas(present) {
            let steps = Vec::from_iter(self.steps.iter().filter(|step| {
                matches!(step.action, Action::Create | Action::Change) && covers(&quota, step.kind, &step.name)
            }));
            if steps.is_empty() {
                continue;
            }
            let mut used = usage(&quota, present);
            used.shards = used.shards.saturating_sub(steps.iter().map(|step| step.freed_shards()).sum());
            for step in steps {
                let added = QuotaCounts {
                    streams: u32::from(step.action == Action::Create),
                    shards: quota_counts(&step.after).shards.saturating_sub(quota_counts(&step.before).shards),
                };
                if let (Err(refusal), Some(line)) = (quota.admit(&mut used, added), step.line) {
                    mistakes.push(Mistake::at(line, format!("stream `{}`: {refusal}", step.name)));
                }
            }
        }
        mistakes.sort();
        if mistakes.is_empty() { Ok(()) } else { Err(mistakes) }
    }

    fn final_quotas(&self, present: &Present) -> Vec<Quota> {
        let mut all = Vec::from_iter(present.quotas.iter().map(|(known, _)| known.clone()));
        for step in self.steps.iter().filter(|step| step.kind == Kind::Quota && step.action != Action::Leave) {
            all.retain(|known| known.name != step.name);
            all.extend((step.action != Action::Delete).then(|| quota(&step.name, &step.after)));
        }
        all
    }
}

fn covers(quota: &Quota, kind: Kind, name: &str) -> bool {
    kind == Kind::Stream && name.parse().is_ok_and(|name| quota.covers(&name))
}

/// The cluster's count includes streams that the caller cannot list, but exists only for a prefix that has a quota.
fn usage(quota: &Quota, present: &Present) -> QuotaCounts {
    if let Some((_, used)) = present.quotas.iter().find(|(known, _)| known.subject == quota.subject) {
        return *used;
    }
    let streams = present.entries.iter().filter(|((kind, name), _)| covers(quota, *kind, name));
    let shards = Vec::from_iter(streams.map(|(_, values)| quota_counts(values).shards));
    QuotaCounts { streams: shards.len() as u32, shards: shards.iter().sum() }
}
