//! `tail --where` and `--key`: a node reads the stream, and sends only the records that pass the filter.

use thalweg_client::plain::FollowOptions;
use thalweg_client::{EndPosition, GroupStart, StartPosition};
use thalweg_sql_filter::Filter;
use thalweg_types::UnixMillis;

use super::args::{TailArgs, following};
use super::print::Printer;
use super::record_filter::RecordFilter;
use crate::connection::Connection;

pub(super) async fn run(
    connection: &Connection,
    (args, filter): (&TailArgs, &Filter),
    end: Option<EndPosition>,
    mut sieve: RecordFilter,
    mut printer: Printer,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let options = FollowOptions {
        start: match args.from.of_stream(now) {
            StartPosition::Latest => GroupStart::Latest,
            StartPosition::At(time) => GroupStart::At(time),
            _ => GroupStart::TrimHorizon,
        },
        end: end.map(|end| if let EndPosition::Before(time) = end { Some(time) } else { None }),
        shard: args.shard,
        filter: filter.text().to_owned(),
        whole_records: args.aggregated,
    };
    let mut follow = connection.watcher().follow(&args.stream, options);
    while !sieve.is_done()
        && let Some(mut records) = connection.attend(following(args), follow.next()).await?
    {
        // A node of an earlier version ignores the filter.
        records.retain(|record| filter.passes(record.view()));
        printer.print(&sieve.wanted(records).await)?;
    }
    Ok(())
}
