//! Prints deliveries.

use serde_json::{Value, json};
use thalweg_cli::health::{self, ReaderListing};
use thalweg_client::deliveries::{
    Delivery, DeliveryDescription, DeliveryPreview, DeliverySettings, DestinationKind, GroupShard,
};
use thalweg_client::internal::rows_json;
use thalweg_client::readers::{ReaderHealth, ReaderState};
use thalweg_types::UnixMillis;

use super::{mapping, table};
use crate::cli::Format;
use crate::human;
use crate::output::{Listing, print_facts, print_text, tell};

fn seconds(millis: u64) -> String {
    match millis / 1_000 {
        0 => format!("{millis} ms"),
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

fn object(delivery: &Delivery) -> Value {
    let settings = delivery.settings.clone().unwrap_or_default();
    json!({
        "delivery": delivery.name,
        "stream": delivery.stream_name,
        "to": settings.to,
        "connection": settings.place,
        "place": settings.place,
        "format": settings.format,
        "columns": settings.columns,
        "schema": settings.schema,
        "compression": settings.compression,
        "every_ms": settings.every_ms,
        "size_bytes": settings.size_bytes,
        "errors": settings.errors,
        "time_zone": settings.time_zone,
        "partition_by": settings.partition_by,
        "extension": settings.extension,
        "hold_ms": settings.hold_ms,
        "decompress": settings.decompress,
        "extract": settings.extract,
        "split": settings.split,
        "function": settings.function,
        "function_retries": settings.function_retries,
        "rows": settings.rows.as_ref().map(rows_json),
        "mapping": settings.mapping,
        "version": delivery.version,
        "paused": delivery.paused,
        "created_by": Some(&delivery.created_by).filter(|key| !key.is_empty()),
        "created": human::instant(UnixMillis(delivery.created_ms)),
        "changed": human::instant(UnixMillis(delivery.changed_ms)),
    })
}

fn writes(settings: &DeliverySettings) -> String {
    let (every, size) = (settings.every_ms.unwrap_or_default(), settings.size_bytes.unwrap_or_default());
    if DestinationKind::of(&settings.to).is_table() {
        return format!("rows, every {}", seconds(every));
    }
    let is_plain = settings.table.as_ref().is_some_and(|table| table.uncompressed);
    let compression = match (settings.format.as_str(), settings.compression.as_str()) {
        ("parquet", "none") if !is_plain => "snappy",
        (_, compression) => compression,
    };
    format!("{}, {compression}, every {} or {}", settings.format, seconds(every), human::bytes(size))
}

pub(super) fn deliveries(
    deliveries: &[Delivery],
    health: Option<&[ReaderHealth]>,
    format: Format,
) -> anyhow::Result<()> {
    let mut listing = ReaderListing::new(&["DELIVERY", "STREAM", "TO"], health);
    for delivery in deliveries {
        let to = delivery.settings.as_ref().map(|settings| settings.to.clone()).unwrap_or_default();
        let cells = vec![delivery.name.clone(), delivery.stream_name.clone(), to];
        listing.push(cells, object(delivery), delivery.paused);
    }
    Ok(listing.print(format)?)
}

/// The names of objects, one a line.
pub(super) fn preview(preview: &DeliveryPreview, is_mapped: bool, format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["OBJECT"]);
    for object in &preview.objects {
        listing.push(vec![object.clone()], json!({"object": object}));
    }
    table::tell_existing_rows(preview);
    table::tell_problems(&preview.warnings);
    match is_mapped || preview.objects.iter().any(|object| DestinationKind::of(object).is_table()) {
        true => table::tell_problems(&preview.problems),
        false => preview.problems.iter().for_each(|problem| tell(&format!("would go to the error output: {problem}"))),
    }
    Ok(listing.print(format)?)
}

/// A delivery with what keeps it from its work.
pub(super) fn delivery(
    described: &DeliveryDescription,
    health: Option<&ReaderHealth>,
    format: Format,
) -> anyhow::Result<()> {
    let delivery = described.delivery.clone().unwrap_or_default();
    let settings = delivery.settings.clone().unwrap_or_default();
    let sum = |count: fn(&GroupShard) -> u64| described.shards.iter().map(count).sum::<u64>();
    let (records, bytes) = (sum(|shard| shard.records_behind), sum(|shard| shard.bytes_behind));
    let more = if described.shards.iter().any(|shard| shard.has_more_records) { " or more" } else { "" };
    let oldest = described.shards.iter().map(|shard| shard.millis_behind).max().unwrap_or(0);
    let loss = described.shards.iter().filter_map(|shard| shard.millis_to_loss).min();
    let waits = match records {
        0 => "nothing".to_owned(),
        _ => format!("{records}{more} records, {}, the oldest waiting for {}", human::bytes(bytes), seconds(oldest)),
    };
    let mut facts = vec![
        ("delivery", delivery.name.clone()),
        ("stream", delivery.stream_name.clone()),
        ("to", settings.to.clone()),
        ("writes", writes(&settings)),
    ];
    let table = [
        ("errors", settings.errors.clone()),
        ("columns", settings.columns.clone()),
        ("schema", settings.schema.clone()),
        ("decompress", settings.decompress.clone()),
        ("extract", settings.extract.clone()),
        ("split", settings.split.clone()),
        ("function", settings.function.clone()),
    ];
    facts.extend(
        table.into_iter().chain(settings.rows.iter().flat_map(table::facts)).filter(|(_, text)| !text.is_empty()),
    );
    facts.extend(settings.mapping.iter().flat_map(mapping::facts).filter(|(_, text)| !text.is_empty()));
    facts.extend((!delivery.created_by.is_empty()).then(|| ("created by", delivery.created_by.clone())));
    facts.extend(health::facts(health, delivery.paused));
    facts.push(("waits", waits));
    facts.extend(loss.map(|millis| ("expires in", seconds(millis))));
    let mut whole = object(&delivery);
    whole["health"] = health.map(health::object).into();
    whole["records_waiting"] = records.into();
    whole["has_more_records"] = described.shards.iter().any(|shard| shard.has_more_records).into();
    whole["bytes_waiting"] = bytes.into();
    whole["millis_behind"] = oldest.into();
    whole["millis_to_loss"] = loss.into();
    let node = |node: &thalweg_client::deliveries::DeliveryNode| json!({"node": node.name, "address": node.address, "shards": node.shards, "problem": node.problem});
    whole["nodes"] = described.nodes.iter().map(node).collect();
    print_facts(format, &facts, &whole)?;
    if format == Format::Json {
        return Ok(());
    }
    for node in &described.nodes {
        let problem = if node.problem.is_empty() { "assigned" } else { &node.problem };
        print_text(&format!("{} ({} shards): {problem}\n", node.name, node.shards.len()))?;
    }
    Ok(())
}

/// What to say when no record waits any more.
pub(super) fn flushed(
    name: &str,
    measured: Option<&ReaderHealth>,
    has_empty_errors: bool,
    format: Format,
) -> anyhow::Result<()> {
    tell(&flush_summary(name, measured, has_empty_errors));
    Ok(print_facts(format, &[], &json!({"delivery": name, "health": measured.map(health::member)}))?)
}

fn flush_summary(name: &str, health: Option<&ReaderHealth>, has_empty_errors: bool) -> String {
    let is_counted = |health: &&ReaderHealth| health.conditions.iter().all(|one| one.state() != ReaderState::Unknown);
    let Some(health) = health.filter(is_counted) else {
        return format!("`{name}` has processed all pending records, but it is unknown whether any were refused");
    };
    let records = |count: u64| format!("{count} record{}", if count == 1 { "" } else { "s" });
    let is = |state| health.conditions.iter().any(|one| one.state() == state);
    let advice = format!(
        "The refused records are in its error output: `thalweg deliver flush {name} --strict` shows the reason"
    );
    match (health.records_refused.saturating_sub(health.records_retried), health.records_expired) {
        (0, 0) if is(ReaderState::Failing) => format!(
            "`{name}` has no pending records, but is failing: `thalweg deliver describe {name}` shows the reason"
        ),
        (0, 0) if is(ReaderState::Refusing) => format!(
            "`{name}` has processed all pending records, but has refused ones in its error output: `thalweg deliver \
             flush {name} --strict` shows the reason"
        ),
        (0, 0) if health.partial_counts && !has_empty_errors => format!(
            "`{name}` has processed all pending records. Its error output may have records from before a seek, a \
             restore, a rename, a reshard or an upgrade: `thalweg deliver flush {name} --strict` checks that"
        ),
        (0, 0) => format!("`{name}` has delivered everything that had arrived"),
        (0, expired) => {
            format!("`{name}` has delivered the remaining records; {} expired before delivery", records(expired))
        }
        (refused, _) if has_empty_errors => format!(
            "warning: the error output of `{name}` is empty, although it has refused and not retried {}: check \
             whether the objects were deleted, or --errors was changed",
            records(refused)
        ),
        // A successor counts the records that its predecessor refused as done.
        (refused, _) if health.partial_counts => {
            format!("`{name}` has refused at least {} so far. {advice}", records(refused))
        }
        (refused, _) => format!(
            "`{name}` has delivered {} and refused {} so far. {advice}",
            records(health.records_done + health.records_retried),
            records(refused),
        ),
    }
}
