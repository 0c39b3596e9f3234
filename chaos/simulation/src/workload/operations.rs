//! What operators do during the load: split, merge, scale, drain, transfer leaders, and the like.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{CallError, Client, CreateStream, NodeId, RetentionChange, StreamName};
use tokio::time::{sleep, timeout};

use super::{REPLICATION, kafka, now_ns, open_shards_of, stream};
use crate::faults::FaultKind;
use crate::world::World;

/// One operation.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The kind.
    pub kind: FaultKind,
    /// The affected node, if the kind affects one.
    pub node: u64,
    /// Random number that selects shards and values.
    pub dice: u64,
    /// Whether to undo what an earlier operation did.
    pub undo: bool,
}

impl Operation {
    /// Whether the operation is repeated until it succeeds. This holds for undoing an operation, and for
    /// removing a node, which is refused while the controller is still in contact with it.
    fn is_insisted_on(&self) -> bool {
        self.undo || self.kind == FaultKind::ReplaceNode
    }
}

/// Maximum duration of an operation.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of further attempts of a repeated operation, and the pause before each.
const ATTEMPTS_MAX: u32 = 20;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of shards that operations create.
const SHARDS_MAX: u64 = 6;

/// Executes operations as they arrive, in parallel if they take long.
pub async fn operate(world: Arc<World>, client: Client) {
    let Some(mut to_do) = world.to_do.lock().take() else { return };
    while let Some(operation) = to_do.recv().await {
        let is_about_shards =
            matches!(operation.kind, FaultKind::Split | FaultKind::Merge | FaultKind::Scale | FaultKind::Transfer);
        let others = kafka::streams(world.plan.features).filter(|_| is_about_shards);
        for name in [stream()].into_iter().chain(others) {
            tokio::spawn(execute(world.clone(), client.clone(), name, operation));
        }
    }
}

async fn execute(world: Arc<World>, client: Client, name: StreamName, operation: Operation) {
    let doing = async {
        let mut done = perform(&world, &client, &name, operation).await;
        for _ in 0..ATTEMPTS_MAX {
            if done.is_ok() || !operation.is_insisted_on() {
                break;
            }
            sleep(ATTEMPT_PAUSE).await;
            done = perform(&world, &client, &name, operation).await;
        }
        done
    };
    let outcome = match timeout(OPERATION_TIMEOUT, doing).await {
        Ok(Ok(what)) => what,
        Ok(Err(error)) if error.perhaps_applied() => format!("perhaps: {error}"),
        Ok(Err(error)) => format!("refused: {error}"),
        Err(_) => "took too long".to_owned(),
    };
    let word = outcome.split(':').next().unwrap_or_default().to_owned();
    world.cover(format!("operation {} {word}", operation.kind));
    world.trace(format_args!("operation {operation:?} of {name}: {outcome}"));
}

async fn perform(world: &World, client: &Client, name: &StreamName, operation: Operation) -> Result<String, CallError> {
    let streams = client.streams();
    let (dice, node) = (operation.dice, NodeId(operation.node));
    let done = || Ok("done".to_owned());
    match operation.kind {
        FaultKind::Split => {
            let open = open_shards_of(client, name).await?;
            if open.len() as u64 >= SHARDS_MAX {
                return Ok("enough shards".to_owned());
            }
            streams.split(name, open[dice as usize % open.len()].id, None).await?;
            done()
        }
        FaultKind::Merge => {
            let mut open = open_shards_of(client, name).await?;
            open.sort_by_key(|shard| shard.range.start());
            if open.len() < 2 {
                return Ok("nothing to merge".to_owned());
            }
            let at = dice as usize % (open.len() - 1);
            streams.merge(name, open[at].id, open[at + 1].id).await?;
            done()
        }
        FaultKind::Scale => {
            streams.scale(name, 1 + (dice % SHARDS_MAX) as u32).await?;
            done()
        }
        FaultKind::Retention => {
            let (call, hours) = (now_ns(), 24 + (dice % 1_000) as u32);
            let change = match world.plan.features.tiering {
                None => RetentionChange::Set,
                // The checker requires that no record returns. On a tiered stream, only a change with a direction is final.
                Some(_) if hours < streams.describe(name).await?.retention_hours => RetentionChange::Decrease,
                Some(_) => RetentionChange::Increase,
            };
            match streams.change_retention(name, hours, change).await {
                Ok(_) => world.recorder.retention(call, now_ns(), hours),
                Err(error) => {
                    world.recorder.perhaps_retention(call, now_ns(), hours);
                    return Err(error);
                }
            }
            done()
        }
        FaultKind::Drain => {
            let cluster = client.cluster();
            if operation.undo {
                cluster.cancel_drain(node).await?
            } else {
                cluster.drain(node).await?
            };
            done()
        }
        FaultKind::Transfer => {
            let open = open_shards_of(client, name).await?;
            let shard = &open[dice as usize % open.len()];
            let to = shard.replicas[(dice >> 8) as usize % shard.replicas.len()];
            client.cluster().transfer_leader(name, shard.id, to).await?;
            done()
        }
        FaultKind::ReplaceNode => {
            client.cluster().remove(node).await?;
            done()
        }
        FaultKind::OtherStream => other_stream(client, dice).await,
        _ => Ok("nothing to do".to_owned()),
    }
}

/// Creates another stream, or deletes it if it exists.
async fn other_stream(client: &Client, dice: u64) -> Result<String, CallError> {
    let name: StreamName = format!("other-{}", dice % 2).parse().expect("a valid name");
    if client.streams().exists(&name).await? {
        client.streams().delete(&name).await?;
        return Ok("deleted".to_owned());
    }
    let shard_count = Some(1 + (dice >> 8) as u32 % 2);
    let settings = CreateStream { shard_count, replication: Some(REPLICATION), ..CreateStream::default() };
    client.streams().create(&name, settings).await?;
    Ok("created".to_owned())
}
