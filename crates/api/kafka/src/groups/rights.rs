//! Authorizes group membership. Group names are cluster-wide, so two teams can choose the same name.
//!
//! Holds: a caller takes part in a group only if the name matches its key, and it may read all streams that any member
//! subscribes to. A worker group has no subscriptions, and needs a right of its own. If two keys cannot share a group, the
//! newcomer is refused unless it has the better [`Claim`], or subscribes to all topics of the other key.
//! The rights to topics are checked outside the coordinator's lock.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use thalweg_access::{Caller, READ_RECORDS};
use thalweg_catalog::Catalog;
use thalweg_types::{StreamName, UnixMillis};

use super::admin::streams_of;
use super::commits::NO_OFFSET;
use super::group::{Group, Now, Party};
use super::membership::check_name;
use crate::Kafka;
use crate::connection::Session;
use crate::failure::{Code, Result};

/// How often a request checks the subscriptions of a group that change meanwhile.
const CHECKS_MAX: usize = 8;

/// How well a subscription entitles to the name of a group. A greater claim is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    NoTopic,
    ExistingTopic,
    /// The group has had offsets in one of the topics since this time.
    Offsets(Reverse<UnixMillis>),
}

impl Claim {
    fn of<'t>(catalog: &Catalog, group: &str, topics: impl IntoIterator<Item = &'t StreamName>) -> Claim {
        let streams = topics.into_iter().filter_map(|topic| catalog.stream(topic));
        let saved = streams.map(|stream| stream.groups.get(group).filter(|saved| saved.is_kafka));
        let claims = saved.map(|saved| saved.map_or(Claim::ExistingTopic, |it| Claim::Offsets(Reverse(it.created_at))));
        claims.max().unwrap_or(Claim::NoTopic)
    }
}

impl Kafka {
    /// Why a caller may not read a topic or, without one, all topics.
    pub(super) fn read_denial(&self, caller: &Caller, topic: Option<&StreamName>) -> Option<String> {
        let access = &self.parts.access;
        access.authorize(caller, READ_RECORDS, &access.resources(topic, None)).err().map(|denied| denied.to_string())
    }
}

impl Session {
    /// Why the caller may not use a group of this name.
    pub(super) fn group_denial(&self, name: &str) -> Option<String> {
        match self.caller() {
            Ok(caller) => self.front.parts.access.authorize_group(caller?, name).err().map(|denied| denied.to_string()),
            Err(why) => Some(why.to_owned()),
        }
    }

    /// Why the caller may not take part in a worker group of this name.
    pub(super) fn worker_denial(&self, name: &str) -> Option<String> {
        match self.caller() {
            Ok(caller) => self.front.parts.access.authorize_worker_group(caller?, name).err(),
            Err(why) => Some(why.to_owned()),
        }
    }

    pub(super) fn permit_group(&self, name: &str) -> Result<()> {
        self.group_denial(name).map_or(Ok(()), |why| self.deny(why))
    }

    pub(super) fn permit_worker(&self, name: &str) -> Result<()> {
        self.worker_denial(name).map_or(Ok(()), |why| self.deny(why))
    }

    fn deny(&self, why: String) -> Result<()> {
        self.audit(None, Err(&why));
        Err(Code::GroupDenied.because(why))
    }

    /// Version 1 has no code for the whole request, so each partition repeats a refusal.
    pub(crate) async fn fetch_offsets_if_permitted(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let code = self.code(&self.permit_group(&request.group_id));
        if code == 0 {
            return self.fetch_offsets(request).await;
        }
        let refused = OffsetFetchResponsePartition::default().with_committed_offset(NO_OFFSET).with_error_code(code);
        let topics = request.topics.into_iter().flatten().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| refused.clone().with_partition_index(*index));
            OffsetFetchResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
        });
        OffsetFetchResponse::default().with_error_code(code).with_topics(topics.collect())
    }

    /// Runs a step of a group in which the caller may take part.
    pub(super) fn in_group<T>(&self, name: &str, step: impl FnOnce(&mut Group, Now) -> Result<T>) -> Result<T> {
        self.permit_group(name)?;
        check_name(name)?;
        let permit = |topic: &StreamName| match self.caller() {
            Ok(Some(caller)) if self.front.topic_denial(caller, name, topic).is_none() => Ok(()),
            _ => self.permit(Code::GroupDenied, READ_RECORDS, Some(topic)),
        };
        self.in_group_if(name, permit, step)
    }

    /// Runs a step of a group if all topics of its members pass `permit`.
    pub(super) fn in_group_if<T>(
        &self,
        name: &str,
        permit: impl Fn(&StreamName) -> Result<()>,
        step: impl FnOnce(&mut Group, Now) -> Result<T>,
    ) -> Result<T> {
        let mut step = Some(step);
        let mut permitted = Arc::new(BTreeSet::new());
        for _ in 0..CHECKS_MAX {
            let output = self.front.with_group_for(&self.shares, name, |group, now| {
                if *group.topics() != permitted {
                    permitted = group.topics().clone();
                    return Ok(None);
                }
                if group.has_workers() {
                    self.permit_worker(name)?;
                }
                group.act_for(self.owner(), self.shares.members.clone());
                step.take().map(|step| step(group, now)).transpose()
            })?;
            if let Some(output) = output {
                return Ok(output);
            }
            self.note_hidden_cost(permitted.len());
            permitted.iter().try_for_each(&permit)?;
        }
        Err(Code::CoordinatorLoading.into())
    }

    /// A consumer whose pattern matches no topic yet joins without any. It must be allowed to read a topic in which the
    /// group has offsets or, if there is none, any stream.
    pub(super) fn permit_empty_subscription(&self, name: &str) -> Result<()> {
        let Ok(Some(caller)) = self.caller() else { return Ok(()) };
        let catalog = self.catalog();
        let may_read = |topic: &StreamName| self.front.read_denial(caller, Some(topic)).is_none();
        let is_unlimited = catalog.access_key(&caller.key).is_none_or(|key| key.streams.is_none());
        self.note_hidden_cost(catalog.streams().count());
        let is_permitted = match streams_of(&catalog, name).next() {
            Some(_) => streams_of(&catalog, name).any(may_read),
            None if is_unlimited && self.front.read_denial(caller, None).is_none() => true,
            None => catalog.streams().any(|stream| may_read(&stream.name)),
        };
        if is_permitted {
            return Ok(());
        }
        self.deny(format!(
            "access key `{}` cannot join group `{name}` without a topic: subscribe to a topic that the key may read",
            caller.key
        ))
    }

    /// Before a consumer joins, resolves its conflicts with the members that use other keys.
    pub(super) fn contest(&self, name: &str, topics: &BTreeSet<StreamName>) -> Result<()> {
        let owner = self.owner();
        let key = owner.as_ref().map(|owner| owner.caller.key.as_str());
        let parties = self.front.with_group(name, |group, _| {
            Ok(if group.has_workers() { Vec::new() } else { group.parties_except(key) })
        })?;
        let catalog = self.catalog();
        let mut losers = BTreeSet::new();
        for Party { owner, topics: mut theirs, is_adopted } in parties {
            let may_read = |topic: &StreamName| self.front.read_denial(&owner.caller, Some(topic)).is_none();
            if topics.iter().all(may_read) && theirs.iter().all(|it| self.denial(READ_RECORDS, Some(it)).is_none()) {
                continue;
            }
            if is_adopted {
                theirs.extend(streams_of(&catalog, name).filter(|topic| may_read(topic)).cloned());
            }
            // A rollout may add a topic together with a new key. The old members stop only when the new ones run.
            let is_successor = !theirs.is_empty() && theirs.is_subset(topics);
            if !is_successor && Claim::of(&catalog, name, topics) <= Claim::of(&catalog, name, &theirs) {
                return self.deny(format!(
                    "group `{name}` is in use by access key `{}`, and all members of a group must be allowed to read \
                     each other's topics: use another `group.id`",
                    owner.caller.key
                ));
            }
            losers.insert(owner.caller.key.clone());
        }
        for loser in losers {
            let why = format!("access key `{loser}` cannot share the group with a consumer that takes precedence");
            self.front.expel(name, &why, |_, member| member.key() == Some(loser.as_str()));
        }
        Ok(())
    }
}
