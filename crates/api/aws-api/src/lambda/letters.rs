//! Creates the dead-letter stream of a mapping, and keeps the delivery from that stream to a bucket.
//!
//! Holds: the caller needs the actions for the stream and the delivery as if it made them itself, and all are checked
//! before anything changes. A stream outlasts its mapping, because it may have the only copy of records.

use thalweg_access::{NamedUse, READ_RECORDS};
use thalweg_aws_protocol::ApiError;
use thalweg_catalog::{FeatureLevel, JobKind};
use thalweg_client::deliveries::DeliverySettings;
use thalweg_client::{CallError, GroupStart, Reason};
use thalweg_types::StreamName;

use super::destination;
use super::error::LambdaError;
use super::mapping::{Mapping, stream_not_found};
use crate::authorization::permit::{permit, permit_uses};
use crate::call::Call;
use crate::firehose::place_of_role;
use crate::resources::freshness::bring_up_to_date;
use crate::{Gateway, failure};

/// How long a letter waits for others of its object.
const DELIVERY_EVERY_MS: u64 = 1_000;

/// The dead letters of one mapping, for one request.
pub(super) struct Letters<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) call: &'a Call,
    /// The stream that the mapping reads.
    pub(super) source: &'a StreamName,
    pub(super) uuid: &'a str,
}

/// The delivery of a stream to a bucket.
#[derive(Debug, PartialEq, Eq)]
struct ToBucket<'a> {
    stream: StreamName,
    bucket: &'a str,
}

impl ToBucket<'_> {
    fn of(mapping: &Mapping) -> Option<ToBucket<'_>> {
        Some(ToBucket { stream: mapping.settings.dead_letters.parse().ok()?, bucket: mapping.bucket()? })
    }
}

impl Letters<'_> {
    /// Prepares for the change of a mapping from `before` to `after`, and makes it. The default mapping stands for none.
    /// If the cluster refuses the change, the preparation is undone.
    pub(super) async fn around<T>(
        &self,
        before: &Mapping,
        after: &Mapping,
        change: impl Future<Output = Result<T, CallError>>,
    ) -> Result<Result<T, CallError>, LambdaError> {
        let missing = self.missing_stream(after)?;
        let present = ToBucket::of(before).filter(|delivery| self.exists(delivery));
        let wanted = ToBucket::of(after);
        self.permit_switch(present.as_ref(), wanted.as_ref())?;
        let created = self.create_stream(missing).await?;
        // A delivery is deleted last, because a new one would not have its position.
        let meanwhile = wanted.as_ref().or(present.as_ref());
        if let Err(error) = self.switch(present.as_ref(), meanwhile).await {
            self.delete_unused(created).await;
            return Err(match error.reason() {
                Some(Reason::InvalidArgument) => {
                    destination::refused(&after.destination(self.call), &error.to_string())
                }
                _ => self.failed(&error),
            });
        }
        let changed = change.await;
        match &changed {
            Ok(_) => self.report(self.switch(meanwhile, wanted.as_ref()).await),
            Err(error) if error.perhaps_applied() => {}
            Err(_) => {
                self.report(self.switch(meanwhile, present.as_ref()).await);
                self.delete_unused(created).await;
            }
        }
        Ok(changed)
    }

    /// The dead-letter stream of a mapping, if it has to be created.
    fn missing_stream(&self, mapping: &Mapping) -> Result<Option<StreamName>, LambdaError> {
        let Ok(stream) = mapping.settings.dead_letters.parse::<StreamName>() else { return Ok(None) };
        let catalog = self.gateway.catalog();
        // An earlier version would forget the destination at the next change.
        if mapping.has_stand_in() && catalog.feature_level() < FeatureLevel::MANAGED_JOBS {
            return Err(LambdaError::invalid(
                "Until all nodes are upgraded (feature level 4), dead-lettering records requires a stream ARN in \
                 DestinationConfig.OnFailure.Destination: specify one, or finish the upgrade.",
            ));
        }
        match catalog.stream(&stream) {
            Some(_) => Ok(None),
            None if mapping.has_stand_in() => self.permit(&[&["CreateStream"]], &stream).map(|()| Some(stream)),
            None => Err(stream_not_found(self.call, &stream)),
        }
    }

    /// Returns the stream if this request has created it.
    async fn create_stream(&self, stream: Option<StreamName>) -> Result<Option<StreamName>, LambdaError> {
        let Some(stream) = stream else { return Ok(None) };
        let key = self.gateway.catalog().stream(self.source).and_then(|source| source.encryption.key.clone());
        let letters = self.gateway.client().dead_letters(&stream);
        let is_new =
            letters.create_with_key(key.map(|key| key.name.to_string())).await.map_err(|error| self.failed(&error))?;
        Ok(is_new.then_some(stream))
    }

    /// Terraform creates mappings in parallel, so another one may have begun to use the new stream.
    async fn delete_unused(&self, created: Option<StreamName>) {
        let Some(stream) = created else { return };
        let is_current = bring_up_to_date(self.gateway).await.is_ok();
        let name = stream.to_string();
        let is_used = self.gateway.catalog().jobs().any(|(_, _, job)| job.settings()["dead_letters"] == name);
        if is_current && !is_used {
            self.report(self.gateway.client().streams().delete(&stream).await);
        }
    }

    fn delivery_name(&self) -> String {
        format!("lambda.{}", self.uuid)
    }

    fn exists(&self, delivery: &ToBucket<'_>) -> bool {
        let catalog = self.gateway.catalog();
        catalog
            .find_job(JobKind::Deliver, &self.delivery_name())
            .is_some_and(|(stream, _)| stream.name == delivery.stream)
    }

    fn settings(&self, delivery: &ToBucket<'_>) -> DeliverySettings {
        let catalog = self.gateway.catalog();
        DeliverySettings {
            to: format!("s3://{}/aws/lambda/{}/", delivery.bucket, self.uuid),
            // A mapping has no role, so the name of its bucket chooses the connection.
            place: place_of_role(&format!("role/{}", delivery.bucket), |name| catalog.place(name).is_some()),
            every_ms: Some(DELIVERY_EVERY_MS),
            ..DeliverySettings::default()
        }
    }

    fn permit_switch(&self, from: Option<&ToBucket<'_>>, to: Option<&ToBucket<'_>>) -> Result<(), LambdaError> {
        match (from, to) {
            (Some(from), None) => self.permit(&[&["DeleteDelivery"]], &from.stream),
            (_, Some(to)) if from != Some(to) => {
                self.permit(&[&[if from.is_some() { "UpdateDelivery" } else { "CreateDelivery" }]], &to.stream)?;
                self.permit(READ_RECORDS, &to.stream)?;
                // Undoing the change uses the former connection.
                let uses =
                    from.into_iter().chain([to]).flat_map(|delivery| NamedUse::of_delivery(&self.settings(delivery)));
                Ok(permit_uses(self.gateway, self.call, &to.stream, &Vec::from_iter(uses), &[])?)
            }
            _ => Ok(()),
        }
    }

    /// Creates, changes or deletes the delivery. A mapping keeps its stream when its bucket changes.
    async fn switch(&self, from: Option<&ToBucket<'_>>, to: Option<&ToBucket<'_>>) -> Result<(), CallError> {
        let deliveries = self.gateway.client().deliveries();
        let name = self.delivery_name();
        match (from, to) {
            (None, Some(to)) => {
                deliveries.create(&name, &to.stream, self.settings(to), GroupStart::Latest).await.map(drop)
            }
            (Some(from), Some(to)) if from != to => deliveries.update(&name, self.settings(to), 0).await.map(drop),
            (Some(_), None) => deliveries.delete(&name).await,
            _ => Ok(()),
        }
    }

    fn permit(&self, actions: &[&[&str]], stream: &StreamName) -> Result<(), LambdaError> {
        permit_stream(self.gateway, self.call, actions, stream)
    }

    fn failed(&self, error: &CallError) -> LambdaError {
        failure::of_call(self.call, error).into()
    }

    /// The caller gets the outcome of the change itself, so a failure of the cleanup goes to the log.
    fn report(&self, cleanup: Result<(), CallError>) {
        if let Err(error) = cleanup {
            tracing::warn!(mapping = self.uuid, %error, "cannot clean up the dead-letter stream or the delivery of a mapping");
        }
    }
}

/// Authorizes a dead-letter stream. The refusal explains the stream, because the request may not name it.
pub(super) fn permit_stream(
    gateway: &Gateway,
    call: &Call,
    actions: &[&[&str]],
    stream: &StreamName,
) -> Result<(), LambdaError> {
    permit(gateway, call, actions, Some(stream)).map_err(|ApiError { kind, message }| {
        let why = message.unwrap_or_default();
        LambdaError::new(kind, format!("The mapping needs the dead-letter stream {}: {why}", stream.local()))
    })
}
