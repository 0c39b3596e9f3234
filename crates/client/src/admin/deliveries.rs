//! Deliveries, the places outside the cluster to which they go, and the schemas of their tables.

pub use thalweg_catalog::DestinationKind;
use thalweg_catalog::FeatureLevel;
use thalweg_proto::v1;
pub use thalweg_proto::v1::{
    Delivery, DeliveryNode, DeliverySettings, DescribeDeliveryResponse as DeliveryDescription, GroupShard,
    GroupShardState, ListRefusedRecordsResponse as RefusedRecords, MappingSettings, Place,
    PreviewDeliveryResponse as DeliveryPreview, RefusedRecord, RequestSettings,
    RetryDeliveryResponse as RetriedDelivery, RowSettings, Schema, SchemaColumn, TableSettings,
};
use thalweg_types::{StreamName, UnixMillis};

use crate::GroupStart;
use crate::client::Client;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;
use crate::transport::version::{self, Needs};

/// Creates, changes, describes and deletes deliveries. Made by [`Client::deliveries`].
#[derive(Clone, Debug)]
pub struct Deliveries(Client);

impl Client {
    /// Deliveries to storage outside the cluster.
    pub fn deliveries(&self) -> Deliveries {
        Deliveries(self.clone())
    }
}

/// Calls one method of the delivery service. The request is cloned for each attempt.
macro_rules! call {
    ($self:ident, $repeat:ident, $method:ident, $request:expr) => {
        call!($self, $repeat, $method, $request, None)
    };
    ($self:ident, $repeat:ident, $method:ident, $request:expr, $needs:expr) => {{
        let needs: Needs = $needs;
        let request = $request;
        let call = |line: crate::transport::retry::CallChannel| {
            let request = request.clone();
            async move { stub::deliveries(version::checked(line, needs).await?).$method(request).await }
        };
        $self.0.call(Idempotency::$repeat, call).await
    }};
}

const CONTINUING: Needs = Some((FeatureLevel::OWNERSHIP, "deliveries that continue from earlier positions"));

fn needs_of(settings: &DeliverySettings) -> Needs {
    if settings.mapping.as_ref().is_some_and(|mapping| *mapping != MappingSettings::default()) {
        return Some((FeatureLevel::OWNERSHIP, "deliveries that decode, filter or map records"));
    }
    let unpacks = [&settings.decompress, &settings.extract, &settings.split].iter().any(|step| !step.is_empty());
    let is_table = DestinationKind::of(&settings.to).is_table()
        || settings.rows.as_ref().is_some_and(|rows| *rows != RowSettings::default());
    let what = if is_table { "deliveries into tables" } else { "deliveries that unpack records" };
    (unpacks || is_table).then_some((FeatureLevel::MANAGED_JOBS, what))
}

fn known(delivery: Option<Delivery>) -> Result<Delivery, CallError> {
    delivery.ok_or_else(|| CallError::BadAnswer("the delivery is missing from the response".to_owned()))
}

impl Deliveries {
    /// Creates a delivery. Repeating the call changes nothing.
    pub async fn create(
        &self,
        name: &str,
        stream: &StreamName,
        settings: DeliverySettings,
        start: GroupStart,
    ) -> Result<Delivery, CallError> {
        self.create_in_state(name, stream, settings, start, false).await
    }

    /// As [`Deliveries::create`], for a delivery that may be paused from its beginning.
    pub async fn create_in_state(
        &self,
        name: &str,
        stream: &StreamName,
        settings: DeliverySettings,
        start: GroupStart,
        paused: bool,
    ) -> Result<Delivery, CallError> {
        self.create_continuing(name, stream, settings, start, paused, "").await
    }

    /// As [`Deliveries::create_in_state`]. Unless `predecessor` is empty, the delivery skips the records that the deleted
    /// delivery of that name wrote to the same table.
    pub async fn create_continuing(
        &self,
        name: &str,
        stream: &StreamName,
        settings: DeliverySettings,
        start: GroupStart,
        paused: bool,
        predecessor: &str,
    ) -> Result<Delivery, CallError> {
        let needs = CONTINUING
            .filter(|_| !predecessor.is_empty())
            .or(needs_of(&settings))
            .or(paused.then_some((FeatureLevel::MANAGED_JOBS, "deliveries that are created paused")));
        let request = v1::CreateDeliveryRequest {
            paused,
            continue_from: predecessor.to_owned(),
            name: name.to_owned(),
            stream_name: stream.to_string(),
            settings: Some(settings),
            start: Some(thalweg_proto::wire::to_group_start(start)),
        };
        known(call!(self, Idempotent, create_delivery, request, needs)?.delivery)
    }

    /// Replaces the settings of a delivery, if it still has the version that the caller has seen.
    pub async fn update(&self, name: &str, settings: DeliverySettings, version: u64) -> Result<Delivery, CallError> {
        let needs = needs_of(&settings);
        let request =
            v1::UpdateDeliveryRequest { name: name.to_owned(), settings: Some(settings), version, paused: None };
        known(call!(self, NotIdempotent, update_delivery, request, needs)?.delivery)
    }

    /// Pauses a delivery, or lets it go on.
    pub async fn pause(&self, name: &str, paused: bool) -> Result<Delivery, CallError> {
        let paused = Some(paused);
        let request = v1::UpdateDeliveryRequest { name: name.to_owned(), settings: None, version: 0, paused };
        known(call!(self, Idempotent, update_delivery, request)?.delivery)
    }

    /// A delivery with its nodes and its positions.
    pub async fn describe(&self, name: &str) -> Result<DeliveryDescription, CallError> {
        call!(self, Idempotent, describe_delivery, v1::DescribeDeliveryRequest { name: name.to_owned() })
    }

    /// The deliveries of a stream, or all.
    pub async fn list(&self, stream: Option<&StreamName>) -> Result<Vec<Delivery>, CallError> {
        let stream_name = stream.map(ToString::to_string).unwrap_or_default();
        Ok(call!(self, Idempotent, list_deliveries, v1::ListDeliveriesRequest { stream_name })?.deliveries)
    }

    /// Delivers what has arrived so far without waiting for more. Returns until when.
    pub async fn flush(&self, name: &str) -> Result<UnixMillis, CallError> {
        let request = v1::FlushDeliveryRequest { name: name.to_owned() };
        Ok(UnixMillis(call!(self, Idempotent, flush_delivery, request)?.until_ms))
    }

    /// Moves a delivery to another position.
    pub async fn seek(&self, name: &str, start: GroupStart) -> Result<Delivery, CallError> {
        self.seek_with(name, start, false).await
    }

    /// As [`Deliveries::seek`]. With `only_missing`, a table gets only the records after its own positions.
    pub async fn seek_with(&self, name: &str, start: GroupStart, only_missing: bool) -> Result<Delivery, CallError> {
        let start = Some(thalweg_proto::wire::to_group_start(start));
        let request = v1::SeekDeliveryRequest { name: name.to_owned(), start, only_missing, keep_positions: false };
        let needs = only_missing.then_some((FeatureLevel::MANAGED_JOBS, "deliveries into tables"));
        known(call!(self, NotIdempotent, seek_delivery, request, needs)?.delivery)
    }

    /// As [`Deliveries::seek_with`] for the missing records, after the table was replaced by a complete copy. The positions
    /// that were stored for the old table then apply to the copy.
    pub async fn seek_keeping_positions(&self, name: &str, start: GroupStart) -> Result<Delivery, CallError> {
        let start = Some(thalweg_proto::wire::to_group_start(start));
        let request =
            v1::SeekDeliveryRequest { name: name.to_owned(), start, only_missing: true, keep_positions: true };
        known(call!(self, NotIdempotent, seek_delivery, request, CONTINUING)?.delivery)
    }

    /// Delivers records again that are in the error output, some of them with each call. `after` is `next` of the
    /// previous answer, or empty for the first call.
    pub async fn retry(&self, name: &str, after: &str) -> Result<RetriedDelivery, CallError> {
        let request = v1::RetryDeliveryRequest { name: name.to_owned(), after: after.to_owned() };
        call!(self, IdempotentAndSlow, retry_delivery, request)
    }

    /// Some of the newest records in the error output, with their reasons.
    pub async fn refused(&self, name: &str) -> Result<RefusedRecords, CallError> {
        call!(self, IdempotentAndSlow, list_refused_records, v1::ListRefusedRecordsRequest { name: name.to_owned() })
    }

    /// The names that objects would get.
    pub async fn preview(
        &self,
        name: &str,
        stream: &StreamName,
        settings: DeliverySettings,
    ) -> Result<DeliveryPreview, CallError> {
        self.preview_continuing(name, stream, settings, "").await
    }

    /// As [`Deliveries::preview`], but fails if [`Deliveries::create_continuing`] would refuse the predecessor.
    pub async fn preview_continuing(
        &self,
        name: &str,
        stream: &StreamName,
        settings: DeliverySettings,
        predecessor: &str,
    ) -> Result<DeliveryPreview, CallError> {
        let needs = needs_of(&settings);
        let request = v1::PreviewDeliveryRequest {
            stream_name: stream.to_string(),
            name: name.to_owned(),
            settings: Some(settings),
            continue_from: predecessor.to_owned(),
        };
        call!(self, IdempotentAndSlow, preview_delivery, request, needs)
    }

    /// Deletes a delivery. What it has written stays.
    pub async fn delete(&self, name: &str) -> Result<(), CallError> {
        let request = v1::DeleteDeliveryRequest { name: name.to_owned() };
        call!(self, NotIdempotent, delete_delivery, request).map(drop)
    }

    /// Creates a place outside the cluster, or replaces the one of the same name.
    pub async fn put_place(&self, place: Place, secret: &str) -> Result<Place, CallError> {
        self.put_place_if(place, secret, None).await
    }

    /// As [`Self::put_place`], but fails unless `expected_version` is the present `changed_ms`, or 0 for a new name.
    pub async fn put_place_if(
        &self,
        place: Place,
        secret: &str,
        expected_version: Option<u64>,
    ) -> Result<Place, CallError> {
        let has_options = !place.role.is_empty() || !place.profile.is_empty() || place.no_checksums;
        let needs = has_options
            .then_some((FeatureLevel::MANAGED_JOBS, "connections with a role, a profile or disabled checksums"));
        let request = v1::PutPlaceRequest { place: Some(place), secret: secret.to_owned(), expected_version };
        Ok(call!(self, Idempotent, put_place, request, needs)?.place.unwrap_or_default())
    }

    /// All places by name, without their secrets.
    pub async fn places(&self) -> Result<Vec<Place>, CallError> {
        Ok(call!(self, Idempotent, list_places, v1::ListPlacesRequest {})?.places)
    }

    /// Deletes a place.
    pub async fn delete_place(&self, name: &str) -> Result<(), CallError> {
        let request = v1::DeletePlaceRequest { name: name.to_owned() };
        call!(self, NotIdempotent, delete_place, request).map(drop)
    }

    /// Creates the schema `DATABASE/TABLE`, or replaces it, also in the deliveries that name it. `text` has columns with
    /// the types of Hive, a `CREATE TABLE` statement, or the JSON of a table of AWS Glue.
    pub async fn put_schema(&self, name: &str, text: &str) -> Result<Schema, CallError> {
        self.put_schema_if(name, text, None).await
    }

    /// As [`Self::put_schema`], but fails unless `expected_version` is the present `changed_ms`, or 0 for a new name.
    pub async fn put_schema_if(
        &self,
        name: &str,
        text: &str,
        expected_version: Option<u64>,
    ) -> Result<Schema, CallError> {
        let request = v1::PutSchemaRequest { name: name.to_owned(), text: text.to_owned(), expected_version };
        Ok(call!(self, Idempotent, put_schema, request)?.schema.unwrap_or_default())
    }

    /// All schemas by name.
    pub async fn schemas(&self) -> Result<Vec<Schema>, CallError> {
        Ok(call!(self, Idempotent, list_schemas, v1::ListSchemasRequest {})?.schemas)
    }

    /// Deletes a schema that no delivery names. Repeating the call changes nothing.
    pub async fn delete_schema(&self, name: &str) -> Result<(), CallError> {
        let request = v1::DeleteSchemaRequest { name: name.to_owned() };
        call!(self, Idempotent, delete_schema, request).map(drop)
    }
}
