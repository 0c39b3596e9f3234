//! Prints consumer groups, their members and their positions.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use thalweg_cli::health::{self, ReaderListing};
use thalweg_client::readers::{ReaderHealth, ReaderState};
use thalweg_client::{
    ConsumerGroup, GroupDescription, GroupMember, GroupPartition, GroupShard, GroupShardState, GroupStart, KafkaClient,
    KafkaGroup, Lag, MemberState, StreamName,
};
use thalweg_types::visible;

use crate::cli::Format;
use crate::human;
use crate::output::{Listing, print_facts, print_text, tell};

/// Most partitions in the table. JSON has all.
const PARTITIONS_SHOWN: usize = 100;

/// Where a group starts, as the command line takes it.
pub(super) fn start(start: GroupStart) -> String {
    match start {
        GroupStart::TrimHorizon => "trim-horizon".to_owned(),
        GroupStart::Latest => "latest".to_owned(),
        GroupStart::At(time) => human::instant(time),
    }
}

/// The start of a group for people. Kafka's clients choose their own start, unless an operator has moved their group.
fn start_cell(group: &ConsumerGroup) -> String {
    if group.is_kafka && group.first_start.is_none() { "-".to_owned() } else { start(group.start) }
}

fn object(group: &ConsumerGroup) -> Value {
    json!({
        "group": group.name,
        "start": start(group.start),
        "start_time": group.since.map(human::instant),
        "created": human::instant(group.created_at),
        "generation": group.generation,
        "where": group.filter,
        "is_kafka": group.is_kafka,
    })
}

pub(super) fn groups(
    groups: &[(StreamName, ConsumerGroup)],
    health: Option<&[ReaderHealth]>,
    format: Format,
) -> anyhow::Result<()> {
    // A Kafka group is created by its first accepted commit. Until then, only its health reports it.
    let created = BTreeSet::from_iter(groups.iter().map(|(stream, group)| (stream.as_str(), group.name.as_str())));
    let is_refused = |it: &&ReaderHealth| {
        it.is_kafka
            && it.state() == ReaderState::Failing
            && !created.contains(&(it.stream_name.as_str(), it.name.as_str()))
    };
    let refused = Vec::from_iter(health.unwrap_or_default().iter().filter(is_refused));
    // Scripts cut the table at spaces, so the column is there only where it says something.
    let has_kafka = !refused.is_empty() || groups.iter().any(|(_, group)| group.is_kafka);
    let mut header = vec!["GROUP", "STREAM", "START", "CREATED"];
    header.extend(has_kafka.then_some("PROTOCOL"));
    let mut listing = ReaderListing::new(&header, health);
    for (stream, group) in groups {
        let mut cells =
            vec![group.name.clone(), stream.to_string(), start_cell(group), human::instant(group.created_at)];
        cells.extend(has_kafka.then(|| if group.is_kafka { "kafka" } else { "thalweg" }.to_owned()));
        let mut object = object(group);
        object["stream"] = stream.as_str().into();
        listing.push(cells, object, false);
    }
    for ReaderHealth { name, stream_name, .. } in refused {
        let cells = [name.as_str(), stream_name.as_str(), "-", "-", "kafka"].map(str::to_owned);
        // Each field keeps the type that scripts expect.
        let object = json!({
            "group": name,
            "stream": stream_name,
            "start": "",
            "start_time": null,
            "created": "",
            "generation": 0,
            "where": null,
            "is_kafka": true,
        });
        listing.push(cells.to_vec(), object, false);
    }
    Ok(listing.print(format)?)
}

/// How far a group is behind, in one line.
pub(super) fn summary(described: &GroupDescription) -> String {
    let Lag { records, has_more, millis_behind, .. } = Lag::of(&described.shards);
    match records {
        0 => "it has handled all records".to_owned(),
        _ => format!("it is {} behind, with {} left", duration(millis_behind), counted(records, has_more)),
    }
}

pub(super) fn duration(millis: u64) -> String {
    match millis / 1_000 {
        0 => format!("{millis} ms"),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds => human::hours((seconds / 3_600) as u32),
    }
}

pub(super) fn counted(records: u64, has_more: bool) -> String {
    let least = if has_more { "at least " } else { "" };
    format!("{least}{records} {}", if records == 1 { "record" } else { "records" })
}

pub(super) fn group(
    described: &GroupDescription,
    kafka: &KafkaGroup,
    health: Option<&ReaderHealth>,
    format: Format,
) -> anyhow::Result<()> {
    let GroupDescription { group, members, shards } = described;
    let lag = Lag::of(shards);
    let mut whole = object(group);
    whole["health"] = health.map(health::object).into();
    whole["seconds_behind"] = json!(lag.millis_behind / 1_000);
    whole["records_behind"] = json!(lag.records);
    whole["has_more_records"] = json!(lag.has_more);
    whole["bytes_behind"] = json!(lag.bytes);
    whole["seconds_to_loss"] = json!(lag.millis_to_loss.map(|millis| millis / 1_000));
    whole["members"] = members.iter().map(member_object).collect();
    for (place, client) in kafka.clients.iter().enumerate() {
        whole["members"][place]["host"] = json!(client.host);
        whole["members"][place]["partitions"] = json!(client.partitions);
    }
    whole["shards"] = shards.iter().map(shard_object).collect();
    if group.is_kafka {
        whole["partitions"] = kafka.partitions.iter().map(partition_object).collect();
        whole["unknown_partitions"] = json!(kafka.unknown_partitions);
    }
    if format == Format::Json {
        return Ok(print_text(&format!("{whole}\n"))?);
    }
    let mut facts = vec![
        ("group", visible(&group.name).to_string()),
        ("start", start_cell(group)),
        ("behind", if lag.records == 0 { "no".to_owned() } else { duration(lag.millis_behind) }),
        ("records left", counted(lag.records, lag.has_more)),
        ("bytes left", human::bytes(lag.bytes)),
        ("first loss in", lag.millis_to_loss.map_or_else(|| "-".to_owned(), duration)),
    ];
    facts.extend(group.is_kafka.then(|| ("protocol", "kafka".to_owned())));
    let lacks_clients = group.is_kafka && kafka.clients.is_empty();
    if lacks_clients {
        // Shards have this state if the coordinator did not respond.
        let is_unknown = shards.iter().any(|shard| matches!(shard.state, GroupShardState::Unspecified));
        facts.push(("members", if is_unknown { "unknown" } else { "none" }.to_owned()));
    }
    facts.extend(group.filter.as_ref().map(|filter| ("where", thalweg_types::visible(filter).to_string())));
    facts.extend(health::facts(health, false));
    print_facts(format, &facts, &whole)?;
    print_text("\n")?;
    if !lacks_clients {
        if group.is_kafka { kafka_clients(&kafka.clients) } else { workers(members) }.print(format)?;
        print_text("\n")?;
    }
    let mut listing =
        Listing::new(&["SHARD", "STATE", "MEMBER", "BEHIND", "RECORDS LEFT", "BYTES LEFT", "FIRST LOSS IN"]);
    for shard in shards {
        let left = shard.millis_to_loss.map_or_else(|| "-".to_owned(), duration);
        listing.push(
            vec![
                shard.shard.to_string(),
                why(shard, members),
                readers(shard, members),
                duration(shard.millis_behind),
                counted(shard.records_behind, shard.has_more_records),
                human::bytes(shard.bytes_behind),
                left,
            ],
            shard_object(shard),
        );
    }
    listing.print(format)?;
    if group.is_kafka {
        print_partitions(kafka)?;
    }
    Ok(())
}

fn print_partitions(kafka: &KafkaGroup) -> std::io::Result<()> {
    let mut listing = Listing::new(&["PARTITION", "COMMITTED OFFSET", "END OFFSET", "RECORDS LEFT", "MEMBER"]);
    for partition in kafka.furthest_behind(PARTITIONS_SHOWN) {
        let cells = vec![
            partition.partition.to_string(),
            partition.committed_offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string()),
            partition.end_offset.to_string(),
            partition.records_behind.to_string(),
            visible(partition.member.as_deref().unwrap_or("-")).to_string(),
        ];
        listing.push(cells, Value::Null);
    }
    print_text("\n")?;
    listing.print(Format::Table)?;
    let all = kafka.partitions.len();
    if all > PARTITIONS_SHOWN {
        tell(&format!(
            "these are the {PARTITIONS_SHOWN} of {all} partitions with the most records left; -o json lists all"
        ));
    }
    if kafka.unknown_partitions > 0 {
        tell(&format!("partitions not shown, because a leader did not report them: {}", kafka.unknown_partitions));
    }
    let is_beyond = |it: &&GroupPartition| it.committed_offset.is_some_and(|offset| offset > it.end_offset);
    if let Some(beyond) = kafka.partitions.iter().find(is_beyond) {
        tell(&format!(
            "warning: the committed offset of partition {} is beyond its end, so consumers skip records or restart at \
             the position set by `auto.offset.reset`; correct it with `kafka-consumer-groups --reset-offsets`",
            beyond.partition
        ));
    }
    if kafka.uncommitted_partitions() > 0 {
        tell(
            "in a partition without a committed offset, all records count as lag. If the consumers skip them on \
             purpose (`auto.offset.reset=latest`), move the group with `thalweg group seek --to latest`",
        );
    }
    Ok(())
}

fn partition_object(partition: &GroupPartition) -> Value {
    json!({
        "partition": partition.partition,
        "committed_offset": partition.committed_offset,
        "end_offset": partition.end_offset,
        "records_behind": partition.records_behind,
        "member": partition.member,
    })
}

fn workers(members: &[GroupMember]) -> Listing {
    let mut listing = Listing::new(&["MEMBER", "STATE", "SHARDS", "OLDEST UNACKNOWLEDGED", "NODE"]);
    for member in members {
        let held = held(member, members);
        let oldest = duration(member.oldest_unacked_ms);
        let cells =
            vec![member.name.clone(), member_state(member).to_owned(), held, oldest, member.node_address.clone()];
        listing.push(cells, member_object(member));
    }
    listing
}

fn kafka_clients(clients: &[KafkaClient]) -> Listing {
    let mut listing = Listing::new(&["MEMBER", "HOST", "PARTITIONS"]);
    for client in clients {
        let partitions = if client.partitions.is_empty() { "none".to_owned() } else { client.partition_ranges() };
        listing.push(vec![visible(&client.member).to_string(), client.host.clone(), partitions], Value::Null);
    }
    listing
}

/// The member of a shard. Several clients of Kafka may share the partitions of one.
fn readers(shard: &GroupShard, members: &[GroupMember]) -> String {
    match members.iter().filter(|member| member.shards.contains(&shard.shard)).count() {
        count @ 2.. if shard.member.is_empty() => format!("{count} members"),
        _ => visible(&shard.member).to_string(),
    }
}

/// The shards of a member, or why it has none.
fn held(member: &GroupMember, members: &[GroupMember]) -> String {
    if !member.shards.is_empty() {
        return member.shards.iter().map(|shard| shard.0.to_string()).collect::<Vec<_>>().join(" ");
    }
    let gets_some = members.iter().any(|other| other.shards.len() > 1);
    match member.state {
        MemberState::Working if gets_some => "none yet: waiting for other members to finish their records".to_owned(),
        MemberState::Working => "idle: no shard left to assign".to_owned(),
        _ => "-".to_owned(),
    }
}

fn member_state(member: &GroupMember) -> &'static str {
    match member.state {
        MemberState::Working => "working",
        MemberState::Disconnected => "disconnected",
        MemberState::Left => "left",
        MemberState::Unspecified => "unknown",
    }
}

fn shard_state(shard: &GroupShard) -> &'static str {
    match shard.state {
        GroupShardState::Reading => "reading",
        GroupShardState::Free => "free",
        GroupShardState::WaitsForParents => "waiting",
        GroupShardState::Finished => "finished",
        GroupShardState::Unknown | GroupShardState::Unspecified => "unknown",
    }
}

/// The state of a shard, with the reason if it waits.
fn why(shard: &GroupShard, members: &[GroupMember]) -> String {
    let is_gone = |member: &GroupMember| member.name == shard.member && member.state == MemberState::Disconnected;
    match shard.state {
        GroupShardState::Reading if members.iter().any(is_gone) => format!("waiting for {} to return", shard.member),
        GroupShardState::WaitsForParents => {
            let parents: Vec<String> = shard.waits_for.iter().map(ToString::to_string).collect();
            format!("waiting for {} to be read to the end", parents.join(" and "))
        }
        GroupShardState::Free => "free: no member reads it".to_owned(),
        GroupShardState::Unknown => "unknown: its leader did not respond".to_owned(),
        GroupShardState::Unspecified => "unknown: the coordinator did not respond".to_owned(),
        _ => shard_state(shard).to_owned(),
    }
}

fn member_object(member: &GroupMember) -> Value {
    json!({
        "member": member.name,
        "state": member_state(member),
        "shards": member.shards.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "joined": member.joined.map(human::instant),
        "oldest_unacknowledged_ms": member.oldest_unacked_ms,
        "node": member.node_address,
    })
}

fn shard_object(shard: &GroupShard) -> Value {
    json!({
        "shard": shard.shard.to_string(),
        "state": shard_state(shard),
        "member": shard.member,
        "token": shard.token,
        "position": shard.position.map(|position| position.to_string()),
        "waits_for": shard.waits_for.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "records_behind": shard.records_behind,
        "has_more_records": shard.has_more_records,
        "bytes_behind": shard.bytes_behind,
        "seconds_behind": shard.millis_behind / 1_000,
        "seconds_to_loss": shard.millis_to_loss.map(|millis| millis / 1_000),
    })
}
