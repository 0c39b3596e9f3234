//! Finds a leader for a group that was just opened, and begins the log of a group that is new.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use thalweg_types::{GroupId, NodeId};

use crate::adapter::codec::{Entry, NO_NODE, Vote, log_id};
use crate::election;
use crate::election::elections::Elections;
use crate::group::core::RaftCore;
use crate::recovery::peer_log_probe::{self, Founder};
use crate::timing::FIRST_CONTACT_TIMEOUT;

/// How long a replica without history waits for the first member to initialise the group.
const INITIALISE_STAGGER: Duration = Duration::from_secs(2);
/// A replica without history checks at least this often whether another member has begun the group.
const EMPTY_CHECK_MAX: Duration = Duration::from_secs(16);
/// How long the members of a new group may take to connect before it is initialised anyway. An election among
/// members that are not connected is lost.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a member that is up may refuse to answer, because its replica is not open yet, before the next one
/// takes its place.
const REFUSALS_MAX: u32 = 2;
/// How often in a row no earlier member may answer in time, though its node is up, before the next one takes its place.
const SILENT_MAX: u32 = 3;

/// Finds a leader for a group that was just opened: this replica campaigns if no leader sends anything.
pub(crate) async fn find_leader(group: Weak<Elections>) {
    let Some(elections) = group.upgrade() else { return };
    if elections.log.state().last.is_none() {
        if !elections.options.initial_members.contains(&elections.core.node.id) {
            return;
        }
        let is_fenced = elections.fence.is_fenced();
        drop(elections);
        if is_fenced && !Box::pin(is_found_to_be_new(&group)).await {
            return;
        }
        if let Some(elections) = group.upgrade() {
            Box::pin(initialise(&elections)).await;
        }
        Box::pin(begin_without_first_member(group)).await;
        return;
    }
    let mut status = elections.core.status.subscribe();
    let contacted = status.wait_for(|status| status.leader.is_some());
    let is_only_voter = elections.core.raft().voter_ids().eq([elections.core.node.id.0]);
    let timeout = if is_only_voter { Duration::ZERO } else { FIRST_CONTACT_TIMEOUT };
    let has_contact = tokio::time::timeout(timeout, contacted).await.is_ok();
    if !has_contact {
        election::campaign(&elections, None, false).await;
    }
}

/// A fenced replica may have lost what it knew of the group. Usually another member initialises the group, or informs it.
/// But all of them may be fenced when the group is new. Returns whether the group never had an entry; the fence is lifted
/// then.
async fn is_found_to_be_new(group: &Weak<Elections>) -> bool {
    let mut pause = INITIALISE_STAGGER;
    loop {
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(EMPTY_CHECK_MAX);
        let Some(elections) = group.upgrade() else { return false };
        if elections.log.state().last.is_some() {
            return false;
        }
        if !elections.fence.is_fenced() {
            return true;
        }
        if peer_log_probe::is_new_to_all(&elections.core, &elections.log, &elections.options.initial_members).await {
            elections.fence.request_lift();
        }
    }
}

/// The first member initialises the group. The others wait for its leader, and take its place in turn if
/// there is none.
async fn initialise(elections: &Arc<Elections>) {
    let members = &elections.options.initial_members;
    let Some(place) = members.iter().position(|member| *member == elections.core.node.id) else { return };
    if place > 0 && !takes_place_of(&elections.core, &members[..place]).await {
        return;
    }
    elections.activity.wake();
    wait_for_majority(&elections.core, members).await;
    let initialise = async {
        if let Err(error) = elections.core.raft().initialize(first_members(members)).await {
            tracing::debug!(group = %elections.core.id, %error, "group is already initialised");
        }
    };
    election::hold_first_election(elections, place, initialise).await;
}

/// Waits until this member has to initialise the group, because none of the `earlier` ones does. An earlier member that
/// is able to will do it, even if a busy node takes long for that; two members that did it at the same time would
/// compete for votes. `false` if the group has a leader.
async fn takes_place_of(core: &RaftCore, earlier: &[NodeId]) -> bool {
    let (mut status, mut up) = (core.status.subscribe(), core.node.peers.up());
    let (mut pause, mut refusals, mut silent, mut is_able) = (INITIALISE_STAGGER * earlier.len() as u32, 0, 0, false);
    loop {
        tokio::select! {
            _ = status.wait_for(|status| status.leader.is_some()) => return false,
            _ = up.wait_for(|up| !earlier.iter().any(|node| up.contains(node))), if is_able => {}
            () = tokio::time::sleep(pause) => {}
        }
        let answers = earlier.iter().map(|node| peer_log_probe::ask_founder(core, *node));
        let answers = futures::future::join_all(answers).await;
        let is_busy = answers.contains(&Founder::Busy);
        is_able = answers.contains(&Founder::Able) || (is_busy && silent < SILENT_MAX);
        if is_able {
            silent = if answers.contains(&Founder::Able) { 0 } else { silent + 1 };
            pause = (2 * pause).min(EMPTY_CHECK_MAX);
            continue;
        }
        refusals += 1;
        if refusals >= REFUSALS_MAX || is_busy || answers.iter().all(|answer| *answer == Founder::Down) {
            return true;
        }
        pause = INITIALISE_STAGGER;
    }
}

/// The first members, in the form that openraft takes.
fn first_members(initial_members: &[NodeId]) -> BTreeMap<u64, ()> {
    initial_members.iter().map(|member| (member.0, ())).collect()
}

/// Begins the log of a group that could not be initialised. openraft does not initialise a replica that
/// has voted. But the candidate that has its vote may be lost for good, and with it all that is known of
/// the group. So a member whose log is still empty then writes the first entry itself.
async fn begin_without_first_member(group: Weak<Elections>) {
    let mut pause = INITIALISE_STAGGER;
    loop {
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(EMPTY_CHECK_MAX);
        let Some(elections) = group.upgrade() else { return };
        // The first members of the controller's group are an agreement among the founders, which no
        // catalog confirms.
        if elections.core.id == GroupId::CONTROLLER || elections.log.state().last.is_some() {
            return;
        }
        if !elections.fence.is_fenced()
            && peer_log_probe::no_member_has_entries(&elections.core, &elections.options.initial_members).await
        {
            write_first_entry(&elections.core, &elections.options.initial_members).await;
            election::campaign(&elections, None, false).await;
        }
    }
}

/// Writes the entry that begins the log. It follows from the first members, which are the same for all
/// replicas. So this replica takes it as if the candidate that has its vote had sent it. A replica that was fenced, also
/// before a restart, has voted for itself without being a candidate. It takes the entry as if a node that does not exist had
/// sent it in the next term.
async fn write_first_entry(core: &RaftCore, initial_members: &[NodeId]) {
    let vote = core.raft().metrics().borrow_watched().vote;
    let (term, candidate) = (vote.leader_id.term, vote.leader_id.voted_for);
    let nodes = first_members(initial_members);
    let (term, sender) = match candidate == core.node.id.0 {
        true => (term + 1, NO_NODE),
        false if term > 0 && nodes.contains_key(&candidate) => (term, candidate),
        _ => return,
    };
    let Ok(members) = openraft::Membership::new(vec![nodes.keys().copied().collect()], nodes) else { return };
    let append = AppendEntriesRequest {
        vote: Vote::new_committed(term, sender),
        prev_log_id: None,
        entries: vec![Entry::new_membership(log_id(0, 0), members)],
        leader_commit: None,
    };
    let taken = core.raft().append_entries(append).await;
    tracing::info!(group = %core.id, ?taken, "starting the group's log, because the elected candidate is unavailable");
}

/// Waits briefly until enough of the first members are connected to elect a leader.
async fn wait_for_majority(core: &RaftCore, members: &[NodeId]) {
    let mut up = core.node.peers.up();
    let enough = up.wait_for(|up| {
        let there = members.iter().filter(|member| **member == core.node.id || up.contains(member));
        there.count() * 2 > members.len()
    });
    let _ = tokio::time::timeout(CONNECT_TIMEOUT, enough).await.is_ok();
}
