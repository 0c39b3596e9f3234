//! The APIs of Kinesis and Firehose, which share their protocol.
//!
//! Checks are in the service's order: method and headers, body, operation, signature, types,
//! constraints, permission, then the checks of the handler.

use std::borrow::Cow;

use ::http::Response;
use ::http::request::Parts;
use axum::body::Body;
use bytes::Bytes;
use thalweg_aws_protocol::{
    ApiError, ErrorKind, FirehoseOperation, Operation, Service, ServiceOperation, Struct, codec, validate,
};

use crate::actions::queues::receive;
use crate::authorization::authorize::authorize;
use crate::call::Call;
use crate::http::{self, Head};
use crate::monitoring::changes;
use crate::pipeline::{Api, Intent};
use crate::{Gateway, actions, firehose};

/// The members of which the audit log has the first.
const SUBJECTS: [&str; 9] = [
    "StreamName",
    "StreamARN",
    "ResourceARN",
    "ConsumerARN",
    "DeliveryStreamName",
    "ChannelARN",
    "ChannelName",
    "QueueARN",
    "QueueName",
];

/// A request to one of the two.
pub(crate) struct KinesisApi(pub(crate) Head);

impl KinesisApi {
    fn operation(&self) -> Result<ServiceOperation, ApiError> {
        self.0.service.operation(&self.0.operation).ok_or(ApiError::bare(ErrorKind::UnknownOperation))
    }
}

impl Api for KinesisApi {
    type Request = (ServiceOperation, Struct);
    type Error = ApiError;

    fn scope(&self) -> &'static str {
        self.0.service.name()
    }

    fn counted_name(&self) -> Cow<'_, str> {
        counted_name(self.0.service, &self.0.operation)
    }

    fn admit(&self, body: &Bytes) -> Result<(), ApiError> {
        if body.is_empty() {
            return Err(ApiError::bare(ErrorKind::Serialization));
        }
        self.operation().map(drop).map_err(|error| self.unidentified(body, error))
    }

    /// The service parses the body before it checks the signature, so a malformed body is reported first.
    fn unidentified(&self, body: &Bytes, error: ApiError) -> ApiError {
        match error.kind {
            ErrorKind::AccessDenied => error,
            _ => http::compute(body.len(), || codec::check_well_formed(self.0.format, body)).err().unwrap_or(error),
        }
    }

    fn parse(&self, _: &Parts, body: Bytes) -> Result<(Intent, Self::Request), ApiError> {
        let operation = self.operation()?;
        match operation {
            ServiceOperation::Firehose(operation) => firehose::check_size(operation, body.len())?,
            ServiceOperation::Kinesis(operation) => receive::check_size(operation, body.len())?,
        }
        let input = http::compute(body.len(), || codec::decode(self.0.format, operation.input(), &body))?;
        validate::validate(operation, &input)?;
        let is_change = changes::is_change(operation.name());
        let subject = SUBJECTS.iter().filter(|_| is_change).find_map(|name| input.text(name)).map(str::to_owned);
        Ok((Intent { operation: operation.name().into(), is_change, subject }, (operation, input)))
    }

    async fn perform(
        &self,
        gateway: &Gateway,
        call: &Call,
        request: Self::Request,
    ) -> Result<Response<Body>, ApiError> {
        let output = match request {
            (ServiceOperation::Firehose(operation), input) => {
                firehose::perform(gateway, call, operation, input).await?
            }
            (ServiceOperation::Kinesis(operation), input) => {
                authorize(gateway, call, &input).await?;
                actions::perform(gateway, call, self.0.format, operation, input).await?
            }
        };
        Ok(http::respond(self.0.format, Ok(output)))
    }

    fn refuse(&self, error: ApiError) -> Response<Body> {
        http::respond(self.0.format, Err(error))
    }
}

/// The name by which an operation is counted. Both services have a `PutRecord`.
fn counted_name(service: Service, operation: &str) -> Cow<'_, str> {
    match service {
        Service::Kinesis => operation.into(),
        Service::Firehose => format!("{service}:{operation}").into(),
    }
}

/// The names by which the operations are counted.
pub(crate) fn counted_names() -> impl Iterator<Item = String> {
    let kinesis = Operation::ALL.iter().map(|operation| counted_name(Service::Kinesis, operation.name()));
    let firehose = FirehoseOperation::ALL.iter().map(|operation| counted_name(Service::Firehose, operation.name()));
    kinesis.chain(firehose).map(Cow::into_owned)
}
