//! The requests with which members find their coordinator, join, stay and leave.
//!
//! The name of a group belongs to the whole cluster. Holds: a caller takes part in a group only if it may read all streams
//! that any member subscribes to.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    BrokerId, FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use thalweg_access::{READ_RECORDS, cut_for_log};
use thalweg_catalog::{Refusal, check_group_name};
use thalweg_types::StreamName;

use super::group::{Group, Identity, Joined, Member, Now};
use crate::connection::{Session, stream_name};
use crate::failure::{Code, Failure, Result};
use crate::metadata::{broker_id, host_and_port};
use crate::wire::consumer::subscribed_topics;
use crate::wire::text;

pub(super) const CONSUMER: &str = "consumer";
/// Kafka's upper bound.
const SESSION_MS: RangeInclusive<i32> = 1_000..=1_800_000;
const MEMBER_ID_BYTES_MAX: usize = 512;
/// From this version on, a new member first asks for its id. So a join that is repeated does not make two members.
const ASKS_FOR_ID_SINCE: i16 = 4;

pub(super) fn check_name(group: &str) -> Result<()> {
    check_group_name(group).map_err(|refusal| Code::InvalidGroupId.because(refusal.to_string()))
}

impl Session {
    pub(crate) fn find_coordinator(&self, request: &FindCoordinatorRequest) -> FindCoordinatorResponse {
        let found = || {
            if request.key_type != 0 {
                return Err(Failure::no_transactions());
            }
            self.permit(Code::GroupDenied, &[], None)?;
            // This is the only answer about a group that has room for a text.
            check_name(&request.key)?;
            let cluster = (self.front.parts.cluster)();
            let leader = cluster.nodes().into_iter().find(|(node, _)| Some(*node) == cluster.controller());
            leader.ok_or_else(|| Code::CoordinatorNotAvailable.because("the controller has no leader"))
        };
        let found = found();
        let (code, why) = self.code_and_text(&found);
        let answer = FindCoordinatorResponse::default().with_error_code(code).with_error_message(why);
        let Ok((node, address)) = found else { return answer.with_node_id(BrokerId(-1)).with_port(-1) };
        let (host, port) = host_and_port(&address);
        answer.with_node_id(broker_id(node)).with_host(text(host)).with_port(port)
    }

    /// Runs a step of a group in which the caller may take part.
    pub(super) fn in_group<T>(&self, name: &str, step: impl FnOnce(&mut Group, Now) -> Result<T>) -> Result<T> {
        self.permit(Code::GroupDenied, &[], None)?;
        check_name(name)?;
        self.front.with_group(name, |group, now| {
            group.topics().iter().try_for_each(|topic| self.permit(Code::GroupDenied, READ_RECORDS, Some(topic)))?;
            step(group, now)
        })
    }

    pub(crate) async fn join_group(&self, request: JoinGroupRequest) -> JoinGroupResponse {
        let is_new = request.member_id.is_empty();
        let id = match is_new {
            true => format!("{}-{:032x}", &self.client_id[..self.client_id.floor_char_boundary(64)], self.front.draw()),
            false => request.member_id.to_string(),
        };
        let joined = async {
            let member = self.member(&request)?;
            let asks_for_id = is_new && self.version >= ASKS_FOR_ID_SINCE && member.instance.is_none();
            let joined = self.in_group(&request.group_id, |group, now| match asks_for_id {
                true => Err(Code::MemberIdRequired.into()),
                false => group.join(&id, member, is_new, now),
            })?;
            joined.await.map_err(|_| Code::NotCoordinator)?
        };
        let joined = joined.await;
        let answer = JoinGroupResponse::default().with_error_code(self.code(&joined)).with_member_id(text(id));
        let Joined { generation, protocol, leader, members } =
            joined.unwrap_or(Joined { generation: -1, ..Joined::default() });
        let members = members.into_iter().map(|(id, instance, subscription)| {
            let member = JoinGroupResponseMember::default().with_member_id(text(id)).with_metadata(subscription);
            member.with_group_instance_id(instance.filter(|_| self.version >= 5).map(text))
        });
        answer
            .with_generation_id(generation)
            .with_protocol_name(Some(text(protocol)))
            .with_leader(text(leader))
            .with_members(members.collect())
    }

    /// The member that a request describes, if it may read its topics in this group.
    fn member(&self, request: &JoinGroupRequest) -> Result<Member> {
        let subscriptions = request.protocols.iter().map(|protocol| subscribed_topics(&protocol.metadata));
        let subscriptions =
            subscriptions.collect::<Option<Vec<_>>>().filter(|_| request.protocol_type.as_str() == CONSUMER);
        let no_consumer = || {
            Code::InconsistentProtocol.because("only consumer groups are supported, not Kafka Connect worker groups")
        };
        let topics: BTreeSet<_> =
            subscriptions.ok_or_else(no_consumer)?.into_iter().flatten().flat_map(stream_name).collect();
        if !SESSION_MS.contains(&request.session_timeout_ms) {
            return Err(
                Code::InvalidSessionTimeout.because("`session.timeout.ms` must be between 1 second and 30 minutes")
            );
        }
        if request.member_id.len() > MEMBER_ID_BYTES_MAX {
            return Err(Code::UnknownMember.into());
        }
        for topic in &topics {
            self.permit(Code::GroupDenied, READ_RECORDS, Some(topic))?;
            self.check_group(topic, &request.group_id)?;
        }
        let protocols = request.protocols.iter().map(|it| (it.name.to_string(), Bytes::copy_from_slice(&it.metadata)));
        let duration = |ms: i32| Duration::from_millis(ms.max(0) as u64);
        Ok(Member {
            instance: request.group_instance_id.as_ref().filter(|id| !id.is_empty()).map(ToString::to_string),
            client_id: cut_for_log(&self.client_id).to_owned(),
            host: self.peer.ip.to_canonical().to_string(),
            joined: self.front.parts.node.clock.now(),
            session: duration(request.session_timeout_ms),
            rebalance: duration(if self.version == 0 {
                request.session_timeout_ms
            } else {
                request.rebalance_timeout_ms
            }),
            protocols: protocols.collect(),
            topics,
            assignment: Bytes::new(),
        })
    }

    /// Fails if the group cannot commit in the stream. A join fails then too, because clients hide failed automatic commits.
    pub(super) fn check_group(&self, name: &StreamName, group: &str) -> Result<()> {
        let catalog = self.catalog();
        let Some(stream) = catalog.stream(name) else { return Ok(()) };
        match stream.groups.get(group) {
            Some(known) if !known.is_kafka => {
                let refusal = Refusal::GroupProtocol { stream: name.clone(), group: group.to_owned() };
                Err(Code::InconsistentProtocol.because(refusal.to_string()))
            }
            None if stream.has_most_groups() => Err(Code::PolicyViolation.because(format!(
                "stream `{name}` already has the maximum number of consumer groups: remove one with `thalweg group \
                 delete`"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) async fn sync_group(&self, request: SyncGroupRequest) -> SyncGroupResponse {
        let from = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        let assignments = request.assignments.iter().map(|it| (it.member_id.as_str(), &it.assignment[..])).collect();
        let assigned = self.in_group(&request.group_id, |group, now| group.sync(from, assignments, now));
        let assigned = async { assigned?.await.map_err(|_| Code::NotCoordinator)? }.await;
        SyncGroupResponse::default().with_error_code(self.code(&assigned)).with_assignment(assigned.unwrap_or_default())
    }

    pub(crate) fn heartbeat(&self, request: &HeartbeatRequest) -> HeartbeatResponse {
        let from = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        self.front.note_use(&request.group_id);
        let heard = self.in_group(&request.group_id, |group, now| group.heartbeat(from, now));
        HeartbeatResponse::default().with_error_code(self.code(&heard))
    }

    pub(crate) fn leave_group(&self, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let left = self.in_group(&request.group_id, |group, now| {
            if self.version < 3 {
                return group.leave(&request.member_id, None, now).map(|()| Vec::new());
            }
            let members = request.members.into_iter().map(|member| {
                let code = self.code(&group.leave(&member.member_id, member.group_instance_id.as_deref(), now));
                let answer = MemberResponse::default().with_member_id(member.member_id);
                answer.with_group_instance_id(member.group_instance_id).with_error_code(code)
            });
            Ok(members.collect())
        });
        LeaveGroupResponse::default().with_error_code(self.code(&left)).with_members(left.unwrap_or_default())
    }
}
