//! A replica audits its own log while its shard awaits the repair, so that it can report hidden records and avoid readers.
//!
//! Holds: this changes no replicated state. A replica with rejected entries counts as wrong until it has audited them.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::States;
use crate::agreement::{AgreementError, Span, Standing};
use crate::replica::Replica;
use crate::replica::machine::SharedState;
use crate::state::ReplicatedState;
use crate::tables::state::TablesState;

/// An audit that has found records is repeated, because a retry may have stored them since, or a trim deleted them. It
/// reads the whole log, so the replica first rests this many times as long as it took, and at least [`REST_MIN`].
const REST: u32 = 20;
const REST_MIN: Duration = Duration::from_secs(10);

/// The result of the last audit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnAudit {
    through: u64,
    /// The hidden records, and when to look again.
    found: Option<(Span, Instant)>,
}

impl SharedState {
    /// The records that this replica has wrongly rejected, as far as its own audit shows.
    pub(crate) fn hidden(&self) -> Option<Span> {
        let found = self.own_audit.lock().found;
        found.map(|(span, _)| span).filter(|_| self.awaits_repair())
    }

    /// Whether it hides records, or has yet to find out.
    pub(crate) fn may_hide_records(&self) -> bool {
        self.hidden().is_some() || self.has_unaudited_rejections()
    }

    pub(in crate::agreement) fn needs_own_audit(&self) -> bool {
        let OwnAudit { through, found } = *self.own_audit.lock();
        match found {
            Some((_, again_at)) => self.awaits_repair() && self.applied().index > through && again_at <= Instant::now(),
            None => self.has_unaudited_rejections(),
        }
    }

    fn has_unaudited_rejections(&self) -> bool {
        let applied = self.applied().index;
        let newest = self.with(|state| {
            let is_exposed = state.agreement().standing == Standing::Unchecked && state.extent().local_first() > 1;
            state.last_rejected(applied).filter(|_| is_exposed)
        });
        newest.is_some_and(|newest| newest > self.own_audit.lock().through)
    }
}

impl Replica {
    pub(in crate::agreement) async fn audit_own_log(&self) -> Result<(), AgreementError> {
        let began = Instant::now();
        let through = self.applied();
        let state = self.state().with(ReplicatedState::clone);
        let states = States::from([(self.node_id(), (state, TablesState::default()))]);
        let mut scan = None;
        self.advance(&mut scan, &states, self.node_id(), through).await?;
        let hidden = scan.and_then(|scan| self.finish(scan, &states, BTreeMap::new()).restored);
        let again_at = Instant::now() + (began.elapsed() * REST).max(REST_MIN);
        *self.state().own_audit.lock() = OwnAudit { through, found: hidden.map(|span| (span, again_at)) };
        self.check_fitness();
        Ok(())
    }
}
