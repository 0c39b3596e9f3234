//! `thalweg stream change`: settings and tags of a stream, and the arguments for them.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use thalweg_client::sizes::{SizeLimit, WhenFull};
use thalweg_client::{
    Distribution, Edit, KafkaPatch, KafkaSettings, LimitsProfile, ShardLimits, StreamMode, StreamPatch, StreamSettings,
};
use thalweg_types::limits::PARTITIONS_MAX;

use super::{Common, describe_command, described, encryption, retention, scale, show_with_size, topic};
use crate::commands::admin::encryption::START_TIMEOUT;
use crate::exit::Failure;
use crate::human::{Size, parse_hours, parse_seconds, parse_size_u32};
use crate::names::StreamArg;

/// Settings that may be given when a stream is created and changed later.
#[derive(Args, Debug)]
pub(crate) struct SettingArgs {
    /// How the number of shards is chosen
    #[arg(long, value_enum)]
    mode: Option<ModeArg>,
    /// Throughput limits per shard and per second: unlimited, kinesis, or a list such as
    /// write-bytes=1MiB,write-records=1000,read-bytes=2MiB,read-calls=5
    #[arg(long, value_name = "LIMITS", value_parser = parse_limits)]
    limits: Option<LimitsProfile>,
    /// Maximum size of the stream per replica, such as 50GiB, or unlimited
    #[arg(long, visible_alias = "max-bytes", value_name = "SIZE", value_parser = parse_max_size)]
    max_size: Option<MaxSize>,
    /// What happens when the stream reaches --max-size; a new limit refuses writes by default
    #[arg(long, value_enum, value_name = "CHOICE")]
    when_full: Option<WhenFullArg>,
    /// How long records stay on local disks, such as 24h. Older records move to tiered storage (see `thalweg tiering`)
    /// and stay readable. Use `all` to stop moving records
    #[arg(long, value_name = "DURATION", value_parser = parse_keep_local)]
    keep_local: Option<KeepLocal>,
    /// Encrypt new records with the key of this name; see `thalweg admin encryption`
    #[arg(long, value_name = "NAME", value_parser = encryption::parse_key)]
    encryption_key: Option<String>,
    /// A tag to set; may be given several times
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_tag)]
    tag: Vec<(String, String)>,
    /// A Kafka setting of a topic, such as cleanup.policy=compact; may be given several times
    #[arg(long, aliases = ["config", "add-config"], value_name = "NAME=VALUE", value_parser = topic::parse_setting)]
    kafka_setting: Vec<(String, String)>,
}

/// How the number of shards is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ModeArg {
    /// You set the number of shards
    Provisioned,
    /// The cluster scales the number of shards with the traffic
    OnDemand,
}

impl From<ModeArg> for StreamMode {
    fn from(mode: ModeArg) -> StreamMode {
        match mode {
            ModeArg::Provisioned => StreamMode::Provisioned,
            ModeArg::OnDemand => StreamMode::OnDemand,
        }
    }
}

/// How the shard of a record is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DistributionArg {
    /// By the record's partition key or explicit hash key
    UserPartitionKey,
    /// The cluster spreads records evenly; for on-demand streams
    Auto,
}

impl From<DistributionArg> for Distribution {
    fn from(distribution: DistributionArg) -> Distribution {
        match distribution {
            DistributionArg::UserPartitionKey => Distribution::UserPartitionKey,
            DistributionArg::Auto => Distribution::Auto,
        }
    }
}

/// Bytes; `None` for no limit.
#[derive(Clone, Copy, Debug)]
struct MaxSize(Option<u64>);

/// Seconds; `None` for as long as records are retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeepLocal(Option<u64>);

/// What a stream does at its size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum WhenFullArg {
    /// Refuse writes
    Refuse,
    /// Delete the oldest records, even if they have not been processed
    DropOldest,
}

impl SettingArgs {
    /// The size limit after these arguments. What they do not name stays.
    fn size_limit(&self, current: Option<SizeLimit>) -> Result<Option<SizeLimit>, Failure> {
        let bytes = self.max_size.map_or(current.map(|limit| limit.bytes), |MaxSize(bytes)| bytes);
        let when_full = match self.when_full {
            Some(_) if bytes.is_none() => {
                return Err(Failure::usage("--when-full needs a limit: set one with --max-size"));
            }
            Some(WhenFullArg::Refuse) => WhenFull::Refuse,
            Some(WhenFullArg::DropOldest) => WhenFull::DropOldest,
            None => current.map(|limit| limit.when_full).unwrap_or_default(),
        };
        Ok(bytes.map(|bytes| SizeLimit { bytes, when_full }))
    }

    fn kafka(&self) -> KafkaSettings {
        KafkaSettings { values: self.kafka_setting.iter().cloned().collect(), ..KafkaSettings::default() }
    }

    /// The settings of a new stream.
    pub(super) fn settings(self) -> Result<StreamSettings, Failure> {
        Ok(StreamSettings {
            size_limit: self.size_limit(None)?,
            kafka: self.kafka(),
            keep_local_secs: self.keep_local.and_then(|KeepLocal(secs)| secs),
            mode: self.mode.map(Into::into).unwrap_or_default(),
            limits: self.limits.unwrap_or_default(),
            encryption_key: self.encryption_key,
            tags: self.tag.into_iter().collect(),
            ..StreamSettings::default()
        })
    }
}

/// Arguments of `thalweg stream change`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true)
    .args(["mode", "limits", "tag", "untag", "max_record_size", "distribution", "warm_throughput", "replication"])
    .args(["encryption_key", "no_encryption_key"])
    .args(["max_size", "when_full", "retention", "keep_local", "partitions", "kafka_setting", "remove_kafka_setting"]))]
pub(crate) struct SetArgs {
    /// The stream
    stream: StreamArg,
    /// How long records stay readable: 24h to 365d; for a topic also longer, or unlimited
    #[arg(long, value_name = "DURATION", value_parser = parse_hours, allow_negative_numbers = true)]
    retention: Option<u32>,
    /// Add partitions to a topic until it has N, or convert a stream into a topic whose later records Kafka consumers
    /// can read. This cannot be undone
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_MAX)))]
    partitions: Option<u32>,
    #[command(flatten)]
    settings: SettingArgs,
    /// A Kafka setting to reset to its default; may be given several times
    #[arg(long, alias = "delete-config", value_name = "NAME", value_parser = topic::parse_setting_name)]
    remove_kafka_setting: Vec<String>,
    /// Stop encrypting new records, or use the key `default` if the cluster encrypts all streams. Earlier records still
    /// need their key
    #[arg(long, conflicts_with = "encryption_key")]
    no_encryption_key: bool,
    /// A tag to remove; may be given several times
    #[arg(long, value_name = "KEY")]
    untag: Vec<String>,
    /// Maximum record size, including the partition key; at most 10MiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size_u32)]
    max_record_size: Option<u32>,
    /// How the shard of a record is chosen
    #[arg(long, value_enum)]
    distribution: Option<DistributionArg>,
    /// Write throughput that an on-demand stream can accept at any time, in MiB per second; 0 for none
    #[arg(long, value_name = "MIBPS")]
    warm_throughput: Option<u32>,
    /// Number of replicas per shard; the stream stays available while replicas are added or removed
    #[arg(long, visible_alias = "replicas", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=7))]
    replication: Option<u32>,
    /// Do not ask for confirmation if a lower retention deletes records
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: Common,
}

impl SetArgs {
    fn patch(&self) -> StreamPatch {
        StreamPatch {
            mode: self.settings.mode.map(Into::into),
            limits: self.settings.limits,
            record_bytes_max: self.max_record_size,
            replication: self.replication,
            keep_local_secs: match self.settings.keep_local {
                None => Edit::Keep,
                Some(KeepLocal(secs)) => secs.map_or(Edit::Clear, Edit::Set),
            },
            encryption_key: match &self.settings.encryption_key {
                Some(name) => Edit::Set(name.clone()),
                None if self.no_encryption_key => Edit::Clear,
                None => Edit::Keep,
            },
            distribution: self.distribution.map(Into::into),
            warm_mibps: match self.warm_throughput {
                None => Edit::Keep,
                Some(0) => Edit::Clear,
                Some(mibps) => Edit::Set(mibps),
            },
            kafka: KafkaPatch {
                remove: self.remove_kafka_setting.iter().cloned().collect(),
                set: self.settings.kafka(),
            },
            ..StreamPatch::default()
        }
    }
}

/// Changes the partitions first, because only a topic accepts some of the other settings. Retention comes last, so that a
/// refused command has hidden no records.
pub(super) async fn run(args: SetArgs) -> anyhow::Result<()> {
    let mut patch = args.patch();
    let mut retention_hours = args.retention;
    let mut enables_compaction = false;
    // A new cleanup policy can make a `retention.ms` due that Kafka's tools have set under the old one.
    if patch.kafka.changes_policy() {
        let cluster = args.common.connect.open_for(&args.stream).await?;
        let current = described(&cluster, &args.stream).await?.settings.kafka;
        // Checked here too, because partitions that are added before a refusal cannot be removed.
        let next = patch.kafka.applied_to(&current);
        current.check_change_to(&next).map_err(|refusal| Failure::usage(refusal.to_string()))?;
        enables_compaction = next.is_compacted() && !current.is_compacted();
        let deferred = patch.kafka.release_retention(&current);
        retention_hours = retention_hours.or(deferred);
    }
    if let Some(hours) = retention_hours {
        topic::check_retention(&args.settings.kafka(), hours)?;
        retention::confirm(&args.common.connect, &args.stream, hours, args.yes).await?;
    }
    let cluster = args.common.connect.open_for(&args.stream).await?;
    let (doing, look) = (format!("changing the settings of `{}`", args.stream), describe_command(&args.stream));
    if args.settings.max_size.is_some() || args.settings.when_full.is_some() {
        let current = described(&cluster, &args.stream).await?.settings.size_limit;
        patch.size_limit = args.settings.size_limit(current)?.map_or(Edit::Clear, Edit::Set);
    }
    if let Some(partitions) = args.partitions {
        let patience = args.common.connect.patience(None, scale::WAIT_DEFAULT);
        topic::set_partitions(&cluster, &args.stream, partitions, &patch, patience).await?;
    }
    if patch != StreamPatch::default() {
        cluster.change(&doing, &look, cluster.streams().update(&args.stream, &patch)).await?;
    }
    if enables_compaction {
        topic::tell_compacted(&args.stream);
    }
    let set: BTreeMap<String, String> = args.settings.tag.into_iter().collect();
    if !set.is_empty() || !args.untag.is_empty() {
        let unset = args.untag.into_iter().collect();
        cluster.change(&doing, &look, cluster.streams().tag(&args.stream, set, unset)).await?;
    }
    if let Some(hours) = retention_hours {
        cluster.change(&doing, &look, cluster.streams().set_retention(&args.stream, hours)).await?;
    }
    if patch.encryption_key != Edit::Keep {
        let started = encryption::started(&cluster, &args.stream, args.common.connect.patience(None, START_TIMEOUT));
        cluster.wait("waiting for the shards to change their key", started).await?;
    }
    show_with_size(&cluster, &described(&cluster, &args.stream).await?, args.common.output.format()).await
}

/// A size, or `unlimited`, for which `none` and 0 stand too.
fn parse_max_size(given: &str) -> Result<MaxSize, String> {
    if ["unlimited", "none"].iter().any(|word| given.trim().eq_ignore_ascii_case(word)) {
        return Ok(MaxSize(None));
    }
    given.parse().map(|Size(bytes)| MaxSize((bytes > 0).then_some(bytes)))
}

/// A duration, or `all`, for which `off`, `none` and `unlimited` stand too.
fn parse_keep_local(given: &str) -> Result<KeepLocal, String> {
    if ["all", "off", "none", "unlimited"].iter().any(|word| given.trim().eq_ignore_ascii_case(word)) {
        return Ok(KeepLocal(None));
    }
    parse_seconds(given)
        .map(|secs| KeepLocal(Some(secs)))
        .map_err(|error| format!("{error}; use `all` to turn tiering off"))
}

/// `key=value`; the value may be empty and may contain `=`.
fn parse_tag(given: &str) -> Result<(String, String), String> {
    match given.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("`{given}` is not a valid tag; use KEY=VALUE")),
    }
}

/// `unlimited`, `kinesis`, or pairs of limit and number.
fn parse_limits(given: &str) -> Result<LimitsProfile, String> {
    match given {
        "unlimited" => return Ok(LimitsProfile::Unlimited),
        "kinesis" => return Ok(LimitsProfile::Kinesis),
        _ => {}
    }
    let mut limits = ShardLimits::NONE;
    for pair in given.split(',') {
        let wrong = || {
            format!(
                "`{pair}` is not a valid limit; use unlimited, kinesis, or one or more of write-bytes=1MiB, \
                 write-records=1000, read-bytes=2MiB and read-calls=5, separated by commas"
            )
        };
        let (name, value) = pair.split_once('=').ok_or_else(wrong)?;
        let bytes = || value.parse::<Size>().map(|Size(bytes)| Some(bytes));
        let count = || value.parse::<u32>().map(Some).map_err(|_| wrong());
        match name {
            "write-bytes" => limits.write_bytes_per_second = bytes()?,
            "write-records" => limits.write_records_per_second = count()?,
            "read-bytes" => limits.read_bytes_per_second = bytes()?,
            "read-calls" => limits.read_calls_per_second = count()?,
            _ => return Err(wrong()),
        }
    }
    Ok(LimitsProfile::Custom(limits))
}

/// The limits as text, in the form that `--limits` accepts.
pub(super) fn said_limits(limits: &LimitsProfile) -> String {
    let limits = match limits {
        LimitsProfile::Unlimited => return "unlimited".to_owned(),
        LimitsProfile::Kinesis => return "kinesis".to_owned(),
        LimitsProfile::Custom(limits) => limits,
    };
    let pairs = [
        ("write-bytes", limits.write_bytes_per_second),
        ("write-records", limits.write_records_per_second.map(u64::from)),
        ("read-bytes", limits.read_bytes_per_second),
        ("read-calls", limits.read_calls_per_second.map(u64::from)),
    ];
    let said = pairs.iter().filter_map(|(name, limit)| limit.map(|limit| format!("{name}={limit}")));
    said.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_they_are_said() {
        for given in ["unlimited", "kinesis", "write-bytes=1048576,read-calls=5", "write-records=7,read-bytes=9"] {
            assert_eq!(said_limits(&parse_limits(given).unwrap()), given);
        }
        let custom = ShardLimits { write_bytes_per_second: Some(2 << 20), ..ShardLimits::NONE };
        assert_eq!(parse_limits("write-bytes=2MiB"), Ok(LimitsProfile::Custom(custom)));
        for wrong in ["", "none", "write-bytes", "write-bytes=many", "read-records=1", "read-calls=-1"] {
            assert!(parse_limits(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn tags_are_pairs_whose_value_may_hold_anything() {
        let pair = |key: &str, value: &str| Ok((key.to_owned(), value.to_owned()));
        assert_eq!(parse_tag("env=prod"), pair("env", "prod"));
        assert_eq!(parse_tag("query=a=b"), pair("query", "a=b"));
        assert_eq!(parse_tag("empty="), pair("empty", ""));
        assert!(parse_tag("env").is_err() && parse_tag("=prod").is_err());
    }
}
