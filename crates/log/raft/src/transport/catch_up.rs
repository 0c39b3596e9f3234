//! The connection on which a node sends old entries to a peer, in the bandwidth that live traffic leaves.
//!
//! ```text
//!   replica ─► turn ─► read a page ─► pages ─► pacer ─╮
//!               ▲                               ▲     ├══ one TCP connection ══► peer
//!         window, limit                 pace ───╯     │
//!                                        ▲─── probes ─╯
//! ```
//! The [`pacer`] spreads the bytes evenly over time, because a single page occupies a slow link for longer than a write
//! takes. The probes are pings that queue behind those bytes, in the socket and in the network. The [`pace`] follows their
//! delay. The operator's [`limit`] applies before a page is read, so it delays no message that is under way.
//! [`backlog`](crate::adapter::backlog) decides which replicas use this connection.
//!
//! Holds: the peer sees two ordinary streams, so it may run any release. A replica that waits for its turn holds no page.

mod limit;
mod pace;
mod pacer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::join_all;
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use super::peer_stream::{PeerStream, StreamEvent};
use super::{Identities, Request};
use crate::timing::{APPEND_BYTES_MAX, RPC_TIMEOUT};
pub(crate) use limit::CatchUpLimit;
pub(crate) use pace::GAIN;
use pace::{Pace, Round};
pub(super) use pacer::Pacer;

/// Maximum bytes of unanswered pages to one peer.
const WINDOW_BYTES_MAX: usize = 16 * APPEND_BYTES_MAX;
/// Besides two pages, the window holds what is sent in this time. It covers a long round trip and a sync.
const WINDOW_TIME: Duration = Duration::from_millis(250);
const PROBES_PER_ROUND: u32 = 8;
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// A probe is overdue if it takes this much longer than the pace tolerates.
const OVERDUE_AFTER: Duration = Duration::from_millis(30);
/// Timers are this late on an idle machine.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// A queue drains if it shrinks by more than this in half a round.
const DRAINED_MIN: Duration = Duration::from_millis(2);
const PROBE_BYTES_MAX: usize = 16 * 1024;
/// A link that was not used for this long is measured again from scratch.
const FORGET_AFTER: Duration = Duration::from_secs(10);

/// What this node sends to lagging replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchUpCounts {
    /// Replicas on other nodes that are being sent a backlog at a limited pace.
    pub replicas: usize,
    /// Bytes sent in this way since the node started.
    pub sent_bytes: u64,
}

/// The catch-up connection to one peer.
pub(crate) struct CatchUpLink {
    pub(super) pages: Arc<PeerStream>,
    pub(super) probes: Arc<PeerStream>,
    pacer: Arc<Pacer>,
    limit: Arc<CatchUpLimit>,
    is_connected: watch::Sender<bool>,
    /// The number of [`LinkUser`]s of each group. That of a deposed leader may outlast the start of the next one.
    users: watch::Sender<BTreeMap<GroupId, usize>>,
    /// Bytes appended to the users' logs in this round.
    written: AtomicU64,
    /// The users that wait for a turn, first come first served.
    queue: tokio::sync::Mutex<()>,
    window_used: watch::Sender<usize>,
}

impl CatchUpLink {
    pub(super) fn new(limit: Arc<CatchUpLimit>) -> Arc<CatchUpLink> {
        let pacer = Pacer::new(Pace::default().bytes_per_s());
        Arc::new(CatchUpLink {
            pages: PeerStream::with_pacer(WINDOW_BYTES_MAX, Some(pacer.clone())),
            probes: PeerStream::new(PROBE_BYTES_MAX),
            pacer,
            limit,
            is_connected: watch::Sender::default(),
            users: watch::Sender::default(),
            written: AtomicU64::new(0),
            queue: tokio::sync::Mutex::default(),
            window_used: watch::Sender::default(),
        })
    }

    /// A link that sends its pages on a stream of the test, without pacing.
    #[cfg(test)]
    pub(super) fn over(pages: Arc<PeerStream>) -> Arc<CatchUpLink> {
        let link = Arc::into_inner(CatchUpLink::new(Arc::default())).expect("the link is not shared yet");
        Arc::new(CatchUpLink { pages, is_connected: watch::Sender::new(true), ..link })
    }

    /// Connects when the first user joins, and stays connected.
    pub(super) async fn run(self: Arc<Self>, identities: Arc<Identities>, to: NodeId, channel: Channel) {
        self.wait_for_user().await;
        let on_event = |event| {
            self.is_connected.send_replace(event == StreamEvent::Up);
        };
        let pages = self.pages.clone().run(identities.clone(), to, channel.clone(), on_event);
        let probes = self.probes.clone().run(identities, to, channel, |_| ());
        futures::future::join3(pages, probes, self.adjust_pace()).await;
    }

    pub(super) fn close(&self) {
        self.pages.close();
        self.probes.close();
    }

    pub(crate) fn join(self: Arc<Self>, group: GroupId) -> LinkUser {
        self.users.send_modify(|users| *users.entry(group).or_default() += 1);
        LinkUser { link: self, group }
    }

    pub(crate) fn is_used_by(&self, group: GroupId) -> bool {
        self.users.borrow().contains_key(&group)
    }

    pub(super) fn user_count(&self) -> usize {
        self.users.borrow().len()
    }

    async fn wait_for_user(&self) {
        let _ = self.users.subscribe().wait_for(|users| !users.is_empty()).await;
    }

    async fn adjust_pace(&self) {
        let mut pace = Pace::default();
        loop {
            if timeout(FORGET_AFTER, self.wait_for_user()).await.is_err() {
                pace = Pace::default();
                self.wait_for_user().await;
            }
            self.pacer.set_rate(pace.bytes_per_s());
            if let Some(round) = self.measure(&pace).await {
                pace.adjust(round, self.limit.bytes_per_s());
            }
        }
    }

    /// Returns `None` if the connection is down. While the last probe is overdue, the link sends at the lowest rate.
    /// Otherwise a growing queue would prolong the round that is to detect it.
    async fn measure(&self, pace: &Pace) -> Option<Round> {
        let began = Instant::now();
        self.pacer.take_busy_time();
        let late = &watch::Sender::new(Duration::ZERO);
        let probe = |number| async move {
            sleep(PROBE_INTERVAL * number).await;
            let sent_at = Instant::now();
            late.send_modify(|late| *late = (*late).max(sent_at - (began + PROBE_INTERVAL * number + TIMER_SLACK)));
            let answer = timeout(RPC_TIMEOUT, async { self.probes.call(Request::Ping).await?.await.ok() }).await;
            (!matches!(answer, Ok(None))).then(|| sent_at.elapsed())
        };
        let mut probes = join_all((1..=PROBES_PER_ROUND).map(probe));
        let allowed = PROBE_INTERVAL * PROBES_PER_ROUND + pace.tolerated_delay().unwrap_or(RPC_TIMEOUT) + OVERDUE_AFTER;
        let in_time = timeout(allowed, &mut probes).await;
        let busy_time = self.pacer.take_busy_time();
        let delays = match in_time {
            Ok(delays) => delays,
            Err(_) => {
                self.pacer.set_rate(pace.floor() as u64);
                probes.await
            }
        };
        let written_bytes = self.written.swap(0, Relaxed);
        let delays: Vec<Duration> = delays.into_iter().collect::<Option<_>>()?;
        let fastest = *delays.iter().min()?;
        let slowest = *delays.iter().max()?;
        let (earlier, later) = delays.split_at(delays.len() / 2);
        let is_draining = *later.iter().min()? + DRAINED_MIN < *earlier.iter().min()?;
        let late = *late.borrow();
        Some(Round { took: began.elapsed(), allowed, fastest, slowest, late, is_draining, busy_time, written_bytes })
    }

    fn window_bytes(&self) -> usize {
        WINDOW_BYTES_MAX.min(2 * APPEND_BYTES_MAX + self.pacer.bytes_in(WINDOW_TIME))
    }
}

/// One group's use of a link.
pub(crate) struct LinkUser {
    link: Arc<CatchUpLink>,
    group: GroupId,
}

impl LinkUser {
    /// Gives a new connection time to open.
    pub(crate) async fn wait_for_connection(&self) {
        let _ = timeout(RPC_TIMEOUT, self.link.is_connected.subscribe().wait_for(|connected| *connected)).await;
    }

    /// Waits until the window and the operator's limit allow another page.
    pub(crate) async fn take_turn(&self) -> Turn {
        let link = &self.link;
        let _first_in_queue = link.queue.lock().await;
        let _ = link.window_used.subscribe().wait_for(|used| used + APPEND_BYTES_MAX <= link.window_bytes()).await;
        link.limit.wait().await;
        link.window_used.send_modify(|used| *used += APPEND_BYTES_MAX);
        Turn { link: link.clone(), bytes: APPEND_BYTES_MAX }
    }

    /// Counts a page. Only one that is sent in a turn counts against the window and the limit.
    pub(crate) fn note_page(&self, bytes: usize, turn: Option<&mut Turn>) {
        self.link.limit.sent_bytes.fetch_add(bytes as u64, Relaxed);
        if let Some(turn) = turn {
            self.link.limit.charge(bytes);
            self.link.window_used.send_modify(|used| *used = *used - turn.bytes + bytes);
            turn.bytes = bytes;
        }
    }

    /// Counts bytes that were appended to the group's log, which the pace has to exceed.
    pub(crate) fn note_written(&self, bytes: u64) {
        self.link.written.fetch_add(bytes, Relaxed);
    }
}

impl Drop for LinkUser {
    fn drop(&mut self) {
        self.link.users.send_modify(|users| {
            if let Some(count) = users.remove(&self.group).filter(|count| *count > 1) {
                users.insert(self.group, count - 1);
            }
        });
    }
}

/// One page's share of the window. Drop it when the page is answered.
pub(crate) struct Turn {
    link: Arc<CatchUpLink>,
    bytes: usize,
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.link.window_used.send_modify(|used| *used -= self.bytes);
    }
}
