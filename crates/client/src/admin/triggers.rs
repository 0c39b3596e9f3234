//! Triggers: the nodes call a webhook or a Lambda function with the records of a stream.

use std::time::Duration;

use thalweg_catalog::FeatureLevel;
use thalweg_proto::v1;
pub use thalweg_proto::v1::{
    CallTriggerResponse as TriggerCall, CreateTriggerRequest, DescribeTriggerResponse as TriggerDescription, Trigger,
    TriggerSettings, UpdateTriggerRequest,
};
use thalweg_types::StreamName;

use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;
use crate::transport::version::{self, Needs};
use crate::{GroupStart, UserRecord};

/// The number of retries that stands for no limit.
pub const RETRIES_ENDLESS: u32 = u32::MAX;
/// More than any call of a receiver may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(16 * 60);

/// Creates, changes, describes and deletes triggers. Made by [`Client::triggers`].
#[derive(Clone, Debug)]
pub struct Triggers(Client);

impl Client {
    /// Triggers, which call webhooks and functions.
    pub fn triggers(&self) -> Triggers {
        Triggers(self.clone())
    }
}

/// Calls one method of the trigger service. The request is cloned for each attempt.
macro_rules! call {
    ($self:ident, $repeat:expr, $method:ident, $request:expr) => {
        call!($self, $repeat, $method, $request, None)
    };
    ($self:ident, $repeat:expr, $method:ident, $request:expr, $needs:expr) => {{
        let needs: Needs = $needs;
        let request = $request;
        let call = |line: crate::transport::retry::CallChannel| {
            let request = request.clone();
            async move { stub::triggers(version::checked(line, needs).await?).$method(request).await }
        };
        $self.0.call($repeat, call).await
    }};
}

fn needs_of(settings: Option<&TriggerSettings>, has_credentials: bool) -> Needs {
    let is_new = has_credentials || settings.is_some_and(|settings| settings.batch_bytes.is_some());
    is_new.then_some((FeatureLevel::MANAGED_JOBS, "triggers with headers, a second secret or a batch size in bytes"))
}

fn known(trigger: Option<Trigger>) -> Result<Trigger, CallError> {
    trigger.ok_or_else(|| CallError::BadAnswer("the trigger is missing from the response".to_owned()))
}

impl Triggers {
    /// Creates a trigger. A webhook needs a `secret`: `whsec_` and 24 to 64 random bytes in Base64. For a function it is
    /// empty. Repeating the call changes nothing.
    pub async fn create(
        &self,
        name: &str,
        stream: &StreamName,
        settings: TriggerSettings,
        secret: &str,
        start: GroupStart,
    ) -> Result<Trigger, CallError> {
        let request = v1::CreateTriggerRequest {
            name: name.to_owned(),
            stream_name: stream.to_string(),
            settings: Some(settings),
            start: Some(thalweg_proto::wire::to_group_start(start)),
            secret: secret.to_owned(),
            ..Default::default()
        };
        self.create_as(request).await
    }

    /// As [`Triggers::create`], with all that the API has, such as a trigger that is paused from its beginning.
    pub async fn create_as(&self, request: v1::CreateTriggerRequest) -> Result<Trigger, CallError> {
        let needs = needs_of(request.settings.as_ref(), !request.headers.is_empty());
        known(call!(self, Idempotency::Idempotent, create_trigger, request, needs)?.trigger)
    }

    /// Replaces the settings of a trigger, if it still has the version that the caller has seen.
    pub async fn update(&self, name: &str, settings: TriggerSettings, version: u64) -> Result<Trigger, CallError> {
        let request = v1::UpdateTriggerRequest { settings: Some(settings), version, ..Default::default() };
        self.change(name, Idempotency::NotIdempotent, request).await
    }

    /// Replaces the secret that signs the calls of a webhook.
    pub async fn set_secret(&self, name: &str, secret: &str) -> Result<Trigger, CallError> {
        let request = v1::UpdateTriggerRequest { secret: secret.to_owned(), ..Default::default() };
        self.change(name, Idempotency::Idempotent, request).await
    }

    /// Changes a trigger with all that the API has, such as headers and a second secret.
    pub async fn update_as(&self, request: UpdateTriggerRequest) -> Result<Trigger, CallError> {
        let repeat = if request.settings.is_some() { Idempotency::NotIdempotent } else { Idempotency::Idempotent };
        self.change(&request.name.clone(), repeat, request).await
    }

    /// Calls the receiver of a trigger once with a record of up to 4 MB. No other reader gets it.
    pub async fn call(&self, name: &str, record: UserRecord) -> Result<TriggerCall, CallError> {
        let request =
            v1::CallTriggerRequest { name: name.to_owned(), shard: record.shard.0, record: Some(record.into()) };
        let patient = Triggers(self.0.with_request_timeout(CALL_TIMEOUT));
        call!(patient, Idempotency::NotIdempotent, call_trigger, request)
    }

    /// Passes over the records that wait: the trigger goes on with those that arrive from now on.
    pub async fn purge(&self, name: &str) -> Result<Trigger, CallError> {
        self.seek(name, GroupStart::Latest).await
    }

    /// Pauses a trigger, or lets it go on.
    pub async fn pause(&self, name: &str, paused: bool) -> Result<Trigger, CallError> {
        let request = v1::UpdateTriggerRequest { paused: Some(paused), ..Default::default() };
        self.change(name, Idempotency::Idempotent, request).await
    }

    async fn change(
        &self,
        name: &str,
        repeat: Idempotency,
        request: v1::UpdateTriggerRequest,
    ) -> Result<Trigger, CallError> {
        let request = v1::UpdateTriggerRequest { name: name.to_owned(), ..request };
        let has_credentials = !request.headers.is_empty() || request.keep_old_secret || request.drop_old_secret;
        let needs = needs_of(request.settings.as_ref(), has_credentials);
        known(call!(self, repeat, update_trigger, request, needs)?.trigger)
    }

    /// A trigger with its nodes and its positions.
    pub async fn describe(&self, name: &str) -> Result<TriggerDescription, CallError> {
        call!(self, Idempotency::Idempotent, describe_trigger, v1::DescribeTriggerRequest { name: name.to_owned() })
    }

    /// The triggers of a stream, or all.
    pub async fn list(&self, stream: Option<&StreamName>) -> Result<Vec<Trigger>, CallError> {
        let stream_name = stream.map(ToString::to_string).unwrap_or_default();
        Ok(call!(self, Idempotency::Idempotent, list_triggers, v1::ListTriggersRequest { stream_name })?.triggers)
    }

    /// Moves a trigger to another position.
    pub async fn seek(&self, name: &str, start: GroupStart) -> Result<Trigger, CallError> {
        let start = Some(thalweg_proto::wire::to_group_start(start));
        let request = v1::SeekTriggerRequest { name: name.to_owned(), start };
        known(call!(self, Idempotency::NotIdempotent, seek_trigger, request)?.trigger)
    }

    /// Deletes a trigger. Its dead letters stay.
    pub async fn delete(&self, name: &str) -> Result<(), CallError> {
        let request = v1::DeleteTriggerRequest { name: name.to_owned() };
        call!(self, Idempotency::NotIdempotent, delete_trigger, request).map(drop)
    }
}
