//! The logins behind the members of a group, and the tenants that pay for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thalweg_memory::Share;
use thalweg_types::StreamName;

use super::{Group, Member, Now};
use crate::failure::Code;
use crate::login::Credential;

/// `None` for a member that has not logged in.
pub(in crate::groups) type Owner = Option<Arc<Credential>>;

/// The members of a group that use one access key.
pub(in crate::groups) struct Party {
    pub(in crate::groups) owner: Arc<Credential>,
    pub(in crate::groups) topics: BTreeSet<StreamName>,
    /// Whether a member has yet to report its subscription to this coordinator.
    pub(in crate::groups) is_adopted: bool,
}

impl Member {
    pub(in crate::groups) fn key(&self) -> Option<&str> {
        self.owner.as_ref().map(|owner| owner.caller.key.as_str())
    }
}

impl Group {
    /// Makes the following steps those of this caller. It owns the members that they add, and pays for their memory.
    pub(in crate::groups) fn act_for(&mut self, caller: Owner, memory: Share) {
        self.caller = caller;
        self.memory = memory;
    }

    /// The members that have logged in with any other access key.
    pub(in crate::groups) fn parties_except(&self, key: Option<&str>) -> Vec<Party> {
        let mut parties = BTreeMap::new();
        for (id, member) in self.members().filter(|(_, member)| member.key() != key) {
            let Some(owner) = &member.owner else { continue };
            let new = || Party { owner: owner.clone(), topics: BTreeSet::new(), is_adopted: false };
            let party = parties.entry(&owner.caller.key).or_insert_with(new);
            party.topics.extend(member.topics.iter().cloned());
            party.is_adopted |= self.seats.get(id).is_some_and(|seat| seat.adopted.is_some());
        }
        parties.into_values().collect()
    }

    /// Removes members together with their subscriptions, and lets the others rebalance. Returns how many were removed.
    pub(in crate::groups) fn expel(&mut self, is_expelled: impl Fn(&str, &Member) -> bool, now: Now) -> usize {
        let before = self.seats.len();
        for (_, mut seat) in self.seats.extract_if(.., |id, seat| is_expelled(id, &seat.member)) {
            seat.refuse(Code::UnknownMember);
        }
        if self.seats.len() < before {
            self.collect_topics();
            self.rebalance(now);
            self.end_joining(now);
        }
        before - self.seats.len() + self.expel_consumers(is_expelled, now)
    }
}
