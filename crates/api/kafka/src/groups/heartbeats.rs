//! Serves ConsumerGroupHeartbeat, with which a member of the consumer protocol joins, stays, reports and leaves.
//!
//! Holds: patterns are evaluated, rights are checked and targets are computed outside the coordinator's lock. A pattern
//! matches only topics that its member may read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ShareGroupHeartbeatResponse,
};
use regex::bytes::{Regex, RegexBuilder};
use thalweg_access::READ_RECORDS;
use thalweg_catalog::{Catalog, FeatureLevel, Stream};
use thalweg_types::{Partition, StreamName};

use super::consumers::{Assigned, Assignor, Heartbeat, JOINING, LEAVING, Layout, RESTARTING, Resolved, TopicPartition};
use super::group::{CONSUMER, Member, TOPICS_MAX, too_many_topics};
use super::last_move;
use super::membership::{MEMBER_ID_BYTES_MAX, check_name};
use crate::connection::{Session, stream_name};
use crate::failure::{Code, Result};
use crate::metadata::listed_topics;
use crate::read::{Software, Topic};
use crate::topics::ids::{stream_with_id, topic_id};
use crate::wire::text;

const PATTERN_BYTES_MAX: usize = 4 * 1024;
/// Bounds a compiled pattern, and with it the time to match a name.
const COMPILED_BYTES_MAX: usize = 256 * 1024;

/// The partitions of those topics that can be read.
pub(super) fn layout_of<'t>(catalog: &Catalog, topics: impl IntoIterator<Item = &'t StreamName>) -> Layout {
    let streams = topics.into_iter().filter_map(|topic| catalog.stream(topic)).filter(|stream| stream.serves());
    streams.filter_map(|stream| Some((stream.name.clone(), (stream.id, stream.settings.partitions?.0)))).collect()
}

/// Sorted partitions by their topic, without the topics that were deleted.
pub(super) fn by_topic<'c>(catalog: &'c Catalog, partitions: &[TopicPartition]) -> Vec<(&'c Stream, Vec<i32>)> {
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).filter_map(|chunk| {
        Some((&**catalog.stream_by_id(chunk[0].0)?, chunk.iter().map(|it| i32::from(it.1)).collect()))
    });
    topics.collect()
}

/// As in Kafka, a pattern has the syntax of RE2, and must match the whole name.
fn compile(pattern: &str) -> Result<Regex> {
    let invalid = |why: String| Code::InvalidPattern.because(format!("invalid subscription pattern: {why}"));
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(invalid(format!("it exceeds the maximum of {PATTERN_BYTES_MAX} bytes")));
    }
    let build = |pattern: &str| {
        let mut builder = RegexBuilder::new(pattern);
        builder.unicode(false).size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX);
        builder.build().map_err(|error| invalid(error.to_string()))
    };
    // On its own first, so that a stray parenthesis cannot close the group around it.
    build(pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// The partitions that a heartbeat reports, as far as they exist.
fn owned(catalog: &Catalog, request: &ConsumerGroupHeartbeatRequest) -> Option<BTreeSet<TopicPartition>> {
    let mut owned = BTreeSet::new();
    for topic in request.topic_partitions.as_ref()? {
        let Ok(stream) = stream_with_id(catalog, topic.topic_id) else { continue };
        let existing = 0..stream.settings.partitions.map_or(0, |partitions| partitions.0 as i32);
        let partitions = topic.partitions.iter().filter(|partition| existing.contains(partition));
        owned.extend(partitions.map(|partition| (stream.id, *partition as Partition)));
    }
    Some(owned)
}

impl Session {
    pub(crate) async fn consumer_heartbeat(
        &self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        // From version 1 on, the client chooses its id.
        let id = match request.member_id.is_empty() && request.member_epoch == JOINING {
            true => format!("{:032x}", self.front.draw()),
            false => request.member_id.to_string(),
        };
        let outcome = self.hear_consumer(&id, &request).await;
        let (code, why) = self.code_and_text(&outcome);
        let answer = ConsumerGroupHeartbeatResponse::default().with_error_code(code);
        let Ok(Assigned { epoch, interval, partitions }) = outcome else {
            return answer.with_error_message(why.filter(|why| !why.is_empty()));
        };
        self.front.note_use(&request.group_id);
        // The epoch rises with each change of the assignment. A member sends its timeout when it may have missed an answer.
        let is_news = epoch != request.member_epoch || request.rebalance_timeout_ms >= 0;
        let assignment = (is_news && epoch > JOINING).then(|| {
            let catalog = self.catalog();
            let topics = by_topic(&catalog, &partitions).into_iter().map(|(stream, partitions)| {
                TopicPartitions::default().with_topic_id(topic_id(&catalog, stream)).with_partitions(partitions)
            });
            Assignment::default().with_topic_partitions(topics.collect())
        });
        // librdkafka reads an id up to the next zero byte, so it would append our epochs, which do not begin with one.
        let needs_id = self.version == 0 || request.member_id.is_empty();
        answer
            .with_member_id(needs_id.then(|| text(id)))
            .with_member_epoch(epoch)
            .with_heartbeat_interval_ms(interval.as_millis() as i32)
            .with_assignment(assignment)
    }

    async fn hear_consumer(&self, id: &str, request: &ConsumerGroupHeartbeatRequest) -> Result<Assigned> {
        let name = request.group_id.as_str();
        let epoch = request.member_epoch;
        self.permit_group(name)?;
        check_name(name)?;
        if !self.front.parts.node.has_level(FeatureLevel::TOPIC_IDS).await {
            return Err(Code::UnsupportedVersion.because(format!(
                "`group.protocol=consumer` needs feature level {}: finish the upgrade of all nodes, or set \
                 `group.protocol=classic`",
                FeatureLevel::TOPIC_IDS
            )));
        }
        // It needs an id in the answer, and would misread it.
        if self.version == 0 && self.fetcher.software == Software::Librdkafka {
            return Err(Code::UnsupportedVersion
                .because("this librdkafka has only a preview of `group.protocol=consumer`: upgrade to 2.12 or later"));
        }
        if !(1..=MEMBER_ID_BYTES_MAX).contains(&id.len()) || epoch < RESTARTING {
            return Err(Code::InvalidRequest.because("the member's id or epoch is invalid"));
        }
        if matches!(epoch, LEAVING | RESTARTING) {
            self.in_group(name, |group, now| {
                group.remove_consumer(id, epoch, now);
                Ok(())
            })?;
            return Ok(Assigned { epoch, interval: Duration::ZERO, partitions: Vec::new() });
        }
        let assignor = request.server_assignor.as_deref().filter(|name| !name.is_empty()).map(|name| {
            let unknown = "`group.remote.assignor` must be `uniform` or `range`";
            Assignor::named(name).ok_or_else(|| Code::UnsupportedAssignor.because(unknown))
        });
        let beat = Heartbeat {
            id,
            epoch,
            member: Member { protocol_type: CONSUMER.to_owned(), ..self.sender(request.instance_id.as_deref()) },
            rebalance: u64::try_from(request.rebalance_timeout_ms).ok().map(Duration::from_millis),
            assignor: assignor.transpose()?,
            resolved: self.resolve(id, request).await?,
            owned: owned(&self.catalog(), request),
        };
        let moved = last_move(&self.catalog(), name, beat.resolved.iter().flat_map(|resolved| &resolved.topics));
        let plan = self.in_group(name, |group, now| group.hear_consumer(beat, now.after_move(moved)))?;
        let targets = match plan {
            Some(plan) => Some(self.compute(plan.entries(), || plan.targets()).await),
            None => None,
        };
        self.front.register(name, epoch == JOINING).await?;
        let assigned = self.front.with_group(name, |group, now| group.assign(id, targets, now))?;
        self.note_hidden_cost(assigned.partitions.len());
        Ok(assigned)
    }

    /// The member's topics, if its subscription is new or its pattern may match others by now.
    async fn resolve(&self, id: &str, request: &ConsumerGroupHeartbeatRequest) -> Result<Option<Resolved>> {
        let name = request.group_id.as_str();
        let known = self.front.with_group(name, |group, _| {
            Ok(group.consumers().get(id).map(|it| it.subscription.clone()).filter(|_| request.member_epoch != JOINING))
        })?;
        let catalog = self.catalog();
        let is_stated = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let is_outdated = known.as_ref().is_some_and(|it| !it.pattern.is_empty() && it.revision != catalog.revision());
        if !is_stated && !is_outdated {
            return Ok(None);
        }
        self.check_level(name).await?;
        let mut subscription = known.as_deref().cloned().unwrap_or_default();
        if let Some(names) = &request.subscribed_topic_names {
            subscription.names = names.iter().flat_map(|name| stream_name(name)).collect();
        }
        if let Some(pattern) = &request.subscribed_topic_regex {
            subscription.pattern = pattern.to_string();
        }
        subscription.revision = catalog.revision();
        let mut topics = subscription.names.clone();
        if !subscription.pattern.is_empty() {
            let entries = catalog.streams().count() + subscription.pattern.len();
            topics.extend(self.compute(entries, || self.matching_topics(&catalog, &subscription.pattern)).await?);
        }
        if topics.len() > TOPICS_MAX {
            return Err(too_many_topics());
        }
        self.permit_subscription(name, &topics)?;
        // A member would wait in silence for the partitions of a stream that has none.
        for stream in subscription.names.iter().filter_map(|topic| catalog.stream(topic)) {
            Topic::of(stream.clone())?;
        }
        self.contest(name, &topics)?;
        Ok(Some(Resolved { subscription: Arc::new(subscription), layout: layout_of(&catalog, &topics), topics }))
    }

    fn matching_topics(&self, catalog: &Catalog, pattern: &str) -> Result<Vec<StreamName>> {
        let pattern = compile(pattern)?;
        let matching = listed_topics(catalog).filter(|stream| pattern.is_match(stream.name.as_str().as_bytes()));
        let readable = matching.filter(|stream| self.denial(READ_RECORDS, Some(&stream.name)).is_none());
        Ok(readable.map(|stream| stream.name.clone()).collect())
    }

    /// A Kafka broker without share groups gives the same code, so clients treat it as final.
    pub(crate) fn refuse_share_group(&self) -> ShareGroupHeartbeatResponse {
        let why = "Thalweg does not support share groups: use a consumer group, or a Thalweg queue";
        let (code, why) = self.code_and_text::<()>(&Err(Code::UnsupportedVersion.because(why)));
        ShareGroupHeartbeatResponse::default().with_error_code(code).with_error_message(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_is_bounded() {
        let matches = |pattern: &str| compile(pattern).map(|it| it.is_match(b"orders-1")).map_err(|it| it.code);
        assert_eq!(
            [r"orders-\d", "(^ord.*)|(^x)", "orders", "rders-1"].map(matches),
            [true, true, false, false].map(Ok)
        );
        for invalid in ["x)|(.*", "(a{1000}){1000}", &"a".repeat(PATTERN_BYTES_MAX + 1)] {
            assert_eq!(matches(invalid), Err(Code::InvalidPattern));
        }
    }
}
