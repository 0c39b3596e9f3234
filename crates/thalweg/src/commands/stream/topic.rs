//! What is specific to topics: adding partitions, converting a stream, and the settings with Kafka's names.

use clap::CommandFactory;
use thalweg_cli::command_line;
use thalweg_client::{
    KafkaSettings, Partitions, StreamDescription, StreamName, StreamPatch, StreamSettings, StreamStatus,
};
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;
use thalweg_types::{trim_invisible, visible};
use tokio::time::Duration;

use super::{describe_command, described, scale};
use crate::cli::Cli;
use crate::connection::Connection;
use crate::exit::Failure;
use crate::output::tell;

/// Adds partitions to a topic or converts a stream, and waits until clients see the result. This cannot be undone, so it
/// first checks the `patch` that will follow.
pub(super) async fn set_partitions(
    cluster: &Connection,
    name: &StreamName,
    wanted: u32,
    patch: &StreamPatch,
    patience: Duration,
) -> anyhow::Result<()> {
    let current = described(cluster, name).await?.settings;
    let before = current.partitions.map(|partitions| partitions.0);
    let planned = StreamSettings { partitions: Some(Partitions(wanted)), ..patch.preview(&current) };
    if !planned.kafka.is_empty() {
        planned.check().map_err(|refusal| Failure::usage(refusal.to_string()))?;
    }
    let doing = match before {
        Some(_) => format!("adding partitions to `{name}`"),
        None => format!("converting `{name}` into a topic"),
    };
    cluster.change(&doing, &describe_command(name), cluster.streams().set_partitions(name, Partitions(wanted))).await?;
    let is_done = |stream: &StreamDescription| {
        stream.status == StreamStatus::Active && stream.settings.partitions.is_some_and(|now| now.0 >= wanted)
    };
    scale::wait(cluster, name, patience, is_done, |_| doing.clone()).await?;
    match before {
        None => tell(&format!(
            "`{name}` is now a topic. Kafka consumers read the records written from now on, starting at offset 0 of \
             each partition. Earlier records have no offsets: only Thalweg and Kinesis clients can read them"
        )),
        Some(before) if before < wanted => tell(&format!(
            "`{name}` now has {wanted} partitions instead of {before}. Existing records keep their partitions and \
             offsets, and Kafka clients find the new partitions at their next metadata refresh. Later records of a key \
             may go to a new partition, so Kafka consumers may read them before the key's earlier records"
        )),
        Some(_) => {}
    }
    Ok(())
}

/// Refuses a retention that contradicts the cleanup policy of the same command, before either is changed.
pub(super) fn check_retention(kafka: &KafkaSettings, hours: u32) -> Result<(), Failure> {
    match kafka.forbids_deletion() && hours != RETENTION_HOURS_UNLIMITED {
        true => Err(Failure::usage(
            "a cleanup policy without `delete` makes the retention unlimited: omit --retention, or use \
             cleanup.policy=compact,delete",
        )),
        false => Ok(()),
    }
}

/// Explains what changes for the readers of a topic whose compaction has just been enabled.
pub(super) fn tell_compacted(name: &StreamName) {
    tell(&format!(
        "`{name}` is now compacted: after the compaction window, it keeps only the newest record of each key, and only \
         Kafka consumers and `thalweg tail` can read those records"
    ));
}

/// Warns a user who typed `thalweg topic create`, and received a stream without partitions.
pub(super) fn warn_unless_topic(stream: &StreamDescription) {
    // The parser does not report which alias was typed.
    let words = command_line::subcommands_first(&Cli::command(), std::env::args_os().collect());
    if stream.settings.partitions.is_none() && words.get(1).is_some_and(|noun| noun == "topic") {
        let name = &stream.name;
        tell(&format!(
            "warning: `{name}` has no partitions, so Kafka consumers cannot read it; to make it a topic, run `thalweg \
             stream change {name} --partitions N` before you write to it"
        ));
    }
}

/// Parses `NAME=VALUE`. The cluster validates both.
pub(super) fn parse_setting(given: &str) -> Result<(String, String), String> {
    let (name, value) = given.split_once('=').ok_or_else(|| {
        format!("`{}` is not a valid setting; use NAME=VALUE, such as cleanup.policy=compact", visible(given))
    })?;
    Ok((parse_setting_name(name)?, trim_invisible(value).to_owned()))
}

/// Refuses the names of settings that have an option of their own.
pub(super) fn parse_setting_name(given: &str) -> Result<String, String> {
    match trim_invisible(given) {
        name if KafkaSettings::is_native(name) => Err(format!(
            "`{name}` must be set with a dedicated option: use --retention for retention.ms, --max-size for \
             retention.bytes, and --max-record-size for max.message.bytes"
        )),
        name => Ok(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_with_an_option_of_its_own_is_refused_with_that_option() {
        let policy = ("cleanup.policy".to_owned(), "compact,delete".to_owned());
        assert_eq!(parse_setting("cleanup.policy=compact,delete"), Ok(policy));
        assert!(parse_setting("retention.ms=-1").unwrap_err().contains("--retention"));
        assert!(parse_setting("compact").unwrap_err().contains("NAME=VALUE"));
    }
}
