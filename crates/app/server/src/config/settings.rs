//! The table of a node's settings. Each setting is written down here, once.
//!
//! A row gives the field of [`Config`], its default, its key in the file, its variable and flag, its help
//! text and its line in `docs/reference/settings.md`. A new setting is a new row, and the code that uses the field.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_access::Auth;
use thalweg_aws_api::{AccountLimits, GatewayConfig, Regions};
use thalweg_console::ConsoleMode;
use thalweg_input::{duration, size};
use thalweg_kafka::TopicDefaults;

use super::value::{ReadAs, SettingValue, TableKey};
use crate::{NodeIdSetting, ShardMetrics, TlsSettings};

/// How an operator names a setting, and what help texts say about it.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Its key in the configuration file. In a table: `table.key`.
    pub key: String,
    /// Its flag of `thalweg server`, without the leading dashes.
    pub flag: String,
    /// Its environment variable.
    pub variable: String,
    /// Stands for its value in help texts.
    pub placeholder: &'static str,
    /// What it does.
    pub about: String,
    /// The value that holds when none is given.
    pub default: Option<String>,
    /// Which values are refused.
    pub bound: Option<String>,
    pub(super) read_as: ReadAs,
}

impl Setting {
    /// All settings, in the order of the table.
    pub fn all() -> &'static [Setting] {
        static ALL: LazyLock<Vec<Setting>> = LazyLock::new(rows);
        &ALL
    }

    /// Whether the flag may be given several times, once for each item.
    pub fn is_list(&self) -> bool {
        self.read_as == ReadAs::List
    }

    fn new(key: String, about: &str, placeholder: &'static str, read_as: ReadAs) -> Setting {
        let words = key.replace('.', "_");
        Setting {
            flag: words.replace('_', "-"),
            variable: format!("THALWEG_{}", words.to_uppercase()),
            key,
            placeholder,
            about: about.trim().to_owned(),
            default: None,
            bound: None,
            read_as,
        }
    }
}

/// The rows for one field: one, or one for each key if the setting is a table.
fn rows_of<T: SettingValue>(
    key: &str,
    about: &str,
    default: &T,
    placeholder: Option<&'static str>,
    bound: Option<String>,
) -> Vec<Setting> {
    let placeholder = placeholder.unwrap_or(T::PLACEHOLDER);
    if T::KEYS.is_empty() {
        let row = Setting::new(key.to_owned(), about, placeholder, T::READ_AS);
        return vec![Setting { default: default.written(), bound, ..row }];
    }
    let row =
        |inner: &TableKey| Setting::new(format!("{key}.{}", inner.key), inner.about, inner.placeholder, T::READ_AS);
    T::KEYS.iter().map(row).collect()
}

/// A row is `key: type as "PLACEHOLDER" = default, at_least = value`, or `bound = "text"` for a bound that
/// [`Config::load`] or the start of the node checks.
macro_rules! settings {
    ($(
        $(#[doc = $about:literal])*
        $(#[serde($($serde:tt)*)])?
        $key:ident: $type:ty $(as $placeholder:literal)? = $default:expr
        $(, at_least = $min:expr)? $(, bound = $bound:literal)?;
    )*) => {
        /// Settings of one node.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct Config {
            $($(#[doc = $about])* $(#[serde($($serde)*)])? pub $key: $type,)*
        }

        impl Default for Config {
            fn default() -> Self {
                Config { $($key: $default,)* }
            }
        }

        impl Config {
            /// The first setting that is below its least value, in words.
            pub(super) fn below_minimum(&self) -> Option<String> {
                $($(
                    let min: $type = $min;
                    if self.$key < min {
                        return Some(format!("`{}` must be {}", stringify!($key), at_least(&min)));
                    }
                )?)*
                None
            }
        }

        fn rows() -> Vec<Setting> {
            let default = Config::default();
            let mut rows = Vec::new();
            $({
                let placeholder: &[&'static str] = &[$($placeholder)?];
                let bound: &[String] = &[$(at_least::<$type>(&$min))? $($bound.to_owned())?];
                let about = concat!($($about,)*);
                let (placeholder, bound) = (placeholder.first().copied(), bound.first().cloned());
                rows.extend(rows_of(stringify!($key), about, &default.$key, placeholder, bound));
            })*
            rows
        }
    };
}

fn at_least<T: SettingValue>(min: &T) -> String {
    format!("at least {}", min.written().unwrap_or_default())
}

const MIB: u64 = 1024 * 1024;

settings! {
    /// This node's id: a positive integer that no other data directory has ever used. `auto` uses the id that is stored
    /// in the data directory, or generates one for a new directory.
    node_id: NodeIdSetting = NodeIdSetting::Missing, bound = "required";
    /// The directory in which this node stores its data. It is created if it does not exist.
    data_dir: PathBuf = PathBuf::new(), bound = "required";
    /// The listen address for clients. Port 0 picks a free port.
    public_address: String as "HOST:PORT" = "127.0.0.1:4567".to_owned();
    /// The listen address for other nodes.
    peer_address: String as "HOST:PORT" = "127.0.0.1:4568".to_owned();
    /// The listen address for health checks and metrics.
    admin_address: String as "HOST:PORT" = "127.0.0.1:4569".to_owned();
    /// The address at which clients reach this node, if it differs from `public_address`.
    advertise_public: Option<String> as "HOST:PORT" = None, bound = "required if `public_address` is 0.0.0.0 or [::]";
    /// The internal domain through which nodes reach each other's public ports. Set it if `advertise_public` is a name
    /// for external clients: nodes then connect to `node-1.DOMAIN:4567` instead of `node-1.streams.example:4567`.
    inner_domain: String as "DOMAIN" = String::new();
    /// The address at which other nodes reach this node, if it differs from `peer_address`.
    advertise_peer: Option<String> as "HOST:PORT" = None, bound = "required if `peer_address` is 0.0.0.0 or [::]";
    /// Peer addresses of the nodes with which to form or join a cluster. The list can include this node's own address.
    /// A new node without seeds forms a single-node cluster.
    seeds: Vec<String> as "HOST:PORT,..." = Vec::new();
    /// The failure domain of this node. The replicas of a shard are spread across zones.
    zone: String as "ZONE" = String::new();
    /// Whether clients must authenticate with an access key of this cluster. Use the same value on all nodes. If at
    /// least as many nodes have `required` as have `off`, the nodes with `off` also require access keys.
    auth: Auth = Auth::Off;
    /// An AWS credentials file with an access key that is added to the cluster when the node starts. This access key
    /// has full permissions.
    access_key_file: Option<PathBuf> as "FILE" = None;
    /// The mode of the web console at `/console/` on the public port. `read` shows what the viewer's access key is
    /// allowed to read. `full` also lets viewers make the changes that their access key allows.
    console: ConsoleMode = ConsoleMode::Read;
    /// Whether the public port accepts Kafka clients. Use the same value on all nodes.
    kafka: bool = true;
    /// An additional listen address for Kafka clients in the nodes' own network, for when they cannot reach
    /// `advertise_public`. They are directed to this port at the host of each node's `advertise_peer`, so use the same
    /// port on all nodes.
    kafka_inner_address: Option<String> as "HOST:PORT" = None;
    /// Whether a Kafka client creates a missing topic by using it. Its access key must allow `CreateStream`. Use the
    /// same value on all nodes.
    kafka_auto_create_topics: bool = TopicDefaults::default().auto_create;
    /// The number of partitions of a topic that a Kafka client creates automatically, or without specifying a number.
    /// Use the same value on all nodes.
    kafka_default_partitions: usize = TopicDefaults::default().default_partitions.0 as usize, bound = "1 to 10000";
    /// Origins of web pages that are allowed to call this node from its own machine without an access key, such as
    /// `https://app.example`, or `*` for all origins. Pages served from this machine are always allowed. The console is
    /// also served under the host names of these origins.
    web_origins: Vec<String> as "ORIGIN,..." = Vec::new();
    /// Hosts that nodes are allowed to connect to for deliveries and triggers, such as `minio:9000`, `*.amazonaws.com`
    /// or `10.0.0.0/8`. If the list is empty, no hosts are allowed.
    outgoing_hosts: Vec<String> as "HOST,..." = Vec::new();
    /// An HTTP proxy for outgoing calls, such as `http://proxy:3128`, optionally with `USER:PASSWORD@` before the host.
    /// `HTTPS_PROXY` is ignored.
    outgoing_proxy: Option<String> as "URL" = None;
    /// Hosts that bypass the proxy, in the same format as `outgoing_hosts`.
    outgoing_no_proxy: Vec<String> as "HOST,..." = Vec::new();
    /// A file with a web identity token, such as a Kubernetes service account token. Connections that specify a role
    /// exchange it at STS for temporary credentials.
    outgoing_token_file: Option<PathBuf> as "FILE" = None;
    /// The STS endpoint. The default is the AWS endpoint for the connection's region. In both cases, `outgoing_hosts`
    /// must allow the endpoint.
    outgoing_sts_url: Option<String> as "URL" = None;
    /// An AWS credentials file for connections that specify a profile. It is read again for each request.
    outgoing_credentials_file: Option<PathBuf> as "FILE" = None;
    /// A folder to which nodes can deliver records. All nodes must use the same folder, for example on a shared file
    /// system.
    outgoing_dir: Option<PathBuf> as "FOLDER" = None;
    /// For tests: store each bucket as a folder in `outgoing_dir`, as long as the cluster has no default connection.
    buckets_as_folders: bool = false;
    /// Whether deliveries and triggers continue automatically when the whole cluster starts at different addresses. If
    /// `false`, they are held until you run `thalweg admin confirm-move`, because the cluster may be a copy.
    confirm_move: bool = false;
    /// A file with a bearer token. If set, all requests to the admin port except health checks require the header
    /// `Authorization: Bearer TOKEN`.
    metrics_token_file: Option<PathBuf> as "FILE" = None;
    /// A file with sealing keys, one per line, that encrypt the secrets in the data directory. The last key is used to
    /// encrypt, and all keys are tried to decrypt. A node whose secrets are sealed does not start without their sealing
    /// key.
    sealing_key_file: Option<PathBuf> as "FILE" = None;
    /// Which shards have their own metric series, with the labels `stream` and `shard`. `all` covers every shard that
    /// is accessed through this node. `monitored` covers only streams with `EnableEnhancedMonitoring`, so that the
    /// number of series does not grow with the number of shards.
    shard_metrics: ShardMetrics = ShardMetrics::All;
    /// The region for Kinesis requests that do not specify one.
    region: String as "REGION" = GatewayConfig::default().region;
    /// The account id in all Kinesis ARNs.
    account: String as "DIGITS" = GatewayConfig::default().account, bound = "12 digits";
    /// With `shared`, a Kinesis request can access all streams, regardless of its region. With `separate`, it can
    /// access only the streams in the region for which it is signed.
    regions: Regions = GatewayConfig::default().regions;
    /// Rate limits for Kinesis control plane operations: `kinesis` applies the same limits as AWS. Shard throughput
    /// limits are configured per stream.
    account_limits: AccountLimits = GatewayConfig::default().account_limits;
    /// The URL at which Kinesis Video clients reach the nodes through a proxy, such as `https://video.example`. By
    /// default, clients are directed to the address that they called, or to `advertise_public` if the called address
    /// has no port.
    video_endpoint: Option<String> as "URL" = None, bound = "without a path";
    /// Certificates for TLS, and which connections need it.
    tls: Option<TlsSettings> = None;
    /// How long a node may be out of contact before its replicas are rebuilt on other nodes.
    #[serde(with = "duration::setting")]
    node_dead_after: Duration = Duration::from_secs(300), at_least = Duration::from_secs(1);
    /// How long all nodes must have run a newer version before the cluster enables its new features. After that, you
    /// can no longer roll back to the older version.
    #[serde(with = "duration::setting")]
    rollback_window: Duration = Duration::from_secs(3_600);
    /// How long a shard of an on-demand stream must be hot before it is split.
    #[serde(with = "duration::setting")]
    on_demand_split_after: Duration = Duration::from_secs(180), at_least = Duration::from_secs(1);
    /// How long two adjacent shards of an on-demand stream must have low traffic before they are merged.
    #[serde(with = "duration::setting")]
    on_demand_merge_after: Duration = Duration::from_secs(1_800), bound = "at least `on_demand_split_after`";
    /// The maximum number of splits and merges that start per minute, across all on-demand streams. 0 disables
    /// automatic scaling.
    on_demand_reshards_per_minute: usize = 30;
    /// How often shard leaders check for expired records.
    #[serde(with = "duration::setting")]
    retention_interval: Duration = Duration::from_secs(60), at_least = Duration::from_secs(1);
    /// Whether a node with a damaged record store moves the store aside and rebuilds its data from other nodes. If
    /// `false`, such a node refuses to start. Do not enable this if any stream has a single replica, because data that
    /// exists only on this node would be lost.
    rebuild_damaged_store: bool = false;
    /// Whether the record store bypasses the page cache, so that its writes do not slow down the write-ahead log. This
    /// applies only if the file system supports direct I/O. Turn it off if the node reports that the record store
    /// cannot write although the disk has free space.
    direct_io: bool = true;
    /// This node's memory budget, from which the limits for its caches, queues and requests are derived. The default is
    /// the container's memory limit or, if there is none, the machine's memory.
    #[serde(default, deserialize_with = "size::optional")]
    memory_bytes: Option<u64> = None, bound = "at least 256MiB";
    /// The size of the cache of recent records, which serves followers and tailing readers. It is capped at a quarter
    /// of `memory_bytes`.
    #[serde(with = "size::setting")]
    cache_bytes: u64 = 128 * MIB;
    /// Disk space to keep free. The node rejects new records when free space falls below this value. Values smaller
    /// than four segments are raised to four segments.
    #[serde(with = "size::setting")]
    reserve_bytes: u64 = 256 * MIB, bound = "smaller than the disk size minus one segment";
    /// The size of a write-ahead log segment. A segment must hold several batches of the maximum size. The value is
    /// capped at 2 GiB.
    #[serde(with = "size::setting")]
    segment_bytes: u64 = 64 * MIB, at_least = 48 * MIB;
    /// The write-ahead log size above which committed records are moved to the record store immediately. The value is
    /// clamped to between one segment and 16 GiB. The log accepts records until it reaches 3.5 times this size or 1.75
    /// GiB, whichever is larger.
    #[serde(with = "size::setting")]
    hot_tail_bytes: u64 = 256 * MIB;
}
