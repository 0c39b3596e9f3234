//! The arguments of `thalweg tail`.

use clap::Args;
use thalweg_cli::args::ConnectArgs;
use thalweg_client::ShardId;
use thalweg_client::plain::SeekTo;
use thalweg_input::time::{self, Moment};
use thalweg_sql_filter::Filter;
use thalweg_types::Partition;

use super::partition::parse_offset;
use super::print::Form;
use super::template::Template;
use crate::names::{self, StreamArg};
use crate::start::{Start, position_help};

/// Arguments of `thalweg tail`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg tail orders                           new records
  thalweg tail orders --last 100                the newest 100 records, then new ones
  thalweg tail orders --last 5 --no-follow      the newest five records, then exit
  thalweg tail orders --from oldest -n 5        the oldest five records
  thalweg tail orders --from -1h --no-follow    the last hour, then exit
  thalweg tail orders --from 2026-12-20T14:00+01:00 --until 2026-12-20T15:00+01:00
  thalweg tail orders --partition 3 --offset 1200
  thalweg tail orders --where \"status = 'failed'\"
  thalweg tail orders --key customer-42 --from oldest --format '{time} {data.total}'
  thalweg tail orders -o json | jq .data")]
pub(crate) struct TailArgs {
    /// The stream
    pub(super) stream: StreamArg,
    #[arg(long, value_name = "POSITION", default_value = "latest", allow_hyphen_values = true,
        help = position_help("Where to start") + ", seconds or milliseconds since 1970, or a record's sequence number")]
    pub(super) from: Start,
    /// Start with the newest N records
    #[arg(long, value_name = "N", conflicts_with = "from", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(super) last: Option<u32>,
    /// Stop before the first record that arrived at or after this time: `now`, or a time as for --from
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "follow", value_parser = time::parse)]
    pub(super) until: Option<Moment>,
    /// Only records that match this SQL condition, such as "status = 'failed' AND _key LIKE 'eu-%'"
    #[arg(long = "where", value_name = "CONDITION", conflicts_with = "last")]
    pub(super) filter: Option<Filter>,
    /// Only records with this partition key
    #[arg(short, long, conflicts_with = "last", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) key: Option<String>,
    /// Exit after N records
    #[arg(short = 'n', long, value_name = "N")]
    pub(super) limit: Option<u64>,
    /// Keep printing new records (the default)
    #[arg(short, long, overrides_with = "no_follow")]
    follow: bool,
    /// Exit after printing the records that existed when the command started
    #[arg(long)]
    pub(super) no_follow: bool,
    /// Read only this shard; if a split or merge has closed it, exit after its last record
    #[arg(long, value_parser = names::shard)]
    pub(super) shard: Option<ShardId>,
    /// Read only this partition of a topic
    #[arg(short, long, value_name = "N", conflicts_with = "shard")]
    pub(super) partition: Option<Partition>,
    /// Start at this offset of --partition, or at the next record if there is none with this offset
    #[arg(long, requires = "partition", conflicts_with_all = ["from", "last"], allow_negative_numbers = true)]
    #[arg(value_parser = parse_offset)]
    pub(super) offset: Option<SeekTo>,
    /// Do not unpack records that the Kinesis Producer Library has aggregated
    #[arg(long)]
    pub(super) aggregated: bool,
    /// Output format [default: text on a terminal, JSON lines otherwise]
    #[arg(short, long, value_enum)]
    pub(super) output: Option<Form>,
    /// Output template for each record. Placeholders are {time}, {key}, {shard}, {seq}, {data}, {header.NAME},
    /// {producer_time}, {partition}, {offset} and JSON fields such as {data.items.0.price}. \t is a tab, \n is a newline,
    /// and {{ and }} are literal braces
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "output")]
    pub(super) format: Option<Template>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

/// What the command shows while it waits for records.
pub(super) fn following(args: &TailArgs) -> String {
    format!("following `{}`", args.stream)
}
