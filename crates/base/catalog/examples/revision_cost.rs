//! What one more one-shard stream costs the controller and each node, among 100, 1,000 and 10,000 streams.
//!
//! `cargo run --release -p thalweg-catalog --example revision_cost`

use std::hint::black_box;
use std::time::{Duration, Instant};

use thalweg_catalog::{Catalog, CatalogOperation, Changes, Command, NewStream, NodeRegistration, desired_changes};
use thalweg_types::{Incarnation, NodeId, UnixMillis};

const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
/// Streams whose cost is averaged.
const MEASURED: u32 = 200;
/// What is measured, in this order.
const STEPS: [&str; 6] = ["plan", "apply", "changes", "follow", "replicas", "whole"];

fn create(catalog: &Catalog, number: u32) -> Command {
    let name = format!("stream-{number}").parse().expect("letters and digits are a name");
    let create = CatalogOperation::CreateStream(NewStream::named(name, 1));
    create.command(catalog, NOW, number.into()).expect("a new name can be taken")
}

fn timed<T>(took: &mut Duration, step: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = black_box(step());
    *took += began.elapsed();
    result
}

fn main() {
    println!("microseconds for one more stream; `whole` is what a node pays that needs the whole catalog");
    println!(
        "{:>8} {:>9} {:>9} {:>9} {:>9} {:>9} {:>9} {:>7}",
        "streams", STEPS[0], STEPS[1], STEPS[2], STEPS[3], STEPS[4], STEPS[5], "bytes"
    );
    for streams in [100, 1_000, 10_000] {
        let mut catalog = Catalog::new();
        for id in 1..=3 {
            let node = NodeRegistration::new(NodeId(id), Incarnation(id));
            catalog.apply(&Command::RegisterNode { node, now: NOW }).expect("the node is new");
        }
        (0..streams).for_each(|number| drop(catalog.apply(&create(&catalog, number)).expect("there is room")));
        let (mut took, mut bytes) = ([Duration::ZERO; STEPS.len()], 0);
        for number in streams..streams + MEASURED {
            let before = catalog.clone();
            let command = timed(&mut took[0], || create(&catalog, number));
            timed(&mut took[1], || catalog.apply(&command)).expect("there is room");
            let changes = timed(&mut took[2], || catalog.changes_since(&before).encode());
            bytes += changes.len();
            let followed = timed(&mut took[3], || before.with(Changes::decode(&changes).expect("just encoded")));
            let followed = followed.expect("the revision before");
            timed(&mut took[4], || desired_changes(&before, &followed, NodeId(1)));
            if number % 20 == 0 {
                timed(&mut took[5], || Catalog::decode(&catalog.encode()).expect("just encoded"));
            }
        }
        took[5] *= 20;
        print!("{streams:>8}");
        took.iter().for_each(|took| print!(" {:>9.1}", took.as_secs_f64() * 1e6 / f64::from(MEASURED)));
        println!(" {:>7}", bytes / MEASURED as usize);
    }
}
