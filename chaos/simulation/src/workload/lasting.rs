//! What the healthy nodes must do while the [lasting fault](crate::plan::Plan::lasting_fault) is active: accept a record in
//! every open shard, return those records, and change the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Client, Position, ReadOptions, RecordPosition};
use thalweg_types::GroupId;
use tokio::time::{sleep, timeout};

use super::finale::{self, SERVES_WITHIN};
use super::{APP, client_of, stream};
use crate::world::{Lasting, World};

const RETRY: Duration = Duration::from_millis(500);
/// Number of the client that writes the records.
const WRITER: u32 = 1_500_000;

/// Waits for the fault, checks the cluster, and lets the director end the fault.
pub(super) async fn check(world: Arc<World>) {
    let Some(fault) = world.plan.lasting_fault else { return };
    let _ = world.lasting.subscribe().wait_for(|lasting| *lasting == Lasting::Active).await.is_ok();
    // All first nodes but the faulty one may have been replaced.
    let running = world.machines.iter().filter(|machine| machine.id.0 <= world.plan.nodes || machine.view().is_some());
    let client = client_of(&world, APP, running.map(|machine| machine.name.clone()), 950);
    let mut step = "";
    match timeout(SERVES_WITHIN, use_cluster(&world, &client, &mut step)).await {
        Ok(()) => world.cover(format!("lasting fault: served despite {}", fault.kind)),
        Err(_) => {
            let detail =
                format!("with a lasting {} of node {}, {step} within {SERVES_WITHIN:?}", fault.kind, fault.node);
            world.violated("lasting fault", detail);
            trace_groups(&world);
        }
    }
    world.lasting.send_replace(Lasting::Judged);
}

fn trace_groups(world: &World) {
    let Some(image) = world.newest_image() else { return };
    let open = image.catalog.shards().filter(|(_, shard)| shard.closed_at().is_none());
    for group in open.map(|(_, shard)| shard.group).chain([GroupId::CONTROLLER]) {
        world.trace(format_args!("lasting fault: group {group}: {}", world.where_is(group)));
    }
}

/// `step` says what has not happened yet.
async fn use_cluster(world: &Arc<World>, client: &Client, step: &mut &str) {
    *step = "not every open shard accepted a record";
    let written = finale::write_fresh(world, client, WRITER).await;
    *step = "not every new record was read";
    for position in written {
        while !is_readable(world, client, position).await {
            sleep(RETRY).await;
        }
    }
    *step = "the catalog was not changed";
    let tags = BTreeMap::from([("served".to_owned(), String::new())]);
    while let Err(error) = client.streams().tag(&stream(), tags.clone(), BTreeSet::new()).await {
        world.trace(format_args!("lasting fault: the stream is not tagged: {error}"));
        // A refusal of the small catalog is an answer of the controller too.
        if error.refusal().is_some() {
            return;
        }
        sleep(RETRY).await;
    }
}

async fn is_readable(world: &World, client: &Client, position: RecordPosition) -> bool {
    let RecordPosition { shard, sequence_number } = position;
    let page = client.read_page(&stream(), shard, Position::At(sequence_number), ReadOptions::default()).await;
    let page = page.inspect_err(|error| world.trace(format_args!("lasting fault: {shard} is not read: {error}")));
    page.is_ok_and(|page| !page.records.is_empty()) || world.recorder.is_trimmed((shard, sequence_number.into()))
}
