//! Prints streams, shards and consumers.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_client::sizes::{SizeLimit, StreamSize, TIERING_BEHIND_SECS_MIN};
use thalweg_client::{
    Distribution, Durability, FanOutConsumer, HashKey, HashRange, ReplicaCounts, ShardDescription, ShardId,
    StreamDescription, StreamId, StreamMode, StreamSettings, StreamStatus,
};
use thalweg_types::limits::RETENTION_HOURS_UNLIMITED;

use super::set::said_limits;
use super::{compaction, encryption};

use crate::cli::Format;
use crate::human;
use crate::output::{Listing, print_facts};

/// Prints a list of streams.
pub(super) fn streams(
    streams: &[StreamDescription],
    sizes: &BTreeMap<StreamId, StreamSize>,
    format: Format,
) -> anyhow::Result<()> {
    let mut listing =
        Listing::new(&["STREAM", "STATUS", "SHARDS", "REPLICATION", "RETENTION", "DURABILITY", "CREATED", "SIZE"]);
    for stream in streams {
        let size = sizes.get(&stream.id);
        let cells = vec![
            stream.name.to_string(),
            status(stream.status).to_owned(),
            stream.open_shard_count.to_string() + &kind(&stream.settings),
            replicas_of(stream)
                .map_or_else(|| stream.replication.to_string(), |(there, wanted)| human::part(there, wanted)),
            human::hours(stream.retention_hours),
            durability(stream.durability).to_owned(),
            human::instant(stream.created),
            said_size(size, stream.settings.size_limit) + &and_tiered(size),
        ];
        listing.push(cells, stream_object(stream, size));
    }
    Ok(listing.print(format)?)
}

/// What follows the number of shards in a listing.
fn kind(settings: &StreamSettings) -> String {
    match settings.partitions.map(|partitions| partitions.0) {
        _ if settings.video.is_some() => " (video)".to_owned(),
        Some(1) => " (1 partition)".to_owned(),
        Some(count) => format!(" ({count} partitions)"),
        None => String::new(),
    }
}

/// What follows the local size in a listing.
pub(crate) fn and_tiered(size: Option<&StreamSize>) -> String {
    tiered_bytes(size).map(|bytes| format!(", and {bytes} tiered")).unwrap_or_default()
}

/// Prints one stream.
pub(super) fn stream(stream: &StreamDescription, size: Option<&StreamSize>, format: Format) -> anyhow::Result<()> {
    let mut facts = vec![
        ("stream", stream.name.to_string()),
        ("status", status(stream.status).to_owned()),
        ("open shards", stream.open_shard_count.to_string()),
        ("replication", said_replication(stream)),
        ("retention", human::hours(stream.retention_hours)),
        ("size", said_size(size, stream.settings.size_limit)),
        ("durability", said_durability(stream)),
        ("max record size", human::bytes(u64::from(stream.record_bytes_max))),
        ("created", human::instant(stream.created)),
        ("id", stream.id.to_string()),
        ("mode", mode(stream.settings.mode).to_owned()),
        ("limits", said_limits(&stream.settings.limits)),
        ("consumers", stream.consumer_count.to_string()),
    ];
    let after_size = facts.iter().position(|(name, _)| *name == "size").map_or(0, |place| place + 1);
    let gaps = size.filter(|size| size.abandoned_objects > 0).map(|size| {
        let StreamSize { abandoned_objects: objects, abandoned_records: records, .. } = size;
        ("gaps", format!("{objects} (lost records: at most {records}); see `thalweg tiering describe`"))
    });
    let tiering = tiering_facts(stream.settings.keep_local_secs, size).into_iter().chain(gaps);
    facts.splice(
        after_size..after_size,
        tiering.chain(super::retention::hidden(stream).map(|hidden| ("hidden", hidden))),
    );
    facts.extend(stream.settings.partitions.map(|partitions| ("partitions", partitions.0.to_string())));
    facts.extend(stream.encryption.description().map(|text| ("encryption", text)));
    facts.extend(rare_facts(&stream.settings));
    facts.extend(compaction::facts(stream, size));
    Ok(print_facts(format, &facts, &stream_object(stream, size))?)
}

/// Nothing for a stream that has never been tiered.
fn tiering_facts(keep_local_secs: Option<u64>, size: Option<&StreamSize>) -> Vec<(&'static str, String)> {
    let bytes = tiered_bytes(size);
    if keep_local_secs.is_none() && bytes.is_none() {
        return Vec::new();
    }
    let behind = size.map(|size| size.tiering_behind_seconds).filter(|secs| *secs >= TIERING_BEHIND_SECS_MIN);
    let behind = behind.map(|secs| format!("; {} behind, see `thalweg tiering describe`", human::seconds(secs)));
    let bytes = bytes.unwrap_or_else(|| if size.is_some() { "nothing yet" } else { "unknown" }.to_owned());
    vec![
        ("tiered", bytes + &behind.unwrap_or_default()),
        ("keep local", keep_local_secs.map_or_else(|| "all".to_owned(), human::seconds)),
    ]
}

fn tiered_bytes(size: Option<&StreamSize>) -> Option<String> {
    size.filter(|size| size.tiered_bytes > 0).map(|size| human::bytes(size.tiered_bytes))
}

/// Settings that most streams do not have; shown only if they are set.
fn rare_facts(settings: &StreamSettings) -> Vec<(&'static str, String)> {
    let metrics: Vec<_> = settings.monitoring.iter().map(|metric| metric.as_str()).collect();
    let video = settings.video.as_ref();
    let kafka = &settings.kafka;
    let facts = [
        ("kafka settings", (!kafka.values.is_empty()).then(|| tags(&kafka.values))),
        ("video", video.map(|_| "yes".to_owned())),
        ("device", video.map(|video| video.device_name.clone()).filter(|name| !name.is_empty())),
        ("media type", video.map(|video| video.media_type.clone()).filter(|name| !name.is_empty())),
        ("requested retention", video.and_then(|video| video.retention_hours).map(human::hours)),
        ("when full", settings.size_limit.map(|limit| limit.when_full.as_str().to_owned())),
        ("tags", (!settings.tags.is_empty()).then(|| tags(&settings.tags))),
        ("distribution", (settings.distribution == Distribution::Auto).then(|| "auto".to_owned())),
        ("warm throughput", settings.warm_mibps.map(|mibps| format!("{mibps} MiB/s"))),
        ("shard metrics", (!metrics.is_empty()).then(|| metrics.join(", "))),
        ("requested key", settings.encryption_key.clone()),
        ("policy", settings.policy.clone()),
    ];
    facts.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn tags(tags: &BTreeMap<String, String>) -> String {
    tags.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
}

/// Replicas that are alive and caught up, in the shard with the fewest, and the number that is wanted.
fn replicas_of(stream: &StreamDescription) -> Option<(u32, u32)> {
    stream.replicas.map(|replicas| (replicas.present, stream.replication))
}

fn said_replication(stream: &StreamDescription) -> String {
    let wanted = stream.replication;
    match stream.replicas {
        Some(ReplicaCounts { present, under_replicated_shards: lacking, .. }) if lacking > 0 => {
            format!("{wanted} wanted, {present} present; under-replicated shards: {lacking}")
        }
        _ => wanted.to_string(),
    }
}

/// Such as `1.00 GiB of 1.00 GiB, full`.
pub(crate) fn said_size(size: Option<&StreamSize>, limit: Option<SizeLimit>) -> String {
    let bytes = match size {
        None => "unknown".to_owned(),
        Some(size) if size.unknown_shards > 0 => format!("at least {}", human::bytes(size.bytes)),
        Some(size) => human::bytes(size.bytes),
    };
    let limit = limit.map(|limit| format!(" of {}", human::bytes(limit.bytes))).unwrap_or_default();
    let full = if size.is_some_and(|size| size.full) { ", full" } else { "" };
    format!("{bytes}{limit}{full}")
}

fn stream_object(stream: &StreamDescription, size: Option<&StreamSize>) -> Value {
    let settings = &stream.settings;
    json!({
        "stream": stream.name.as_str(),
        "id": stream.id.0,
        "status": status(stream.status),
        "open_shards": stream.open_shard_count,
        "replication": stream.replication,
        "replicas_placed": stream.replicas.map(|replicas| replicas.placed),
        "replicas_present": stream.replicas.map(|replicas| replicas.present),
        "under_replicated_shards": stream.replicas.map(|replicas| replicas.under_replicated_shards),
        "retention_hours": stream.retention_hours,
        "bytes": size.map(|size| size.bytes),
        "tiered_bytes": size.map(|size| size.tiered_bytes),
        "abandoned_objects": size.map(|size| size.abandoned_objects),
        "abandoned_records": size.map(|size| size.abandoned_records),
        "tiering_behind_seconds": size.map(|size| size.tiering_behind_seconds),
        "keep_local_seconds": settings.keep_local_secs,
        "unlimited_retention": stream.retention_hours == RETENTION_HOURS_UNLIMITED,
        "partitions": settings.partitions,
        "kafka_settings": settings.kafka.values,
        "compaction": compaction::object(stream, size),
        "unmeasured_shards": size.map(|size| size.unknown_shards),
        "size_limit_bytes": settings.size_limit.map(|limit| limit.bytes),
        "when_full": settings.size_limit.map(|limit| limit.when_full.as_str()),
        "full": size.map(|size| size.full),
        "durability": durability(stream.durability),
        "record_bytes_max": stream.record_bytes_max,
        "created": human::instant(stream.created),
        "mode": mode(settings.mode),
        "limits": said_limits(&settings.limits),
        "consumers": stream.consumer_count,
        "tags": settings.tags,
        "distribution": match settings.distribution {
            Distribution::UserPartitionKey => "user-partition-key",
            Distribution::Auto => "auto",
        },
        "warm_mibps": settings.warm_mibps,
        "shard_metrics": settings.monitoring.iter().map(|metric| metric.as_str()).collect::<Vec<_>>(),
        "encryption_key": settings.encryption_key,
        "policy": settings.policy,
        "video": settings.video.as_ref().map(|video| json!({
            "device_name": video.device_name,
            "media_type": video.media_type,
            "version": video.version,
            "asked_retention_hours": video.retention_hours,
        })),
        "encryption": encryption::object(&stream.encryption),
        "hidden": super::retention::hidden(stream),
    })
}

/// Prints fan-out consumers.
pub(super) fn consumers(consumers: &[FanOutConsumer], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["CONSUMER", "REGISTERED", "TAGS"]);
    for consumer in consumers {
        let registered = human::instant(consumer.created_at);
        let object = json!({
            "consumer": consumer.name,
            "registered": registered,
            "tags": consumer.tags,
            "policy": consumer.policy,
        });
        listing.push(vec![consumer.name.clone(), registered, tags(&consumer.tags)], object);
    }
    Ok(listing.print(format)?)
}

/// Prints shards with their parents, replicas and hash key ranges.
pub(super) fn shards(shards: &[ShardDescription], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["SHARD", "STATE", "PARENTS", "LEADER", "REPLICAS", "PRESENT", "HASH KEYS"]);
    let decimals = decimals(shards.iter().map(|shard| shard.range));
    for shard in shards {
        let parents: Vec<_> = shard.parents().map(short).collect();
        let replicas: Vec<_> = shard.replicas.iter().map(ToString::to_string).collect();
        let cells = vec![
            shard.id.to_string(),
            if shard.is_open() { "open" } else { "closed" }.to_owned(),
            parents.join("+"),
            shard.leader.map(|node| node.to_string()).unwrap_or_default(),
            replicas.join(","),
            shard
                .wanted_replicas
                .map_or_else(String::new, |wanted| human::part(shard.present_replicas.len() as u32, wanted)),
            percent(shard.range, decimals),
        ];
        listing.push(cells, shard_object(shard));
    }
    Ok(listing.print(format)?)
}

/// Decimal places with which the percentages of neighbouring ranges differ.
fn decimals(ranges: impl Iterator<Item = HashRange>) -> usize {
    let narrowest = ranges.map(share).fold(1.0, f64::min);
    // Two digits of the narrowest share, in percent.
    (-narrowest.log10()).ceil().clamp(0.0, 20.0) as usize
}

fn share(range: HashRange) -> f64 {
    (range.end().0 - range.start().0) as f64 / u128::MAX as f64
}

/// A range as its place in the hash space: `25–50 %`.
fn percent(range: HashRange, decimals: usize) -> String {
    let place = |key: HashKey| {
        let text = format!("{:.decimals$}", key.0 as f64 / u128::MAX as f64 * 100.0);
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
    };
    format!("{}–{} %", place(range.start()), place(range.end()))
}

/// The number of a shard without leading zeros.
fn short(shard: ShardId) -> String {
    shard.0.to_string()
}

fn shard_object(shard: &ShardDescription) -> Value {
    json!({
        "shard": shard.id.to_string(),
        "open": shard.is_open(),
        "parent": shard.parent.map(|id| id.to_string()),
        "adjacent_parent": shard.adjacent_parent.map(|id| id.to_string()),
        "starting_hash_key": shard.range.start().to_string(),
        "ending_hash_key": shard.range.end().to_string(),
        "starting_sequence_number": shard.starting.to_string(),
        "ending_sequence_number": shard.ending.map(|number| number.to_string()),
        "created": human::instant(shard.created),
        "closed": shard.closed.map(human::instant),
        "leader": shard.leader.map(|node| node.0),
        "replicas": shard.replicas.iter().map(|node| node.0).collect::<Vec<_>>(),
        "wanted_replicas": shard.wanted_replicas,
        "present_replicas": shard.wanted_replicas.map(|_| shard.present_replicas.iter().map(|node| node.0).collect::<Vec<_>>()),
    })
}

fn mode(mode: StreamMode) -> &'static str {
    match mode {
        StreamMode::Provisioned => "provisioned",
        StreamMode::OnDemand => "on-demand",
    }
}

fn status(status: StreamStatus) -> &'static str {
    match status {
        StreamStatus::Unspecified => "unknown",
        StreamStatus::Creating => "creating",
        StreamStatus::Active => "active",
        StreamStatus::Updating => "updating",
        StreamStatus::Deleting => "deleting",
    }
}

fn durability(durability: Durability) -> &'static str {
    match durability {
        Durability::Unspecified => "unknown",
        Durability::Fsync => "fsync",
        Durability::Os => "os",
    }
}

fn said_durability(stream: &StreamDescription) -> String {
    let place = match stream.durability {
        Durability::Unspecified => return "unknown".to_owned(),
        Durability::Fsync => "fsync: acknowledged records are on stable storage of",
        Durability::Os => "os: acknowledged records are in the page cache of",
    };
    // A quorum is a majority of the placed replicas, not of the wanted ones.
    match stream.replicas.map_or(stream.replication, |replicas| replicas.placed) {
        1 => format!("{place} the only replica"),
        placed if placed < stream.replication => format!("{place} {} of {placed} replicas", placed / 2 + 1),
        _ => format!("{place} a majority"),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::{StreamId, UnixMillis};

    use super::*;

    fn shown(shards: u128) -> Vec<String> {
        let width = u128::MAX / shards;
        let range = |shard: u128| {
            let end = if shard + 1 == shards { u128::MAX } else { (shard + 1) * width - 1 };
            HashRange::new(HashKey(shard * width), HashKey(end)).unwrap()
        };
        let ranges: Vec<_> = (0..shards).map(range).collect();
        let decimals = decimals(ranges.iter().copied());
        ranges.into_iter().map(|range| percent(range, decimals)).collect()
    }

    /// A stream that wants three replicas, of which its shards have these.
    fn with_replicas(placed: u32, present: u32) -> StreamDescription {
        let under_replicated_shards = if present < 3 { 4 } else { 0 };
        StreamDescription {
            name: "orders".parse().unwrap(),
            id: StreamId(1),
            status: StreamStatus::Active,
            open_shard_count: 4,
            retention_hours: 24,
            replication: 3,
            durability: Durability::Fsync,
            record_bytes_max: 1 << 20,
            created: UnixMillis(0),
            settings: StreamSettings::default(),
            consumer_count: 0,
            replicas: Some(ReplicaCounts { placed, present, under_replicated_shards }),
            encryption: Default::default(),
            trimmed_until: None,
            retention_grace: None,
        }
    }

    #[test]
    fn a_stream_tells_which_replicas_it_has_and_wants_and_what_an_acknowledgement_means() {
        let told = |placed, present| {
            let stream = with_replicas(placed, present);
            (said_replication(&stream), said_durability(&stream))
        };
        let durable = "fsync: acknowledged records are on stable storage of";
        let lacking = |present: u32| format!("3 wanted, {present} present; under-replicated shards: 4");
        assert_eq!(told(3, 3), ("3".to_owned(), format!("{durable} a majority")));
        assert_eq!(told(3, 2), (lacking(2), format!("{durable} a majority")));
        assert_eq!(told(2, 2), (lacking(2), format!("{durable} 2 of 2 replicas")));
        assert_eq!(told(1, 1), (lacking(1), format!("{durable} the only replica")));
    }

    #[test]
    fn ranges_are_shown_as_their_share_of_the_hash_space() {
        assert_eq!(shown(1), ["0–100 %"]);
        assert_eq!(shown(4), ["0–25 %", "25–50 %", "50–75 %", "75–100 %"]);
        assert_eq!(shown(3), ["0–33.3 %", "33.3–66.7 %", "66.7–100 %"]);
        assert_eq!(shown(8)[..2], ["0–12.5 %", "12.5–25 %"]);
    }

    #[test]
    fn narrow_ranges_are_told_apart_and_stay_short() {
        for shards in [7, 100, 1_000, 10_000] {
            let shown = shown(shards);
            let distinct: std::collections::BTreeSet<_> = shown.iter().collect();
            assert_eq!(distinct.len() as u128, shards);
            assert!(shown.iter().all(|range| range.chars().count() <= 20), "{:?}", shown[1]);
        }
    }
}
