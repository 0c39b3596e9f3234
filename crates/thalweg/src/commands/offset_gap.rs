//! The option `--offset-gap`, for all commands that continue a topic after records may have been lost.

use clap::Args;
use thalweg_client::{Client, OFFSET_GAP_MAX, StreamName};

use crate::output::tell;

/// Where the offsets of topics continue.
#[derive(Args, Debug)]
pub(crate) struct OffsetGapArgs {
    /// Leave N Kafka offsets unused after the last record of each partition, instead of jumping to a much higher offset.
    /// If a partition has lost more than N records, their offsets are reused
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=OFFSET_GAP_MAX))]
    pub(crate) offset_gap: Option<u64>,
}

impl OffsetGapArgs {
    /// Names the partitions of a restored stream to which the gap could not be applied.
    pub(crate) async fn warn_of_jumps(&self, client: &Client, stream: &StreamName) {
        if self.offset_gap.is_none() {
            return;
        }
        let Ok(restored) = client.backups().source(stream).await else { return };
        let partitions = thalweg_backup::partitions_without_gap(&restored.definition);
        if !partitions.is_empty() {
            tell(&format!(
                "warning: the partitions {partitions:?} of `{stream}` have no records and their last offsets are \
                 unknown, so they jump to a much higher offset, ignoring --offset-gap"
            ));
        }
    }
}
