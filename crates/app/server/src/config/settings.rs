//! The table of a node's settings. Each setting is written down here, once.
//!
//! A row gives the field of [`Config`], its default, its key in the file, its variable and flag, its help
//! text and its line in `docs/reference/settings.md`. A new setting is a new row, and the code that uses the field.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_access::{Auth, SESSION_LIFETIME};
use thalweg_aws_api::{AccountLimits, GatewayConfig, Regions};
use thalweg_console::ConsoleMode;
use thalweg_input::{duration, size};
use thalweg_kafka::{FetchCompression, TopicDefaults};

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
    /// The id of this node: a positive integer, or `auto`. Never reuse an id with a different data directory. With
    /// `auto`, the node uses the id that is stored in its data directory, or generates one if the directory is new.
    node_id: NodeIdSetting = NodeIdSetting::Missing, bound = "required";
    /// The directory in which this node stores its data. It is created if it does not exist.
    data_dir: PathBuf = PathBuf::new(), bound = "required";
    /// The address on which the node listens for clients (the public port). Port 0 picks a free port.
    public_address: String as "HOST:PORT" = "127.0.0.1:4567".to_owned();
    /// The address on which the node listens for other nodes (the peer port).
    peer_address: String as "HOST:PORT" = "127.0.0.1:4568".to_owned();
    /// The address on which the node serves health checks and metrics (the admin port).
    admin_address: String as "HOST:PORT" = "127.0.0.1:4569".to_owned();
    /// The address at which clients reach this node, if it differs from `public_address`.
    advertise_public: Option<String> as "HOST:PORT" = None, bound = "required if `public_address` is 0.0.0.0 or [::]";
    /// The DNS domain that nodes use to connect to each other's public ports. Set it if only external clients can reach
    /// the host names in `advertise_public`. It replaces everything after the first dot: for example, nodes connect to
    /// `node-1.DOMAIN:4567` instead of `node-1.streams.example:4567`.
    inner_domain: String as "DOMAIN" = String::new();
    /// The address at which other nodes reach this node, if it differs from `peer_address`.
    advertise_peer: Option<String> as "HOST:PORT" = None, bound = "required if `peer_address` is 0.0.0.0 or [::]";
    /// The peer addresses of the nodes that this node contacts to form or join a cluster. The list can include this
    /// node's own address. A new node without seeds forms a single-node cluster.
    seeds: Vec<String> as "HOST:PORT,..." = Vec::new();
    /// The failure domain of this node, such as its availability zone or rack. The replicas of a shard are spread
    /// across zones, and clients that name a zone read from the replica there.
    zone: String as "ZONE" = String::new();
    /// Whether this node reads the records for Kinesis clients from the replica in its own zone instead of from the
    /// leader. This saves traffic between zones, and delays new records by up to 40 ms.
    kinesis_zone_reads: bool = false;
    /// Whether clients must authenticate with an access key. `off` accepts all clients. `optional` verifies signed
    /// requests, but also accepts unsigned ones. `required` accepts only requests that are signed with a valid access
    /// key. Use the same value on all nodes. As a safeguard, a node that is set to `off` still requires access keys if
    /// at least as many nodes are set to `required` as to `off`.
    auth: Auth = Auth::Off;
    /// An AWS credentials file that contains an access key. The node adds this access key to the cluster, with full
    /// permissions. When the file has changed on all nodes, the previous secret is retired.
    access_key_file: Option<PathBuf> as "FILE" = None;
    /// The OpenID Connect issuers whose tokens clients can exchange for sessions of roles. Each entry is the URL in the
    /// tokens' `iss` claim. The node finds the issuer's signing keys through discovery, unless you write `URL=KEYS`,
    /// where `KEYS` is the URL or the path of a JSON Web Key Set. Use the same value on all nodes.
    oidc_issuers: Vec<String> as "URL,..." = Vec::new();
    /// A PEM file with the certificate authorities of issuers, which the node trusts in addition to those of the system.
    oidc_authority_file: Option<PathBuf> as "FILE" = None;
    /// A folder with the files `token` and `ca.crt` of a Kubernetes service account. If set, the node accepts tokens
    /// from the issuer of that token, and fetches the signing keys from the API server. Roles refer to this issuer as
    /// `kubernetes`.
    oidc_kubernetes_dir: Option<PathBuf> as "FOLDER" = None;
    /// The address of the Kubernetes API server. It is used only with `oidc_kubernetes_dir`.
    oidc_kubernetes_url: String as "URL" = "https://kubernetes.default.svc".to_owned();
    /// How long the session of a role lasts, regardless of when its token expires. With less than 20 minutes, some AWS
    /// SDKs exchange the token before almost every request.
    #[serde(with = "duration::setting")]
    session_duration: Duration = SESSION_LIFETIME, bound = "2s to 12h";
    /// What users can do in the web console, which is served at `/console/` on the public port. `off` disables the
    /// console, `read` makes it read-only, and `full` also allows changes. Users are always limited to the permissions
    /// of their access key.
    console: ConsoleMode = ConsoleMode::Read;
    /// The OpenID Connect issuer at which users log in to the console (single sign-on). The node also accepts its
    /// tokens as if it were listed in `oidc_issuers`.
    console_sso_issuer: Option<String> as "URL" = None;
    /// The client id under which the console is registered at `console_sso_issuer`. Roles for users of the console must
    /// have it as their audience.
    console_sso_client_id: Option<String> as "ID" = None, bound = "required with `console_sso_issuer`";
    /// A file with the console's client secret. Omit it if the console is registered as a public client.
    console_sso_client_secret_file: Option<PathBuf> as "FILE" = None;
    /// The scopes that the console requests at login. Some issuers include a user's groups only with the scope `groups`.
    console_sso_scopes: Vec<String> as "SCOPE,..." = ["openid", "email", "profile"].map(str::to_owned).to_vec();
    /// The URL at which browsers reach the public port, such as `https://streams.example`. After a login, the issuer
    /// redirects to `/console/sso-callback` below it. The default is the address that the browser requested.
    console_sso_origin: Option<String> as "URL" = None;
    /// Whether the public port accepts Kafka clients. Use the same value on all nodes.
    kafka: bool = true;
    /// An additional address on which the node listens for Kafka clients. Set it if clients in the nodes' own network
    /// cannot reach `advertise_public`. For these clients, each broker is advertised as the host of its
    /// `advertise_peer` with the port of this setting, so use the same port on all nodes.
    kafka_inner_address: Option<String> as "HOST:PORT" = None;
    /// Whether a topic is created automatically when a Kafka client uses one that does not exist. The client's access
    /// key must allow `CreateStream`. Use the same value on all nodes.
    kafka_auto_create_topics: bool = TopicDefaults::default().auto_create;
    /// The default number of partitions for topics that Kafka clients create. It applies to automatically created
    /// topics, and to requests that do not specify a partition count. Use the same value on all nodes.
    kafka_default_partitions: usize = TopicDefaults::default().default_partitions.0 as usize, bound = "1 to 10000";
    /// How the node compresses the records that Kafka consumers fetch. `auto` compresses only if the producer or the topic
    /// asked for it, and only with a codec that every build of the client has. `always` compresses all records, and sends
    /// LZ4 to Java. A named codec applies to all clients, and those that lack it fail.
    kafka_fetch_compression: FetchCompression = FetchCompression::Auto;
    /// Web origins whose pages can call the Kinesis API without an access key, such as `https://app.example`, or `*`
    /// for all origins. This setting applies when the browser runs on the same machine as the node. Pages served from
    /// that machine are always allowed. The console also accepts requests for the host names of these origins.
    web_origins: Vec<String> as "ORIGIN,..." = Vec::new();
    /// The hosts that nodes are allowed to connect to for deliveries and triggers, such as `minio:9000`,
    /// `*.amazonaws.com` or `10.0.0.0/8`. If the list is empty, no hosts are allowed.
    outgoing_hosts: Vec<String> as "HOST,..." = Vec::new();
    /// An HTTP proxy for outgoing requests, such as `http://proxy:3128` or `http://USER:PASSWORD@proxy:3128`. The node
    /// ignores the environment variable `HTTPS_PROXY`.
    outgoing_proxy: Option<String> as "URL" = None;
    /// Hosts that the node connects to directly instead of through `outgoing_proxy`, in the same format as
    /// `outgoing_hosts`.
    outgoing_no_proxy: Vec<String> as "HOST,..." = Vec::new();
    /// A file with a web identity token, such as a Kubernetes service account token. If a connection (see
    /// `thalweg connection`) specifies a role, the node exchanges this token for temporary credentials at the AWS
    /// Security Token Service (STS).
    outgoing_token_file: Option<PathBuf> as "FILE" = None;
    /// The STS endpoint at which the node obtains temporary credentials. The default is the AWS endpoint for the
    /// connection's region. `outgoing_hosts` must allow the endpoint, even if you use the default.
    outgoing_sts_url: Option<String> as "URL" = None;
    /// An AWS credentials file, which is used by connections (see `thalweg connection`) that specify a profile. The
    /// node reads the file again for each request.
    outgoing_credentials_file: Option<PathBuf> as "FILE" = None;
    /// A folder to which nodes can deliver records. All nodes must use the same folder, for example on a shared file
    /// system.
    outgoing_dir: Option<PathBuf> as "FOLDER" = None;
    /// For testing only: store each bucket as a folder in `outgoing_dir` instead of in object storage. This setting
    /// applies only while the cluster has no default connection.
    buckets_as_folders: bool = false;
    /// Whether deliveries and triggers resume automatically after the whole cluster restarts at new addresses. Such a
    /// cluster may be a copy of one that is still running. If `false`, deliveries and triggers are therefore suspended
    /// until you run `thalweg admin confirm-move`.
    confirm_move: bool = false;
    /// A file with a bearer token. If set, all requests to the admin port except health checks require the header
    /// `Authorization: Bearer TOKEN`.
    metrics_token_file: Option<PathBuf> as "FILE" = None;
    /// A file with the keys that encrypt (seal) the secrets in the data directory, one key per line. The node encrypts
    /// with the last key, and can decrypt with any of them. Once its secrets are encrypted, the node does not start
    /// without the matching key.
    sealing_key_file: Option<PathBuf> as "FILE" = None;
    /// A file with the keys that encrypt records, which must be the same on all nodes. Each line contains a name and a
    /// key from `openssl rand -hex 32`. If several lines have the same name, the last one encrypts new records. The
    /// node rereads the file every second. Records cannot be read without the key that encrypted them, so keep a copy
    /// of the file.
    encryption_key_file: Option<PathBuf> as "FILE" = None;
    /// How often the node verifies that AWS KMS still allows the keys that it has cached. A key that is disabled in KMS
    /// stays usable for up to this long. The node verifies its keys at least once a day.
    #[serde(with = "duration::setting")]
    encryption_kms_recheck: Duration = Duration::from_secs(300), at_least = Duration::from_secs(1);
    /// Which shards get per-shard metrics, with the labels `stream` and `shard`. `all` includes every shard that is
    /// accessed through this node. `monitored` includes only streams for which you have called
    /// `EnableEnhancedMonitoring`, which limits the number of series in a cluster with many shards.
    shard_metrics: ShardMetrics = ShardMetrics::All;
    /// The AWS region that is assumed for Kinesis requests that do not specify one.
    region: String as "REGION" = GatewayConfig::default().region;
    /// The AWS account id that appears in all Kinesis ARNs.
    account: String as "DIGITS" = GatewayConfig::default().account, bound = "12 digits";
    /// Whether each AWS region has its own streams. With `shared`, a Kinesis request can access all streams, regardless
    /// of its region. With `separate`, a request can access only the streams of the region that it was signed for.
    regions: Regions = GatewayConfig::default().regions;
    /// Whether Kinesis control plane operations are rate-limited. `kinesis` applies the same limits as AWS, and
    /// `unlimited` applies none. This setting does not affect shard throughput limits, which are configured per stream.
    account_limits: AccountLimits = GatewayConfig::default().account_limits;
    /// The endpoint URL that the node returns to Kinesis Video clients, such as `https://video.example`. Set it if
    /// clients connect through a proxy. By default, the node returns the address that the client connected to, or
    /// `advertise_public` if that address has no port.
    video_endpoint: Option<String> as "URL" = None, bound = "a URL without a path";
    /// Certificates for TLS, and which connections need it.
    tls: Option<TlsSettings> = None;
    /// How long a node can be unreachable, or have a stalled or unreadable disk, before the cluster declares it dead and
    /// rebuilds its replicas on other nodes.
    #[serde(with = "duration::setting")]
    node_dead_after: Duration = Duration::from_secs(300), at_least = Duration::from_secs(1);
    /// How long you can roll back after an upgrade. Once all nodes have run the newer version for this long, the
    /// cluster enables the new features, and you can no longer return to the older version.
    #[serde(with = "duration::setting")]
    rollback_window: Duration = Duration::from_secs(3_600);
    /// How long a shard of an on-demand stream must have high traffic before it is split.
    #[serde(with = "duration::setting")]
    on_demand_split_after: Duration = Duration::from_secs(180), at_least = Duration::from_secs(1);
    /// How long two adjacent shards of an on-demand stream must have low traffic before they are merged.
    #[serde(with = "duration::setting")]
    on_demand_merge_after: Duration = Duration::from_secs(1_800), bound = "at least `on_demand_split_after`";
    /// The maximum number of shard splits and merges that the cluster starts per minute, across all on-demand streams.
    /// 0 disables automatic scaling.
    on_demand_reshards_per_minute: usize = 30;
    /// How often shard leaders check for expired records.
    #[serde(with = "duration::setting")]
    retention_interval: Duration = Duration::from_secs(60), at_least = Duration::from_secs(1);
    /// How long the records of a compacted topic stay uncompacted. In production, set it longer than the time for which
    /// producers retry a write. A closed shard is deleted after twice this time, so a later retry of a write to that
    /// shard can be stored as a duplicate.
    #[serde(with = "duration::setting")]
    compaction_window: Duration = thalweg_compaction::Options::default().window, at_least = Duration::from_secs(1);
    /// The uncompacted size at which a shard of a compacted topic is compacted. A shard that stays below this size is
    /// compacted after a day, or sooner if the topic's settings require it.
    #[serde(with = "size::setting")]
    compaction_min_bytes: u64 = thalweg_compaction::Options::default().min_bytes;
    /// The maximum memory for the record keys that the node is compacting, at about 34 bytes per key. A small
    /// `memory_bytes` lowers this limit. If the keys do not fit, the node reads the log several times.
    #[serde(with = "size::setting")]
    compaction_memory_bytes: u64 = thalweg_compaction::Options::default().memory_bytes as u64, at_least = 1024;
    /// What the node does at startup if its record store (the on-disk database of records) is damaged. If `true`, it
    /// moves the store aside and rebuilds its data from other nodes. If `false`, it refuses to start. Do not enable
    /// this if any stream has a single replica, because data that exists only on this node would be lost.
    rebuild_damaged_store: bool = false;
    /// Whether the record store (the on-disk database of records) uses direct I/O, if the file system supports it.
    /// Direct I/O bypasses the page cache, so that the store's writes do not slow down the write-ahead log. Turn it off
    /// if the node reports that the record store cannot write even though the disk has free space.
    direct_io: bool = true;
    /// The amount of memory that this node may use. The node derives the limits for its caches, queues and requests
    /// from this value. The default is the container's memory limit or, if there is none, the machine's memory.
    #[serde(default, deserialize_with = "size::optional")]
    memory_bytes: Option<u64> = None, bound = "at least 256MiB";
    /// The size of the in-memory cache of recent records. The cache serves follower replicas, and readers at the end of
    /// a shard. It is capped at a quarter of `memory_bytes`.
    #[serde(with = "size::setting")]
    cache_bytes: u64 = 128 * MIB;
    /// The disk space to keep free. The node rejects new records when free space falls below this value. The node
    /// always reserves at least four times `segment_bytes` and 0.4% of its data, even if you set a smaller value.
    #[serde(with = "size::setting")]
    reserve_bytes: u64 = 256 * MIB, bound = "less than the disk size minus `segment_bytes`";
    /// The size of each file (segment) of the write-ahead log. The minimum ensures that a segment can hold several
    /// record batches of the maximum size. Values above 2 GiB are treated as 2 GiB.
    #[serde(with = "size::setting")]
    segment_bytes: u64 = 64 * MIB, at_least = 48 * MIB;
    /// How large the write-ahead log can grow before the node immediately moves committed records from it to the record
    /// store. Values below `segment_bytes` or above 16 GiB are adjusted to that limit. If the log keeps growing, the
    /// node rejects new records once the log reaches 3.5 times this value or 1.75 GiB, whichever is larger.
    #[serde(with = "size::setting")]
    hot_tail_bytes: u64 = 256 * MIB;
    /// How much data a busy node may leave in old files of the write-ahead log instead of copying it to the record
    /// store. At this limit, the node accepts writes only as fast as it copies. Each TiB takes up to 25 MB of memory.
    #[serde(with = "size::setting")]
    uncopied_bytes_max: u64 = 1024 * 1024 * MIB;
}
