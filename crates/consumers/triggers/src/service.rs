//! The TriggerService: creates, changes, describes, moves and deletes triggers.
//!
//! Holds: the nodes read and write with their own rights, so a caller that gives settings must itself be allowed to read
//! the stream and to write the dead-letter stream. No answer contains a secret.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use thalweg_catalog::{Catalog, FeatureLevel, JOBS_HELD, Job, JobChange, JobKind, Secret, Stream};
use thalweg_client::UserRecord;
use thalweg_consumer_groups::Parts;
use thalweg_egress::origin;
use thalweg_jobs::{FoundJob, JobAdmin};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::{CallerPermit, RecordUse};
use thalweg_proto::v1::trigger_service_server::{TriggerService, TriggerServiceServer};
use thalweg_proto::v1::*;
use thalweg_proto::wire;
use thalweg_types::secrets::{masked_address, unmasked_address};
use thalweg_types::{ShardId, StreamName};
use tonic::{Request, Response, Status};

use crate::credentials::{Credentials, CredentialsChange};
use crate::definition::{Definition, Protocol};
use crate::event::body_bytes;
use crate::unfinished::CALL_BYTES_PER_BYTE;
use crate::work::Node;

/// Answers clients.
#[derive(Clone)]
pub struct TriggerApi {
    jobs: JobAdmin,
    parts: Parts,
    node: Arc<Node>,
}

/// The public service for the triggers on which `work` works.
pub fn trigger_service(parts: Parts, work: &crate::Trigger) -> TriggerServiceServer<TriggerApi> {
    TriggerServiceServer::new(TriggerApi {
        jobs: JobAdmin::new(JobKind::Trigger, parts.clone()),
        parts,
        node: work.0.clone(),
    })
}

impl TriggerApi {
    /// Refuses what a node of an earlier version would ignore or misread.
    async fn must_be_upgraded(&self, what: &'static str) -> Result<(), WireError> {
        if self.parts.node.has_level(FeatureLevel::MANAGED_JOBS).await {
            Ok(())
        } else {
            Err(not_upgraded(Reason::InUse, what))
        }
    }

    /// The secret of a job after a change; `None` for a function.
    async fn secret(
        &self,
        protocol: Protocol,
        present: Credentials,
        change: CredentialsChange,
    ) -> Result<Option<Secret>, WireError> {
        let changed = match protocol {
            Protocol::Webhook => present.changed(change).map_err(invalid)?,
            Protocol::Function if change == CredentialsChange::default() => return Ok(None),
            Protocol::Function => {
                return Err(invalid("secrets and headers apply only to webhooks: omit them for a function"));
            }
        };
        if !changed.is_single_secret() {
            self.must_be_upgraded("webhook headers and second signing secrets").await?;
        }
        Ok(Some(changed.encode()))
    }

    /// The settings as they are kept. Everything is checked that can be checked without a call of the receiver.
    async fn define(
        &self,
        settings: TriggerSettings,
        stream: &Stream,
        permit: &CallerPermit,
    ) -> Result<Definition, WireError> {
        permit.check(stream.id, RecordUse::Read)?;
        let definition = Definition::of(settings, &stream.name).map_err(invalid)?;
        if definition.batch_bytes.is_some() {
            self.must_be_upgraded("batch size limits in bytes").await?;
        }
        match &definition.function {
            Some(name) => drop(self.node.functions.find(name).await?),
            None => self.node.outgoing.check(&definition.url).map_err(invalid)?,
        }
        if let Some(letters) = &definition.dead_letters {
            permit.find(letters, RecordUse::Append, self.jobs.stream(letters)).await?;
            if leads_to(&self.parts.node.catalog.borrow(), letters, &stream.name) {
                return Err(invalid(format!(
                    "other triggers would route dead letters from `{letters}` back to this trigger in an endless \
                     loop: choose another dead-letter stream"
                )));
            }
        }
        Ok(definition)
    }

    async fn create(&self, request: CreateTriggerRequest, permit: &CallerPermit) -> Result<FoundJob, WireError> {
        let stream = self.jobs.stream(&stream_name(&request.stream_name)?).await?;
        let definition = self.define(request.settings.unwrap_or_default(), &stream, permit).await?;
        unmasked_address(definition.url.clone(), "").map_err(invalid)?;
        let given = CredentialsChange { secret: request.secret, headers: request.headers, ..Default::default() };
        let secret = self.secret(definition.protocol, Credentials::default(), given).await?;
        let start = wire::group_start(request.start);
        let defined = (definition.encode(), 0);
        let found = self.jobs.create_in_state(&stream.name, &request.name, defined, start, request.paused).await?;
        match (secret, &found.job.secret) {
            // The nodes make no call until the secret is there.
            (Some(secret), None) => self.jobs.change(&found, JobChange::Secret(secret)).await,
            (Some(secret), Some(known)) if secret != *known => {
                let text = format!(
                    "`{}` already exists with a different secret; change the existing trigger instead",
                    found.name()
                );
                Err(WireError::new(Reason::AlreadyExists, text))
            }
            _ => Ok(found),
        }
    }

    async fn update(&self, request: UpdateTriggerRequest, permit: &CallerPermit) -> Result<FoundJob, WireError> {
        let mut found = self.jobs.find(&request.name).await?;
        let Definition { protocol, aws, url, .. } = definition_of(&found)?;
        let present = Credentials::of(found.job.secret.as_ref());
        let has_headers = !present.headers.is_empty();
        let UpdateTriggerRequest { secret, headers, keep_old_secret, drop_old_secret, .. } = request;
        let given = CredentialsChange { secret, headers, keep_old_secret, drop_old_secret };
        let secret =
            if given == CredentialsChange::default() { None } else { self.secret(protocol, present, given).await? };
        let mut changes = Vec::new();
        if let Some(mut settings) = request.settings {
            settings.url = unmasked_address(settings.url, &url).map_err(invalid)?;
            settings.function = unmasked_address(settings.function, &url).map_err(invalid)?;
            let settings = if settings.aws.is_empty() { TriggerSettings { aws, ..settings } } else { settings };
            let definition = self.define(settings, &found.stream, permit).await?;
            if definition.protocol != protocol {
                return Err(invalid("a trigger cannot switch between a webhook and a function: create a new trigger"));
            }
            if has_headers && origin(&definition.url) != origin(&url) {
                return Err(invalid(
                    "this change would send the secret headers to a different host: remove the headers, change the \
                     URL, and then set them again",
                ));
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

    async fn call(&self, request: CallTriggerRequest, permit: &CallerPermit) -> Result<CallTriggerResponse, WireError> {
        let found = self.jobs.find(&request.name).await?;
        // The receiver takes the record for one of the stream.
        permit.check(found.stream.id, RecordUse::Append)?;
        if self.parts.node.holds_jobs() {
            return Err(WireError::new(Reason::InUse, JOBS_HELD));
        }
        if found.job.is_paused {
            return Err(WireError::new(Reason::InUse, format!("`{}` is paused: resume it first", found.name())));
        }
        let record = UserRecord::from_wire(ShardId(request.shard), request.record.unwrap_or_default())?;
        let definition = definition_of(&found)?;
        let receiver = self.node.receiver(found.name(), &found.stream, &found.job, &definition).map_err(invalid)?;
        let bytes = body_bytes(&record, definition.protocol, &found.stream.name) * CALL_BYTES_PER_BYTE;
        let memory = self.node.call_memory.borrower();
        let answer = receiver.call(&mut [record], memory.borrow(bytes).await).await;
        Ok(CallTriggerResponse {
            failure: answer.reason().to_owned(),
            is_down: matches!(
                answer,
                thalweg_lanes::Answer::Later { .. }
                    | thalweg_lanes::Answer::ProxyFailed { .. }
                    | thalweg_lanes::Answer::ProxyTimedOut { .. }
            ),
        })
    }
}

/// Whether a record of the stream `from` can reach `to` as a dead letter, by any number of triggers.
fn leads_to(catalog: &Catalog, from: &StreamName, to: &StreamName) -> bool {
    let mut reached = BTreeSet::new();
    let mut next = vec![from.clone()];
    while let Some(stream) = next.pop() {
        let groups = catalog.stream(&stream).into_iter().flat_map(|stream| stream.groups.values());
        let triggers = groups.filter_map(|group| group.job.as_deref()).filter(|job| job.kind == JobKind::Trigger);
        let letters = triggers.filter_map(|job| serde_json::from_str::<Definition>(&job.definition).ok()?.dead_letters);
        next.extend(letters.filter(|letters| reached.insert(letters.clone())));
    }
    reached.contains(to)
}

fn invalid(error: impl Display) -> WireError {
    WireError::new(Reason::InvalidArgument, error.to_string())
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
    let Credentials { secrets, headers } = Credentials::of(found.job.secret.as_ref());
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
        header_names: headers.into_keys().collect(),
        has_old_secret: secrets.len() > 1,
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
        let found = self.jobs.find(&request.get_ref().name).await?;
        let DescribeGroupResponse { members, shards, .. } =
            self.jobs.describe(&found, &CallerPermit::of(&request), self.parts.node.clock.now()).await?;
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

    async fn call_trigger(&self, request: Request<CallTriggerRequest>) -> Answer<CallTriggerResponse> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(self.call(request.into_inner(), &permit).await?))
    }

    async fn delete_trigger(&self, request: Request<DeleteTriggerRequest>) -> Answer<DeleteTriggerResponse> {
        self.jobs.delete(&request.into_inner().name).await?;
        Ok(Response::new(DeleteTriggerResponse {}))
    }
}
