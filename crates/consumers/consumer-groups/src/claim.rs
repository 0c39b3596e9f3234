//! Claims a shard for a member.

use thalweg_client::CallError;
use thalweg_proto::v1::{ClaimCursorRequest, Cursor};
use thalweg_types::ShardId;

use crate::context::{ConsumerGroupImage, Context};

/// Makes the member the owner of a shard. `None` if records of the shard's parents are not done, or if the image does not
/// have the shard yet: the adviser's catalog may be newer, and without the parents the token could be below theirs.
pub(crate) async fn claim(
    context: &Context,
    image: &ConsumerGroupImage,
    shard: ShardId,
    member: &str,
    only_free: bool,
) -> Result<Option<Cursor>, CallError> {
    if image.stream.visible_shard(shard).is_none() {
        return Ok(None);
    }
    let cursors = context.cursors(&image.stream.name);
    let mut token_floor = 0;
    for parent in image.stream.parents_of(shard) {
        let cursor = cursors.describe(image.cursor_request(parent.id)).await?.cursor.unwrap_or_default();
        if !cursor.finished {
            return Ok(None);
        }
        token_floor = token_floor.max(cursor.token);
    }
    let request = ClaimCursorRequest {
        shard: Some(image.shard_ref(shard)),
        group: Some(image.group_ref_in(shard)),
        member: member.to_owned(),
        only_free,
        token_floor,
        start_after: image.start_after(shard),
        known_groups: image.known_groups(),
        revision: image.revision,
    };
    cursors.claim(request).await.map(Some)
}
