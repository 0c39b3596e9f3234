//! The records of a stream at a position: the newest, around a time, of one shard, partition or key, or with a text.
//!
//! Holds: the page says what it has read, and offers to go on wherever it has not read everything.

mod form;
mod listing;
mod partition;

use std::collections::BTreeSet;
use std::time::Duration;

use maud::html;
use thalweg_client::{Distribution, HashKey, Image, SequenceNumber, ShardDescription, ShardId, UnixMillis};

use self::listing::Listing;
use self::partition::Chosen;
use super::record;
use crate::answer::{Answer, PageError};
use crate::browse::filter::{Filter, has_word};
use crate::browse::scan::Scan;
use crate::browse::{Direction, Place, Source};
use crate::query::{Query, When};
use crate::view::command::Command;
use crate::view::layout::Frame;
use crate::view::parts;
use crate::visit::Visit;

const ROWS: usize = 50;
/// Rows on either side of a time, so that the time is on the first screen.
const ROWS_AROUND: usize = 10;
/// Shards that one page reads. Each costs at least three calls.
const SHARDS_MAX: usize = 128;
/// How long a search reads before it shows what it has, and how long a page that follows does.
const PATIENCE: Duration = Duration::from_secs(8);
const FOLLOW_PATIENCE: Duration = Duration::from_millis(500);
/// Similar keys are looked for briefly, from shortly after the viewer's time backwards.
const SIMILAR_PATIENCE: Duration = Duration::from_secs(2);
const SIMILAR_AFTER_MS: u64 = 120_000;
const FOLLOW_INTERVAL_S: u32 = 2;
/// A refresh reads back between one and two times this long, because records are committed after their arrival.
const FOLLOW_OVERLAP_MS: u64 = 5_000;

/// Where the list begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    From(Direction, Place),
    Around(UnixMillis),
}

impl Start {
    const NEWEST: Start = Start::From(Direction::Older, Place::END);

    fn of(query: &Query, now: UnixMillis) -> Result<Start, PageError> {
        Ok(match (query.parsed("before")?, query.parsed("after")?, query.when("at", now)?) {
            (Some(place), ..) => Start::From(Direction::Older, place),
            (_, Some(place), _) => Start::From(Direction::Newer, place),
            (.., Some(When::At(time))) => Start::Around(time),
            (.., Some(When::Oldest)) => Start::From(Direction::Newer, Place::START),
            (.., Some(When::Newest) | None) => Start::NEWEST,
        })
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let (query, name) = (&visit.query, visit.query.stream()?);
    if let Some(number) = query.get("at").filter(|at| at.len() > 20).and_then(|at| at.parse::<SequenceNumber>().ok()) {
        return Ok(Answer::redirect(&record::link(&name, number, None)));
    }
    let image = visit.image(&name).await?;
    let listing = list(visit, &image).await;
    let is_following = listing.as_ref().is_ok_and(|listing| listing.follow_since.is_some());
    let content = html! {
        (form::render(query, &image))
        @if image.stream().settings.kafka.is_compacted() {
            (parts::Tone::Warn.note(html! { "This topic is compacted, and this page shows only its uncompacted tail. To read every key, run " code { "thalweg tail " (name.as_str()) " --from oldest" } "." }))
        }
        @match &listing {
            Ok(listing) => {
                (listing.render(visit))
                (parts::commands(&[command(visit, listing)]))
                @if query.has("text") && listing.condition.is_none() { p.caption { "The command reads the same shards from the same position, but does not filter by text." } }
            }
            Err(error) => { div #error { (parts::missing(error)) } }
        }
    };
    let frame = Frame::of_stream(&name, "records", "Records");
    Ok(if is_following { frame.refreshed(FOLLOW_INTERVAL_S) } else { frame }.around(visit, content))
}

/// The shards that may have the wanted records, the newest first. A key has one open shard, and that one's ancestors.
/// So has a partition.
fn candidates<'i>(
    query: &Query,
    image: &'i Image,
    partition: Option<&Chosen>,
) -> Result<Vec<&'i ShardDescription>, PageError> {
    if let Some(id) = query.parsed::<ShardId>("shard")? {
        let unknown =
            || PageError::not_found(format!("the stream has no shard {}: leave the field empty for all shards", id.0));
        return Ok(vec![image.shard(id).ok_or_else(unknown)?]);
    }
    let is_by_key = !query.has("everywhere") && image.stream().settings.distribution != Distribution::Auto;
    let hash_key = query.exact("key").filter(|_| is_by_key).map(HashKey::of_partition_key);
    let hash_key = partition.map(|chosen| chosen.hash_key).or(hash_key);
    let mut shards: Vec<_> =
        image.shards().filter(|shard| hash_key.is_none_or(|key| shard.range.contains(key))).collect();
    shards.sort_by_key(|shard| (shard.closed.map(std::cmp::Reverse), shard.id));
    Ok(shards)
}

async fn list<'v>(visit: &'v Visit, image: &'v Image) -> Result<Listing<'v>, PageError> {
    let query = &visit.query;
    let partition = Chosen::find(visit, image).await?;
    let filter =
        Filter::new(query.exact("key"), query.get("text"))?.in_partition(partition.as_ref().map(|chosen| chosen.first));
    let start = match partition.as_ref().and_then(|chosen| chosen.requested) {
        Some((_, start)) => start,
        None => Start::of(query, visit.now)?,
    };
    let all = candidates(query, image, partition.as_ref())?;
    let skipped = query.parsed("skip")?.filter(|skip| *skip < all.len()).unwrap_or(0);
    let shards = &all[skipped..all.len().min(skipped + SHARDS_MAX)];
    let is_following = query.has("follow") && start == Start::NEWEST;
    let since = query.parsed("since")?.filter(|_| is_following).map(|ms| Place::at(UnixMillis(ms)).min(Place::END));
    // A page that follows waits for new records. It reads only briefly, and leaves the permits to searches.
    let _permit = (filter.is_selective() && !is_following)
        .then(|| visit.console.reading().begin_search(&visit.viewer))
        .transpose()?;
    let (source, rows_max) =
        ((visit, image.stream()), if matches!(start, Start::Around(_)) { ROWS_AROUND } else { ROWS });
    let scan = async |direction, from| {
        let until = if direction == Direction::Older { since.unwrap_or(Place::START) } else { Place::END };
        let (unpacks, patience) = (!query.has("packed"), if is_following { FOLLOW_PATIENCE } else { PATIENCE });
        Scan { shards, filter: &filter, unpacks, direction, from, until, rows_max, patience }
            .run(&source)
            .await
            .map(Some)
    };
    let (newer, older) = match start {
        Start::From(Direction::Older, from) => (None, scan(Direction::Older, from).await?),
        Start::From(Direction::Newer, from) => (scan(Direction::Newer, from).await?, None),
        Start::Around(time) => {
            tokio::try_join!(scan(Direction::Newer, Place::at(time)), scan(Direction::Older, Place::at(time)))?
        }
    };
    let follow_since = is_following.then(|| (visit.now.0 / FOLLOW_OVERLAP_MS).saturating_sub(1) * FOLLOW_OVERLAP_MS);
    let rows = newer.iter().chain(&older).flat_map(|found| &found.rows);
    let similar_keys = match (query.exact("key"), query.get("text")) {
        (Some(key), None) if rows.clone().next().is_none() && !is_following => {
            keys_like(&source, image, start, key).await?
        }
        (None, Some(text)) => rows.filter(|row| has_word(&row.key, text)).map(|row| row.key.clone()).collect(),
        _ => BTreeSet::new(),
    };
    let shard_ids = shards.iter().map(|shard| shard.id).collect();
    Ok(Listing {
        image,
        start,
        newer,
        older,
        is_search: filter.is_search(),
        condition: filter.condition().map(str::to_owned),
        mistake: filter.mistake().map(ToString::to_string),
        shards: shard_ids,
        skipped,
        candidates: all.len(),
        follow_since,
        similar_keys,
        partition,
    })
}

/// Keys near the start that have this word, for a viewer who does not know how keys are spelled.
async fn keys_like(
    source: &impl Source,
    image: &Image,
    start: Start,
    word: &str,
) -> Result<BTreeSet<String>, PageError> {
    let (shards, filter) = (Vec::from_iter(image.shards().take(SHARDS_MAX)), Filter::of_word(word));
    let (direction, from) = match start {
        Start::From(direction, from) => (direction, from),
        Start::Around(time) => (Direction::Older, Place::at(UnixMillis(time.0 + SIMILAR_AFTER_MS))),
    };
    let until = if direction == Direction::Older { Place::START } else { Place::END };
    let scan = Scan {
        shards: &shards,
        filter: &filter,
        unpacks: true,
        direction,
        from,
        until,
        rows_max: ROWS,
        patience: SIMILAR_PATIENCE,
    };
    Ok(scan.run(source).await?.rows.into_iter().map(|row| row.key).collect())
}

/// The command that reads the same shards at the same place.
fn command(visit: &Visit, listing: &Listing<'_>) -> Command {
    let partition = listing.partition.as_ref();
    let shard = (partition.is_none() && listing.candidates == 1 && listing.image.shards().nth(1).is_some())
        .then_some(&listing.shards)
        .map(|shards| shards[0].0);
    let tail = visit.command("tail").argument(&listing.image.stream().name).flag_if("shard", shard);
    let key = visit.query.exact("key");
    let tail = tail.flag_if("key", key).flag_if("where", listing.condition.as_ref());
    let tail = tail.flag_if("partition", partition.map(|chosen| chosen.first.partition));
    if let Some((offset, _)) = partition.and_then(|chosen| chosen.requested) {
        return tail.flag("limit", ROWS).flag("offset", offset);
    }
    match listing.start {
        // `--last` takes no filter.
        Start::NEWEST if key.is_some() || listing.condition.is_some() => match listing.follow_since {
            Some(_) => tail,
            None => tail.switch("no-follow").flag("from", "oldest"),
        },
        // `--last` needs the leaders.
        Start::NEWEST if !listing.stale().is_empty() => tail.switch("no-follow").flag("from", "oldest"),
        Start::NEWEST if listing.follow_since.is_some() => tail.flag("last", ROWS),
        Start::NEWEST => tail.switch("no-follow").flag("last", ROWS),
        Start::From(_, Place::START) => tail.flag("limit", ROWS).flag("from", "oldest"),
        Start::From(_, place) => tail.flag("limit", ROWS).flag("from", thalweg_input::time::format(place.time())),
        Start::Around(time) => tail.flag("limit", ROWS).flag("from", thalweg_input::time::format(time)),
    }
}
