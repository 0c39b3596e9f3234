//! The TriggerService: creates, changes, describes, moves and deletes triggers.
//!
//! Holds: the nodes read and write with their own rights, so a caller that gives settings must itself be allowed to read
//! the stream and to write the dead-letter stream. No answer contains a secret.

use std::fmt::Display;

use thalweg_catalog::{Job, JobChange, JobKind, Secret, Stream};
use thalweg_egress::Outgoing;
use thalweg_jobs::{FoundJob, JobAdmin};
use thalweg_lambda::Dispatcher;
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::trigger_service_server::{TriggerService, TriggerServiceServer};
use thalweg_proto::v1::*;
use thalweg_proto::wire;
use thalweg_types::secrets::{masked_address, unmasked_address};
use tonic::{Request, Response, Status};

use crate::definition::{Definition, Protocol};
use crate::signature::Signer;

/// Answers clients.
#[derive(Clone)]
pub struct TriggerApi {
    jobs: JobAdmin,
    outgoing: Outgoing,
    functions: Dispatcher,
}

/// The public service for triggers.
pub fn trigger_service(
    parts: thalweg_consumer_groups::Parts,
    outgoing: Outgoing,
    functions: Dispatcher,
) -> TriggerServiceServer<TriggerApi> {
    TriggerServiceServer::new(TriggerApi { jobs: JobAdmin::new(JobKind::Trigger, parts), outgoing, functions })
}

impl TriggerApi {
    /// The settings as they are kept. Everything is checked that can be checked without a call of the receiver.
    async fn define(
        &self,
        settings: TriggerSettings,
        stream: &Stream,
        permit: &CallerPermit,
    ) -> Result<Definition, WireError> {
        permit.check(stream.id, RecordUse::Read)?;
        let definition = Definition::of(settings, &stream.name).map_err(invalid)?;
        match &definition.function {
            Some(name) => drop(self.functions.find(name).await?),
            None => self.outgoing.check(&definition.url).map_err(invalid)?,
        }
        if let Some(letters) = &definition.dead_letters {
            permit.check(self.jobs.stream(letters).await?.id, RecordUse::Append)?;
        }
        Ok(definition)
    }

    async fn create(&self, request: CreateTriggerRequest, permit: &CallerPermit) -> Result<FoundJob, WireError> {
        let stream = self.jobs.stream(&stream_name(&request.stream_name)?).await?;
        let definition = self.define(request.settings.unwrap_or_default(), &stream, permit).await?;
        unmasked_address(definition.url.clone(), "").map_err(invalid)?;
        let secret = secret_for(definition.protocol, request.secret)?;
        let start = wire::group_start(request.start);
        let defined = (definition.encode(), 0);
        let found = self.jobs.create_in_state(&stream.name, &request.name, defined, start, request.paused).await?;
        match (secret, &found.job.secret) {
            // The nodes make no call until the secret is there.
            (Some(secret), None) => self.jobs.change(&found, JobChange::Secret(secret)).await,
            (Some(secret), Some(known)) if secret != *known => {
                let text = format!("`{}` exists already, with another secret; change that one", found.name());
                Err(WireError::new(Reason::AlreadyExists, text))
            }
            _ => Ok(found),
        }
    }

    async fn update(&self, request: UpdateTriggerRequest, permit: &CallerPermit) -> Result<FoundJob, WireError> {
        let mut found = self.jobs.find(&request.name).await?;
        let Definition { protocol, aws, url, .. } = definition_of(&found)?;
        let secret = if request.secret.is_empty() { None } else { secret_for(protocol, request.secret)? };
        let mut changes = Vec::new();
        if let Some(mut settings) = request.settings {
            settings.url = unmasked_address(settings.url, &url).map_err(invalid)?;
            settings.function = unmasked_address(settings.function, &url).map_err(invalid)?;
            let settings = if settings.aws.is_empty() { TriggerSettings { aws, ..settings } } else { settings };
            let definition = self.define(settings, &found.stream, permit).await?;
            if definition.protocol != protocol {
                return Err(invalid("a webhook cannot become a function, nor the reverse: create another trigger"));
            }
            let version = if request.version == 0 { found.job.version } else { request.version };
            let definition = Some(definition.encode()).filter(|definition| *definition != found.job.definition);
            changes.extend(definition.map(|definition| JobChange::Define { definition, hold_ms: 0, version }));
        }
        changes.extend(secret.map(JobChange::Secret));
        changes.extend(request.paused.map(JobChange::Pause));
        for change in changes {
            found = self.jobs.change(&found, change).await?;
        }
        Ok(found)
    }
}

fn invalid(error: impl Display) -> WireError {
    WireError::new(Reason::InvalidArgument, error.to_string())
}

fn secret_for(protocol: Protocol, given: String) -> Result<Option<Secret>, WireError> {
    match protocol {
        Protocol::Webhook => Signer::new(&given).map(|_| Some(Secret::new(given))).map_err(invalid),
        Protocol::Function if given.is_empty() => Ok(None),
        Protocol::Function => Err(invalid("the calls of a function are not signed: give no secret")),
    }
}

fn definition_of(found: &FoundJob) -> Result<Definition, WireError> {
    serde_json::from_str(&found.job.definition).map_err(|error| WireError::new(Reason::Internal, error.to_string()))
}

/// The settings of a trigger as clients see them; `None` if a newer version has stored them.
pub fn settings_of(job: &Job) -> Option<TriggerSettings> {
    let definition: Definition = serde_json::from_str(&job.definition).ok()?;
    Some(Definition { url: masked_address(&definition.url), ..definition }.into_settings())
}

fn to_message(found: &FoundJob) -> Trigger {
    Trigger {
        name: found.name().to_owned(),
        stream_name: found.stream.name.to_string(),
        settings: settings_of(&found.job),
        version: found.job.version,
        paused: found.job.is_paused,
        created_ms: found.group.created_at.0,
        created_by: found.job.created_by.clone().unwrap_or_default(),
        changed_ms: found.job.changed_at.0,
        start: Some(wire::to_group_start(found.group.start)),
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl TriggerService for TriggerApi {
    async fn create_trigger(&self, request: Request<CreateTriggerRequest>) -> Answer<CreateTriggerResponse> {
        let permit = CallerPermit::of(&request);
        let found = self.create(request.into_inner(), &permit).await?;
        Ok(Response::new(CreateTriggerResponse { trigger: Some(to_message(&found)) }))
    }

    async fn update_trigger(&self, request: Request<UpdateTriggerRequest>) -> Answer<UpdateTriggerResponse> {
        let permit = CallerPermit::of(&request);
        let found = self.update(request.into_inner(), &permit).await?;
        Ok(Response::new(UpdateTriggerResponse { trigger: Some(to_message(&found)) }))
    }

    async fn describe_trigger(&self, request: Request<DescribeTriggerRequest>) -> Answer<DescribeTriggerResponse> {
        let found = self.jobs.find(&request.into_inner().name).await?;
        let DescribeGroupResponse { members, shards, .. } = self.jobs.describe(&found).await?;
        Ok(Response::new(DescribeTriggerResponse { trigger: Some(to_message(&found)), nodes: members, shards }))
    }

    async fn list_triggers(&self, request: Request<ListTriggersRequest>) -> Answer<ListTriggersResponse> {
        let found = self.jobs.list(&request.get_ref().stream_name, &CallerPermit::of(&request)).await?;
        Ok(Response::new(ListTriggersResponse { triggers: found.iter().map(to_message).collect() }))
    }

    async fn seek_trigger(&self, request: Request<SeekTriggerRequest>) -> Answer<SeekTriggerResponse> {
        let SeekTriggerRequest { name, start } = request.into_inner();
        let found = self.jobs.seek(&name, wire::group_start(start)).await?;
        Ok(Response::new(SeekTriggerResponse { trigger: Some(to_message(&found)) }))
    }

    async fn delete_trigger(&self, request: Request<DeleteTriggerRequest>) -> Answer<DeleteTriggerResponse> {
        self.jobs.delete(&request.into_inner().name).await?;
        Ok(Response::new(DeleteTriggerResponse {}))
    }
}
