//! The options that most commands have: how to reach the cluster, and how to print results.

use clap::{Args, ValueEnum};
use thalweg_input::duration;

/// How to reach the cluster.
#[expect(missing_docs, reason = "the help of each option describes it")]
#[derive(Args, Clone, Debug, Default)]
pub struct ConnectArgs {
    /// The context to use, as listed by `thalweg context ls` [env: THALWEG_CONTEXT] [default: the current one]
    #[arg(long, value_name = "NAME", value_parser = crate::names::plain)]
    pub context: Option<String>,
    // `connection` reads the variable and the default. If clap did, it would show this option in every usage line.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', help = ENDPOINT_HELP)]
    pub endpoint: Vec<String>,
    /// The zone of this machine, to read records from the replicas there [env: THALWEG_ZONE]
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help = TIMEOUT_HELP)]
    pub timeout: Option<std::time::Duration>,
    #[arg(long, value_name = "FILE", help = CREDENTIALS_HELP)]
    pub credentials: Option<std::path::PathBuf>,
    #[arg(long, value_name = "FILE", conflicts_with = "credentials", help = TOKEN_FILE_HELP)]
    pub token_file: Option<std::path::PathBuf>,
    // The id differs from the flag, because some commands have an argument `role` of their own.
    #[arg(id = "cluster_role", long = "role", value_name = "NAME", value_parser = crate::names::plain)]
    #[arg(conflicts_with = "credentials", help = ROLE_HELP)]
    pub role: Option<String>,
    #[arg(long, value_name = "FILE", help = AUTHORITY_HELP)]
    pub tls_authority: Option<std::path::PathBuf>,
    #[arg(long, value_name = "FILE", help = CERTIFICATE_HELP)]
    pub tls_certificate: Option<std::path::PathBuf>,
    #[arg(long, value_name = "FILE", help = KEY_HELP)]
    pub tls_key: Option<std::path::PathBuf>,
}

const AUTHORITY_HELP: &str = "PEM file with the trusted CA certificates. If set, endpoints without http:// use TLS \
    [env: THALWEG_TLS_AUTHORITY] [default: those of this machine]";
const CERTIFICATE_HELP: &str =
    "PEM file with the client certificate, for nodes that require one [env: THALWEG_TLS_CERTIFICATE]";
const KEY_HELP: &str = "PEM file with the private key of the client certificate [env: THALWEG_TLS_KEY]";
const ENDPOINT_HELP: &str = "Addresses of one or more nodes; use https://HOST:PORT for TLS. The other nodes are \
    discovered automatically [env: THALWEG_ENDPOINT] [default: 127.0.0.1:4567]";
const CREDENTIALS_HELP: &str = "File with the access key, for clusters that require one \
     [env: THALWEG_CREDENTIALS] [default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY]";
const TOKEN_FILE_HELP: &str =
    "File with an OpenID Connect token, to use a role instead of an access key [env: THALWEG_TOKEN_FILE]";
const ROLE_HELP: &str = "The role to assume with the token [env: THALWEG_ROLE] [default: the only one that trusts it]";
const TIMEOUT_HELP: &str =
    "Timeout for the whole command, or for each request if the command streams records [default: 10s]";

/// Lets a `delete` that never asks take `--yes` as the others do.
#[derive(Args, Clone, Copy, Debug)]
pub struct UnaskedArgs {
    /// Has no effect: this command does not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

/// How to print results.
#[derive(Args, Clone, Copy, Debug)]
pub struct OutputArgs {
    /// Output format [default: table on a terminal, JSON lines otherwise]
    #[arg(short, long, value_enum)]
    pub output: Option<Format>,
}

/// The forms in which results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Aligned columns
    #[value(alias = "text")]
    Table,
    /// One JSON object per line
    Json,
}
