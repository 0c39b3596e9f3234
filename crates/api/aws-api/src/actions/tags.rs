//! Both families of tag operations: AddTagsToStream, RemoveTagsFromStream and ListTagsForStream name a
//! stream; TagResource, UntagResource and ListTagsForResource name any resource by its ARN.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_aws_protocol::{ApiError, Struct};

use super::{channels, queues};
use crate::call::Call;
use crate::conversions::{present, settings};
use crate::output::HandlerOutput;
use crate::resources::resource::Resource;
use crate::resources::target;
use crate::{Gateway, failure};

/// Default number of tags on a page of ListTagsForStream.
const TAGS_MAX: usize = 50;

pub(crate) async fn add(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    change(gateway, call, input, settings::tags(input), BTreeSet::new()).await
}

pub(crate) async fn remove(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let keys = input.texts("TagKeys").map(str::to_owned).collect();
    change(gateway, call, input, BTreeMap::new(), keys).await
}

async fn change(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
    set: BTreeMap<String, String>,
    remove: BTreeSet<String>,
) -> Result<HandlerOutput, ApiError> {
    if channels::find::arn_in(input).is_some() {
        return channels::tag(gateway, call, input, set, remove).await.map(|()| HandlerOutput::Empty);
    }
    if queues::find::arn_in(input).is_some() {
        return queues::tag(gateway, call, input, set, remove).await.map(|()| HandlerOutput::Empty);
    }
    let resource = Resource::of(gateway, call, input)?;
    let changed = resource.tag(gateway, set, remove).await;
    changed.map(|()| HandlerOutput::Empty).map_err(|error| failure::of_tags(call, &resource.stream, &error))
}

pub(crate) fn of_stream(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    let limit = input.int("Limit").map_or(TAGS_MAX, |limit| limit as usize);
    let start = input.text("ExclusiveStartTagKey").map_or(Bound::Unbounded, Bound::Excluded);
    let mut tags = stream.settings.tags.range::<str, _>((start, Bound::Unbounded));
    let page = present::tags(tags.by_ref().take(limit));
    Ok(Struct::new().with("Tags", page).with("HasMoreTags", tags.next().is_some()).into())
}

pub(crate) fn of_resource(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let tags = match channels::find::arn_in(input) {
        Some(_) => present::tags(&channels::tags(gateway, call, input)?),
        None if queues::find::arn_in(input).is_some() => {
            present::tags(&queues::find::named(gateway, call, input)?.definition.tags)
        }
        None => present::tags(Resource::of(gateway, call, input)?.tags()),
    };
    Ok(Struct::new().with("Tags", tags).into())
}
