//! Delivery streams in the cluster: a delivery each, and a stream for those that clients write to.
//!
//! ```text
//!   create: stream `firehose.NAME` ──► delivery NAME        delete: delivery NAME ──► stream `firehose.NAME`
//! ```
//! Holds: a stream without its delivery, which a failure in between leaves behind, is used by the next delivery stream of
//! that name. Any creator of a delivery may have written what is stored about it, so a delivery counts as a delivery stream
//! only if that has the delivery's own name, and lets clients write only to the delivery's own stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_access::{NamedUse, USE_PLACE};
use thalweg_aws_protocol::firehose::{DeliverySource, DeliveryStream, DestinationKind, texts};
use thalweg_aws_protocol::{ApiError, ErrorKind, FirehoseOperation};
use thalweg_catalog::{Catalog, ConsumerGroup, EncryptionMode, EncryptionState, FeatureLevel, Job, JobKind, Stream};
use thalweg_client::deliveries::{DeliverySettings, MappingSettings};
use thalweg_client::{CreateStream, GroupStart, Refusal, StreamMode, StreamSettings};
use thalweg_types::{Record, StreamName};

use super::secrets::{self, Login};
use super::settings::{settings, time_unit};
use super::store::DeliveryStreams;
use super::{ChosenPlaces, OWN_PREFIX, arn};
use crate::actions::put::{NO_PARTITION_KEY, Written, drawn_hash_key};
use crate::actions::{create_stream, encryption, put_records, started};
use crate::authorization::permit::{is_listed, permit, permit_job, permit_uses, uses_of};
use crate::call::Call;
use crate::resources::{freshness, target};
use crate::{Gateway, failure};

/// How long CreateDeliveryStream waits for the shards to start encrypting.
const ENCRYPTION_TIMEOUT: Duration = Duration::from_secs(4);

/// The delivery streams of the cluster, for one request.
pub(super) struct ClusterStore<'a> {
    gateway: &'a Gateway,
    call: &'a Call,
    operation: FirehoseOperation,
}

/// A delivery that was created by this API.
struct Found {
    stream: Arc<Stream>,
    delivery: DeliveryStream,
    /// Rises with each change, also of tags.
    revision: u64,
    places: ChosenPlaces,
    /// The places and the function that it uses now.
    uses: Vec<NamedUse>,
    /// Not part of this API: operators set it.
    hold_ms: u64,
}

impl<'a> ClusterStore<'a> {
    pub(super) fn new(gateway: &'a Gateway, call: &'a Call, operation: FirehoseOperation) -> ClusterStore<'a> {
        ClusterStore { gateway, call, operation }
    }

    fn found(&self, stream: &Arc<Stream>, group: &ConsumerGroup, job: &Job) -> Option<Found> {
        let is_ours = job.kind == JobKind::Deliver && self.call.scope.has(&stream.name);
        let definition: serde_json::Value = serde_json::from_str(&job.definition).ok().filter(|_| is_ours)?;
        let delivery = DeliveryStream::from_json(definition.get("aws")?, group.created_at)?;
        let is_written_to = matches!(delivery.source, DeliverySource::DirectPut { .. });
        if group.job_name()? != delivery.name || is_written_to && self.own_stream(&delivery.name).ok()? != stream.name {
            return None;
        }
        Some(Found {
            stream: stream.clone(),
            uses: uses_of(&definition),
            delivery,
            revision: job.version,
            places: ChosenPlaces::of(&definition),
            hold_ms: job.hold_ms,
        })
    }

    fn lookup(&self, catalog: &Catalog, name: &str) -> Option<Found> {
        // Clients write to most of them, and then their name says where they are.
        let own = self.own_stream(name).ok().and_then(|own| catalog.stream(&own));
        let in_own = own.and_then(|stream| Some((stream, stream.groups.get(&JobKind::Deliver.group_name(name))?)));
        let (stream, group) = in_own.or_else(|| catalog.find_job(JobKind::Deliver, name))?;
        self.found(stream, group, group.job.as_ref()?)
    }

    /// The stream that clients write to.
    fn own_stream(&self, delivery: &str) -> Result<StreamName, ApiError> {
        let name = self.call.scope.name(&format!("{OWN_PREFIX}{delivery}"));
        name.map_err(|error| ApiError::new(ErrorKind::InvalidArgument, error.to_string()))
    }

    /// The stream whose records are delivered.
    fn source(&self, stream: &DeliveryStream) -> Result<StreamName, ApiError> {
        match &stream.source {
            DeliverySource::DirectPut { .. } => self.own_stream(&stream.name),
            DeliverySource::KinesisStream { stream_arn, .. } => target::name_in(self.call, stream_arn),
        }
    }

    /// Checks that the caller may do to a stream what this operation does.
    fn permit(&self, stream: Option<&StreamName>) -> Result<(), ApiError> {
        permit(self.gateway, self.call, actions(self.operation), stream)
    }

    /// The same for the stream that a delivery stream reads. The request names it only if it is the delivery stream's own.
    fn permit_source(&self, name: &str, stream: &StreamName) -> Result<(), ApiError> {
        if self.own_stream(name).is_ok_and(|own| own == *stream) {
            return self.permit(Some(stream));
        }
        permit_job(self.gateway, self.call, actions(self.operation), stream, &format!("the delivery stream `{name}`"))
    }

    /// The settings of the delivery, with what the client has said, and the login for its destination if one is given.
    /// `before` is the place that the delivery has.
    fn settings(&self, stream: &DeliveryStream, before: &str) -> Result<(DeliverySettings, Option<Login>), ApiError> {
        let mut settings = settings(stream, arn(self.call, &stream.name), &self.gateway.catalog())?;
        let mut kept = stream.clone();
        let (place, login) = secrets::take(&mut kept, before)?;
        if let Some(place) = place {
            settings.place = place;
        }
        Ok((DeliverySettings { aws: kept.to_json().to_string(), ..settings }, login))
    }

    /// The mapping, if a request changes the time unit, or updates a destination whose stated unit is not stored yet. Its
    /// other options are not part of this API, and are kept. Until an upgrade is final, the nodes infer the unit.
    async fn mapping(
        &self,
        before: Option<&DeliveryStream>,
        after: &DeliveryStream,
    ) -> Result<Option<MappingSettings>, ApiError> {
        let unit = time_unit(after);
        let is_changed = unit != before.map_or("", time_unit);
        let is_restated = !unit.is_empty() && before.is_some_and(|before| before.version != after.version);
        if !(is_changed || is_restated) || self.gateway.catalog().feature_level() < FeatureLevel::OWNERSHIP {
            return Ok(None);
        }
        let mut present = None;
        if before.is_some() {
            let described = self.gateway.client().deliveries().describe(&after.name).await;
            let described = described.map_err(|error| failure::of_call(self.call, &error))?;
            present = described.delivery.and_then(|delivery| delivery.settings?.mapping);
        }
        let present: MappingSettings = present.unwrap_or_default();
        if !is_changed && !present.time_unit.is_empty() {
            return Ok(None);
        }
        Ok(Some(MappingSettings { time_unit: unit.to_owned(), ..present }))
    }

    /// Stores the login for a destination, if there is one.
    async fn put_login(&self, place: &str, login: Option<Login>) -> Result<(), ApiError> {
        let Some(login) = login else { return Ok(()) };
        secrets::put(self.gateway, place, login).await.map_err(|error| failure::of_call(self.call, &error))
    }

    /// The stream of a new delivery stream is bound to its key only when the delivery is created. This wait keeps the
    /// first records from being stored unencrypted.
    async fn wait_for_encryption(&self, own: &StreamName) {
        if self.gateway.catalog().encryption_mode() == EncryptionMode::Off {
            return;
        }
        let is_settled =
            |own: &Arc<Stream>| own.firehose_key().is_some() && own.encryption_state() != EncryptionState::Starting;
        let mut catalogs = self.gateway.catalogs();
        let settled = catalogs.wait_for(|catalog| catalog.stream(own).is_some_and(is_settled));
        let _ = tokio::time::timeout(ENCRYPTION_TIMEOUT, settled).await;
    }

    /// Creates the stream that clients write to. Returns whether it is new.
    async fn create_own_stream(&self, name: &StreamName) -> Result<bool, ApiError> {
        let mode = StreamMode::OnDemand;
        let wanted = CreateStream {
            shard_count: Some(create_stream::ON_DEMAND_SHARDS),
            settings: StreamSettings { mode, ..StreamSettings::default() },
            ..CreateStream::default()
        };
        let has_begun = || self.gateway.catalog().stream(name).is_some();
        match started::settled(self.gateway.client().streams().create(name, wanted), has_begun).await {
            Ok(()) => Ok(true),
            Err(error) if matches!(error.refusal(), Some(Refusal::StreamExists { .. })) => Ok(false),
            Err(error) => Err(failure::of_call(self.call, &error)),
        }
    }
}

/// The actions that an operation needs on the stream of its delivery, one of each group.
fn actions(operation: FirehoseOperation) -> &'static [&'static [&'static str]] {
    match operation {
        FirehoseOperation::PutRecord => &[&["PutRecord"]],
        FirehoseOperation::PutRecordBatch => &[&["PutRecords"]],
        FirehoseOperation::CreateDeliveryStream => &[&["CreateDelivery"], &["UsePlace"]],
        FirehoseOperation::UpdateDestination => &[&["UpdateDelivery"], &["UsePlace"]],
        FirehoseOperation::DeleteDeliveryStream => &[&["DeleteDelivery"]],
        FirehoseOperation::ListDeliveryStreams => &[&["ListDeliveries"]],
        FirehoseOperation::DescribeDeliveryStream | FirehoseOperation::ListTagsForDeliveryStream => {
            &[&["DescribeDelivery"]]
        }
        FirehoseOperation::StartDeliveryStreamEncryption
        | FirehoseOperation::StopDeliveryStreamEncryption
        | FirehoseOperation::TagDeliveryStream
        | FirehoseOperation::UntagDeliveryStream => &[&["UpdateDelivery"]],
    }
}

impl DeliveryStreams for ClusterStore<'_> {
    async fn find(&self, name: &str) -> Result<Option<DeliveryStream>, ApiError> {
        let mut found = self.lookup(&self.gateway.catalog(), name);
        // The permission is checked first: a refused caller costs no lookup in the cluster, and learns nothing.
        let stream = found.as_ref().map_or_else(|| self.own_stream(name), |found| Ok(found.stream.name.clone()))?;
        self.permit_source(name, &stream)?;
        if found.is_none() {
            freshness::bring_up_to_date(self.gateway).await?;
            found = self.lookup(&self.gateway.catalog(), name);
            found.as_ref().map_or(Ok(()), |found| self.permit_source(name, &found.stream.name))?;
        }
        Ok(found.map(|found| found.delivery))
    }

    async fn list(&self) -> Result<BTreeMap<String, &'static str>, ApiError> {
        self.permit(None)?;
        let catalog = self.gateway.catalog();
        let found = catalog.jobs().filter_map(|(stream, group, job)| self.found(stream, group, job));
        let found = found.filter(|found| is_listed(self.gateway, self.call, "ListDeliveries", &found.stream.name));
        Ok(found.map(|found| (found.delivery.name.clone(), found.delivery.source.type_name())).collect())
    }

    async fn create(&self, stream: &DeliveryStream) -> Result<(), ApiError> {
        let source = self.source(stream)?;
        let must_exist = matches!(stream.source, DeliverySource::KinesisStream { .. });
        if must_exist && self.gateway.catalog().stream(&source).is_none() {
            // The stream may have been created at another node a moment ago.
            freshness::bring_up_to_date(self.gateway).await?;
        }
        self.permit(Some(&source))?;
        if must_exist {
            target::stream_named(self.gateway, self.call, &source)?;
        }
        if stream.destination.kind == DestinationKind::Iceberg {
            // The place of its catalog may have been stored at another node a moment ago.
            freshness::bring_up_to_date(self.gateway).await?;
        }
        let catalog = self.gateway.catalog();
        if catalog.find_job(JobKind::Deliver, &stream.name).is_some() {
            return Err(match self.lookup(&catalog, &stream.name) {
                Some(_) => texts::exists(&stream.name, &self.call.account),
                None => texts::name_of_other_delivery(&stream.name),
            });
        }
        let (mut settings, login) = self.settings(stream, "")?;
        settings.mapping = self.mapping(None, stream).await?;
        // The place for a login that the caller gives is a part of the delivery stream.
        let own = login.as_ref().map(|_| NamedUse::new(USE_PLACE, &settings.place));
        permit_uses(self.gateway, self.call, &source, &NamedUse::of_delivery(&settings), own.as_slice())?;
        let place = settings.place.clone();
        self.put_login(&place, login).await?;
        let (start, has_new_stream) = match stream.source {
            DeliverySource::DirectPut { .. } => (GroupStart::TrimHorizon, self.create_own_stream(&source).await?),
            DeliverySource::KinesisStream { .. } => (GroupStart::Latest, false),
        };
        let client = self.gateway.client();
        let Err(error) = client.deliveries().create(&stream.name, &source, settings, start).await else {
            // A former one of this name leaves its login behind if it was deleted with its stream.
            secrets::delete_others(self.gateway, &stream.name, &[&place]).await;
            if stream.encryption.is_some() {
                self.wait_for_encryption(&source).await;
            }
            return Ok(());
        };
        if matches!(error.refusal(), Some(Refusal::JobExists { .. })) {
            return Err(texts::exists(&stream.name, &self.call.account));
        }
        if !error.perhaps_applied() {
            secrets::delete_others(self.gateway, &stream.name, &[]).await;
        }
        if has_new_stream && !error.perhaps_applied() {
            // If this fails, the next delivery stream of that name uses it.
            let _ = client.streams().delete(&source).await;
        }
        Err(failure::of_call(self.call, &error))
    }

    async fn replace(&self, before: &DeliveryStream, after: &DeliveryStream) -> Result<(), ApiError> {
        let found = self.lookup(&self.gateway.catalog(), &before.name).filter(|found| found.delivery == *before);
        let changed = || {
            let text = format!("Firehose {} was changed by another request at the same time; try again.", before.name);
            ApiError::new(ErrorKind::ConcurrentModification, text)
        };
        let Found { stream, revision, places, hold_ms, uses, .. } = found.ok_or_else(changed)?;
        let former = places.destination.clone();
        let (mut settings, login) = self.settings(after, &former)?;
        settings.hold_ms = hold_ms;
        if after.version == before.version {
            // Tags and encryption do not choose a place, which would need another permission.
            places.keep_in(&mut settings);
        }
        let mut kept = if after.version == before.version { uses } else { Vec::new() };
        let is_own = login.is_some() || (settings.place == former && secrets::place(after).as_ref() == Some(&former));
        kept.extend(is_own.then(|| NamedUse::new(USE_PLACE, &settings.place)));
        permit_uses(self.gateway, self.call, &stream.name, &NamedUse::of_delivery(&settings), &kept)?;
        settings.mapping = self.mapping(Some(before), after).await?;
        let place = settings.place.clone();
        // A delivery needs its place, and a login that is in use is replaced only by a change that is accepted.
        let (new_login, replacing_login) = if place == former { (None, login) } else { (login, None) };
        self.put_login(&place, new_login).await?;
        let replaced = self.gateway.client().deliveries().update(&after.name, settings, revision).await;
        replaced.map_err(|error| match error.refusal() {
            Some(Refusal::JobVersion { .. }) => changed(),
            _ => failure::of_call(self.call, &error),
        })?;
        self.put_login(&place, replacing_login).await?;
        secrets::delete_others(self.gateway, &after.name, &[&place, &former]).await;
        Ok(())
    }

    async fn delete(&self, stream: &DeliveryStream) -> Result<(), ApiError> {
        let refused = |error| failure::of_call(self.call, &error);
        self.gateway.client().deliveries().delete(&stream.name).await.map_err(refused)?;
        secrets::delete_others(self.gateway, &stream.name, &[]).await;
        if let DeliverySource::DirectPut { .. } = stream.source {
            let own = self.own_stream(&stream.name)?;
            self.gateway.client().streams().delete_with_consumers(&own).await.map_err(refused)?;
        }
        Ok(())
    }

    fn may_configure(&self, stream: &DeliveryStream) -> bool {
        let Some(caller) = self.call.caller() else { return true };
        let Some(found) = self.lookup(&self.gateway.catalog(), &stream.name) else { return false };
        let access = self.gateway.access();
        let resources = access.resources(Some(&found.stream.name), None);
        ["CreateDelivery", "UpdateDelivery"]
            .into_iter()
            .any(|action| access.authorize(&caller, &[&[action]], &resources).is_ok())
    }

    fn encryption_status(&self, stream: &DeliveryStream) -> Option<&'static str> {
        let DeliverySource::DirectPut { .. } = stream.source else { return None };
        let own = self.gateway.catalog().stream(&self.own_stream(&stream.name).ok()?)?.clone();
        match own.encryption_state() {
            EncryptionState::Encrypted => Some("ENABLED"),
            EncryptionState::Starting => Some("ENABLING"),
            _ if stream.encryption.is_none() || encryption::is_echoed(self.gateway, &own) => None,
            EncryptionState::Plain | EncryptionState::MarkedOnly => Some("ENABLING_FAILED"),
        }
    }

    async fn put(&self, stream: &DeliveryStream, records: Vec<Bytes>) -> Result<Written<String>, ApiError> {
        let is_requested = stream.encryption.is_some();
        let own = self.own_stream(&stream.name).and_then(|own| target::stream_named(self.gateway, self.call, &own));
        let own = match own {
            Ok(own) => own,
            Err(error) => return Ok(Written { outcomes: vec![Err(error); records.len()], is_encrypted: is_requested }),
        };
        // Each record goes to a shard of its own choice: a delivery stream promises no order.
        let record = |(place, data)| Record {
            partition_key: NO_PARTITION_KEY.to_owned(),
            explicit_hash_key: Some(drawn_hash_key(self.gateway, self.call, place)),
            data,
        };
        let records = records.into_iter().enumerate().map(record).collect();
        let written = put_records::written(self.gateway, self.call, &own, records).await?;
        let ids =
            written.outcomes.into_iter().map(|outcome| outcome.map(|position| position.sequence_number.to_string()));
        let is_encrypted = if encryption::is_echoed(self.gateway, &own) { is_requested } else { written.is_encrypted };
        Ok(Written { outcomes: ids.collect(), is_encrypted })
    }
}
