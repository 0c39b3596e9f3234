//! Creating a stream, and waiting until all its shards take records.

use std::cell::Cell;

use thalweg_client::sizes::StreamSize;
use thalweg_client::{
    CallError, CreateStream, ListShards, Partitions, StreamDescription, StreamName, StreamSettings, StreamStatus,
    VideoSettings,
};
use thalweg_types::limits::{RETENTION_HOURS_MIN, RETENTION_HOURS_UNLIMITED};
use tokio::time::{Duration, Instant, sleep};

use super::{CreateArgs, describe_command, encryption, show, topic};
use crate::connection::Connection;
use crate::exit;

/// Between two looks at how many shards have a leader.
const POLL: Duration = Duration::from_secs(1);
/// Without a given time, the command gives up when no further shard got a leader for so long.
const STALL_MAX: Duration = Duration::from_secs(60);

/// Creates the stream. A time that was given holds for the whole command. Without one, the command waits as long
/// as shards go on to open: a busy machine takes its time for a thousand of them.
pub(super) async fn run(args: CreateArgs) -> anyhow::Result<()> {
    let (name, shards, is_timed) = (args.stream, args.shards as usize, args.common.connect.timeout.is_some());
    let given = args.settings.settings()?;
    let default_hours = if given.kafka.forbids_deletion() { RETENTION_HOURS_UNLIMITED } else { RETENTION_HOURS_MIN };
    let settings = CreateStream {
        shard_count: Some(args.shards),
        replication: args.replication,
        retention_hours: Some(args.retention.unwrap_or(default_hours)),
        durability: Some(args.durability.into()),
        record_bytes_max: Some(args.max_record_size),
        settings: StreamSettings {
            video: args.video.then(VideoSettings::default),
            partitions: args.partitions.map(Partitions),
            ..given
        },
    };
    let cluster = args.common.connect.open_for(&name).await?;
    let doing = format!("creating `{name}` with {shards} shard{}", if shards == 1 { "" } else { "s" });
    let (led, streams) = (Cell::new(0), cluster.streams());
    let creating = async {
        match streams.create(&name, settings).await {
            Err(CallError::Refused(error)) if error.is_under_way() && !is_timed => {
                opened(&cluster, &name, shards, &led).await.unwrap_or(Err(CallError::Refused(error)))
            }
            created => created,
        }
    };
    let created = async {
        tokio::select! {
            created = creating => created,
            never = count_led(&cluster, &name, &led) => never,
        }
    };
    let said = || match led.get() {
        led if led == 0 || shards == 1 => doing.clone(),
        led => format!("{doing}: {led} of them have a leader"),
    };
    let created = cluster.watch(said, created).await;
    let created = created.map_err(|error| exit::while_changing(error.into(), said(), &describe_command(&name)))?;
    show::stream(&created, Some(&StreamSize::default()), args.common.output.format())?;
    topic::warn_unless_topic(&created);
    if created.settings.encryption_key.is_some() {
        encryption::warn_unless_as_requested(&created);
    }
    Ok(())
}

/// Keeps `led` at the number of shards that have a leader.
async fn count_led(cluster: &Connection, name: &StreamName, led: &Cell<usize>) -> ! {
    loop {
        sleep(POLL).await;
        if let Ok(shards) = cluster.watcher().streams().list_shards(name, ListShards::default()).await {
            led.set(shards.iter().filter(|shard| shard.leader.is_some()).count());
        }
    }
}

/// Waits until the stream takes records on all shards. Returns nothing when none got a leader for too long.
async fn opened(
    cluster: &Connection,
    name: &StreamName,
    shards: usize,
    led: &Cell<usize>,
) -> Option<Result<StreamDescription, CallError>> {
    let (mut most, mut progress_at) = (led.get(), Instant::now());
    while progress_at.elapsed() < STALL_MAX {
        sleep(POLL).await;
        match cluster.watcher().streams().describe(name).await {
            Ok(stream) if stream.status != StreamStatus::Creating && led.get() >= shards => {
                return Some(Ok(stream));
            }
            // The next check may find a node that answers.
            Ok(_) | Err(CallError::Unreachable { .. }) => {}
            Err(CallError::Refused(error)) if error.perhaps_applied() => {}
            Err(error) => return Some(Err(error)),
        }
        if led.get() > most {
            (most, progress_at) = (led.get(), Instant::now());
        }
    }
    None
}
