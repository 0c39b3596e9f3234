//! `thalweg admin events`: what happened to the cluster, and why.

use clap::Args;
use serde_json::{Value, json};
use thalweg_client::{ClusterEvent, ListEvents, ShardId};
use tokio::time::Duration;

use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::connection::Connection;
use crate::human;
use crate::names::StreamArg;
use crate::output::{Listing, print_text, tell};

/// Events per request.
const PAGE: u32 = 1_000;
/// How long a node holds a request open until the next event (long polling).
const WAIT: Duration = Duration::from_secs(5);

/// Arguments of `thalweg admin events`.
#[derive(Args, Debug)]
pub(crate) struct EventsArgs {
    /// Show only the events of this stream
    #[arg(long, value_name = "STREAM")]
    stream: Option<StreamArg>,
    /// Number of recent events to show; the cluster keeps 1,000
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 50)]
    last: usize,
    /// Keep printing new events
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command.
pub(super) async fn run(args: EventsArgs) -> anyhow::Result<()> {
    let connection = match &args.stream {
        Some(stream) => args.connect.open_for(stream).await?,
        None => args.connect.open()?,
    };
    let format = args.output.format();
    let (events, mut after) = connection.wait("reading the events", kept(&connection, &args)).await?;
    if let (Some(stream), true) = (&args.stream, events.is_empty()) {
        // Events remain after their stream is deleted. If there are none, check that the stream exists,
        // so that a misspelt name is an error.
        connection.wait(format!("looking for `{stream}`"), connection.streams().describe(stream)).await?;
    }
    let shown = &events[events.len().saturating_sub(args.last)..];
    if !args.follow {
        let mut listing = Listing::new(&["TIME", "STREAM", "EVENT", "WHY", "CALLER"]);
        shown.iter().for_each(|event| listing.push(cells(event), object(event)));
        return Ok(listing.print(format)?);
    }
    print_lines(format, shown)?;
    loop {
        let next = wanted(&args, after, WAIT);
        let page = connection.attend("following the events", connection.watcher().cluster().events(&next)).await?;
        if page.gap {
            tell("some events are missing: the cluster dropped them before they were read");
        }
        print_lines(format, &page.events)?;
        after = page.next_after;
    }
}

/// All events that the cluster still has for these arguments, and the number after which to continue.
async fn kept(connection: &Connection, args: &EventsArgs) -> anyhow::Result<(Vec<ClusterEvent>, u64)> {
    let (mut events, mut after) = (Vec::new(), 0);
    loop {
        let page = connection.cluster().events(&wanted(args, after, Duration::ZERO)).await?;
        after = page.next_after;
        if page.events.is_empty() {
            return Ok((events, after));
        }
        events.extend(page.events);
    }
}

fn wanted(args: &EventsArgs, after: u64, wait: Duration) -> ListEvents {
    ListEvents { after, limit: Some(PAGE), stream: args.stream.as_deref().cloned(), wait }
}

fn print_lines(format: Format, events: &[ClusterEvent]) -> std::io::Result<()> {
    let line = |event: &ClusterEvent| match format {
        Format::Json => format!("{}\n", object(event)),
        Format::Table => format!("{}\n", text(event)),
    };
    print_text(&events.iter().map(line).collect::<String>())
}

/// One line without columns: cells cannot be aligned with events that are still to come.
fn text(event: &ClusterEvent) -> String {
    let stream = event.stream.as_ref().map_or_else(String::new, |stream| format!("{stream}: "));
    let why = if event.why.is_empty() { String::new() } else { format!(" ({})", event.why) };
    let caller = event.caller.as_ref().map_or_else(String::new, |caller| format!(", requested by {caller}"));
    format!("{}  {stream}{}{why}{caller}", human::instant(event.at), event.what)
}

fn cells(event: &ClusterEvent) -> Vec<String> {
    let stream = event.stream.as_ref().map_or_else(String::new, ToString::to_string);
    let caller = event.caller.clone().unwrap_or_default();
    vec![human::instant(event.at), stream, event.what.clone(), event.why.clone(), caller]
}

fn object(event: &ClusterEvent) -> Value {
    let shards = |ids: &[ShardId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    json!({
        "number": event.number,
        "time": human::instant(event.at),
        "kind": event.kind,
        "stream": event.stream.as_ref().map(ToString::to_string),
        "node": event.node.map(|node| node.0),
        "what": event.what,
        "why": event.why,
        "caller": event.caller,
        "closed": shards(&event.closed),
        "opened": shards(&event.opened),
        "wanted_replicas": event.wanted_replicas,
        "present_replicas": event.present_replicas,
    })
}

#[cfg(test)]
mod tests {
    use thalweg_client::UnixMillis;

    use super::*;

    fn split() -> ClusterEvent {
        ClusterEvent {
            number: 12,
            at: UnixMillis(1_800_000_000_000),
            kind: "shard_split".to_owned(),
            stream: Some("orders".parse().unwrap()),
            node: None,
            what: "split shardId-000000000003 into shardId-000000000004 and shardId-000000000005".to_owned(),
            why: "812 KiB/s, 40 records/s for 3 min".to_owned(),
            closed: vec![ShardId(3)],
            opened: vec![ShardId(4), ShardId(5)],
            caller: None,
            wanted_replicas: None,
            present_replicas: None,
        }
    }

    #[test]
    fn people_read_when_what_and_why_in_one_line() {
        let expected = "2027-01-15T08:00:00.000Z  orders: split shardId-000000000003 into shardId-000000000004 and \
                        shardId-000000000005 (812 KiB/s, 40 records/s for 3 min)";
        assert_eq!(text(&split()), expected);
        let asked = ClusterEvent { caller: Some("AKIA1".to_owned()), why: String::new(), ..split() };
        assert!(text(&asked).ends_with("shardId-000000000005, requested by AKIA1"));
    }

    #[test]
    fn programs_get_the_kind_and_the_shards_apart() {
        let object = object(&split());
        assert_eq!((object["kind"].as_str(), object["node"].is_null()), (Some("shard_split"), true));
        assert_eq!(object["opened"], json!(["shardId-000000000004", "shardId-000000000005"]));
        assert!(object["wanted_replicas"].is_null(), "a split is not about replicas");
        let missing = ClusterEvent { wanted_replicas: Some(3), present_replicas: Some(2), ..split() };
        assert_eq!([&super::object(&missing)["wanted_replicas"], &super::object(&missing)["present_replicas"]], [3, 2]);
    }
}
