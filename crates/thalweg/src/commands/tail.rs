//! `thalweg tail`: prints the records of a stream as they arrive.
//!
//! Following uses the client's consumer, and so do `--last` and `--until`: it reads all shards, parents before their
//! children, and continues through splits and merges. `--no-follow` alone reads the records that exist at the start, shard
//! by shard in the same order ([`page_through`]). With `--where` or `--key`, a node reads for the command
//! ([`filtered`]).

mod filtered;
mod page_through;
mod print;
mod template;

use std::io::IsTerminal;

use clap::Args;
use thalweg_client::{EndPosition, HashRange, ShardId, StartPosition, TailOptions, UserRecord, UserRecords};
use thalweg_input::time::{self, Moment};
use thalweg_sql_filter::Filter;
use thalweg_types::{Clock, SystemClock, UnixMillis};

use crate::cli::ConnectArgs;
use crate::connection::Connection;
use crate::exit::Failure;
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, position_help};
use page_through::find_shard;
use print::{Form, Printer};
pub(super) use print::{add_attributes, object};
use template::Template;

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
  thalweg tail orders --where \"status = 'failed'\"
  thalweg tail orders --key customer-42 --from oldest --format '{time} {data.total}'
  thalweg tail orders -o json | jq .data")]
pub(crate) struct TailArgs {
    /// The stream
    stream: StreamArg,
    #[arg(long, value_name = "POSITION", default_value = "latest", allow_hyphen_values = true,
        help = position_help("Where to start") + ", seconds or milliseconds since 1970, or a record's sequence number")]
    from: Start,
    /// Start with the newest N records
    #[arg(long, value_name = "N", conflicts_with = "from", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    last: Option<u32>,
    /// Stop before the first record that arrived at or after this time: `now`, or a time as for --from
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "follow", value_parser = time::parse)]
    until: Option<Moment>,
    /// Only records that match this SQL condition, such as "status = 'failed' AND _key LIKE 'eu-%'"
    #[arg(long = "where", value_name = "CONDITION", conflicts_with = "last")]
    filter: Option<Filter>,
    /// Only records with this partition key
    #[arg(short, long, conflicts_with = "last", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Exit after N records
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<u64>,
    /// Keep printing new records (the default)
    #[arg(short, long, overrides_with = "no_follow")]
    follow: bool,
    /// Exit after printing the records that existed when the command started
    #[arg(long)]
    no_follow: bool,
    /// Read only this shard; if a split or merge has closed it, exit after its last record
    #[arg(long, value_parser = names::shard)]
    shard: Option<ShardId>,
    /// Do not unpack records that the Kinesis Producer Library has aggregated
    #[arg(long)]
    aggregated: bool,
    /// Output format [default: text on a terminal, JSON lines otherwise]
    #[arg(short, long, value_enum)]
    output: Option<Form>,
    /// Output template for each record. Placeholders are {time}, {key}, {shard}, {seq}, {data}, {header.NAME},
    /// {producer_time} and JSON fields such as {data.items.0.price}. \t is a tab, \n is a newline, and {{ and }} are
    /// literal braces
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "output")]
    format: Option<Template>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Selects the records to print, and counts how many more may be printed.
struct RecordFilter {
    start: Start,
    key: Option<String>,
    left: u64,
    /// Whether aggregated records are unpacked.
    unpacks: bool,
    misplaced: bool,
}

impl RecordFilter {
    /// Returns the records of a page that are to be printed. `range` is the hash key range of their shard.
    fn pass(&mut self, page: Vec<UserRecord>, range: &HashRange) -> Vec<UserRecord> {
        let mut passed = Vec::new();
        for record in page {
            match self.unpacks {
                true => {
                    let UserRecords { records, misplaced, .. } = record.unpack(range);
                    self.note_misplaced(misplaced);
                    passed.extend(self.wanted(records));
                }
                false => passed.extend(self.wanted(vec![record])),
            }
        }
        passed
    }

    fn wanted(&mut self, records: Vec<UserRecord>) -> Vec<UserRecord> {
        let left = usize::try_from(self.left).unwrap_or(usize::MAX);
        let has_key = |record: &UserRecord| self.key.as_deref().is_none_or(|key| key == &*record.partition_key);
        let wanted: Vec<_> =
            records.into_iter().filter(has_key).filter(|record| self.start.includes(record)).take(left).collect();
        self.left -= wanted.len() as u64;
        wanted
    }

    fn note_misplaced(&mut self, misplaced: usize) {
        if misplaced > 0 && !std::mem::replace(&mut self.misplaced, true) {
            tell(
                "aggregated records that belong to another shard are skipped, because their producer sends them again; \
                 --aggregated shows them",
            );
        }
    }

    fn is_done(&self) -> bool {
        self.left == 0
    }
}

/// Prints records until the limit is reached, none are left, or stdout is closed.
pub(crate) async fn run(args: TailArgs) -> anyhow::Result<()> {
    let now = SystemClock.now();
    args.from.tell_if_utc();
    let end = end(&args, now)?;
    let left = args.limit.unwrap_or(u64::MAX);
    let sieve =
        RecordFilter { start: args.from, key: args.key.clone(), left, unpacks: !args.aggregated, misplaced: false };
    let printer = Printer::new(args.output, args.format.clone());
    if sieve.is_done() {
        return Ok(());
    }
    let connection = args.connect.open_for(&args.stream).await?;
    if args.output.is_none() && args.format.is_none() {
        let remedy = "read it with `thalweg video clip`, or use `-o json` to print its binary records";
        super::video::refuse_records(connection.watcher(), &args.stream, remedy).await?;
    }
    if args.from == Start::Latest
        && args.last.is_none()
        && let Some(limit) = args.limit.filter(|_| !args.no_follow && std::io::stderr().is_terminal())
    {
        tell(&format!(
            "waiting for up to {limit} new records; use --last {limit} to print the newest existing records"
        ));
    }
    // All shards are read: with an explicit hash key, a record is not in the shard of its partition key.
    let of_key =
        args.key.as_ref().map(|key| format!("_key = '{}'", key.replace('\'', "''")).parse::<Filter>()).transpose()?;
    if let Some(filter) = args.filter.as_ref().or(of_key.as_ref()) {
        return filtered::run(&connection, (&args, filter), end, sieve, printer, now).await;
    }
    if args.last.is_some() || args.until.is_some() {
        return read(&connection, &args, end, sieve, printer, now).await;
    }
    if args.no_follow {
        let reading = page_through::run(connection.watcher(), &args, sieve, printer, now);
        return connection.attend(format!("reading `{}`", args.stream), reading).await;
    }
    match args.shard {
        Some(shard) => follow_shard(&connection, &args, shard, sieve, printer, now).await,
        None => read(&connection, &args, None, sieve, printer, now).await,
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
    let builder = connection.watcher().consumer(&args.stream).from(args.from.of_stream(now));
    let builder = if args.aggregated { builder.whole_records() } else { builder };
    let builder = if let Some(last) = args.last { builder.last(last) } else { builder };
    let builder = if let Some(end) = end { builder.until(end) } else { builder };
    let builder = if let Some(shard) = args.shard { builder.shard(shard) } else { builder };
    let doing = format!("looking for `{}`", args.stream);
    let mut consumer = connection.wait(doing, builder.start_user_records()).await?;
    while let Some(batch) = connection.attend(following(args), consumer.next()).await {
        let batch = batch?;
        sieve.note_misplaced(batch.misplaced);
        printer.print(&sieve.wanted(batch.records))?;
        if sieve.is_done() {
            break;
        }
    }
    Ok(())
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
    let (incarnation, range) =
        connection.wait(format!("looking for {shard}"), find_shard(client, &args.stream, shard)).await?;
    let options = TailOptions { incarnation: Some(incarnation), heartbeats: false, ..TailOptions::default() };
    let mut tail = client.tail(&args.stream, shard, args.from.of_shard(shard, now), options);
    while let Some(page) = connection.attend(following(args), tail.next_with_headers()).await {
        let page = page?;
        printer.print(&sieve.pass(page.records, &range))?;
        if sieve.is_done() {
            break;
        }
        if let Some(children) = page.end {
            let children: Vec<_> = children.iter().map(ToString::to_string).collect();
            tell(&format!("{shard} is closed; later records are in {}", children.join(" and ")));
        }
    }
    Ok(())
}

fn following(args: &TailArgs) -> String {
    format!("following `{}`", args.stream)
}
