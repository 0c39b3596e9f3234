//! Removes the members whose access keys were deleted, have expired, or have lost a right.
//!
//! The requests of such a member are refused anyway, but it would keep its partitions until its session ends.
//!
//! Holds: the checks run outside the coordinator's lock, and yield to other tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_access::{Auth, Caller};
use thalweg_types::StreamName;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::group::Member;
use crate::Kafka;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Rights are checked after a change of the catalog, and in every so many rounds, because a policy may depend on the time.
const RIGHTS_ROUNDS: u64 = 30;

impl Kafka {
    pub(super) async fn expel_revoked_members(&self) {
        let mut checked_revision = 0;
        for round in 0..u64::MAX {
            sleep(CHECK_INTERVAL).await;
            if self.parts.access.auth() == Auth::Off {
                continue;
            }
            let revision = self.parts.node.catalog.borrow().revision();
            let checks_rights = revision != checked_revision || round.is_multiple_of(RIGHTS_ROUNDS);
            checked_revision = revision;
            let names = Vec::from_iter(self.coordinator.tenure.lock().iter().flat_map(|it| it.groups.keys().cloned()));
            for name in names {
                self.check_members(&name, checks_rights).await;
            }
        }
    }

    async fn check_members(&self, name: &str, checks_rights: bool) {
        let found = self.coordinator.tenure.lock().as_ref().and_then(|tenure| tenure.groups.get(name)).map(|group| {
            let members = Vec::from_iter(group.members().map(|(id, member)| (id.clone(), member.owner.clone())));
            (members, group.topics().clone(), group.has_workers())
        });
        let Some((members, topics, has_workers)) = found else { return };
        let catalog = self.parts.access.catalog();
        let mut denials = BTreeMap::new();
        // The ids of the members, by the reason.
        let mut revoked = BTreeMap::<String, BTreeSet<String>>::new();
        for (id, owner) in members {
            consume_budget().await;
            let mut why = match &owner {
                Some(owner) => owner.check_renewable(&catalog, self.parts.node.clock.now()).err(),
                None => (self.parts.access.auth() == Auth::Required).then(|| "a login is now required".to_owned()),
            };
            if let Some(owner) = owner.filter(|_| checks_rights && why.is_none()) {
                let caller = (owner.caller.key.clone(), owner.caller.peer.map(|peer| (peer.ip, peer.secure)));
                why = match denials.remove(&caller) {
                    Some(known) => known,
                    None if has_workers => self.parts.access.authorize_worker_group(&owner.caller, name).err(),
                    None => self.consumer_denial(&owner.caller, name, &topics).await,
                };
                denials.insert(caller, why.clone());
            }
            if let Some(why) = why {
                revoked.entry(why).or_default().insert(id);
            }
        }
        for (why, ids) in revoked {
            self.expel(name, &why, |id, _| ids.contains(id));
        }
    }

    async fn consumer_denial(&self, caller: &Caller, group: &str, topics: &BTreeSet<StreamName>) -> Option<String> {
        for topic in topics {
            consume_budget().await;
            if let Some(why) = self.topic_denial(caller, group, topic) {
                return Some(why);
            }
        }
        self.parts.access.authorize_group(caller, group).err().map(|denied| denied.to_string())
    }

    /// Why a topic of a group keeps a caller out of the group. A topic that only the caller's own patterns have matched does
    /// not: their next heartbeats drop it, and clients treat a refusal as final.
    pub(super) fn topic_denial(&self, caller: &Caller, group: &str, topic: &StreamName) -> Option<String> {
        let is_only_matched = || self.with_group(group, |group, _| Ok(group.is_only_matched_by(&caller.key, topic)));
        self.read_denial(caller, Some(topic)).filter(|_| !is_only_matched().unwrap_or(false))
    }

    /// Removes members of a group, and logs the reason.
    pub(super) fn expel(&self, name: &str, why: &str, is_expelled: impl Fn(&str, &Member) -> bool) {
        let members = self.with_group(name, |group, now| Ok(group.expel(is_expelled, now))).unwrap_or(0);
        if members > 0 {
            tracing::warn!(group = name, members, why, "removed members from a Kafka group");
        }
    }
}
