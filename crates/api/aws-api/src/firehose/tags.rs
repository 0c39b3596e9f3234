//! The tags of delivery streams.

use std::ops::Bound;

use thalweg_aws_protocol::firehose::{self, DeliveryStream};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};

use super::named;
use super::store::DeliveryStreams;
use crate::call::Call;

/// Most tags of a delivery stream, and of a page of them.
const TAGS_MAX: usize = 50;

pub(super) async fn add(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<Struct, ApiError> {
    let stream = named(store, call, input).await?;
    let mut tags = stream.tags.clone();
    tags.extend(firehose::tags(input));
    if tags.len() > TAGS_MAX {
        let text = format!("A delivery stream cannot have more than {TAGS_MAX} tags.");
        return Err(ApiError::new(ErrorKind::LimitExceeded, text));
    }
    store.replace(&stream, &DeliveryStream { tags, ..stream.clone() }).await.map(|()| Struct::new())
}

pub(super) async fn remove(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<Struct, ApiError> {
    let stream = named(store, call, input).await?;
    let mut tags = stream.tags.clone();
    for key in input.texts("TagKeys") {
        tags.remove(key);
    }
    store.replace(&stream, &DeliveryStream { tags, ..stream.clone() }).await.map(|()| Struct::new())
}

pub(super) async fn list(store: &impl DeliveryStreams, call: &Call, input: &Struct) -> Result<Struct, ApiError> {
    let stream = named(store, call, input).await?;
    let limit = input.int("Limit").map_or(TAGS_MAX, |limit| limit as usize);
    let start = input.text("ExclusiveStartTagKey").map_or(Bound::Unbounded, Bound::Excluded);
    let mut tags = stream.tags.range::<str, _>((start, Bound::Unbounded));
    let page = firehose::described_tags(tags.by_ref().take(limit));
    Ok(Struct::new().with("Tags", page).with("HasMoreTags", tags.next().is_some()))
}
