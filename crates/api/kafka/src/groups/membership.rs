//! The requests with which members find their coordinator, join, stay and leave.
//!
//! Holds: a request that waits for other members holds no memory, because their requests may need it.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    BrokerId, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use thalweg_access::{READ_RECORDS, cut_for_log};
use thalweg_catalog::{FeatureLevel, Refusal, check_kafka_group_name, kafka_group_level};
use thalweg_types::StreamName;

use super::group::{CONSUMER, Group, Identity, Joined, Member, TOPICS_MAX, too_many_topics};
use crate::connection::{Held, Session, stream_name};
use crate::failure::{Code, Failure, Result};
use crate::metadata::broker_id;
use crate::wire::consumer::subscribed_topics;
use crate::wire::text;

/// Kafka's upper bound.
const SESSION_MS: RangeInclusive<i32> = 1_000..=1_800_000;
const LEAVES_PER_STEP: usize = 64;
pub(super) const MEMBER_ID_BYTES_MAX: usize = 512;
/// Clients offer up to five ways to assign partitions.
const PROTOCOLS_MAX: usize = 32;
const PROTOCOL_TYPE_BYTES_MAX: usize = 255;
/// From this version on, a new member first asks for its id. So a join that is repeated does not make two members.
const ASKS_FOR_ID_SINCE: i16 = 4;

pub(super) fn check_name(group: &str) -> Result<()> {
    check_kafka_group_name(group).map_err(|refusal| Code::InvalidGroupId.because(refusal.to_string()))
}

/// Whether a member id has the form that JoinGroup gives it. The members of the consumer protocol choose their own.
pub(super) fn is_classic_id(id: &str) -> bool {
    id.rsplit_once('-').is_some_and(|(_, random)| random.len() == 32 && random.bytes().all(|it| it.is_ascii_hexdigit()))
}

impl Session {
    pub(super) fn find_coordinator(&self, key_type: i8, key: &str) -> FindCoordinatorResponse {
        let found = || {
            if key_type != 0 {
                return Err(Failure::no_transactions());
            }
            self.permit_group(key)?;
            // This is the only answer about a group that has room for a text.
            check_name(key)?;
            let cluster = (self.front.parts.cluster)();
            let leader = self.brokers(&*cluster).into_iter().find(|broker| Some(broker.node) == cluster.controller());
            leader.ok_or_else(|| Code::CoordinatorNotAvailable.because("the controller has no leader"))
        };
        let found = found();
        let (code, why) = self.code_and_text(&found);
        let answer = FindCoordinatorResponse::default().with_error_code(code).with_error_message(why);
        let Ok(broker) = found else { return answer.with_node_id(BrokerId(-1)).with_port(-1) };
        answer.with_node_id(broker_id(broker.node)).with_host(text(broker.host)).with_port(broker.port)
    }

    pub(crate) async fn join_group(&mut self, request: JoinGroupRequest) -> JoinGroupResponse {
        let is_new = request.member_id.is_empty();
        let id = match is_new {
            true => format!("{}-{:032x}", &self.client_id[..self.client_id.floor_char_boundary(64)], self.front.draw()),
            false => request.member_id.to_string(),
        };
        let joined = async {
            let member = self.member(&request).await?;
            let asks_for_id = is_new && self.version >= ASKS_FOR_ID_SINCE && member.instance.is_none();
            if member.protocol_type == CONSUMER {
                self.contest(&request.group_id, &member.topics)?;
            }
            self.in_group(&request.group_id, |group, now| match asks_for_id {
                true => Err(Code::MemberIdRequired.into()),
                false => group.join(&id, member, is_new, now),
            })
        };
        let joined = joined.await;
        let protocol_type = joined.is_ok().then(|| text(request.protocol_type.as_str()));
        drop(request);
        self.held = Held::default();
        let joined = async { joined?.await.map_err(|_| Code::NotCoordinator)? }.await;
        let answer = JoinGroupResponse::default().with_error_code(self.code(&joined)).with_member_id(text(id));
        let Joined { generation, protocol, leader, members } =
            joined.unwrap_or(Joined { generation: -1, ..Joined::default() });
        let members = members.into_iter().map(|(id, instance, subscription)| {
            let member = JoinGroupResponseMember::default().with_member_id(text(id)).with_metadata(subscription);
            member.with_group_instance_id(instance.filter(|_| self.version >= 5).map(text))
        });
        answer
            .with_generation_id(generation)
            .with_protocol_type(protocol_type)
            .with_protocol_name(Some(text(protocol)))
            .with_leader(text(leader))
            .with_members(members.collect())
    }

    /// The member that a request describes, if the caller may join the group as such a member.
    async fn member(&self, request: &JoinGroupRequest) -> Result<Member> {
        self.permit_group(&request.group_id)?;
        check_name(&request.group_id)?;
        if request.protocols.len() > PROTOCOLS_MAX {
            return Err(Code::InconsistentProtocol
                .because(format!("`partition.assignment.strategy` can have at most {PROTOCOLS_MAX} entries")));
        }
        let topics = match request.protocol_type.as_str() {
            CONSUMER => self.subscription(request).await?,
            other if (1..=PROTOCOL_TYPE_BYTES_MAX).contains(&other.len()) => {
                self.permit_worker(&request.group_id)?;
                BTreeSet::new()
            }
            _ => {
                return Err(Code::InconsistentProtocol
                    .because(format!("the protocol type must have 1 to {PROTOCOL_TYPE_BYTES_MAX} bytes")));
            }
        };
        if !SESSION_MS.contains(&request.session_timeout_ms) {
            return Err(
                Code::InvalidSessionTimeout.because("`session.timeout.ms` must be between 1 second and 30 minutes")
            );
        }
        if request.member_id.len() > MEMBER_ID_BYTES_MAX {
            return Err(Code::UnknownMember.into());
        }
        let protocols = request.protocols.iter().map(|it| (it.name.to_string(), Bytes::copy_from_slice(&it.metadata)));
        let duration = |ms: i32| Duration::from_millis(ms.max(0) as u64);
        Ok(Member {
            session: duration(request.session_timeout_ms),
            rebalance: duration(if self.version == 0 {
                request.session_timeout_ms
            } else {
                request.rebalance_timeout_ms
            }),
            protocol_type: request.protocol_type.to_string(),
            protocols: protocols.collect(),
            topics,
            ..self.sender(request.group_instance_id.as_deref())
        })
    }

    /// The sender of the current request, as a member that joins now.
    pub(super) fn sender(&self, instance: Option<&str>) -> Member {
        Member {
            owner: self.owner(),
            instance: instance.filter(|id| !id.is_empty()).map(str::to_owned),
            client_id: cut_for_log(&self.client_id).to_owned(),
            host: self.peer.ip.to_canonical().to_string(),
            joined: self.front.parts.node.clock.now(),
            ..Member::default()
        }
    }

    /// The topics of a consumer, if it may read them and its group can commit in them.
    async fn subscription(&self, request: &JoinGroupRequest) -> Result<BTreeSet<StreamName>> {
        self.check_level(&request.group_id).await?;
        let malformed = || Code::InconsistentProtocol.because("the consumer's subscription is malformed");
        let mut topics = BTreeSet::new();
        for protocol in &request.protocols {
            topics
                .extend(subscribed_topics(&protocol.metadata).ok_or_else(malformed)?.into_iter().flat_map(stream_name));
            if topics.len() > TOPICS_MAX {
                return Err(too_many_topics());
            }
        }
        self.permit_subscription(&request.group_id, &topics)?;
        Ok(topics)
    }

    /// Checks that the caller may read the topics, and that the group can commit in them.
    pub(super) fn permit_subscription(&self, group: &str, topics: &BTreeSet<StreamName>) -> Result<()> {
        if topics.is_empty() {
            self.permit_empty_subscription(group)?;
        }
        for topic in topics {
            self.permit(Code::GroupDenied, READ_RECORDS, Some(topic))?;
            self.check_group(topic, group)?;
        }
        Ok(())
    }

    /// Fails if nodes of an earlier release could not store a group of this name.
    pub(super) async fn check_level(&self, group: &str) -> Result<()> {
        let level = kafka_group_level(group);
        if level < FeatureLevel::OWNERSHIP || self.front.parts.node.has_level(level).await {
            return Ok(());
        }
        Err(Code::InvalidGroupId.because(format!(
            "group name `{group}` needs feature level {level}: upgrade all nodes, or use 1 to 128 characters from a-z \
             A-Z 0-9 _ . -"
        )))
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
            Some(_) => Ok(()),
            None => {
                let refuse = |why: String| Code::PolicyViolation.because(why);
                stream.check_group_count(true, catalog.feature_level()).map_err(|why| refuse(why.to_string()))?;
                let Ok(Some(caller)) = self.caller() else { return Ok(()) };
                self.front.parts.access.check_group_share(caller, stream).map_err(refuse)
            }
        }
    }

    pub(crate) async fn sync_group(&mut self, request: SyncGroupRequest) -> SyncGroupResponse {
        let from = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        let assignments = request.assignments.iter().map(|it| (it.member_id.as_str(), &it.assignment[..])).collect();
        let mut answer = SyncGroupResponse::default();
        let assigned = self.in_group(&request.group_id, |group, now| {
            answer.protocol_type = Some(text(group.protocol_type()));
            answer.protocol_name = Some(text(group.state().1));
            group.sync(from, assignments, now)
        });
        drop(request);
        self.held = Held::default();
        let assigned = async { assigned?.await.map_err(|_| Code::NotCoordinator)? }.await;
        answer.with_error_code(self.code(&assigned)).with_assignment(assigned.unwrap_or_default())
    }

    pub(crate) fn heartbeat(&self, request: &HeartbeatRequest) -> HeartbeatResponse {
        let from = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        let heard = self.in_group(&request.group_id, |group, now| group.heartbeat(from, now));
        if !heard.as_ref().is_err_and(|failure| failure.code == Code::GroupDenied) {
            self.front.note_use(&request.group_id);
        }
        HeartbeatResponse::default().with_error_code(self.code(&heard))
    }

    pub(crate) fn leave_group(&self, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let name = request.group_id.as_str();
        let mut left = self.in_group(name, |group, now| match self.version {
            ..3 => group.leave(&request.member_id, None, now),
            _ => Ok(()),
        });
        let mut members = Vec::new();
        // In portions, so that a long list does not keep the coordinator's lock.
        for portion in request.members.chunks(LEAVES_PER_STEP) {
            let leave = |group: &mut Group, now| {
                for member in portion {
                    let code = self.code(&group.leave(&member.member_id, member.group_instance_id.as_deref(), now));
                    let answer = MemberResponse::default().with_member_id(member.member_id.clone());
                    members.push(answer.with_group_instance_id(member.group_instance_id.clone()).with_error_code(code));
                }
                Ok(())
            };
            left = left.and_then(|()| self.in_group(name, leave));
        }
        LeaveGroupResponse::default().with_error_code(self.code(&left)).with_members(members)
    }
}
