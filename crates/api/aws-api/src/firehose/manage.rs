//! Creates, changes, describes, lists and deletes delivery streams.

use std::ops::Bound;

use thalweg_aws_protocol::firehose::{DeliveryStream, rules};
use thalweg_aws_protocol::{ApiError, Struct, Value};
use thalweg_types::secrets;

use super::store::DeliveryStreams;
use super::{arn, named};
use crate::call::Call;

/// Default number of names on a page.
const NAMES_MAX: usize = 10;

pub(super) async fn create(store: &impl DeliveryStreams, call: &Call, input: Struct) -> Result<Struct, ApiError> {
    let stream = DeliveryStream::requested(input, call.now)?;
    store.create(&stream).await?;
    Ok(Struct::new().with("DeliveryStreamARN", arn(call, &stream.name)))
}

pub(super) async fn delete(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<Struct, ApiError> {
    store.delete(&named(store, call, input).await?).await.map(|()| Struct::new())
}

pub(super) async fn describe(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<Struct, ApiError> {
    let mut stream = named(store, call, input).await?;
    // Terraform compares the address with its own. So unless the address has a password, a caller that may set it sees all of
    // it, and other callers see all but its tokens.
    let masked = stream.destination.address().and_then(|address| {
        let has_login = address.split(['/', '?']).nth(2).is_some_and(|authority| authority.contains('@'));
        match has_login {
            true => Some(secrets::masked_address(address)),
            false => (!store.may_configure(&stream)).then(|| secrets::masked_address_with_names(address)),
        }
    });
    if let Some(masked) = masked {
        stream.destination.set_address(&masked);
    }
    let mut description = stream.describe(arn(call, &stream.name));
    if let Some(status) = store.encryption_status(&stream) {
        let key = stream.encryption.unwrap_or_else(default_key);
        description.set("DeliveryStreamEncryptionConfiguration", key.with("Status", status));
    }
    if input.text("ExclusiveStartDestinationId").is_some() {
        // There is only one, and nothing after it.
        description.set("Destinations", Value::List(Vec::new()));
    }
    Ok(Struct::new().with("DeliveryStreamDescription", description))
}

pub(super) async fn list(store: &impl DeliveryStreams, input: &Struct) -> Result<Struct, ApiError> {
    let limit = input.int("Limit").map_or(NAMES_MAX, |limit| limit as usize);
    let start = input.text("ExclusiveStartDeliveryStreamName").map_or(Bound::Unbounded, Bound::Excluded);
    let streams = store.list().await?;
    let wanted = |source: &str| input.text("DeliveryStreamType").is_none_or(|wanted| wanted == source);
    let after = streams.range::<str, _>((start, Bound::Unbounded));
    let mut names = after.filter(|(_, source)| wanted(source)).map(|(name, _)| name.as_str());
    let page: Value = names.by_ref().take(limit).collect();
    Ok(Struct::new().with("DeliveryStreamNames", page).with("HasMoreDeliveryStreams", names.next().is_some()))
}

pub(super) async fn update(store: &impl DeliveryStreams, call: &Call, input: Struct) -> Result<Struct, ApiError> {
    let stream = named(store, call, &input).await?;
    store.replace(&stream, &stream.updated(input, call.now)?).await.map(|()| Struct::new())
}

fn default_key() -> Struct {
    Struct::new().with("KeyType", "AWS_OWNED_CMK")
}

pub(super) async fn start_encryption(
    store: &impl DeliveryStreams,
    call: &Call,
    mut input: Struct,
) -> Result<Struct, ApiError> {
    let stream = named(store, call, &input).await?;
    let given = input.take_structure("DeliveryStreamEncryptionConfigurationInput");
    let encryption = given.unwrap_or_else(default_key);
    rules::encryption(&stream.source, &encryption)?;
    let changed = DeliveryStream { encryption: Some(encryption), ..stream.clone() };
    store.replace(&stream, &changed).await.map(|()| Struct::new())
}

pub(super) async fn stop_encryption(
    store: &impl DeliveryStreams,
    call: &Call,
    input: &Struct,
) -> Result<Struct, ApiError> {
    let stream = named(store, call, input).await?;
    store.replace(&stream, &DeliveryStream { encryption: None, ..stream.clone() }).await.map(|()| Struct::new())
}
