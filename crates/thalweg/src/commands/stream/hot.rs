//! `thalweg stream hot`: the busiest shards of a stream, their heaviest keys, and what would relieve them.

use clap::Args;
use serde_json::{Value, json};
use thalweg_client::traffic::{Advice, KeyTraffic, KeysOf, ShardTraffic, Traffic};
use thalweg_client::{ShardId, StreamName};
use thalweg_types::visible;

use super::Common;
use crate::cli::Format;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::names::{self, StreamArg};
use crate::output::{Listing, print_text, tell};

/// Arguments of `thalweg stream hot`.
#[derive(Args, Debug)]
#[command(after_help = "\
Figures are averages over about a minute. Figures for partition keys are estimated from a sample. A shard is hot if \
its traffic exceeds half of its limits or, if it has no limits, three times the mean of the other shards.")]
pub(crate) struct HotArgs {
    /// The stream
    stream: StreamArg,
    /// How many of the busiest shards to show
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
    limit: u32,
    /// Show this shard, with its ten heaviest partition keys
    #[arg(long, value_parser = names::shard, conflicts_with = "limit")]
    shard: Option<ShardId>,
    #[command(flatten)]
    common: Common,
}

pub(super) async fn run(HotArgs { stream, limit, shard, common }: HotArgs) -> anyhow::Result<()> {
    let (cluster, format) = (common.connect.open_for(&stream).await?, common.output.format());
    let (client, keys) = (cluster.client(), shard.map_or(KeysOf::Busiest(limit), KeysOf::Shard));
    let measured = cluster.wait(format!("querying the leaders of `{stream}`"), client.traffic(&stream, keys)).await?;
    if let Some(id) = shard.filter(|id| measured.image.shard(*id).is_none_or(|shard| !shard.is_open())) {
        return Err(Failure::new(
            Exit::NotFound,
            format!("`{stream}` has no open shard {id}; `thalweg stream shards {stream}` lists them"),
        )
        .into());
    }
    let wanted = measured.shards.iter().filter(|found| shard.is_none_or(|wanted| found.shard == wanted));
    let shown: Vec<_> = wanted.take(limit as usize).collect();
    let mut listing =
        Listing::new(&["SHARD", "STATE", "OF STREAM", "RECORDS/S", "WRITTEN/S", "HEAVIEST KEY", "OF SHARD"]);
    for found in &shown {
        let state = if found.heat.is_some() { "hot" } else { "-" };
        let key = found.keys.first().map(|key| [name(key), percent(key.traffic, found.traffic)]).unwrap_or_default();
        let cells = [found.shard.to_string(), state.to_owned(), percent(found.traffic, measured.total)];
        listing.push(cells.into_iter().chain(rates(found.traffic)).chain(key).collect(), object(found));
    }
    listing.print(format)?;
    if format == Format::Table {
        shown.iter().filter(|_| shard.is_some()).try_for_each(|found| print_keys(found))?;
        shown.iter().filter_map(|found| verdict(&stream, found)).try_for_each(|text| print_text(&text))?;
    }
    if let Some(first) = measured.unknown_shards.first() {
        tell(&format!(
            "no leader responded for {} shards, such as {first}; they are not shown",
            measured.unknown_shards.len()
        ));
    }
    Ok(())
}

fn name(key: &KeyTraffic) -> String {
    visible(&key.partition_key).to_string()
}

fn percent(part: Traffic, whole: Traffic) -> String {
    format!("{:.0} %", part.part_of(whole) * 100.0)
}

fn rates(traffic: Traffic) -> [String; 2] {
    [format!("{:.1}", traffic.records), human::bytes(traffic.bytes.round() as u64)]
}

fn print_keys(shard: &ShardTraffic) -> std::io::Result<()> {
    let mut listing = Listing::new(&["KEY", "OF SHARD", "RECORDS/S", "WRITTEN/S"]);
    for key in &shard.keys {
        listing.push([[name(key), percent(key.traffic, shard.traffic)], rates(key.traffic)].concat(), Value::Null);
    }
    print_text("\n")?;
    listing.print(Format::Table)
}

/// Why a shard is hot, and what helps.
fn verdict(stream: &StreamName, shard: &ShardTraffic) -> Option<String> {
    let (heat, advice, id) = (shard.heat?, shard.advice?, shard.shard);
    let remedy = match (advice, shard.keys.first()) {
        (Advice::Split { at, .. }, _) => format!("{advice}\n  thalweg stream split {stream} {} --at {at}", id.0),
        (_, Some(key)) => format!("Its heaviest partition key is `{}`. {advice}", name(key)),
        (_, None) => advice.to_string(),
    };
    Some(format!("\n{id} is hot: it takes {heat}.\n{remedy}\n"))
}

fn object(shard: &ShardTraffic) -> Value {
    let key = |key: &KeyTraffic| {
        let Traffic { bytes, records } = key.traffic;
        json!({"key": key.partition_key, "records_per_second": records, "bytes_per_second": bytes})
    };
    let (advice, split_at) = match shard.advice.filter(|_| shard.heat.is_some()) {
        Some(Advice::Split { at, .. }) => (Some("split"), Some(at.to_string())),
        other => (other.map(|_| "spread-key"), None),
    };
    json!({
        "shard": shard.shard.to_string(),
        "hot": shard.heat.is_some(),
        "records_per_second": shard.traffic.records,
        "bytes_per_second": shard.traffic.bytes,
        "keys": shard.keys.iter().map(key).collect::<Vec<_>>(),
        "advice": advice,
        "split_at": split_at,
    })
}
