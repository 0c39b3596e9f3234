//! Random requests about settings, consumers, access keys and the account, most of them allowed.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use thalweg_catalog::{
    AccountPatch, CatalogOperation, Command, ConsumerPatch, ConsumerRef, Distribution, Edit, LimitsProfile, Rules,
    Secret, ShardLimits, ShardMetric, StreamMode, StreamPatch,
};
use thalweg_types::StreamName;

use crate::histories::stream_name;

/// A request, and its stream if it has one.
#[derive(Clone, Debug)]
pub(crate) struct Wish(Option<StreamName>, CatalogOperation);

impl Wish {
    pub(crate) fn operation(&self) -> CatalogOperation {
        self.1.clone()
    }

    pub(crate) fn stream(&self) -> Option<StreamName> {
        self.0.clone()
    }
}

/// The commands that the histories have to reach, by name.
pub(crate) const KINDS: [&str; 8] = [
    "UpdateStream",
    "TagStream",
    "RegisterConsumer",
    "DeregisterConsumer",
    "UpdateConsumer",
    "CreateAccessKey",
    "DeleteAccessKey",
    "UpdateAccount",
];

/// The name of a command.
pub(crate) fn kind(command: &Command) -> &'static str {
    match command {
        Command::UpdateStream { .. } => KINDS[0],
        Command::TagStream { .. } => KINDS[1],
        Command::RegisterConsumer { .. } => KINDS[2],
        Command::DeregisterConsumer { .. } => KINDS[3],
        Command::UpdateConsumer { .. } => KINDS[4],
        Command::CreateAccessKey { .. } => KINDS[5],
        Command::DeleteAccessKey { .. } => KINDS[6],
        Command::UpdateAccount { .. } => KINDS[7],
        Command::OfIncarnation { command, .. } => kind(command),
        _ => "other",
    }
}

pub(crate) fn wish() -> impl Strategy<Value = Wish> {
    let of_stream = (0u8..2).prop_flat_map(|stream| {
        let name = stream_name(stream);
        of_stream(name.clone()).prop_map(move |operation| Wish(Some(name.clone()), operation))
    });
    prop_oneof![6 => of_stream, 1 => cluster_wide().prop_map(|operation| Wish(None, operation))]
}

fn of_stream(stream: StreamName) -> impl Strategy<Value = CatalogOperation> {
    let of = move || Just(stream.clone());
    prop_oneof![
        3 => (of(), patch(), any::<bool>()).prop_map(|(stream, patch, kinesis)| {
            let rules = if kinesis { Rules::Kinesis } else { Rules::Free };
            CatalogOperation::UpdateStream { stream, patch: Box::new(patch), rules }
        }),
        2 => (of(), tags(), keys()).prop_map(|(stream, set, remove)| CatalogOperation::TagStream { stream, set, remove }),
        4 => (of(), consumer(), tags())
            .prop_map(|(stream, consumer, tags)| CatalogOperation::RegisterConsumer { stream, consumer, tags }),
        3 => (of(), consumer(), 0u8..9).prop_map(|(stream, name, odd)| {
            // Hardly any consumer was registered in that second.
            let created_second = (odd == 0).then_some(1_800_000_000);
            CatalogOperation::DeregisterConsumer { stream, consumer: ConsumerRef { name, created_second } }
        }),
        2 => (of(), consumer(), tags(), keys(), text_edit()).prop_map(|(stream, name, set_tags, remove_tags, policy)| {
            let patch = ConsumerPatch { set_tags, remove_tags, policy };
            CatalogOperation::UpdateConsumer { stream, consumer: name.as_str().into(), patch }
        }),
    ]
}

fn cluster_wide() -> impl Strategy<Value = CatalogOperation> {
    let id = || (0u8..4).prop_map(|id| format!("key{id}"));
    prop_oneof![
        (id(), 0u8..2, any::<bool>()).prop_map(|(id, secret, restricted)| CatalogOperation::CreateAccessKey {
            id,
            secret: Secret::new(format!("secret{secret}")),
            description: String::new(),
            allowed: restricted.then(Default::default),
            streams: None,
        }),
        id().prop_map(|id| CatalogOperation::DeleteAccessKey { id }),
        (any::<Option<bool>>(), prop::option::of(0u32..3)).prop_map(|(commitment, on_demand_streams_max)| {
            let patch = AccountPatch { commitment, on_demand_streams_max, shards_max: None };
            CatalogOperation::UpdateAccount { patch }
        }),
    ]
}

fn patch() -> impl Strategy<Value = StreamPatch> {
    let metrics = || prop::collection::btree_set(prop::sample::select(ShardMetric::ALL.to_vec()), 0..3);
    let mode = prop::sample::select(vec![StreamMode::Provisioned, StreamMode::OnDemand]);
    let distribution = prop::sample::select(vec![Distribution::UserPartitionKey, Distribution::Auto]);
    let warm = prop_oneof![4 => Just(Edit::Keep), 1 => Just(Edit::Clear), 1 => (1u32..10_300).prop_map(Edit::Set)];
    let some = (prop::option::of(mode), prop::option::of(distribution), warm, prop::option::of(limits()));
    let record_bytes_max = prop::option::weighted(0.3, 1_000u32..11 << 20);
    (some, text_edit(), metrics(), metrics(), text_edit(), record_bytes_max).prop_map(
        |((mode, distribution, warm_mibps, limits), encryption_key, enable, disable, policy, record_bytes_max)| {
            let (enable_metrics, disable_metrics) = (enable, disable);
            StreamPatch {
                keep_local_secs: Default::default(),
                kafka: Default::default(),
                size_limit: Edit::Keep,
                video: None,
                mode,
                encryption_key,
                enable_metrics,
                disable_metrics,
                warm_mibps,
                distribution,
                policy,
                limits,
                record_bytes_max,
                replication: record_bytes_max.map(|bytes| bytes % 5),
            }
        },
    )
}

fn limits() -> impl Strategy<Value = LimitsProfile> {
    let custom = prop::option::of(0u64..9).prop_map(|write_bytes_per_second| {
        LimitsProfile::Custom(ShardLimits { write_bytes_per_second, ..ShardLimits::NONE })
    });
    prop_oneof![Just(LimitsProfile::Unlimited), Just(LimitsProfile::Kinesis), custom]
}

fn text_edit() -> impl Strategy<Value = Edit<String>> {
    prop_oneof![Just(Edit::Keep), Just(Edit::Clear), "[a-z]{1,9}".prop_map(Edit::Set)]
}

fn consumer() -> impl Strategy<Value = String> {
    prop_oneof![9 => (0u8..25).prop_map(|n| format!("consumer{}", n.min(3))), 1 => Just("no name".to_owned())]
}

/// Usually few; sometimes more than the limit.
fn tags() -> impl Strategy<Value = BTreeMap<String, String>> {
    prop_oneof![
        9 => prop::collection::btree_map("[a-c:]{1,2}", "[ä-ü ]{0,3}", 0..3),
        1 => prop::collection::btree_map("[a-z]{2}", "", 40..60),
        1 => prop::collection::btree_map("[a-z!]{1,3}", "[#a]", 1..3),
    ]
}

fn keys() -> impl Strategy<Value = BTreeSet<String>> {
    prop::collection::btree_set("[a-z]{1,2}", 0..5)
}
