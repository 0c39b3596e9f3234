//! Turns the configuration into the options of each part, and reads the files that it names.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use thalweg_access::AccessConfig;
use thalweg_aws_api::Regions;
use thalweg_catalog::OutgoingSettings;
use thalweg_client::Client;
use thalweg_controller::{Advertised, Identity};
use thalweg_delivery::{NodeKeys, Outside, PlacelessBuckets};
use thalweg_egress::{HostRule, Outgoing, Proxy};
use thalweg_memory::{Budget, StorageBytes};
use thalweg_storage::{Driver, RocksOptions};
use thalweg_types::{HashKey, Incarnation, NodeId, UnixMillis, trim_invisible};
use thalweg_wal::RealDisk;

use super::own_client::loopbacks_of;
use crate::access::client_demands;
use crate::core::CoreOptions;
use crate::data::sealing::{self, DataKey};
use crate::data::{self, Data, Rebuild};
use crate::tls::Tls;
use crate::{Calling, Config, Listeners, StartError};

/// What the fronts need besides their node.
pub(super) fn calling(
    config: &Config,
    listeners: &Listeners,
    client: Client,
    seed: u64,
) -> Result<Calling, StartError> {
    Ok(Calling {
        client,
        address: public_address(config, listeners),
        seed,
        outside: outside(config, &[listeners.public(), listeners.peer(), listeners.admin()])?,
        triggers: thalweg_triggers::TriggerOptions::default(),
        compaction: thalweg_compaction::Options {
            window: config.compaction_window,
            min_bytes: config.compaction_min_bytes,
            memory_bytes: usize::try_from(config.compaction_memory_bytes).unwrap_or(usize::MAX),
            ..thalweg_compaction::Options::default()
        },
        stores: None,
    })
}

pub(super) fn access(config: &Config) -> AccessConfig {
    AccessConfig { auth: config.auth, account: config.account.clone(), region: config.region.clone() }
}

pub(super) fn load_tls(config: &Config) -> Result<Option<Tls>, StartError> {
    let has_others = config.seeds.iter().any(|seed| Some(seed) != config.advertise_peer.as_ref());
    Ok(config.tls.as_ref().map(|tls| Tls::load(tls, has_others)).transpose()?)
}

/// What a node that listens on `own_addresses` may use outside the cluster.
pub(crate) fn outside(config: &Config, own_addresses: &[SocketAddr]) -> Result<Outside, StartError> {
    let rules = config.outgoing_hosts.iter().map(|rule| rule.parse()).collect::<Result<_, _>>()?;
    let own_ports = own_addresses.iter().map(SocketAddr::port).collect();
    let placeless = if config.buckets_as_folders { PlacelessBuckets::Folders } else { PlacelessBuckets::Refused };
    let outgoing = Outgoing::new(rules, own_ports).through(proxy(config)?);
    let keys = NodeKeys {
        credentials_file: config.outgoing_credentials_file.clone().map(Into::into),
        token_file: config.outgoing_token_file.clone(),
        sts_url: config.outgoing_sts_url.clone(),
    };
    Ok(Outside { outgoing, folder: config.outgoing_dir.clone(), placeless, keys })
}

pub(super) fn proxy(config: &Config) -> Result<Option<Proxy>, StartError> {
    let direct: Result<_, _> = config.outgoing_no_proxy.iter().map(|rule| rule.parse()).collect();
    let direct = direct.map_err(StartError::OutgoingNoProxy)?;
    config.outgoing_proxy.as_ref().map(|url| Proxy::new(url, direct).map_err(StartError::OutgoingProxy)).transpose()
}

/// The token of `metrics_token_file`, without the line break at its end.
pub(super) fn metrics_token(config: &Config) -> Result<Option<Arc<str>>, StartError> {
    let Some(path) = &config.metrics_token_file else { return Ok(None) };
    let refused = |why: String| StartError::MetricsToken { path: path.display().to_string(), why };
    let text = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
    let text = thalweg_input::text::decode(&text).map_err(|error| refused(error.to_string()))?;
    match trim_invisible(&text) {
        "" => Err(refused("the file is empty".to_owned())),
        token => Ok(Some(token.into())),
    }
}

pub(super) async fn open_data(
    config: &Config,
    memory: StorageBytes,
    node: (NodeId, Incarnation),
    data_key: DataKey,
    now: UnixMillis,
) -> Result<Data, StartError> {
    data::check_sizes(config)?;
    let defaults = thalweg_storage::Options::new("");
    let options = thalweg_storage::Options {
        damage_mark: now.0,
        cache_bytes: memory.cache,
        queue_bytes_max: memory.queue.min(defaults.queue_bytes_max),
        reserve_bytes: config.reserve_bytes,
        reserve_file: Some(data::reserve_file(config)),
        segment_bytes: config.segment_bytes,
        kept_bytes_max: config.uncopied_bytes_max,
        hot_tail_bytes: config.hot_tail_bytes,
        ..defaults
    };
    let dir = config.data_dir.clone();
    let rebuild = Rebuild::of(config);
    let memory_bytes = memory.store.min(thalweg_storage::RocksStore::MEMORY_BYTES as u64) as usize;
    let store_options = RocksOptions { memory_bytes, direct_io: config.direct_io };
    let store = move |identity: &Identity| data::open_store(store_options, identity, &rebuild);
    let settings = config.clone();
    let sealing = move |identity: &Identity| sealing::at_start(&settings, identity, &data_key);
    let opening = tokio::task::spawn_blocking(move || {
        Data::open(node, &dir, options, Arc::new(RealDisk), store, sealing, Driver::Threads)
    });
    let failed = |reason: String| StartError::Storage { dir: config.data_dir.display().to_string(), reason };
    opening.await.map_err(|error| failed(error.to_string()))?
}

pub(super) fn core_options(config: &Config, listeners: &Listeners, memory: Budget) -> CoreOptions {
    CoreOptions {
        raft: thalweg_raft::Options::default(),
        shard: thalweg_shard::Options {
            memory,
            retention_interval: config.retention_interval,
            rate_interval: config.rate_interval(),
            rate_window: config.rate_window(),
            ..thalweg_shard::Options::default()
        },
        controller: controller_options(config, listeners),
    }
}

fn controller_options(config: &Config, listeners: &Listeners) -> thalweg_controller::Options {
    let peer_address = config.advertise_peer.clone().unwrap_or_else(|| listeners.peer().to_string());
    let advertised = Advertised {
        admin_address: advertised_admin(listeners.admin(), &peer_address),
        public_address: public_address(config, listeners),
        peer_address,
        zone: config.zone.clone(),
    };
    let mut options = thalweg_controller::Options::new(advertised, seeds(config));
    options.local_peer_address = loopbacks_of(listeners.peer()).first().map(ToString::to_string);
    options.node_dead_after = config.node_dead_after;
    options.rollback_window = config.rollback_window;
    options.client_demands = client_demands::of(config);
    options.is_kafka_off = !config.kafka;
    let aws_scope = format!("{} {} {}", config.region, config.account, config.regions as u8);
    options.aws_scope = Some(HashKey::of_bytes(aws_scope.as_bytes()).0 as u64);
    options.memory_bytes = config.memory_bytes.map(|bytes| bytes.max(thalweg_memory::MEMORY_BYTES_MIN));
    options.confirm_move = config.confirm_move;
    options.outgoing = OutgoingSettings {
        hosts: config
            .outgoing_hosts
            .iter()
            .flat_map(|rule| rule.parse::<HostRule>())
            .map(|rule| rule.to_string())
            .collect(),
        has_dir: config.outgoing_dir.is_some(),
        buckets_as_folders: config.buckets_as_folders,
    };
    options.kinesis_account = config.account.clone();
    if config.regions == Regions::Separate {
        options.separate_region = config.region.clone();
    }
    options.on_demand.split_after = config.on_demand_split_after;
    options.on_demand.merge_after = config.on_demand_merge_after;
    options.on_demand.steps_per_minute_max = config.on_demand_reshards_per_minute;
    options
}

/// The address for clients as they reach it.
pub(super) fn public_address(config: &Config, listeners: &Listeners) -> String {
    config.advertise_public.clone().unwrap_or_else(|| listeners.public().to_string())
}

/// The address for health and metrics as others reach it. A node that listens on every address has the host of its
/// peer address.
fn advertised_admin(listened: SocketAddr, peer_address: &str) -> String {
    match peer_address.rsplit_once(':') {
        Some((host, _)) if listened.ip().is_unspecified() => format!("{host}:{}", listened.port()),
        _ => listened.to_string(),
    }
}

/// The seeds without repetition.
fn seeds(config: &Config) -> Vec<String> {
    let unique: BTreeSet<String> = config.seeds.iter().cloned().collect();
    unique.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_admin_address_is_one_that_others_can_reach() {
        let advertised = |listened: &str| advertised_admin(listened.parse().unwrap(), "pod-0.nodes.svc:4568");
        assert_eq!(advertised("0.0.0.0:4569"), "pod-0.nodes.svc:4569");
        assert_eq!(advertised("[::]:4569"), "pod-0.nodes.svc:4569");
        assert_eq!(advertised("10.0.0.7:4569"), "10.0.0.7:4569");
    }
}
