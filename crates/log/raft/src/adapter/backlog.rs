//! Decides whether a follower gets its entries with the live traffic, or on the [catch-up link](crate::transport::CatchUpLink).
//!
//! ```text
//!   Unknown ── a page of committed entries ──► Behind ── the commit index is sent ──► Level
//!      ▲───────── an error, a trim, or the quorum needs the follower ──╯
//! ```
//! openraft sends appends in sessions. When a session ends, the next one continues after the last acknowledged entry. Each
//! session uses one connection, so its appends stay in order, and a change of connection ends the session. A follower
//! that has drawn level stays live until its session fails, so that a burst of writes does not slow it down.
//!
//! Holds: neither the controller's group nor a follower that the quorum needs is paced. Writes to a group earn its
//! follower pages without a turn, so the follower gains on them however many others lag.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::adapter::codec::{Entry, LogId, TypeConfig, term_of};
use crate::adapter::network::RaftMetricsCell;
use crate::election::ballot::has_majority;
use crate::timing::APPEND_BYTES_MAX;
use crate::transport::{GAIN, LinkUser, Peers, Turn};

type Append = AppendEntriesRequest<TypeConfig>;

/// Fewer committed bytes than this are not worth a change of connection. A page with the most entries has at least as many.
const BACKLOG_BYTES_MIN: usize = 16 * 1024;
/// An entry's bytes in a message, besides its payload.
const ENTRY_BYTES: usize = 16;
/// How often a paced session checks the state of its group.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// If the other voters commit nothing for this long although they seem healthy, the quorum needs the follower.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// A longer read returns its turn. It may be waiting for a copy of a damaged entry.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const CREDIT_BYTES_MAX: i64 = 64 * APPEND_BYTES_MAX as i64;

/// What a leader knows of one follower's lag.
pub(super) struct Backlog {
    pub(super) group: GroupId,
    pub(super) target: NodeId,
    pub(super) peers: Arc<Peers>,
    pub(super) metrics: RaftMetricsCell,
    pub(super) appended_bytes: Arc<AtomicU64>,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    stage: Stage,
    /// The follower's last acknowledgement, unless an error has followed it.
    matched: Option<Option<LogId>>,
    /// The commit index at which entries have been waiting, and since when.
    waiting: Option<(Option<LogId>, Instant)>,
}

#[derive(Default)]
enum Stage {
    #[default]
    Unknown,
    Behind(Arc<CatchUp>),
    Level,
}

/// The state of a follower that is being paced.
pub(super) struct CatchUp {
    user: LinkUser,
    /// Bytes that may be sent without a turn.
    credit: watch::Sender<i64>,
    /// The group's appended bytes for which credit was given.
    credited_bytes: AtomicU64,
    snapshot_at_start: Option<LogId>,
}

/// Why a paced session ends early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    Needed,
    /// The follower's next entries have expired. openraft keeps them on the leader's disk until the session fails.
    Trimmed,
}

impl Backlog {
    /// `Some` if the next session is paced.
    pub(super) fn catch_up(&self) -> Option<Arc<CatchUp>> {
        let state = self.state.lock();
        if let Stage::Behind(catch_up) = &state.stage { Some(catch_up.clone()) } else { None }
    }

    pub(super) fn note_match(&self, matched: Option<LogId>) {
        self.state.lock().matched = Some(matched);
    }

    /// Called when the end of the follower's log is no longer known.
    pub(super) fn forget(&self) {
        let mut state = self.state.lock();
        state.stage = Stage::Unknown;
        state.matched = None;
    }

    /// The appends of a live session. They end where a backlog begins that can be paced.
    pub(super) fn live_appends(&self, input: impl Stream<Item = Append> + Unpin) -> impl Stream<Item = Append> {
        let stage = std::mem::take(&mut self.state.lock().stage);
        let is_level = matches!(stage, Stage::Level) || self.group == GroupId::CONTROLLER;
        stream::unfold(Some((input.enumerate(), is_level)), move |session| async move {
            let (mut input, is_level) = session?;
            let (number, mut append) = input.next().await?;
            if is_level || !is_backlog(&append) {
                // A new leader may not know yet how much is committed.
                let knows_commit = append.leader_commit.is_some_and(|id| term_of(&id) == append.vote.leader_id.term);
                let is_level = is_level || (knows_commit && append.last_log_id() >= append.leader_commit);
                return Some((append, Some((input, is_level))));
            }
            // openraft finds the end of the follower's log by bisection, and would send a whole page with each step.
            if number == 0 && Some(append.prev_log_id) != self.state.lock().matched {
                append.entries.clear();
                return Some((append, None));
            }
            (!self.begin_catch_up()).then_some((append, Some((input, false))))
        })
    }

    /// Returns whether the follower is paced from the next session on.
    fn begin_catch_up(&self) -> bool {
        let may_pace = self.peers.is_up(self.target) && !self.is_needed();
        let Some(link) = self.peers.catch_up_link(self.target).filter(|_| may_pace) else { return false };
        let catch_up = CatchUp {
            user: link.join(self.group),
            credit: watch::Sender::new(0),
            credited_bytes: AtomicU64::new(self.appended_bytes.load(Relaxed)),
            snapshot_at_start: self.snapshot(),
        };
        self.state.lock().stage = Stage::Behind(Arc::new(catch_up));
        true
    }

    /// The appends of a paced session. They end with the one that reaches the commit index.
    pub(super) fn paced_appends(
        &self,
        catch_up: Arc<CatchUp>,
        input: impl Stream<Item = Append> + Unpin,
    ) -> impl Stream<Item = (Append, Option<Turn>)> {
        stream::unfold(Some((catch_up, input)), move |session| async move {
            let (catch_up, mut input) = session?;
            let (append, turn) = catch_up.read_page(&mut input).await?;
            let is_last = append.last_log_id() >= append.leader_commit;
            if is_last {
                self.state.lock().stage = Stage::Level;
            }
            Some(((append, turn), (!is_last).then_some((catch_up, input))))
        })
    }

    /// Credits the group's writes during a paced session, until that session has to end.
    pub(super) async fn supervise(&self, catch_up: Arc<CatchUp>) -> Interruption {
        let mut up = self.peers.up();
        loop {
            if self.is_needed() {
                self.state.lock().stage = Stage::Unknown;
                return Interruption::Needed;
            }
            let snapshot = self.snapshot();
            if snapshot > catch_up.snapshot_at_start.max(self.state.lock().matched.flatten()) {
                return Interruption::Trimmed;
            }
            catch_up.credit_writes(self.appended_bytes.load(Relaxed));
            let _ = timeout(CHECK_INTERVAL, up.changed()).await;
        }
    }

    fn snapshot(&self) -> Option<LogId> {
        self.metrics.get()?.all.borrow_watched().snapshot
    }

    /// Whether the group cannot commit without this follower.
    fn is_needed(&self) -> bool {
        let Some(watches) = self.metrics.get() else { return true };
        let metrics = watches.all.borrow_watched().clone();
        let committed = metrics.local_committed;
        let is_stalled = self.state.lock().is_stalled(committed, metrics.last_log_index);
        let can_commit = |voter: u64| {
            let matched = metrics.replication.as_ref().and_then(|all| *all.get(&voter)?);
            let is_healthy = self.peers.is_up(NodeId(voter)) && !self.peers.is_full(NodeId(voter));
            voter == metrics.id || (voter != self.target.0 && is_healthy && matched >= committed)
        };
        let configs = metrics.membership_config.membership().get_joint_config();
        let is_voter = configs.iter().any(|voters| voters.contains(&self.target.0));
        is_voter && (is_stalled || !has_majority(configs, can_commit))
    }
}

impl State {
    fn is_stalled(&mut self, committed: Option<LogId>, last_index: Option<u64>) -> bool {
        let since = self.waiting.filter(|(at, _)| *at == committed).map_or_else(Instant::now, |(_, since)| since);
        self.waiting = (last_index > committed.map(|id| id.index)).then_some((committed, since));
        since.elapsed() >= STALLED_AFTER
    }
}

impl CatchUp {
    /// Waits for credit or a turn, and then reads.
    async fn read_page(&self, input: &mut (impl Stream<Item = Append> + Unpin)) -> Option<(Append, Option<Turn>)> {
        self.user.wait_for_connection().await;
        let mut credit = self.credit.subscribe();
        let mut turn = tokio::select! {
            biased;
            _ = credit.wait_for(|credit| *credit >= APPEND_BYTES_MAX as i64) => None,
            turn = self.user.take_turn() => Some(turn),
        };
        let append = match timeout(READ_TIMEOUT, input.next()).await {
            Ok(append) => append?,
            Err(_) => {
                drop(turn.take());
                input.next().await?
            }
        };
        let bytes = append.entries.iter().map(byte_count).sum();
        self.user.note_page(bytes, turn.as_mut());
        if turn.is_none() {
            self.credit.send_modify(|credit| *credit -= bytes as i64);
        }
        Some((append, turn))
    }

    fn credit_writes(&self, appended_bytes: u64) {
        let written = appended_bytes - self.credited_bytes.swap(appended_bytes, Relaxed);
        self.user.note_written(written);
        self.credit.send_modify(|credit| *credit = CREDIT_BYTES_MAX.min(*credit + (GAIN * written as f64) as i64));
    }
}

/// Whether the follower lacks so many committed entries that they would delay live traffic.
fn is_backlog(append: &Append) -> bool {
    let committed = append.entries.iter().take_while(|entry| Some(entry.log_id) <= append.leader_commit);
    committed.map(byte_count).sum::<usize>() >= BACKLOG_BYTES_MIN
}

/// Roughly an entry's bytes in a message.
pub(super) fn byte_count(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => ENTRY_BYTES + payload.head.len() + payload.body.len(),
        _ => ENTRY_BYTES,
    }
}
