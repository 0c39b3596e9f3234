//! One task for each replica: it reports changes and performs the duties of the leader. It has no timer.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::JoinSet;

use super::Host;
use super::duties::{self, Completed, DutyKind, LeaderDuty};
use crate::replica::Replica;

/// A failing duty waits at most this many sweeps before it is tried again.
const BACKOFF_SWEEPS_MAX: u32 = 32;

/// How many sweeps a new leader waits before it hands over to the preferred one, which may just have
/// handed over in order to stop.
const NEW_LEADER_SWEEPS: u32 = 5;

/// A kind of duty that has failed lately.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    /// Sweeps to wait before the next attempt.
    sweeps_left: u32,
    failures: u32,
}

#[derive(Default)]
struct DutyRunner {
    running: JoinSet<(LeaderDuty, Result<(), String>)>,
    busy: Vec<DutyKind>,
    /// Duties that ended well since the last sweep. Were one of them due again at once, the loop would
    /// never pause.
    performed: Vec<LeaderDuty>,
    led: bool,
    backoffs: BTreeMap<DutyKind, Backoff>,
}

pub(super) async fn run(host: Arc<Host>, replica: Arc<Replica>) {
    let (mut status, mut spec) = (replica.group().status(), replica.spec_changes());
    let (mut state_changes, mut removed) = (replica.state().state_changes(), replica.removed());
    let mut duties = DutyRunner::default();
    loop {
        status.mark_unchanged();
        spec.mark_unchanged();
        state_changes.mark_unchanged();
        host.node.active.note(replica.group().id());
        host.observe(&replica);
        duties.start_due(&host, &replica);
        tokio::select! {
            _ = removed.wait_for(|removed| *removed) => return,
            changed = status.changed() => match changed {
                // A seal may have failed with the last leader, so the next leader tries it at once.
                Ok(()) => duties.backoffs.remove(&DutyKind::Seal).map_or((), |_| ()),
                Err(_) => return,
            },
            _ = spec.changed() => duties.backoffs.clear(),
            _ = state_changes.changed() => {}
            () = replica.retry_duties.notified() => duties.count_sweep(),
            Some(done) = duties.running.join_next() => duties.finish(&replica, done),
        }
    }
}

impl DutyRunner {
    fn start_due(&mut self, host: &Host, replica: &Arc<Replica>) {
        let placed = replica.placed();
        let done = replica.state().with(|state| {
            let (sealed, placement) = (state.sealed().is_some(), state.placement());
            Completed { sealed, key_epoch: state.key_fences().newest(), placement, placed }
        });
        let status = replica.status();
        let due = duties::due(replica.node_id(), &status, &replica.spec(), done);
        replica.set_open_duties(!due.is_empty());
        self.backoffs.retain(|kind, _| due.iter().any(|duty| duty.kind() == *kind));
        if status.leading && !self.led {
            self.backoffs.insert(DutyKind::HandOver, Backoff { sweeps_left: NEW_LEADER_SWEEPS, failures: 0 });
        }
        self.led = status.leading;
        for duty in due {
            let kind = duty.kind();
            let backs_off = self.backoffs.get(&kind).is_some_and(|backoff| backoff.sweeps_left > 0);
            // Both halves of a change of voters already show the wanted voters. Only the end of the duty
            // shows that the change is complete.
            let changing = kind == DutyKind::HandOver && self.busy.contains(&DutyKind::Voters);
            if !backs_off && !changing && !self.busy.contains(&kind) && !self.performed.contains(&duty) {
                self.busy.push(kind);
                let result = duties::perform(replica.clone(), duty.clone(), host.changes.clone());
                self.running.spawn(async move { (duty, result.await) });
            }
        }
    }

    fn count_sweep(&mut self) {
        self.performed.clear();
        self.backoffs.values_mut().for_each(|backoff| backoff.sweeps_left = backoff.sweeps_left.saturating_sub(1));
    }

    fn finish(&mut self, replica: &Replica, done: Result<(LeaderDuty, Result<(), String>), tokio::task::JoinError>) {
        let Ok((duty, result)) = done else {
            tracing::error!(group = %replica.group().id(), "a leader task panicked");
            self.busy.clear();
            return;
        };
        let kind = duty.kind();
        self.busy.retain(|other| *other != kind);
        let Err(why) = result else {
            self.backoffs.remove(&kind);
            self.performed.push(duty);
            return;
        };
        let backoff = self.backoffs.entry(kind).or_default();
        backoff.failures += 1;
        backoff.sweeps_left = (1 << backoff.failures.min(16)).min(BACKOFF_SWEEPS_MAX);
        tracing::debug!(
            group = %replica.group().id(),
            ?kind,
            why,
            failures = backoff.failures,
            "leader task has not succeeded yet"
        );
    }
}
