//! Closed shards take little of a node's capacity, and automatic merges leave some of it free.

use std::collections::BTreeMap;

use thalweg_catalog::on_demand::{NextStep, ScalingReason};
use thalweg_catalog::{
    Catalog, CatalogOperation, Command, FeatureLevel, NewStream, Refusal, Rules, StreamMode, WriteRate, capacity,
};
use thalweg_types::NodeId;

use crate::support::{START, at_hour, cluster, create_stream, finish_scaling, merge, name, plan, stream};

fn admit(catalog: &Catalog, command: &Command, memory_mib: u64) -> Result<(), Refusal> {
    capacity::admit(catalog, command, &BTreeMap::new(), |_| memory_mib << 20).map(drop)
}

fn scale_daily(level: FeatureLevel, days: u64, memory_mib: u64) -> Result<Catalog, Refusal> {
    let mut catalog = cluster(&["a", "b", "c"]);
    catalog.apply(&Command::RaiseFeatureLevel { to: level }).unwrap();
    let mut wanted = NewStream::named(name("s"), 4);
    wanted.settings.mode = StreamMode::OnDemand;
    create_stream(&mut catalog, wanted, START);
    for now in (0..days).map(|day| at_hour(24 * day)) {
        for target in [16, 4] {
            let scale = CatalogOperation::UpdateShardCount { stream: name("s"), target, rules: Rules::Free };
            let command = scale.command(&catalog, now, 7)?;
            admit(&catalog, &command, memory_mib)?;
            catalog.apply(&command)?;
            finish_scaling(&mut catalog, 8, now);
        }
    }
    Ok(catalog)
}

#[test]
fn closed_replicas_count_as_a_quarter_once_all_nodes_can_run_them() {
    assert!(matches!(scale_daily(FeatureLevel::OWNERSHIP, 5, 64), Err(Refusal::NodeMemory { .. })));
    let catalog = scale_daily(FeatureLevel::AGEING, 5, 64).unwrap();
    assert_eq!(capacity::replicas_counted(&catalog, NodeId(1)), 4 + 5 * 36 / 4);
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
}

#[test]
fn automatic_merges_stop_before_closed_shards_fill_a_node() {
    let catalog = scale_daily(FeatureLevel::AGEING, 5, 64).unwrap();
    let open = Vec::from_iter(stream(&catalog).open_shards().map(|shard| shard.id.0));
    let kind = merge(open[0], open[1]);
    let why = ScalingReason::Cold { peak: WriteRate::default(), held_ms: 0 };
    let automatic = NextStep { stream: name("s"), kind, why, weight: 0 }.command(&catalog, 1, at_hour(200));
    assert_eq!(admit(&catalog, &automatic, 30), Ok(()));
    assert!(admit(&catalog, &automatic, 28).is_err(), "50 of 56 replicas would be used");
    assert_eq!(admit(&catalog, &plan(&catalog, kind, at_hour(200)), 28), Ok(()));
}
