//! Lists, describes and deletes groups for Kafka's tools.
//!
//! Holds: a caller sees the members of a group only if it has the right for each stream that they read.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
    ListGroupsRequest, ListGroupsResponse,
};
use kafka_protocol::protocol::StrBytes;
use thalweg_access::OneOf;
use thalweg_catalog::{Catalog, CatalogOperation};
use thalweg_types::StreamName;

use super::group::CONSUMER;
use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::wire::text;

pub(super) const DELETE: &[OneOf] = &[&["DeleteGroup"]];
const DESCRIBE: &[OneOf] = &[&["DescribeGroup"]];
/// The type of all groups, as opposed to that of `group.protocol=consumer`.
const CLASSIC: &str = "classic";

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

/// The state of a group that does not exist, and the version of DescribeGroups from which that is also an error.
const DEAD: &str = "Dead";
const NOT_FOUND_SINCE: i16 = 6;

impl Session {
    /// Clients ask every node. The coordinator names all groups.
    pub(crate) fn list_groups(&self, request: &ListGroupsRequest) -> ListGroupsResponse {
        let listed = self.permit(Code::ClusterDenied, &[], None).and_then(|()| self.listed_groups());
        let answer = ListGroupsResponse::default().with_error_code(self.code(&listed));
        let is_wanted = |group: &ListedGroup| {
            matches_filter(&request.states_filter, &group.group_state) && matches_filter(&request.types_filter, CLASSIC)
        };
        answer.with_groups(listed.into_iter().flatten().filter(is_wanted).collect())
    }

    fn listed_groups(&self) -> Result<Vec<ListedGroup>> {
        // A copy, so that the rights are checked outside the lock.
        let active = self.front.coordinator.tenure.lock().as_ref().map(|tenure| {
            Vec::from_iter(tenure.groups.iter().map(|(name, group)| {
                (name.clone(), group.protocol_type().to_owned(), group.state().0, group.topics().clone())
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
        // For each name, the protocol type and the state.
        let mut listed = BTreeMap::new();
        for stream in catalog.streams().filter(|stream| !stream.groups.is_empty() && may_list(&stream.name)) {
            let saved = stream.groups.values().filter(|group| group.is_kafka);
            listed.extend(saved.map(|group| (group.name.as_str(), (CONSUMER, "Empty"))));
        }
        for (name, protocol_type, state, topics) in &active {
            let is_visible = match protocol_type.as_str() {
                CONSUMER => listed.contains_key(name.as_str()) || topics.iter().any(may_list),
                _ => self.worker_denial(name).is_none(),
            };
            if is_visible {
                listed.insert(name.as_str(), (protocol_type.as_str(), *state));
            }
        }
        listed.retain(|name, _| self.group_denial(name).is_none());
        let groups = listed.into_iter().map(|(name, (protocol_type, state))| {
            ListedGroup::default()
                .with_group_id(GroupId(text(name)))
                .with_protocol_type(text(protocol_type))
                .with_group_state(text(state))
                .with_group_type(text(CLASSIC))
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

    fn described(&self, name: &str) -> Result<DescribedGroup> {
        self.permit_group(name)?;
        let catalog = self.catalog();
        let saved = Vec::from_iter(streams_of(&catalog, name));
        let sees_offsets = saved.iter().any(|stream| self.denial(DESCRIBE, Some(stream)).is_none());
        let permit = |stream: &StreamName| self.permit(Code::GroupDenied, DESCRIBE, Some(stream));
        self.in_group_if(name, permit, |group, _| {
            // While its consumers have named no topic, only the offsets show whose group it is.
            let is_known_by_offsets = !saved.is_empty() && group.topics().is_empty() && !group.has_workers();
            if (group.is_empty() || is_known_by_offsets) && !sees_offsets {
                return Ok(DescribedGroup::default().with_group_state(text(DEAD)));
            }
            let (state, protocol) = group.state();
            let members = group.members().map(|(id, member)| {
                DescribedGroupMember::default()
                    .with_member_id(text(id))
                    .with_group_instance_id(member.instance.as_ref().filter(|_| self.version >= 4).map(text))
                    .with_client_id(text(&member.client_id))
                    .with_client_host(text(format!("/{}", member.host)))
                    .with_member_metadata(member.subscription(protocol).cloned().unwrap_or_default())
                    .with_member_assignment(member.assignment.clone())
            });
            let described = DescribedGroup::default().with_group_state(text(state));
            Ok(described
                .with_protocol_type(text(group.protocol_type()))
                .with_protocol_data(text(protocol))
                .with_members(members.collect()))
        })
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
