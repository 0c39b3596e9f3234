//! Load through the Kinesis API, as an AWS client sends it: real connections, signed requests, checked answers.
//!
//! ```text
//!   requests (encoded before the clock runs) ──► put ──► connection ══ HTTP ══► the front
//!                                                get ──►     │
//!                        answers decoded, every record's number counted ◄┘
//!   program: an AWS SDK in place of put and connection
//!   compare, native: the native API in turns with it, with the same batches at the same rate
//! ```
//! Holds: the CPU time of the generator is never counted as the servers'; an answer that is not a
//! success for every record is a failure.

mod compare;
mod connection;
mod get;
mod native;
mod program;
mod put;
mod requests;

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;

use clap::{Args, ValueEnum};
use thalweg_aws_protocol::Format;
use thalweg_tls::dial::Dialler;
use thalweg_types::SystemClock;

use super::report::Report;
use super::session::Session;
use crate::exit::Failure;

pub(super) use get::catch_up;
use program::ProgramInfo;
pub(super) use put::produce;

/// Maximum of records in a request.
const BATCH_RECORDS_MAX: u32 = 500;
/// An access key id for clusters that do not check signatures.
const ANY_KEY: &str = "thalweg-bench";

/// The API through which the load goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Api {
    /// gRPC, as used by the client library
    Native,
    /// HTTP, as used by AWS SDKs
    Kinesis,
}

/// Format of the bodies of requests and answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Encoding {
    /// application/x-amz-json-1.1
    Json,
    /// application/x-amz-cbor-1.1
    Cbor,
}

/// The API with which the Kinesis API is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ComparedApi {
    /// The native API, in alternating rounds
    Native,
}

/// Options of the Kinesis API.
#[derive(Args, Clone, Debug)]
pub(super) struct ApiArgs {
    /// API to measure; the options below apply to `kinesis`
    #[arg(long, value_enum, default_value = "native", help_heading = "Kinesis API")]
    pub(super) api: Api,
    /// Encoding of request and response bodies
    #[arg(long, value_enum, default_value = "json", help_heading = "Kinesis API")]
    format: Encoding,
    /// Also measure the overhead of the Kinesis API, by alternating with the native API at the same batch size and rate
    #[arg(long, value_enum, value_name = "API", help_heading = "Kinesis API")]
    compare: Option<ComparedApi>,
    /// Number of rounds per API with --compare
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    #[arg(help_heading = "Kinesis API")]
    turns: u32,
    /// Give each request an invocation ID, as AWS SDKs do, so that the cluster checks it for retries
    #[arg(long, help_heading = "Kinesis API")]
    invocation_ids: bool,
    /// Sign requests with this access key
    #[arg(long, env = "AWS_ACCESS_KEY_ID", hide_env_values = true, value_name = "ID", requires = "secret_key")]
    #[arg(help_heading = "Kinesis API")]
    access_key: Option<String>,
    /// Secret of the access key
    #[arg(long, env = "AWS_SECRET_ACCESS_KEY", hide_env_values = true, value_name = "SECRET")]
    #[arg(help_heading = "Kinesis API")]
    secret_key: Option<String>,
}

impl ApiArgs {
    pub(super) fn is_kinesis(&self) -> bool {
        self.api == Api::Kinesis
    }

    fn format(&self) -> Format {
        match self.format {
            Encoding::Json => Format::Json,
            Encoding::Cbor => Format::Cbor,
        }
    }

    /// Whether the native API is measured too, in turns.
    pub(super) fn compares(&self) -> bool {
        self.compare.is_some()
    }

    /// Adds the operation, the format and the client to the report. `client` describes the program that
    /// sent the requests, if it was not the built-in client.
    pub(super) fn tell(&self, report: &mut Report, operation: &str, client: Option<&ProgramInfo>) {
        let built_in = ProgramInfo {
            sdk: "thalweg bench".to_owned(),
            content_type: self.format().content_type().to_owned(),
            http: "HTTP/1.1".to_owned(),
        };
        let ProgramInfo { sdk, content_type, http } = client.unwrap_or(&built_in);
        report.set("api", "kinesis");
        report.set("operation", operation);
        report.set("format", &**content_type);
        report.set("client", &**sdk);
        report.set("http", &**http);
        report.fact("through", format!("{operation}, {content_type} over {http}"));
        report.fact("client", sdk);
    }

    /// How many times the front is measured.
    pub(super) fn turns(&self) -> u32 {
        if self.compare.is_some() { self.turns } else { 1 }
    }
}

/// Options of producing through the Kinesis API.
#[derive(Args, Clone, Debug)]
pub(super) struct PutArgs {
    /// Records per request: 1 sends PutRecord, more send PutRecords
    #[arg(long, value_name = "N", default_value_t = BATCH_RECORDS_MAX, help_heading = "Kinesis API")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(BATCH_RECORDS_MAX)))]
    batch_records: u32,
    /// Program that sends the requests with an AWS SDK, instead of the built-in client; the SDK chooses the format of
    /// the bodies. See tests/clients/load for example programs and their interface; `make bench` accepts `rust` and
    /// `java` as their names
    #[arg(long, value_name = "PROGRAM", conflicts_with = "format", help_heading = "Kinesis API")]
    client: Option<PathBuf>,
}

/// Where requests go, and how they are encoded and signed.
struct Target {
    addresses: Vec<String>,
    format: Format,
    access_key: String,
    secret: String,
    clock: SystemClock,
    /// Set if requests have invocation ids.
    next_invocation: Option<AtomicU64>,
    /// Opens connections with TLS, if the endpoint of the command asks for it.
    tls: Option<Dialler>,
}

impl Target {
    /// All nodes that are connected.
    async fn of(session: &Session, api: &ApiArgs) -> anyhow::Result<Target> {
        let nodes = session.client.cluster().describe().await?.nodes;
        let addresses: Vec<_> =
            nodes.into_iter().filter(|node| node.connected).map(|node| node.public_address).collect();
        if addresses.is_empty() {
            return Err(Failure::usage("no node is connected").into());
        }
        let known = |value: &Option<String>| value.clone().unwrap_or_else(|| ANY_KEY.to_owned());
        let (access_key, secret) = (known(&api.access_key), known(&api.secret_key));
        let tls = session.client.tls().cloned().map(Dialler::for_http1_client);
        let next_invocation = api.invocation_ids.then(AtomicU64::default);
        Ok(Target { addresses, format: api.format(), access_key, secret, clock: SystemClock, next_invocation, tls })
    }
}
