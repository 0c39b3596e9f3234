//! The crate table and the fences, as data.
//!
//! It is the table of ARCHITECTURE.md. Change both together, and give the reason in the commit.

/// A crate, and the workspace crates that it may use.
pub(crate) struct Row {
    /// The name of its folder; the package is `thalweg-NAME`, the binary's is `thalweg`.
    pub(crate) name: &'static str,
    /// A crate may only use crates on its own floor or lower ones.
    pub(crate) floor: u8,
    /// The crates that its shipped code may use. Its tests may also use all crates on lower floors.
    pub(crate) uses: &'static [&'static str],
}

/// All crates under `crates/`.
pub(crate) const TABLE: &[Row] = &[
    Row { name: "types", floor: 0, uses: &[] },
    Row { name: "input", floor: 1, uses: &["types"] },
    Row { name: "catalog", floor: 1, uses: &["types"] },
    Row { name: "proto", floor: 1, uses: &["types", "catalog"] },
    Row { name: "aws-protocol", floor: 1, uses: &["types"] },
    Row { name: "memory", floor: 1, uses: &[] },
    Row { name: "lanes", floor: 1, uses: &["types"] },
    Row { name: "lease-tables", floor: 1, uses: &["types"] },
    Row { name: "wal", floor: 1, uses: &["types"] },
    Row { name: "sealing", floor: 1, uses: &["types", "input"] },
    Row { name: "storage", floor: 1, uses: &["types", "wal", "sealing"] },
    Row { name: "egress", floor: 1, uses: &["types", "input"] },
    Row { name: "formats", floor: 1, uses: &["types"] },
    Row { name: "tls", floor: 1, uses: &["types", "input"] },
    Row { name: "raft", floor: 2, uses: &["types", "storage"] },
    Row { name: "sql-filter", floor: 2, uses: &["types", "formats"] },
    Row { name: "access", floor: 2, uses: &["types", "catalog", "proto", "aws-protocol"] },
    Row { name: "client", floor: 2, uses: &["types", "input", "proto", "catalog", "lanes", "lease-tables", "tls"] },
    Row { name: "node-handles", floor: 2, uses: &["types", "catalog", "proto", "client"] },
    Row { name: "backup", floor: 3, uses: &["types", "egress", "client"] },
    Row { name: "shard", floor: 3, uses: &["types", "memory", "catalog", "proto", "lease-tables", "raft"] },
    Row { name: "controller", floor: 3, uses: &["types", "proto", "catalog", "raft"] },
    Row {
        name: "aws-api",
        floor: 3,
        uses: &["types", "memory", "catalog", "proto", "aws-protocol", "access", "client"],
    },
    Row {
        name: "consumer-groups",
        floor: 3,
        uses: &["types", "catalog", "proto", "sql-filter", "client", "node-handles"],
    },
    Row { name: "jobs", floor: 3, uses: &["types", "catalog", "proto", "consumer-groups", "node-handles"] },
    Row {
        name: "lambda",
        floor: 3,
        uses: &["types", "memory", "input", "catalog", "proto", "egress", "access", "client", "node-handles", "jobs"],
    },
    Row {
        name: "delivery",
        floor: 3,
        uses: &[
            "types",
            "memory",
            "catalog",
            "proto",
            "egress",
            "formats",
            "client",
            "consumer-groups",
            "jobs",
            "lambda",
            "node-handles",
        ],
    },
    Row {
        name: "triggers",
        floor: 3,
        uses: &[
            "types",
            "memory",
            "input",
            "formats",
            "catalog",
            "proto",
            "lanes",
            "egress",
            "sql-filter",
            "client",
            "consumer-groups",
            "jobs",
            "lambda",
        ],
    },
    Row {
        name: "health",
        floor: 3,
        uses: &["types", "input", "catalog", "proto", "client", "node-handles", "consumer-groups"],
    },
    Row { name: "queues", floor: 3, uses: &["types", "catalog", "proto", "client", "node-handles", "jobs"] },
    Row {
        name: "record-api",
        floor: 3,
        uses: &["types", "memory", "catalog", "proto", "sql-filter", "client", "node-handles"],
    },
    Row { name: "console", floor: 3, uses: &["types", "input", "catalog", "proto", "access", "client"] },
    Row { name: "sql", floor: 3, uses: &["types", "input", "egress", "tls", "formats", "sql-filter", "client"] },
    Row { name: "cli", floor: 3, uses: &["types", "input", "aws-protocol", "sealing", "egress", "client"] },
    Row { name: "sql-cli", floor: 3, uses: &["types", "input", "client", "sql", "cli"] },
    Row { name: "server", floor: 4, uses: SERVER_BUILDS },
    Row { name: "thalweg", floor: 5, uses: BINARY_BUILDS },
];

/// The crates behind the commands.
const BINARY_BUILDS: &[&str] = &[
    "types",
    "input",
    "aws-protocol",
    "lanes",
    "tls",
    "sql-filter",
    "client",
    "backup",
    "lambda",
    "cli",
    "sql-cli",
    "server",
];

/// The server builds all parts, so it may use them all.
const SERVER_BUILDS: &[&str] = &[
    "types",
    "input",
    "proto",
    "catalog",
    "wal",
    "memory",
    "lease-tables",
    "sealing",
    "storage",
    "tls",
    "raft",
    "access",
    "client",
    "node-handles",
    "shard",
    "controller",
    "aws-api",
    "consumer-groups",
    "egress",
    "jobs",
    "lambda",
    "delivery",
    "triggers",
    "queues",
    "health",
    "record-api",
    "console",
];

/// Libraries that only some crates may use.
pub(crate) struct Fence {
    /// The subject of the libraries, for the message.
    pub(crate) what: &'static str,
    /// Package names; a trailing `*` stands for any ending.
    pub(crate) packages: &'static [&'static str],
    /// Crates that may use them.
    pub(crate) only: &'static [&'static str],
    /// Whether it also applies to tests.
    pub(crate) tests_too: bool,
}

/// The fences.
pub(crate) const FENCES: &[Fence] = &[
    Fence {
        what: "RocksDB",
        packages: &["rust-rocksdb", "rocksdb", "rust-librocksdb-sys", "librocksdb-sys"],
        only: &["storage"],
        tests_too: true,
    },
    Fence { what: "openraft", packages: &["openraft", "openraft-*"], only: &["raft"], tests_too: true },
    Fence {
        what: "protobuf and its code generation",
        packages: &["prost", "prost-types", "prost-build", "tonic-prost", "tonic-prost-build", "tonic-types"],
        only: &["proto"],
        tests_too: true,
    },
    Fence {
        what: "schemas of protobuf",
        packages: &["prost-reflect", "protox"],
        only: &["proto", "sql"],
        tests_too: true,
    },
    Fence {
        what: "DataFusion",
        packages: &["datafusion", "datafusion-*", "arrow", "arrow-*"],
        only: &["sql"],
        tests_too: true,
    },
    Fence {
        what: "HTTP",
        packages: &["axum", "axum-*", "hyper", "hyper-*", "reqwest", "tower-http"],
        only: &[
            // An error of the connection says whether a request was sent.
            "proto", "tls", "egress", "aws-api", "lambda", "triggers", "console", "server", "thalweg",
        ],
        tests_too: false,
    },
    Fence {
        what: "gRPC",
        packages: &["tonic", "tonic-build", "tonic-health", "tonic-reflection"],
        only: &[
            "proto",
            "raft",
            "client",
            "shard",
            "controller",
            "consumer-groups",
            "lambda",
            "delivery",
            "triggers",
            "queues",
            "health",
            "record-api",
            "server",
            "thalweg",
        ],
        tests_too: false,
    },
    Fence {
        what: "the async runtime",
        packages: &["tokio", "tokio-*"],
        only: &[
            // The id of a request belongs to the task that handles it.
            "proto",
            "memory",
            "storage",
            "tls",
            "egress",
            "raft",
            "access",
            "client",
            "node-handles",
            "backup",
            "sql",
            "cli",
            "sql-cli",
            "shard",
            "controller",
            "aws-api",
            "consumer-groups",
            "jobs",
            "lambda",
            "delivery",
            "triggers",
            "queues",
            "health",
            "record-api",
            "console",
            "server",
            "thalweg",
        ],
        tests_too: false,
    },
    Fence {
        what: "object storage",
        packages: &["object_store"],
        only: &["egress", "backup", "delivery", "sql"],
        tests_too: true,
    },
    Fence {
        what: "the command line",
        packages: &["clap", "clap_*", "comfy-table", "indicatif"],
        only: &["cli", "sql-cli", "thalweg"],
        tests_too: false,
    },
    Fence {
        what: "configuration files",
        packages: &["toml", "serde_path_to_error"],
        only: &["server", "thalweg"],
        tests_too: false,
    },
    Fence { what: "untyped errors", packages: &["anyhow"], only: &["cli", "sql-cli", "thalweg"], tests_too: false },
    Fence {
        what: "randomness",
        packages: &["rand", "rand_*", "getrandom"],
        only: &[
            "wal",
            "storage",
            "raft",
            "client",
            "shard",
            "controller",
            "aws-api",
            "delivery",
            "cli",
            "server",
            "thalweg",
        ],
        tests_too: false,
    },
];
