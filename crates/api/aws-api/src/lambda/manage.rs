//! The operations on event source mappings and their tags. A mapping is the trigger whose name is its UUID.
//!
//! Holds: an answer contains every change that was acknowledged before its request, by whichever node.

use ::http::{Response, StatusCode};
use axum::body::Body;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use thalweg_access::{INVOKE_FUNCTION, NamedUse, READ_RECORDS};
use thalweg_aws_protocol::ErrorKind;
use thalweg_catalog::JobKind;
use thalweg_client::triggers::{Trigger, TriggerDescription, Triggers};
use thalweg_client::{CallError, Refusal, wire};
use thalweg_proto::grant::Granted;
use thalweg_proto::permit::PROBLEM_HIDDEN;
use thalweg_proto::v1::CreateTriggerRequest;
use thalweg_types::StreamName;

use super::error::LambdaError;
use super::letters::{self, Letters};
use super::mapping::{Mapping, Request, function_name, source_stream, stream_not_found};
use super::route::{LambdaOperation, Route};
use super::{constraints, json};
use crate::authorization::permit::{grant, is_listed, permit, permit_job, permit_named};
use crate::call::Call;
use crate::resources::freshness::bring_up_to_date;
use crate::{Gateway, failure};

/// Most mappings in one answer.
const PAGE_MAX: usize = 100;
const UUID_CHARS: usize = 36;

/// The mappings of the cluster, for one request.
pub(super) struct Mappings<'a> {
    gateway: &'a Gateway,
    call: &'a Call,
    triggers: Triggers,
}

struct Found {
    stream: StreamName,
    trigger: Trigger,
    mapping: Mapping,
    /// What its last calls have come to.
    result: String,
}

/// Whether the cluster has a function. It may have been created at another node a moment ago.
pub(super) async fn has_function(gateway: &Gateway, name: &str) -> Result<bool, LambdaError> {
    if gateway.catalog().function(name).is_none() {
        bring_up_to_date(gateway).await?;
    }
    Ok(gateway.catalog().function(name).is_some())
}

fn state(trigger: &Trigger) -> &'static str {
    if trigger.paused { "Disabled" } else { "Enabled" }
}

fn result(described: &TriggerDescription, may_read: bool) -> String {
    match described.nodes.iter().find(|node| !node.problem.is_empty()) {
        Some(node) => format!("PROBLEM: {}", if may_read { &node.problem } else { PROBLEM_HIDDEN }),
        None if described.shards.iter().any(|shard| !shard.position.is_empty()) => "OK".to_owned(),
        None => "No records processed".to_owned(),
    }
}

fn not_found() -> LambdaError {
    LambdaError::new(ErrorKind::ResourceNotFound, "The resource you requested does not exist.")
}

impl<'a> Mappings<'a> {
    pub(super) fn new(gateway: &'a Gateway, call: &'a Call) -> Mappings<'a> {
        Mappings { gateway, call, triggers: gateway.client().triggers() }
    }

    pub(super) async fn perform(&self, route: &Route, body: &[u8]) -> Result<Response<Body>, LambdaError> {
        use LambdaOperation::*;
        // Tags name their mapping by its ARN, or by its UUID alone.
        if matches!(route.operation, ListTags | TagResource | UntagResource) && route.subject.len() != UUID_CHARS {
            constraints::arn("resource", &route.subject)?;
        }
        let uuid = route.subject.rsplit(":event-source-mapping:").next().unwrap_or_default();
        let accepted = |body: Value| json(StatusCode::ACCEPTED, &body);
        Ok(match route.operation {
            CreateEventSourceMapping => accepted(self.create(&Request::read(body)?).await?),
            UpdateEventSourceMapping => accepted(self.update(uuid, &Request::read(body)?).await?),
            ListEventSourceMappings => json(StatusCode::OK, &self.list(route).await?),
            GetEventSourceMapping => {
                let found = self.find(uuid, "DescribeTrigger").await?;
                json(StatusCode::OK, &self.describe(&found.trigger, state(&found.trigger), &found.result))
            }
            DeleteEventSourceMapping => {
                let found = self.find(uuid, "DeleteTrigger").await?;
                self.change(&found.stream, uuid, &found.mapping, &Mapping::default(), self.triggers.delete(uuid))
                    .await?;
                accepted(self.describe(&found.trigger, "Deleting", &found.result))
            }
            ListTags => {
                json(StatusCode::OK, &json!({"Tags": self.find(uuid, "DescribeTrigger").await?.mapping.said.tags}))
            }
            TagResource | UntagResource => {
                let added = Request::read(body)?.tags.unwrap_or_default();
                let Found { trigger, mut mapping, .. } = self.find(uuid, "UpdateTrigger").await?;
                mapping.said.tags.retain(|key, _| route.values("tagKeys").all(|removed| removed != key));
                // Tags leave the function and the dead letters as they are.
                grant(Granted::Named(INVOKE_FUNCTION, &mapping.settings.function));
                if let Ok(letters) = mapping.settings.dead_letters.parse() {
                    grant(Granted::Stream(&letters));
                }
                self.replace(&trigger, mapping.tagged(added)?).await.map_err(|error| self.failed(&error))?;
                StatusCode::NO_CONTENT.into_response()
            }
            Invoke => unreachable!("it is about no mapping"),
        })
    }

    fn permit(&self, actions: &[&[&str]], stream: &StreamName) -> Result<(), LambdaError> {
        Ok(permit(self.gateway, self.call, actions, Some(stream))?)
    }

    /// Checks that the caller may do what the nodes will do for it, and that the source and the function exist.
    async fn check(&self, stream: &StreamName, mapping: &Mapping) -> Result<(), LambdaError> {
        self.permit(READ_RECORDS, stream)?;
        permit_named(
            self.gateway,
            self.call,
            &NamedUse::new(INVOKE_FUNCTION, &mapping.settings.function),
            Some(stream),
        )?;
        if let Ok(letters) = mapping.settings.dead_letters.parse() {
            letters::permit_stream(self.gateway, self.call, &[&["PutRecords"]], &letters)?;
        }
        if self.gateway.catalog().stream(stream).is_none() {
            return Err(stream_not_found(self.call, stream));
        }
        match has_function(self.gateway, &mapping.settings.function).await? {
            true => Ok(()),
            false => {
                Err(LambdaError::invalid("Function does not exist. Create it with `thalweg function create NAME`."))
            }
        }
    }

    /// Makes a change of the trigger, together with what its dead letters need.
    async fn change<T>(
        &self,
        source: &StreamName,
        uuid: &str,
        before: &Mapping,
        after: &Mapping,
        change: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, LambdaError> {
        let letters = Letters { gateway: self.gateway, call: self.call, source, uuid };
        Box::pin(letters.around(before, after, change)).await?.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &CallError) -> LambdaError {
        match error.refusal() {
            Some(Refusal::JobVersion { .. }) => {
                let text = "The mapping was changed by another request at the same time; try again.";
                LambdaError::new(ErrorKind::ConcurrentModification, text)
            }
            _ => failure::of_call(self.call, error).into(),
        }
    }

    fn describe(&self, trigger: &Trigger, state: &str, result: &str) -> Value {
        let mut described = Mapping::of(trigger).unwrap_or_default().describe(self.call, trigger, state);
        described["LastProcessingResult"] = result.into();
        described
    }

    /// A UUID cannot be guessed, so every key may learn that one is unknown.
    async fn find(&self, uuid: &str, action: &str) -> Result<Found, LambdaError> {
        self.call.about.get_or_init(|| format!("trigger {uuid}"));
        let stream_now = || {
            let stream = self.gateway.catalog().find_job(JobKind::Trigger, uuid).map(|(stream, _)| stream.name.clone());
            stream.filter(|stream| self.call.scope.has(stream))
        };
        let job = format!("the event source mapping `{uuid}`");
        let permit_source = |stream: &StreamName| permit_job(self.gateway, self.call, &[&[action]], stream, &job);
        stream_now().as_ref().map_or(Ok(()), permit_source)?;
        bring_up_to_date(self.gateway).await?;
        let stream = stream_now().ok_or_else(not_found)?;
        permit_source(&stream)?;
        let described = self.triggers.describe(uuid).await.map_err(|error| self.failed(&error))?;
        let result = result(&described, self.permit(&[&["GetRecords"]], &stream).is_ok());
        let trigger = described.trigger.unwrap_or_default();
        Ok(Found { stream, mapping: Mapping::of(&trigger).ok_or_else(not_found)?, trigger, result })
    }

    /// The mappings of a stream or of all, by their UUIDs.
    async fn all(&self, stream: Option<&StreamName>) -> Result<Vec<(Trigger, Mapping)>, LambdaError> {
        if stream.is_some_and(|stream| self.gateway.catalog().stream(stream).is_none()) {
            return Ok(Vec::new());
        }
        let mut triggers = self.triggers.list(stream).await.map_err(|error| self.failed(&error))?;
        triggers.retain(|trigger| trigger.stream_name.parse().is_ok_and(|stream| self.call.scope.has(&stream)));
        Ok(triggers.into_iter().filter_map(|trigger| Mapping::of(&trigger).map(|mapping| (trigger, mapping))).collect())
    }

    async fn create(&self, request: &Request) -> Result<Value, LambdaError> {
        let source =
            request.event_source_arn.as_deref().ok_or_else(|| LambdaError::invalid("EventSourceArn is required."))?;
        let stream = source_stream(self.call, source)?;
        let (start, mapping) = (request.start()?, Mapping::requested(self.call, &stream, request)?);
        self.permit(&[&["CreateTrigger"]], &stream)?;
        bring_up_to_date(self.gateway).await?;
        self.check(&stream, &mapping).await?;
        if let Some((known, _)) = self.all(Some(&stream)).await?.iter().find(|(_, known)| known.is_same_pair(&mapping))
        {
            let text = format!(
                "The event source arn (\" {} \") and function (\" {} \") provided mapping already exists. Please update or \
                 delete the existing mapping with UUID {}",
                mapping.said.source_arn, mapping.settings.function, known.name
            );
            return Err(LambdaError::new(ErrorKind::ResourceInUse, text));
        }
        let uuid = self.gateway.ids().request_id().as_str().to_owned();
        self.call.about.get_or_init(|| format!("trigger {uuid}"));
        let created = self.triggers.create_as(CreateTriggerRequest {
            name: uuid.clone(),
            stream_name: stream.to_string(),
            settings: Some(mapping.clone().into_settings()),
            start: Some(wire::to_group_start(start)),
            paused: request.enabled == Some(false),
            ..CreateTriggerRequest::default()
        });
        let created = self.change(&stream, &uuid, &Mapping::default(), &mapping, created).await?;
        Ok(self.describe(&created, "Creating", "No records processed"))
    }

    async fn replace(&self, trigger: &Trigger, mapping: Mapping) -> Result<Trigger, CallError> {
        self.triggers.update(&trigger.name, mapping.into_settings(), trigger.version).await
    }

    async fn update(&self, uuid: &str, request: &Request) -> Result<Value, LambdaError> {
        let Found { stream, mut trigger, mapping, result } = self.find(uuid, "UpdateTrigger").await?;
        let changed = mapping.clone().changed(self.call, &stream, request)?;
        if changed != mapping {
            self.check(&stream, &changed).await?;
            trigger = self.change(&stream, uuid, &mapping, &changed, self.replace(&trigger, changed.clone())).await?;
        }
        let mut state = "Updating";
        if let Some(enabled) = request.enabled.filter(|enabled| *enabled == trigger.paused) {
            trigger = self.triggers.pause(uuid, !enabled).await.map_err(|error| self.failed(&error))?;
            state = if enabled { "Enabling" } else { "Disabling" };
        }
        Ok(self.describe(&trigger, state, &result))
    }

    async fn list(&self, route: &Route) -> Result<Value, LambdaError> {
        let [source, function, marker, count] =
            ["EventSourceArn", "FunctionName", "Marker", "MaxItems"].map(|name| route.values(name).next());
        let count = count.map_or(Some(PAGE_MAX), |count| count.parse().ok()).filter(|count| *count > 0);
        let count = count.ok_or_else(|| LambdaError::invalid("MaxItems must be a positive integer."))?.min(PAGE_MAX);
        let function = function.map(constraints::function).transpose()?;
        let stream = source.map(|arn| source_stream(self.call, arn)).transpose()?;
        permit(self.gateway, self.call, &[&["ListTriggers"]], stream.as_ref())?;
        bring_up_to_date(self.gateway).await?;
        let mut found = self.all(stream.as_ref()).await?;
        found.retain(|(trigger, mapping)| {
            trigger.stream_name.parse().is_ok_and(|stream| is_listed(self.gateway, self.call, "ListTriggers", &stream))
                && marker.is_none_or(|marker| trigger.name.as_str() > marker)
                && function.is_none_or(|function| function_name(function).0 == mapping.settings.function)
        });
        let described = |(trigger, mapping): &(Trigger, Mapping)| mapping.describe(self.call, trigger, state(trigger));
        let mut page = json!({"EventSourceMappings": found.iter().take(count).map(described).collect::<Value>()});
        if found.len() > count {
            page["NextMarker"] = found[count - 1].0.name.as_str().into();
        }
        Ok(page)
    }
}
