//! The resources that a request names: its stream, consumer and shards, in any of the ways to name them.
//!
//! They are determined once for each request, for two purposes: whether this node's catalog has all of them
//! ([`super::freshness`]), and whose policies apply ([`crate::authorization::authorize`]). The handler reports a resource
//! that does not exist. Holds: every resource that an operation can act on is found here; otherwise its policies would
//! not apply.

use std::sync::Arc;

use thalweg_access::Resources;
use thalweg_aws_protocol::arn::{ConsumerArn, ResourceArn, StreamArn};
use thalweg_aws_protocol::token::{Listing, PageToken, ShardIteratorToken};
use thalweg_aws_protocol::{Operation, Struct, channel};
use thalweg_catalog::{Catalog, ConsumerRef, FanOutConsumer, Stream};
use thalweg_types::{ShardId, StreamId, StreamName};

use crate::Gateway;
use crate::actions::{channels, queues};
use crate::call::Call;
use crate::conversions::present;
use crate::resources::{resource, target};

/// Members that name a shard which must exist.
const SHARDS: [&str; 4] = ["ShardId", "ShardToSplit", "ShardToMerge", "AdjacentShardToMerge"];

/// The resources as the request names them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceNames {
    stream: Option<StreamNamed>,
    consumer: Option<ConsumerRef>,
    shards: Vec<ShardId>,
    /// The name of the queue that the request creates.
    new_queue: Option<String>,
}

#[derive(Clone, Debug)]
enum StreamNamed {
    Name(StreamName),
    /// The id in a token of this cluster.
    Id(StreamId),
    /// The ARN of one of its channels.
    Channel(String),
    /// The ARN of one of its queues.
    Queue(String),
    /// An ARN of another account, about which this cluster knows nothing.
    Foreign(StreamArn),
}

impl StreamNamed {
    fn alias(&self) -> Option<String> {
        match self {
            StreamNamed::Channel(arn) | StreamNamed::Queue(arn) => Some(arn.clone()),
            StreamNamed::Id(_) => Some("*".to_owned()),
            StreamNamed::Name(_) | StreamNamed::Foreign(_) => None,
        }
    }
}

/// The same resources, as found in a catalog.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subject {
    /// Their names and ARNs are set only for signed requests.
    pub(crate) resources: Resources,
    /// The name of the queue that the request is about.
    pub(crate) queue: Option<String>,
    /// The resource as the request names it, if that does not contain the name of the stream.
    pub(crate) alias: Option<String>,
    /// Whether all named resources exist and the stream is ready.
    pub(crate) is_complete: bool,
    /// Whether a consumer is named that does not exist.
    lacks_consumer: bool,
}

impl Subject {
    /// Whether a resource is named that does not exist here and might have a policy.
    pub(crate) fn lacks_a_policy(&self) -> bool {
        !self.is_complete && (self.resources.stream.is_none() || self.lacks_consumer)
    }
}

impl ResourceNames {
    /// The names in a request. A name that cannot be parsed is ignored.
    pub(crate) fn of(gateway: &Gateway, call: &Call, input: &Struct) -> ResourceNames {
        let shards = SHARDS.iter().filter_map(|member| target::shard_id(input.text(member)?)).collect();
        let new_queue = input.text("QueueName").map(str::to_owned);
        let names = ResourceNames { shards, new_queue, ..ResourceNames::default() };
        if let Some(arn) = channels::find::arn_in(input) {
            return names.of_stream(StreamNamed::Channel(arn.to_owned()));
        }
        if let Some(arn) = queues::find::arn_in(input) {
            return names.of_stream(StreamNamed::Queue(arn.to_owned()));
        }
        if let Some(text) = channel::stream_arn(input) {
            return text.parse().map_or(names.clone(), |arn| names.of_stream(stream_of(call, arn)));
        }
        if let Some(text) = input.text("ResourceARN") {
            return match text.parse() {
                Ok(ResourceArn::Stream(arn)) => names.of_stream(stream_of(call, arn)),
                Ok(ResourceArn::Consumer(arn)) => names.of_consumer(call, arn),
                Err(_) => names,
            };
        }
        if let Some(text) = input.text("ConsumerARN") {
            return text.parse().map_or(names.clone(), |arn| names.of_consumer(call, arn));
        }
        if let Some(text) = input.text("ShardIterator") {
            let token = gateway.token_key().ok().and_then(|key| ShardIteratorToken::open(&key, text).ok());
            let Some(token) = token else { return names };
            return ResourceNames { shards: vec![token.shard], ..names }.of_stream(StreamNamed::Id(token.stream));
        }
        if let Some(text) = input.text("NextToken").filter(|_| call.operation == Operation::ListShards.name()) {
            let token = gateway.token_key().ok().and_then(|key| PageToken::open(&key, Listing::Shards, text).ok());
            let stream = token.and_then(|token| token.stream);
            return stream.map_or(names.clone(), |id| names.of_stream(StreamNamed::Id(id)));
        }
        names.by_name(call, input)
    }

    fn by_name(mut self, call: &Call, input: &Struct) -> ResourceNames {
        let foreign = || input.text("StreamARN")?.parse().ok().map(StreamNamed::Foreign);
        self.stream = target::stream_name(call, input).ok().map(StreamNamed::Name).or_else(foreign);
        // A consumer that is being registered does not exist yet.
        if call.operation != Operation::RegisterStreamConsumer.name() {
            self.consumer = input.text("ConsumerName").map(ConsumerRef::from);
        }
        self
    }

    fn of_stream(self, stream: StreamNamed) -> ResourceNames {
        ResourceNames { stream: Some(stream), ..self }
    }

    fn of_consumer(self, call: &Call, arn: ConsumerArn) -> ResourceNames {
        let consumer = Some(resource::reference(&arn));
        ResourceNames { consumer, ..self }.of_stream(stream_of(call, arn.stream))
    }

    /// Looks the resources up in a catalog.
    pub(crate) fn in_catalog(&self, call: &Call, catalog: &Catalog) -> Subject {
        let mut queue = self.new_queue.clone();
        let stream = match &self.stream {
            Some(StreamNamed::Name(name)) => catalog.stream(name),
            Some(StreamNamed::Id(id)) => catalog.stream_by_id(*id),
            Some(StreamNamed::Channel(arn)) => {
                channels::find::by_arn(catalog, call, arn).and_then(|found| catalog.stream_by_id(found.stream.id))
            }
            Some(StreamNamed::Queue(arn)) => {
                let found = queues::find::by_arn(catalog, call, arn);
                queue = found.as_ref().map(|found| found.name.clone());
                found.and_then(|found| catalog.stream_by_id(found.stream.id))
            }
            Some(StreamNamed::Foreign(_)) | None => None,
        };
        let consumer = stream.zip(self.consumer.as_ref()).and_then(|(stream, wanted)| stream.consumer(wanted));
        // Policies apply only to signed requests.
        let judged = call.principal.is_some();
        let arn = judged.then(|| self.stream_arn(call, stream.map(Arc::as_ref))).flatten();
        Subject {
            queue,
            alias: self.stream.as_ref().filter(|_| judged).and_then(StreamNamed::alias),
            is_complete: self.is_complete(call, stream.map(Arc::as_ref), consumer),
            lacks_consumer: self.consumer.is_some() && consumer.is_none(),
            resources: Resources {
                consumer_arn: arn.as_ref().and_then(|arn| self.consumer_arn(arn, consumer)),
                stream_name: judged.then(|| self.stream_name(stream.map(Arc::as_ref))).flatten(),
                stream_arn: arn.map(|arn| arn.to_string()),
                consumer: consumer.cloned(),
                stream: stream.cloned(),
            },
        }
    }

    fn is_complete(&self, call: &Call, stream: Option<&Stream>, consumer: Option<&FanOutConsumer>) -> bool {
        let is_ours = !matches!(self.stream, Some(StreamNamed::Foreign(_)) | None);
        if !is_ours || call.operation == Operation::CreateStream.name() {
            return true;
        }
        let shard = |stream: &Stream, id: &ShardId| stream.visible_shard(*id).is_some();
        let ready = stream.is_some_and(|known| known.serves() && self.shards.iter().all(|id| shard(known, id)));
        ready && (self.consumer.is_none() || consumer.is_some())
    }

    fn stream_name(&self, found: Option<&Stream>) -> Option<StreamName> {
        match (found, &self.stream) {
            (Some(stream), _) => Some(stream.name.clone()),
            (None, Some(StreamNamed::Name(name))) => Some(name.clone()),
            (None, _) => None,
        }
    }

    fn stream_arn(&self, call: &Call, found: Option<&Stream>) -> Option<StreamArn> {
        match (found, &self.stream) {
            (Some(stream), _) => Some(present::stream_arn(call, stream)),
            (None, Some(StreamNamed::Name(name))) => Some(present::arn_of(call, name)),
            (None, Some(StreamNamed::Foreign(arn))) => Some(arn.clone()),
            (None, Some(StreamNamed::Id(_) | StreamNamed::Channel(_) | StreamNamed::Queue(_)) | None) => None,
        }
    }

    fn consumer_arn(&self, stream: &StreamArn, found: Option<&FanOutConsumer>) -> Option<String> {
        let named = self.consumer.as_ref()?;
        let second = found.map(|found| found.created_at.secs()).or(named.created_second);
        Some(stream.clone().consumer(&named.name, second.unwrap_or(0)).to_string())
    }
}

fn stream_of(call: &Call, arn: StreamArn) -> StreamNamed {
    target::owned(call, &arn).map_or(StreamNamed::Foreign(arn), StreamNamed::Name)
}
