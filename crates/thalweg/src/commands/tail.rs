//! `thalweg tail`: prints the records of a stream as they arrive.
//!
//! Following uses the client's consumer, and so do `--last` and `--until`: it reads all shards, parents before their
//! children, and continues through splits and merges. `--no-follow` alone reads the records that exist at the start, shard
//! by shard in the same order ([`page_through`]). With `--where` or `--key`, a node reads for the command
//! ([`filtered`]). `--partition` reads the shards of one partition of a topic ([`partition`]). The history of a compacted
//! topic is read by offset ([`compacted`]).

mod args;
mod compacted;
mod deleted;
mod ends;
mod filtered;
mod outages;
mod page_through;
mod partition;
mod print;
mod record_filter;
mod template;

use std::io::IsTerminal;

use thalweg_client::{
    Client, ConsumeError, ConsumerBuilder, EndPosition, Position, ShardDescription, ShardId, StartPosition, StreamId,
    TailOptions, UserRecordConsumer,
};
use thalweg_sql_filter::Filter;
use thalweg_types::{Clock, SystemClock, UnixMillis};

use crate::condition;
use crate::connection::Connection;
use crate::exit::Failure;
use crate::output::tell;
use crate::start::Start;
pub(crate) use args::TailArgs;
use args::following;
use deleted::DeletedRecords;
use ends::{Shards, lacks_leader, no_shard};
use print::Printer;
pub(super) use print::{add_attributes, object};
use record_filter::RecordFilter;

/// Prints records until the limit is reached, none are left, or stdout is closed.
pub(crate) async fn run(args: TailArgs) -> anyhow::Result<()> {
    let now = SystemClock.now();
    args.from.tell_if_utc();
    let end = end(&args, now)?;
    if args.from.in_future(now).is_some() {
        tell("--from is in the future: records that arrive before that time are not printed");
    }
    let sieve = RecordFilter::new(&args, now);
    let printer = Printer::new(args.output, args.format.clone());
    if sieve.is_done() {
        return Ok(());
    }
    let connection = args.connect.open_for(&args.stream).await?;
    // A read with an end reports unavailable shards by itself.
    let follows = end.is_none();
    tokio::select! {
        printed = print_records(&connection, &args, end, sieve, printer, now) => printed,
        never = outages::report(connection.watcher(), &args), if follows => match never {},
    }
}

/// Chooses the way to read that the options and the stream require.
async fn print_records(
    connection: &Connection,
    args: &TailArgs,
    end: Option<EndPosition>,
    mut sieve: RecordFilter,
    printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let routing = connection.watcher().routing(&args.stream);
    if args.output.is_none() && args.format.is_none() {
        let remedy = "read it with `thalweg video clip`, or use `-o json` to print its binary records";
        super::video::refuse_records(connection.watcher(), &args.stream, remedy).await?;
    }
    if args.from == Start::Latest
        && args.last.is_none()
        && args.offset.is_none()
        && let Some(limit) = args.limit.filter(|_| !args.no_follow && std::io::stderr().is_terminal())
    {
        tell(&format!(
            "waiting for up to {limit} new records; use --last {limit} to print the newest existing records"
        ));
    }
    if let Some(filter) = &args.filter {
        condition::note_data_prefix(filter.text());
    }
    if compacted::applies(connection, args, &routing).await? {
        return compacted::run(connection, (args, &routing), end, sieve, printer, now).await;
    }
    if let Some(partition) = args.partition {
        return partition::run(connection, (args, partition), end, sieve, printer, now).await;
    }
    // Records that are written from now on have not been deleted.
    if args.from != Start::Latest || args.last.is_some() {
        sieve.skip(DeletedRecords::new(connection.watcher(), &args.stream));
    }
    // All shards are read: with an explicit hash key, a record is not in the shard of its partition key.
    let of_key =
        args.key.as_ref().map(|key| format!("_key = '{}'", key.replace('\'', "''")).parse::<Filter>()).transpose()?;
    if let Some(filter) = args.filter.as_ref().or(of_key.as_ref()) {
        return filtered::run(connection, (args, filter), end, sieve, printer, now).await;
    }
    if args.last.is_some() || args.until.is_some() {
        return read(connection, args, end, sieve, printer, now).await;
    }
    if args.no_follow {
        let reading = page_through::run(connection.watcher(), args, sieve, printer, now);
        return connection.attend(format!("reading `{}`", args.stream), reading).await;
    }
    match args.shard {
        Some(shard) => follow_shard(connection, args, shard, sieve, printer, now).await,
        None => read(connection, args, None, sieve, printer, now).await,
    }
}

/// Where the command ends; `None` if it follows new records.
fn end(args: &TailArgs, now: UnixMillis) -> anyhow::Result<Option<EndPosition>> {
    let Some(until) = args.until else { return Ok(args.no_follow.then_some(EndPosition::Now)) };
    let start = if let StartPosition::At(start) = args.from.of_stream(now) { Some(start) } else { None };
    let end = thalweg_cli::moment::resolve("until", start.map_or(until, |start| until.after(start)), now);
    if end > now {
        let text = "--until is in the future: omit it to follow new records, or use `--until now`";
        return Err(Failure::usage(text).into());
    }
    if start.is_some_and(|start| start > end) {
        return Err(Failure::usage("--until is before --from").into());
    }
    Ok(Some(if end == now { EndPosition::Now } else { EndPosition::Before(end) }))
}

async fn read(
    connection: &Connection,
    args: &TailArgs,
    end: Option<EndPosition>,
    mut sieve: RecordFilter,
    mut printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let starting = start_consumers(connection.watcher(), args, end, now);
    let consumers = connection.wait(format!("looking for `{}`", args.stream), starting).await?;
    for mut consumer in consumers {
        while !sieve.is_done()
            && let Some(batch) = connection.attend(following(args), consumer.next()).await
        {
            let batch = batch?;
            sieve.note_misplaced(batch.misplaced);
            printer.print(&sieve.wanted(batch.records).await)?;
        }
    }
    Ok(())
}

/// The consumers to read from, in order. One suffices unless a shard has no leader: then the first reads the available
/// records, and a second follows new ones.
async fn start_consumers(
    client: &Client,
    args: &TailArgs,
    end: Option<EndPosition>,
    now: UnixMillis,
) -> anyhow::Result<Vec<UserRecordConsumer>> {
    let builder = consumer(client, args, args.from.of_stream(now));
    let builder = if let Some(last) = args.last { builder.last(last) } else { builder };
    let confirmed = if let Some(end) = &end { builder.clone().until(end.clone()) } else { builder.clone() };
    let reads_existing = args.last.is_some() || end.is_some() && args.from != Start::Latest;
    match confirmed.start_user_records().await {
        Err(ConsumeError::Refused { error, .. }) if reads_existing && lacks_leader(&error) => {}
        started => return Ok(vec![started?]),
    }
    let before = if let Some(EndPosition::Before(time)) = end { Some(time) } else { None };
    let ends = Shards::find(client, args).await?.available_ends(before).await?;
    let mut consumers = vec![builder.until(EndPosition::SameAs(ends.clone())).start_user_records().await?];
    if end.is_none() {
        consumers.push(consumer(client, args, StartPosition::Resume(ends)).start_user_records().await?);
    }
    Ok(consumers)
}

fn consumer(client: &Client, args: &TailArgs, start: StartPosition) -> ConsumerBuilder {
    let builder = client.consumer(&args.stream).from(start);
    let builder = if args.aggregated { builder.whole_records() } else { builder };
    if let Some(shard) = args.shard { builder.shard(shard) } else { builder }
}

async fn follow_shard(
    connection: &Connection,
    args: &TailArgs,
    shard: ShardId,
    mut sieve: RecordFilter,
    mut printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let client = connection.watcher();
    let found = connection.wait(format!("looking for {shard}"), Shards::find(client, args)).await?;
    let described = found.list.first().ok_or_else(|| no_shard(&args.stream, shard))?;
    let from = args.from.of_shard(shard, now);
    if let Some(children) =
        follow(connection, args, (found.incarnation, described), from, &mut sieve, &mut printer).await?
    {
        let children: Vec<_> = children.iter().map(ToString::to_string).collect();
        tell(&format!("{shard} is closed; later records are in {}", children.join(" and ")));
    }
    Ok(())
}

/// Prints the records of one shard until the limit is reached or the shard ends. Returns its children in the latter case.
async fn follow(
    connection: &Connection,
    args: &TailArgs,
    (incarnation, shard): (StreamId, &ShardDescription),
    from: Position,
    sieve: &mut RecordFilter,
    printer: &mut Printer,
) -> anyhow::Result<Option<Vec<ShardId>>> {
    let options = TailOptions { incarnation: Some(incarnation), heartbeats: false, ..TailOptions::default() };
    let mut tail = connection.watcher().tail(&args.stream, shard.id, from, options);
    while let Some(page) = connection.attend(following(args), tail.next_with_headers()).await {
        let page = page?;
        printer.print(&sieve.pass(page.records, &shard.range).await)?;
        if sieve.is_done() {
            break;
        }
        if page.end.is_some() {
            return Ok(page.end);
        }
    }
    Ok(None)
}
