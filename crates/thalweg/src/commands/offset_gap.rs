//! The option `--offset-gap`, for all commands that continue a topic after records may have been lost.

use clap::Args;
use thalweg_client::OFFSET_GAP_MAX;

/// Where the offsets of topics continue.
#[derive(Args, Debug)]
pub(crate) struct OffsetGapArgs {
    /// Leave N Kafka offsets unused after the last record of each partition, instead of jumping by about 10^16. If a
    /// partition has lost more than N records, their offsets are reused
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=OFFSET_GAP_MAX))]
    pub(crate) offset_gap: Option<u64>,
}
