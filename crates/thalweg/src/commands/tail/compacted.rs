//! `tail` on a compacted topic: prints what a Kafka consumer receives.
//!
//! Compacted records can be read only by partition and offset. The command prints the existing records partition by
//! partition, and then follows all partitions together.
//!
//! Holds: the records of a partition are printed once, in the order of their offsets.

mod partition_records;

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt, TryStreamExt};
use thalweg_client::plain::SeekTo;
use thalweg_client::{Client, EndPosition, HashRange, Routing, RoutingError, StartPosition, UnixMillis, UserRecord};
use thalweg_types::Partition;

use self::partition_records::{Pages, PartitionRecords};
use super::args::{TailArgs, following};
use super::print::Printer;
use super::record_filter::RecordFilter;
use crate::connection::Connection;
use crate::output::tell;
use crate::start::Start;

/// Partitions that are looked up at the same time.
const LOOKUPS_MAX: usize = 32;
/// Partitions that wait for new records at the same time. If a topic has more, they take turns with the short wait.
const FOLLOWED_MAX: usize = 128;
const WAIT: Duration = Duration::from_secs(2);
const SHORT_WAIT: Duration = Duration::from_millis(200);

/// Whether the command asks for the history of a compacted topic.
pub(super) async fn applies(connection: &Connection, args: &TailArgs, routing: &Routing) -> anyhow::Result<bool> {
    if args.from == Start::Latest && args.last.is_none() && args.partition.is_none() {
        return Ok(false);
    }
    let looking = routing.known(connection.watcher().request_timeout());
    let is_compacted = match connection.wait(format!("looking for `{}`", args.stream), looking).await {
        Ok(image) => image.stream().settings.kafka.is_compacted(),
        // The read reports the refusal, with the right that it needs.
        Err(RoutingError::Unreachable { refusal: Some(_), .. }) => false,
        Err(error) => return Err(error.into()),
    };
    let is_by_shard = args.shard.is_some() || matches!(args.from, Start::Sequence(_));
    if is_compacted && is_by_shard {
        tell(&format!(
            "warning: `{}` is compacted, and --shard or a sequence number selects only its uncompacted records; to \
             include the older ones, use --partition, --offset or a time instead",
            args.stream
        ));
    }
    Ok(is_compacted && !is_by_shard)
}

pub(super) async fn run(
    connection: &Connection,
    (args, routing): (&TailArgs, &Routing),
    end: Option<EndPosition>,
    sieve: RecordFilter,
    printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let since = if let StartPosition::At(time) = args.from.of_stream(now) { time } else { UnixMillis(0) };
    let before = if let Some(EndPosition::Before(time)) = end { time } else { UnixMillis(u64::MAX) };
    let mut tail = TopicTail { client: connection.watcher(), args, routing, arrivals: since..before, sieve, printer };
    let partitions = connection.attend(format!("reading `{}`", args.stream), tail.print_existing()).await?;
    match end {
        Some(EndPosition::Before(_)) => Ok(()),
        Some(_) if args.last.is_some() => Ok(()),
        Some(_) => connection.attend(format!("reading `{}`", args.stream), tail.print_replacements(partitions)).await,
        None => connection.attend(following(args), tail.follow(&partitions)).await,
    }
}

struct TopicTail<'a> {
    client: &'a Client,
    args: &'a TailArgs,
    routing: &'a Routing,
    /// Only records that arrived within these times are printed.
    arrivals: Range<UnixMillis>,
    sieve: RecordFilter,
    printer: Printer,
}

impl TopicTail<'_> {
    /// The partitions to read. Their number can rise while the command runs.
    fn partitions(&self) -> impl Iterator<Item = Partition> + use<> {
        let count = self.routing.image().and_then(|image| image.stream().settings.partitions).map_or(1, |all| all.0);
        self.args.partition.map_or(0..=(count - 1) as Partition, |only| only..=only)
    }

    /// Prints the records that exist now, and returns the partitions with their ends.
    async fn print_existing(&mut self) -> anyhow::Result<Vec<PartitionRecords>> {
        let TopicTail { client, args, .. } = *self;
        let at = args.offset.or((args.from == Start::Latest && args.last.is_none()).then_some(SeekTo::Last(0)));
        let lookups = self.partitions().map(|partition| PartitionRecords::find(client, &args.stream, partition, at));
        let partitions: Vec<PartitionRecords> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
        match args.last {
            Some(count) => self.print_newest(&partitions, count as usize).await?,
            None => self.print_all(&partitions).await?,
        }
        Ok(partitions)
    }

    async fn print_all(&mut self, partitions: &[PartitionRecords]) -> anyhow::Result<()> {
        for partition in partitions {
            let mut pages = partition.pages(partition.offsets_around(&self.arrivals).await?)?;
            while let Some(records) = pages.next(Duration::ZERO).await? {
                self.print(records).await?;
                if self.sieve.is_done() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// If compaction has passed the end that was looked up, it may have removed a record before that was read. The key's
    /// value is then among the later records.
    async fn print_replacements(&mut self, mut partitions: Vec<PartitionRecords>) -> anyhow::Result<()> {
        while !partitions.is_empty() && !self.sieve.is_done() {
            let lookups = stream::iter(partitions).map(PartitionRecords::rest_if_compacted).buffered(LOOKUPS_MAX);
            partitions = lookups.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();
            self.print_all(&partitions).await?;
        }
        Ok(())
    }

    async fn print_newest(&mut self, partitions: &[PartitionRecords], count: usize) -> anyhow::Result<()> {
        let mut newest = Vec::new();
        for partition in partitions {
            newest.extend(partition.newest(count, &self.arrivals).await?);
            newest.sort_by_key(|record| record.arrived);
            newest.drain(..newest.len().saturating_sub(count));
        }
        self.print(newest).await
    }

    async fn follow(&mut self, partitions: &[PartitionRecords]) -> anyhow::Result<()> {
        let readers = partitions.iter().map(|partition| partition.pages(partition.offsets().end..u64::MAX));
        let mut idle = readers.collect::<Result<VecDeque<Pages>, _>>()?;
        let mut reads = FuturesUnordered::new();
        while !self.sieve.is_done() {
            for added in self.partitions().skip(idle.len() + reads.len()) {
                let added = PartitionRecords::find(self.client, &self.args.stream, added, None).await?;
                idle.push_back(added.pages(added.offsets().start..u64::MAX)?);
            }
            let wait = if idle.len() + reads.len() > FOLLOWED_MAX { SHORT_WAIT } else { WAIT };
            for mut pages in idle.drain(..idle.len().min(FOLLOWED_MAX - reads.len())) {
                reads.push(async move { (pages.next(wait).await, pages) });
            }
            let Some((records, pages)) = reads.next().await else { break };
            self.print(records?.unwrap_or_default()).await?;
            idle.push_back(pages);
        }
        Ok(())
    }

    async fn print(&mut self, mut records: Vec<UserRecord>) -> anyhow::Result<()> {
        records.retain(|record| self.arrivals.contains(&record.arrived));
        if !self.args.aggregated {
            records = records.into_iter().flat_map(|record| record.unpack(&HashRange::FULL).records).collect();
        }
        records.retain(|record| self.args.filter.as_ref().is_none_or(|filter| filter.passes(record.view())));
        Ok(self.printer.print(&self.sieve.wanted(records).await)?)
    }
}
