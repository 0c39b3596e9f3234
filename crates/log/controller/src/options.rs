//! The operator's settings for the controller's part of a node. Data only.

use std::time::Duration;

use thalweg_catalog::on_demand::ScalingParameters;
use thalweg_catalog::{ClientDemands, OutgoingSettings};

/// Settings of one node's membership, and of the control loops that it runs while it leads.
#[derive(Clone, Debug)]
pub struct Options {
    /// The addresses of this node, and its failure domain.
    pub advertised: Advertised,
    /// The address at which this node reaches its own peer port, if that differs from the advertised one. Default: none.
    pub local_peer_address: Option<String>,
    /// Peer addresses (`host:port`) of nodes to form or join a cluster with; this node's own may
    /// be among them. Empty: a fresh node forms a cluster alone.
    pub seeds: Vec<String>,
    /// How long a node may be out of contact before its replicas are rebuilt elsewhere. Default 5
    /// minutes; at least 1 second.
    pub node_dead_after: Duration,
    /// How long all nodes must have run a newer version before its features are used, and the older
    /// version cannot join any more. Default 1 hour.
    pub rollback_window: Duration,
    /// Largest size of the catalog in bytes; a full catalog refuses commands that add to it. Default 24
    /// MiB. A segment of the write-ahead log has to be twice as large, because it holds whole snapshots
    /// of the catalog.
    pub catalog_bytes_max: u64,
    /// The memory budget of this node, which limits its replicas. Default: none, for no limit.
    pub memory_bytes: Option<u64>,
    /// When shards of on-demand streams are split and merged.
    pub on_demand: ScalingParameters,
    /// The account in the ARNs of this cluster, as clients see it. Default: none.
    pub kinesis_account: String,
    /// The region whose streams have plain names, if regions have streams of their own. Default: none.
    pub separate_region: String,
    /// What this node's settings demand of clients. Default: nothing.
    pub client_demands: ClientDemands,
    /// Whether this node's Kafka front is switched off. Default: no.
    pub is_kafka_off: bool,
    /// A hash of the settings that decide which stream an AWS request refers to.
    pub aws_scope: Option<u64>,
    /// What the jobs of this node may use outside the cluster. Default: nothing.
    pub outgoing: OutgoingSettings,
    /// Whether jobs go on without an operator when the cluster starts at other addresses. Default: no.
    pub confirm_move: bool,
    /// The number of nodes of a cluster that is not meant to grow. A shard with so many replicas lacks none. Default: none.
    pub fixed_nodes: Option<u32>,
}

/// What a node registers about itself each time it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertised {
    /// `host:port` that other nodes dial.
    pub peer_address: String,
    /// `host:port` that clients dial.
    pub public_address: String,
    /// `host:port` of health and metrics.
    pub admin_address: String,
    /// Failure domain; replicas are spread over zones.
    pub zone: String,
}

impl Options {
    /// The defaults for a node reachable as `advertised`, looking for its cluster at `seeds`.
    pub fn new(advertised: Advertised, seeds: Vec<String>) -> Options {
        Options {
            advertised,
            local_peer_address: None,
            seeds,
            node_dead_after: Duration::from_secs(300),
            rollback_window: Duration::from_secs(3_600),
            catalog_bytes_max: 24 * 1024 * 1024,
            memory_bytes: None,
            on_demand: ScalingParameters::default(),
            kinesis_account: String::new(),
            separate_region: String::new(),
            client_demands: ClientDemands::default(),
            is_kafka_off: false,
            aws_scope: None,
            outgoing: OutgoingSettings::default(),
            confirm_move: false,
            fixed_nodes: None,
        }
    }
}
