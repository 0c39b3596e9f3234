//! Lists, describes and deletes groups for Kafka's tools.
//!
//! Holds: a caller sees the members of a group only if it has the right for each stream that they read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_describe_response as consumer;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, GroupId, ListGroupsRequest, ListGroupsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use thalweg_access::OneOf;
use thalweg_catalog::{Catalog, CatalogOperation};
use thalweg_types::StreamName;

use super::consumers::TopicPartition;
use super::group::{CONSUMER, Group, Member};
use super::heartbeats::by_topic;
use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::topics::ids::{topic_id, topic_name};
use crate::wire::consumer::assignment;
use crate::wire::text;

pub(super) const DELETE: &[OneOf] = &[&["DeleteGroup"]];
const DESCRIBE: &[OneOf] = &[&["DescribeGroup"]];
/// The type of a group, unless it has members and all of them use `group.protocol=consumer`.
const CLASSIC: &str = "classic";
/// The type of such a member.
const CONSUMER_MEMBER: i8 = 1;

/// An empty filter matches everything.
fn matches_filter(filter: &[StrBytes], value: &str) -> bool {
    filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(value))
}

/// The streams in which a group has commits.
pub(super) fn streams_of<'c>(catalog: &'c Catalog, group: &'c str) -> impl Iterator<Item = &'c StreamName> {
    catalog
        .streams()
        .filter(move |stream| stream.groups.get(group).is_some_and(|group| group.is_kafka))
        .map(|stream| &stream.name)
}

/// The partitions of a member of either protocol, as classic members encode them.
pub(super) fn assignment_of(catalog: &Catalog, group: &Group, id: &str, member: &Member) -> Bytes {
    let Some(consumer) = group.consumers().get(id) else { return member.assignment.clone() };
    let topics = by_topic(catalog, &Vec::from_iter(consumer.assignment()));
    assignment(&Vec::from_iter(topics.into_iter().map(|(stream, partitions)| (stream.name.as_str(), partitions))))
}

fn described_assignment(catalog: &Catalog, partitions: &[TopicPartition]) -> consumer::Assignment {
    let topics = by_topic(catalog, partitions).into_iter().map(|(stream, partitions)| {
        consumer::TopicPartitions::default()
            .with_topic_id(topic_id(catalog, stream))
            .with_topic_name(topic_name(stream))
            .with_partitions(partitions)
    });
    consumer::Assignment::default().with_topic_partitions(topics.collect())
}

fn described_consumers(catalog: &Catalog, group: &Group) -> Option<consumer::DescribedGroup> {
    let consumers = group.uses_consumer_protocol().then(|| group.consumers())?;
    let members = consumers.iter().map(|(id, it)| {
        let names = it.subscription.names.iter().map(|name| TopicName(text(name.as_str())));
        consumer::Member::default()
            .with_member_id(text(id))
            .with_instance_id(it.member.instance.as_ref().map(text))
            .with_member_epoch(it.epoch)
            .with_member_type(CONSUMER_MEMBER)
            .with_client_id(text(&it.member.client_id))
            .with_client_host(text(format!("/{}", it.member.host)))
            .with_subscribed_topic_names(names.collect())
            .with_subscribed_topic_regex(Some(text(&it.subscription.pattern)).filter(|pattern| !pattern.is_empty()))
            .with_assignment(described_assignment(catalog, &Vec::from_iter(it.assignment())))
            .with_target_assignment(described_assignment(catalog, &it.target))
    });
    let described = consumer::DescribedGroup::default()
        .with_group_state(text(consumers.state()))
        .with_group_epoch(consumers.epoch())
        .with_assignment_epoch(consumers.epoch())
        .with_assignor_name(text(consumers.assignor().name()));
    Some(described.with_members(members.collect()))
}

/// The state of a group that does not exist, and the version of DescribeGroups from which that is also an error.
const DEAD: &str = "Dead";
const NOT_FOUND_SINCE: i16 = 6;

impl Session {
    /// Clients ask every node. The coordinator names all groups.
    pub(crate) fn list_groups(&self, request: &ListGroupsRequest) -> ListGroupsResponse {
        let listed = self.permit(Code::ClusterDenied, &[], None).and_then(|()| self.listed_groups());
        let answer = ListGroupsResponse::default().with_error_code(self.code(&listed));
        let is_wanted = |group: &ListedGroup| {
            matches_filter(&request.states_filter, &group.group_state)
                && matches_filter(&request.types_filter, &group.group_type)
        };
        answer.with_groups(listed.into_iter().flatten().filter(is_wanted).collect())
    }

    fn listed_groups(&self) -> Result<Vec<ListedGroup>> {
        // A copy, so that the rights are checked outside the lock.
        let active = self.front.coordinator.tenure.lock().as_ref().map(|tenure| {
            Vec::from_iter(tenure.groups.iter().filter(|(_, group)| !group.is_empty()).map(|(name, group)| {
                let kind = if group.uses_consumer_protocol() { CONSUMER } else { CLASSIC };
                (name.clone(), group.protocol_type().to_owned(), group.state().0, kind, group.topics().clone())
            }))
        });
        let Some(active) = active else {
            return (self.front.parts.cluster)()
                .controller()
                .map(|_| Vec::new())
                .ok_or(Code::CoordinatorNotAvailable.into());
        };
        let catalog = self.catalog();
        let may_list = |stream: &StreamName| self.denial(&[&["ListGroups"]], Some(stream)).is_none();
        // For each name, the protocol type, the state and the type of the group.
        let mut listed = BTreeMap::new();
        for stream in catalog.streams().filter(|stream| !stream.groups.is_empty() && may_list(&stream.name)) {
            let saved = stream.groups.values().filter(|group| group.is_kafka);
            listed.extend(saved.map(|group| (group.name.as_str(), (CONSUMER, "Empty", CLASSIC))));
        }
        for (name, protocol_type, state, kind, topics) in &active {
            let is_visible = match protocol_type.as_str() {
                CONSUMER => listed.contains_key(name.as_str()) || topics.iter().any(may_list),
                _ => self.worker_denial(name).is_none(),
            };
            if is_visible {
                listed.insert(name.as_str(), (protocol_type.as_str(), *state, *kind));
            }
        }
        listed.retain(|name, _| self.group_denial(name).is_none());
        let groups = listed.into_iter().map(|(name, (protocol_type, state, kind))| {
            ListedGroup::default()
                .with_group_id(GroupId(text(name)))
                .with_protocol_type(text(protocol_type))
                .with_group_state(text(state))
                .with_group_type(text(kind))
        });
        Ok(groups.collect())
    }

    pub(crate) fn describe_groups(&self, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
        let names = BTreeSet::from_iter(request.groups);
        let groups = names.into_iter().map(|name| {
            let described = self.described(&name);
            let is_missing =
                self.version >= NOT_FOUND_SINCE && described.as_ref().is_ok_and(|it| &*it.group_state == DEAD);
            let code = if is_missing { Code::GroupNotFound as i16 } else { self.code(&described) };
            described.unwrap_or_default().with_error_code(code).with_group_id(name)
        });
        DescribeGroupsResponse::default().with_groups(groups.collect())
    }

    /// Describes a group if it exists, and the caller may see it.
    fn describe<T>(&self, name: &str, describe: impl FnOnce(&Catalog, &Group) -> Option<T>) -> Result<Option<T>> {
        self.permit_group(name)?;
        let catalog = self.catalog();
        let saved = Vec::from_iter(streams_of(&catalog, name));
        let sees_offsets = saved.iter().any(|stream| self.denial(DESCRIBE, Some(stream)).is_none());
        let permit = |stream: &StreamName| self.permit(Code::GroupDenied, DESCRIBE, Some(stream));
        self.in_group_if(name, permit, |group, _| {
            // While its consumers have named no topic, only the offsets show whose group it is.
            let is_known_by_offsets = !saved.is_empty() && group.topics().is_empty() && !group.has_workers();
            let is_hidden = (group.is_empty() || is_known_by_offsets) && !sees_offsets;
            Ok(if is_hidden { None } else { describe(&catalog, group) })
        })
    }

    /// After `GROUP_ID_NOT_FOUND`, clients use DescribeGroups, which lists the members of both protocols.
    pub(crate) fn describe_consumer_groups(
        &self,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let groups = BTreeSet::from_iter(request.group_ids).into_iter().map(|name| {
            let described = self.describe(&name, described_consumers);
            let code = if matches!(described, Ok(None)) { Code::GroupNotFound as i16 } else { self.code(&described) };
            described.ok().flatten().unwrap_or_default().with_error_code(code).with_group_id(name)
        });
        ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
    }

    fn described(&self, name: &str) -> Result<DescribedGroup> {
        let described = self.describe(name, |catalog, group| {
            let (state, protocol) = group.state();
            // Tools that use this request know only the states of classic groups.
            let state = if group.uses_consumer_protocol() && state != "Stable" { "CompletingRebalance" } else { state };
            let members = group.members().map(|(id, member)| {
                DescribedGroupMember::default()
                    .with_member_id(text(id))
                    .with_group_instance_id(member.instance.as_ref().filter(|_| self.version >= 4).map(text))
                    .with_client_id(text(&member.client_id))
                    .with_client_host(text(format!("/{}", member.host)))
                    .with_member_metadata(member.subscription(protocol).cloned().unwrap_or_default())
                    .with_member_assignment(assignment_of(catalog, group, id, member))
            });
            let described = DescribedGroup::default().with_group_state(text(state));
            Some(
                described
                    .with_protocol_type(text(group.protocol_type()))
                    .with_protocol_data(text(protocol))
                    .with_members(members.collect()),
            )
        })?;
        Ok(described.unwrap_or_else(|| DescribedGroup::default().with_group_state(text(DEAD))))
    }

    pub(crate) async fn delete_groups(&self, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let mut results = Vec::new();
        for name in request.groups_names {
            let code = self.code(&self.delete_group(&name).await);
            results.push(DeletableGroupResult::default().with_group_id(name).with_error_code(code));
        }
        DeleteGroupsResponse::default().with_results(results)
    }

    async fn delete_group(&self, name: &str) -> Result<()> {
        self.permit_group(name)?;
        let catalog = self.catalog();
        // Another team may have a group of this name in its own streams. That one stays.
        let is_own = |stream: &&StreamName| self.denial(DELETE, Some(stream)).is_none();
        let (streams, others) = streams_of(&catalog, name).partition::<Vec<_>, _>(is_own);
        if streams.is_empty() {
            self.permit(Code::GroupDenied, DELETE, others.first().copied())?;
        }
        let subscribed =
            self.front.with_group(name, |group, _| Ok((!group.is_empty()).then(|| group.topics().clone())))?;
        if subscribed.is_some_and(|topics| topics.is_empty() || topics.iter().any(|topic| is_own(&topic))) {
            return Err(Code::GroupNotEmpty.into());
        }
        for stream in &streams {
            self.delete_group_in(stream, name).await?;
        }
        if streams.is_empty() { Err(Code::GroupNotFound.into()) } else { Ok(()) }
    }

    pub(super) async fn delete_group_in(&self, stream: &StreamName, name: &str) -> Result<()> {
        let deletion = CatalogOperation::DeleteGroup { stream: stream.clone(), group: name.to_owned() };
        self.audited(stream, async { Ok((self.front.parts.node.change)(deletion).await?) }).await?;
        Ok(())
    }
}
