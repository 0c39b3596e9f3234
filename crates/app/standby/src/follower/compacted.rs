//! Finds the compacted topics that a promotion would open with wrong keys.
//!
//! If the source has compacted records that the standby never loaded, a backup continues the standby's log after a gap.
//! Only the base at the end of that backup says what became of the keys in the gap.
//!
//! Holds: the check needs no storage, because the catalog names the required bases.

use thalweg_backup::follow::Positions;
use thalweg_catalog::TroubleCause;
use thalweg_types::StreamId;

use super::Follower;
use super::stream::LoadingStream;
use crate::Failure;

impl Follower<'_> {
    /// The loss that a promotion would cause now. `unread` is why the standby cannot load more.
    pub(super) async fn missing_bases(&self, unread: Option<&Failure>) -> Result<Option<Failure>, Failure> {
        let standby = self.standby()?;
        if standby.loaded.is_some_and(|loaded| loaded.created_at >= standby.begun) {
            return Ok(None);
        }
        let catalog = self.site.catalog();
        let streams =
            Vec::from_iter(catalog.standby_streams().filter(|(id, _)| catalog.followed_stream(*id).is_some()));
        let mut topics = Vec::new();
        for (source, followed) in streams {
            match self.has_bases(source, &Positions::decode(&followed.positions)?).await {
                Ok(true) => {}
                Err(failure) if !self.task.is_forced => return Err(failure),
                Ok(false) | Err(_) => topics.push(followed.name.as_str()),
            }
        }
        let text = format!(
            "the standby has loaded only part of these compacted topics, so keys may be missing or outdated, and \
             deleted keys may remain: {}{}",
            topics.join(", "),
            unread.map(|failure| format!("; {}", failure.0.text)).unwrap_or_default()
        );
        Ok((!topics.is_empty()).then(|| Failure::new(TroubleCause::Incomplete, text)))
    }

    async fn has_bases(&self, source: StreamId, positions: &Positions) -> Result<bool, Failure> {
        let loading = LoadingStream::of(self.site, source)?;
        let shards = Vec::from_iter(loading.stream.shards.iter().filter(|shard| positions.requires_base(shard.id)));
        for shard in shards {
            let to = loading.locate(self.site, shard)?;
            if !positions.has_base(loading.target(&to)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
