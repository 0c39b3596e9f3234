//! The API of Amazon Data Firehose as clients see it: its model, its rules, and what a delivery stream is described as.

mod constraints;
mod delivery_stream;
mod model;
mod rules;

use bytes::Bytes;
use serde_json::{Value as Json, json};
use thalweg_aws_protocol::firehose::DeliveryStream;
use thalweg_aws_protocol::{ApiError, FirehoseOperation, Format, Struct, decode, encode, validate};
use thalweg_types::UnixMillis;

/// Some role, as every destination has one.
const ROLE: &str = "arn:aws:iam::000000000000:role/delivery";

/// When everything is created.
const CREATED: UnixMillis = UnixMillis(1_700_000_000_000);

/// Reads a request as the front does: its types, then its constraints.
fn read(operation: FirehoseOperation, request: &Json) -> Result<Struct, ApiError> {
    let request = decode(Format::Json, operation.input(), &Bytes::from(request.to_string()))?;
    validate(operation, &request)?;
    Ok(request)
}

/// Creates a delivery stream with these members besides its name.
fn created(members: Json) -> Result<DeliveryStream, ApiError> {
    let request = with(json!({"DeliveryStreamName": "clicks"}), members);
    DeliveryStream::requested(read(FirehoseOperation::CreateDeliveryStream, &request)?, CREATED)
}

/// Creates a delivery stream to S3 with these members besides the required ones.
fn created_s3(members: Json) -> Result<DeliveryStream, ApiError> {
    created(json!({"ExtendedS3DestinationConfiguration": s3(members)}))
}

/// The configuration of a bucket with these members besides the required ones.
fn s3(members: Json) -> Json {
    with(json!({"RoleARN": ROLE, "BucketARN": "arn:aws:s3:::archive"}), members)
}

/// An object with the members of another one added.
fn with(mut object: Json, members: Json) -> Json {
    let Json::Object(members) = members else { panic!("{members} is no object") };
    members.into_iter().for_each(|(name, value)| object[name] = value);
    object
}

/// A structure as clients get it.
fn as_json(structure: &Struct) -> Json {
    serde_json::from_slice(&encode(Format::Json, structure)).unwrap()
}
