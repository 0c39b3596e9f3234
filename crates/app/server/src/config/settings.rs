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
    /// This node's id: 1 or above, never given to another disk. `auto` takes the id that the data directory
    /// has, and a new id for a new directory.
    node_id: NodeIdSetting = NodeIdSetting::Missing, bound = "required";
    /// Where this node keeps its data. The directory is made if it is missing.
    data_dir: PathBuf = PathBuf::new(), bound = "required";
    /// Where to listen for clients. Port 0 picks a free one.
    public_address: String as "HOST:PORT" = "127.0.0.1:4567".to_owned();
    /// Where to listen for other nodes.
    peer_address: String as "HOST:PORT" = "127.0.0.1:4568".to_owned();
    /// Where to listen for requests about health and metrics.
    admin_address: String as "HOST:PORT" = "127.0.0.1:4569".to_owned();
    /// The address at which clients reach this node, if it differs from `public_address`.
    advertise_public: Option<String> as "HOST:PORT" = None, bound = "required if `public_address` is 0.0.0.0 or [::]";
    /// The domain in which nodes reach each other's ports for clients, if `advertise_public` has names for clients
    /// elsewhere: `node-1.streams.example:4567` is then called at `node-1.DOMAIN:4567`.
    inner_domain: String as "DOMAIN" = String::new();
    /// The address at which other nodes reach this node, if it differs from `peer_address`.
    advertise_peer: Option<String> as "HOST:PORT" = None, bound = "required if `peer_address` is 0.0.0.0 or [::]";
    /// Peer addresses of the nodes to form or join a cluster with; this node's own may be among them. A new
    /// node without seeds forms a cluster alone.
    seeds: Vec<String> as "HOST:PORT,..." = Vec::new();
    /// The failure domain of this node. The replicas of a shard are spread over zones.
    zone: String as "ZONE" = String::new();
    /// Whether Kinesis requests must be signed with an access key of this cluster, and gRPC calls must show one.
    /// All nodes need the same value. If at least as many have `required` as `off`, those with `off`
    /// require keys too.
    auth: Auth = Auth::Off;
    /// File with an access key, as AWS tools save it, that the cluster gets when the node starts. The key may do
    /// everything.
    access_key_file: Option<PathBuf> as "FILE" = None;
    /// The web console at `/console/` on the public port. With `read` it shows what the viewer's access key may read; with
    /// `full` it also makes the changes that the key may make.
    console: ConsoleMode = ConsoleMode::Read;
    /// Whether Kafka's clients are served on the public port. Give all nodes the same value.
    kafka: bool = true;
    /// Origins of web pages that may call this node without an access key through its own machine, such as
    /// `https://app.example`, or `*` for all. Pages of this machine always may. The console also answers under
    /// the host names of these origins.
    web_origins: Vec<String> as "ORIGIN,..." = Vec::new();
    /// Hosts that the nodes may call for deliveries and triggers, such as `minio:9000`, `*.amazonaws.com` or `10.0.0.0/8`. Without
    /// any, they call none.
    outgoing_hosts: Vec<String> as "HOST,..." = Vec::new();
    /// An HTTP proxy for these calls, such as `http://proxy:3128`, perhaps with `USER:PASSWORD@`. `HTTPS_PROXY` is not used.
    outgoing_proxy: Option<String> as "URL" = None;
    /// Hosts that are called without the proxy, written as in `outgoing_hosts`.
    outgoing_no_proxy: Vec<String> as "HOST,..." = Vec::new();
    /// File with the token for which STS gives the keys of connections with a role, such as that of a service account of Kubernetes.
    outgoing_token_file: Option<PathBuf> as "FILE" = None;
    /// The address of STS, if it is not that of AWS for the region of the connection. `outgoing_hosts` must allow either.
    outgoing_sts_url: Option<String> as "URL" = None;
    /// File of credentials, as AWS tools save it, with the keys of connections with a profile. It is read for each request.
    outgoing_credentials_file: Option<PathBuf> as "FILE" = None;
    /// A folder to which the nodes deliver records. All of them need the same one, such as a shared file system.
    outgoing_dir: Option<PathBuf> as "FOLDER" = None;
    /// For tests: as long as the cluster has no default connection, a bucket is a folder in `outgoing_dir`.
    buckets_as_folders: bool = false;
    /// Whether deliveries and triggers go on when the whole cluster starts at other addresses. Without it they are held until
    /// `thalweg admin confirm-move`, because the cluster may be a copy.
    confirm_move: bool = false;
    /// File with a token. With it, the admin port answers requests for anything but health only if they have the
    /// header `Authorization: Bearer TOKEN`.
    metrics_token_file: Option<PathBuf> as "FILE" = None;
    /// File with keys, one a line, that seal the secrets in the data directory. The last key seals, all of them open.
    /// A node whose secrets are sealed does not start without their key.
    sealing_key_file: Option<PathBuf> as "FILE" = None;
    /// Which shards have metrics with their own labels `stream` and `shard`: `all` that are used through this node, or
    /// only those of streams with `EnableEnhancedMonitoring` (`monitored`), so that the number of series does not grow
    /// with the number of shards.
    shard_metrics: ShardMetrics = ShardMetrics::All;
    /// The region of Kinesis requests that name none.
    region: String as "REGION" = GatewayConfig::default().region;
    /// The account in all Kinesis ARNs.
    account: String as "DIGITS" = GatewayConfig::default().account, bound = "12 digits";
    /// With `shared`, a Kinesis request finds all streams from any region. With `separate`, it finds only the
    /// streams of the region that it is signed for.
    regions: Regions = GatewayConfig::default().regions;
    /// How often Kinesis control operations may be called: `kinesis` applies the rates of the service. The
    /// limits of shards are settings of their streams.
    account_limits: AccountLimits = GatewayConfig::default().account_limits;
    /// The URL at which clients of Kinesis Video reach the nodes through a proxy, such as `https://video.example`. Without
    /// it, they are told the address that they have called, or `advertise_public` if that has no port.
    video_endpoint: Option<String> as "URL" = None, bound = "without a path";
    /// Certificates for TLS, and which connections need it.
    tls: Option<TlsSettings> = None;
    /// How long a node may be out of contact before its replicas are rebuilt on other nodes.
    #[serde(with = "duration::setting")]
    node_dead_after: Duration = Duration::from_secs(300), at_least = Duration::from_secs(1);
    /// How long all nodes must have run a newer version before the cluster uses its new features. After that, the
    /// older version cannot join any more.
    #[serde(with = "duration::setting")]
    rollback_window: Duration = Duration::from_secs(3_600);
    /// How long a shard of an on-demand stream must be hot before it is split.
    #[serde(with = "duration::setting")]
    on_demand_split_after: Duration = Duration::from_secs(180), at_least = Duration::from_secs(1);
    /// How long two neighbouring shards of an on-demand stream must be cold before they are merged.
    #[serde(with = "duration::setting")]
    on_demand_merge_after: Duration = Duration::from_secs(1_800), bound = "at least `on_demand_split_after`";
    /// Splits and merges that may begin within a minute, of all on-demand streams together. 0 leaves every
    /// stream as it is.
    on_demand_reshards_per_minute: usize = 30;
    /// How often leaders look for records past retention.
    #[serde(with = "duration::setting")]
    retention_interval: Duration = Duration::from_secs(60), at_least = Duration::from_secs(1);
    /// Whether a node whose record store is damaged puts the store aside and gets all data back from other
    /// nodes. Without it such a node refuses to start. Do not set it if a stream has a single replica: what only
    /// this node had would be lost.
    rebuild_damaged_store: bool = false;
    /// Whether the record store writes past the page cache, so that its writes do not slow down the log. It does so only
    /// where the file system takes such writes. Turn it off if the log says that the record store cannot write although
    /// the disk has room.
    direct_io: bool = true;
    /// Memory that this node may use. The bounds of its caches, queues and requests follow it. By default, the memory
    /// limit of its container, or else the memory of the machine.
    #[serde(default, deserialize_with = "size::optional")]
    memory_bytes: Option<u64> = None, bound = "at least 256MiB";
    /// Memory for recent records, which followers and tail readers read. At most a quarter of `memory_bytes`.
    #[serde(with = "size::setting")]
    cache_bytes: u64 = 128 * MIB;
    /// Disk space that appends leave free. Less than four segments counts as four segments.
    #[serde(with = "size::setting")]
    reserve_bytes: u64 = 256 * MIB, bound = "together with one segment smaller than the disk";
    /// Size of a segment of the write-ahead log. A segment holds several of the largest batches. More than 2 GiB
    /// counts as 2 GiB.
    #[serde(with = "size::setting")]
    segment_bytes: u64 = 64 * MIB, at_least = 48 * MIB;
    /// Size of the write-ahead log above which committed records are moved to the record store at once. Less than
    /// a segment counts as one segment, more than 16 GiB as 16 GiB. The log takes records up to 3.5 times this
    /// size, and at least 1.75 GiB.
    #[serde(with = "size::setting")]
    hot_tail_bytes: u64 = 256 * MIB;
}
