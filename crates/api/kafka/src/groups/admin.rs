//! Lists, describes and deletes groups for Kafka's tools.
//!
//! Holds: a caller sees the members of a group only if it has the right for each stream that they read.

use std::collections::BTreeSet;

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
    ListGroupsResponse,
};
use thalweg_access::OneOf;
use thalweg_catalog::{Catalog, CatalogOperation};
use thalweg_types::StreamName;

use super::membership::CONSUMER;
use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::wire::text;

const DELETE: &[OneOf] = &[&["DeleteGroup"]];

/// The streams in which a group has commits.
pub(super) fn streams_of<'c>(catalog: &'c Catalog, group: &'c str) -> impl Iterator<Item = &'c StreamName> {
    catalog
        .streams()
        .filter(move |stream| stream.groups.get(group).is_some_and(|group| group.is_kafka))
        .map(|stream| &stream.name)
}

impl Session {
    /// Clients ask every node. The coordinator names all groups.
    pub(crate) fn list_groups(&self) -> ListGroupsResponse {
        let listed = self.permit(Code::ClusterDenied, &[], None).and_then(|()| self.listed_groups());
        let group = |name| ListedGroup::default().with_group_id(GroupId(text(name))).with_protocol_type(text(CONSUMER));
        let answer = ListGroupsResponse::default().with_error_code(self.code(&listed));
        answer.with_groups(listed.into_iter().flatten().map(group).collect())
    }

    fn listed_groups(&self) -> Result<BTreeSet<String>> {
        let tenure = self.front.coordinator.tenure.lock();
        let Some(tenure) = tenure.as_ref() else {
            return (self.front.parts.cluster)()
                .controller()
                .map(|_| BTreeSet::new())
                .ok_or(Code::CoordinatorNotAvailable.into());
        };
        let catalog = self.catalog();
        let saved = catalog.streams().flat_map(|stream| {
            stream.groups.values().filter(|group| group.is_kafka).map(|group| (&group.name, &stream.name))
        });
        let live = tenure.groups.iter().flat_map(|(name, group)| group.topics().iter().map(move |topic| (name, topic)));
        let visible = saved.chain(live).filter(|(_, stream)| self.denial(&[&["ListGroups"]], Some(stream)).is_none());
        Ok(visible.map(|(name, _)| name.clone()).collect())
    }

    pub(crate) fn describe_groups(&self, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
        let names = BTreeSet::from_iter(request.groups);
        let groups = names.into_iter().map(|name| {
            let described = self.described(&name);
            let code = self.code(&described);
            described.unwrap_or_default().with_error_code(code).with_group_id(name)
        });
        DescribeGroupsResponse::default().with_groups(groups.collect())
    }

    fn described(&self, name: &str) -> Result<DescribedGroup> {
        self.permit(Code::GroupDenied, &[], None)?;
        let catalog = self.catalog();
        self.front.with_group(name, |group, _| {
            group
                .topics()
                .iter()
                .try_for_each(|stream| self.permit(Code::GroupDenied, &[&["DescribeGroup"]], Some(stream)))?;
            let may_see = |stream| self.denial(&[&["DescribeGroup"]], Some(stream)).is_none();
            if group.is_empty() && !streams_of(&catalog, name).any(may_see) {
                return Ok(DescribedGroup::default().with_group_state(text("Dead")));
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
            let described = DescribedGroup::default().with_group_state(text(state)).with_protocol_type(text(CONSUMER));
            Ok(described.with_protocol_data(text(protocol)).with_members(members.collect()))
        })
    }

    pub(crate) async fn delete_groups(&self, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let mut results = Vec::new();
        for name in request.groups_names {
            let code = self.code(&self.delete_group(&name).await.map_err(|failure| failure.of_coordinator()));
            results.push(DeletableGroupResult::default().with_group_id(name).with_error_code(code));
        }
        DeleteGroupsResponse::default().with_results(results)
    }

    async fn delete_group(&self, name: &str) -> Result<()> {
        self.permit(Code::GroupDenied, &[], None)?;
        let catalog = self.catalog();
        // Another team may have a group of this name in its own streams. That one stays.
        let is_own = |stream: &&StreamName| self.denial(DELETE, Some(stream)).is_none();
        let (streams, others) = streams_of(&catalog, name).partition::<Vec<_>, _>(is_own);
        if streams.is_empty() {
            self.permit(Code::GroupDenied, DELETE, others.first().copied())?;
        }
        self.front.with_group(name, |group, _| {
            let is_foreign = !group.topics().is_empty() && !group.topics().iter().any(|topic| is_own(&topic));
            if group.is_empty() || is_foreign { Ok(()) } else { Err(Code::GroupNotEmpty.into()) }
        })?;
        for stream in &streams {
            let deletion = CatalogOperation::DeleteGroup { stream: (*stream).clone(), group: name.to_owned() };
            self.audited(stream, async { Ok((self.front.parts.node.change)(deletion).await?) }).await?;
        }
        if streams.is_empty() { Err(Code::GroupNotFound.into()) } else { Ok(()) }
    }
}
