//! All that reads a stream and can be late: consumer groups, KCL applications, deliveries, triggers and queues.
//!
//! This file finds them and asks how far they are. [`causes`] says why one is late.

pub(crate) mod causes;

use std::collections::BTreeSet;

use futures::{StreamExt, stream};
use thalweg_client::dead_letters::PUT_BACK_GROUP;
use thalweg_client::deliveries::DeliveryDescription;
use thalweg_client::triggers::TriggerDescription;
use thalweg_client::{
    CallError, GroupDescription, GroupMember, GroupShard, KclApplication, Lag, MemberState, ShardId, StreamName,
};

use crate::answer::PageError;
use crate::query::Link;
use crate::visit::Visit;

/// Streams whose readers are listed at a time.
const LISTS_MAX: usize = 16;
/// A reader is late if a record has waited this much longer than the reader's settings make it wait.
const LATE_AFTER_MS: u64 = 10_000;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    Group,
    /// The list has its figures already.
    Kcl(KclApplication),
    Delivery,
    Trigger,
    Queue,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Reader {
    pub(crate) name: String,
    pub(crate) stream: StreamName,
    pub(crate) kind: Kind,
}

impl Reader {
    pub(crate) fn kind_name(&self) -> &'static str {
        match self.kind {
            Kind::Group => "group",
            Kind::Kcl(_) => "KCL application",
            Kind::Delivery => "delivery",
            Kind::Trigger => "trigger",
            Kind::Queue => "queue",
        }
    }

    /// Its page.
    pub(crate) fn link(&self) -> Link {
        let page = match self.kind {
            Kind::Kcl(_) => Link::of_stream("kcl", &self.stream),
            Kind::Group => Link::of_stream("group", &self.stream),
            _ => Link::to(self.kind_name()),
        };
        page.with("name", &self.name)
    }
}

/// Readers by name, and why some may be missing.
#[derive(Default)]
pub(crate) struct Readers {
    pub(crate) all: Vec<Reader>,
    pub(crate) errors: Vec<PageError>,
    /// The kinds that the viewer's key may not list.
    pub(crate) hidden: BTreeSet<&'static str>,
}

impl Readers {
    /// Lists the readers of one stream or of all.
    pub(crate) async fn of(visit: &Visit, only: Option<&StreamName>) -> Result<Readers, PageError> {
        let streams = match only {
            Some(only) => vec![only.clone()],
            None => visit.client.streams().list().await?.into_iter().map(|stream| stream.name).collect(),
        };
        Ok(Readers::among(visit, only, &streams, true).await)
    }

    /// The same for a caller that has the names of the streams. A list that the key may not see is not asked for, because
    /// each refusal is a line in the audit log.
    pub(crate) async fn among(
        visit: &Visit,
        only: Option<&StreamName>,
        streams: &[StreamName],
        with_kcl: bool,
    ) -> Readers {
        let (client, mut readers) = (&visit.client, Readers::default());
        let job = |kind: Kind, name: String, stream: &str| Some(Reader { name, stream: stream.parse().ok()?, kind });
        if readers.may(visit, "ListDeliveries", only, "deliveries") {
            readers
                .add(client.deliveries().list(only).await, |found| job(Kind::Delivery, found.name, &found.stream_name));
        }
        if readers.may(visit, "ListTriggers", only, "triggers") {
            readers.add(client.triggers().list(only).await, |found| job(Kind::Trigger, found.name, &found.stream_name));
        }
        if readers.may(visit, "ListQueues", only, "queues") {
            readers.add(client.queues().list(only).await, |found| job(Kind::Queue, found.name, &found.stream_name));
        }
        let allowed = streams.iter().filter(|stream| readers.may(visit, "ListGroups", Some(stream), "groups"));
        let lists: Vec<_> = allowed.map(|stream| of_applications(visit, stream, with_kcl)).collect();
        for list in stream::iter(lists).buffer_unordered(LISTS_MAX).collect::<Vec<_>>().await {
            readers.add(list, Some);
        }
        readers.all.sort_by(|a, b| (&a.name, &a.stream, a.kind_name()).cmp(&(&b.name, &b.stream, b.kind_name())));
        readers
    }

    fn may(&mut self, visit: &Visit, action: &str, stream: Option<&StreamName>, kinds: &'static str) -> bool {
        let is_allowed = visit.may(action, stream);
        self.hidden.extend((!is_allowed).then_some(kinds));
        is_allowed
    }

    fn add<T>(&mut self, list: Result<Vec<T>, CallError>, reader: impl Fn(T) -> Option<Reader>) {
        match list {
            Ok(list) => self.all.extend(list.into_iter().filter_map(reader)),
            Err(error) => self.errors.push(error.into()),
        }
    }
}

/// The consumer groups and KCL applications of a stream. The catalog spares the call for a stream without groups.
async fn of_applications(visit: &Visit, stream: &StreamName, with_kcl: bool) -> Result<Vec<Reader>, CallError> {
    let has_groups = visit.console.parts().catalog.borrow().stream(stream).is_none_or(|known| !known.groups.is_empty());
    let groups = if has_groups { visit.client.groups().list(stream).await? } else { Vec::new() };
    let groups = groups.into_iter().filter(|group| group.name != PUT_BACK_GROUP).map(|group| (group.name, Kind::Group));
    let applications = if with_kcl { visit.client.kcl_applications(stream).await? } else { Vec::new() };
    let applications = applications.into_iter().map(|found| (found.name.clone(), Kind::Kcl(found)));
    Ok(groups.chain(applications).map(|(name, kind)| Reader { name, stream: stream.clone(), kind }).collect())
}

/// How far a group, a delivery or a trigger is, and which members work on it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The workers of a group, or the nodes of a job.
    pub(crate) members: Vec<GroupMember>,
    pub(crate) shards: Vec<GroupShard>,
    /// What keeps nodes from a job, by member.
    pub(crate) problems: Vec<(String, String)>,
    pub(crate) is_job: bool,
    pub(crate) is_paused: bool,
    /// How long its settings make a record wait for others.
    pub(crate) gathers_ms: u64,
}

impl Progress {
    pub(crate) fn lag(&self) -> Lag {
        Lag::of(&self.shards)
    }

    pub(crate) fn is_late_by(&self, millis: u64) -> bool {
        millis > self.gathers_ms + LATE_AFTER_MS
    }

    fn of_job(shards: Vec<thalweg_client::deliveries::GroupShard>, is_paused: bool, gathers_ms: u64) -> Progress {
        let shards = shards.into_iter().filter_map(|shard| shard.try_into().ok()).collect();
        Progress { shards, is_job: true, is_paused, gathers_ms, ..Progress::default() }
    }

    fn add_node(&mut self, member: GroupMember, problem: String) {
        self.problems.extend((!problem.is_empty()).then(|| (member.name.clone(), problem)));
        self.members.push(member);
    }
}

impl From<GroupDescription> for Progress {
    fn from(GroupDescription { members, shards, .. }: GroupDescription) -> Progress {
        Progress { members, shards, ..Progress::default() }
    }
}

impl From<TriggerDescription> for Progress {
    fn from(described: TriggerDescription) -> Progress {
        let trigger = described.trigger.unwrap_or_default();
        let mut progress =
            Progress::of_job(described.shards, trigger.paused, trigger.settings.unwrap_or_default().window_ms);
        described.nodes.into_iter().for_each(|node| progress.add_node(node.clone().into(), node.problem));
        progress
    }
}

impl From<DeliveryDescription> for Progress {
    fn from(described: DeliveryDescription) -> Progress {
        let delivery = described.delivery.unwrap_or_default();
        let mut progress =
            Progress::of_job(described.shards, delivery.paused, delivery.settings.unwrap_or_default().every_ms());
        for node in described.nodes {
            let (state, shards) = (MemberState::Working, node.shards.into_iter().map(ShardId).collect());
            let member = GroupMember {
                name: node.name,
                state,
                shards,
                joined: None,
                oldest_unacked_ms: 0,
                node_address: node.address,
            };
            progress.add_node(member, node.problem);
        }
        progress
    }
}
