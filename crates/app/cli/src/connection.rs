//! The connection of a command to its cluster: endpoints, time limits, and what is shown while the command waits.
//!
//! Holds: `--timeout` bounds the whole command, not each of its calls; a command that waits longer than
//! half a second shows what it waits for.

use std::env;
use std::fmt::Display;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use thalweg_aws_protocol::arn::StreamArn;
use thalweg_client::internal::on_outdated_view;
use thalweg_client::{ArnScope, Client, Cluster, ConnectError, Credentials, Options, Streams, TlsFiles, environment};
use tokio::time::Instant;

use crate::args::ConnectArgs;
use crate::context::Context;
use crate::credentials;
use crate::exit::{self, Exit, Failure};
use crate::names::StreamArg;
use crate::output::tell;
use crate::progress;

pub(crate) const ENDPOINT_VARIABLE: &str = "THALWEG_ENDPOINT";
/// The setting of nodes: commands beside a node reach the others as it does.
const INNER_DOMAIN_VARIABLE: &str = "THALWEG_INNER_DOMAIN";
const ZONE_VARIABLE: &str = "THALWEG_ZONE";
/// Time limit of each call if `--timeout` is not given.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// A command's connection to its cluster. All calls share the time limit of the command.
pub struct Connection {
    client: Client,
    deadline: Option<Instant>,
}

impl ConnectArgs {
    /// Connects to the cluster that the options name.
    pub fn open(&self) -> Result<Connection, Failure> {
        let deadline = self.timeout.map(|timeout| Instant::now() + timeout);
        Ok(Connection { client: self.client()?, deadline })
    }

    /// As [`ConnectArgs::open`], for a command about a stream. If an ARN names the stream, checks that it is of this cluster.
    pub async fn open_for(&self, stream: &StreamArg) -> anyhow::Result<Connection> {
        let connection = self.open()?;
        connection.check_arn(stream).await?;
        Ok(connection)
    }

    /// As [`ConnectArgs::open_for`], for a command about one stream or about all.
    pub async fn open_for_any(&self, stream: Option<&StreamArg>) -> anyhow::Result<Connection> {
        match stream {
            Some(stream) => self.open_for(stream).await,
            None => Ok(self.open()?),
        }
    }

    /// A client with `--timeout` as the limit of each call.
    pub fn client(&self) -> Result<Client, Failure> {
        let context = self.with_context()?;
        self.client_with(|endpoints| credentials::find(&context, endpoints))
    }

    /// As [`ConnectArgs::client`], with the key that `credentials` returns for the endpoints.
    pub fn client_with(
        &self,
        credentials: impl FnOnce(&[String]) -> Result<Option<Credentials>, Failure>,
    ) -> Result<Client, Failure> {
        let variable = env::var_os(ENDPOINT_VARIABLE).map(|value| value.to_string_lossy().into_owned());
        let context = self.with_context()?;
        let (endpoints, source) = endpoints(&context.endpoint, variable.as_deref());
        let mut options = Options::new(endpoints);
        options.request_timeout = self.timeout.unwrap_or(TIMEOUT_DEFAULT);
        options.credentials = credentials(&options.endpoints)?;
        options.tls = context.tls_files()?;
        options.zone = self.zone.clone().or_else(|| env::var(ZONE_VARIABLE).ok()).map(|zone| zone.trim().to_owned());
        options.inner_domain = env::var(INNER_DOMAIN_VARIABLE).unwrap_or_default();
        Client::connect(options).inspect(|client| on_outdated_view(client, warn_of_outdated_view)).map_err(|error| {
            match error {
                ConnectError::NoEndpoint => {
                    Failure::usage(format!("{source} is empty: specify at least one node as host:port"))
                }
                ConnectError::BadEndpoint { .. } => Failure::usage(format!("{source}: {error}")),
            }
        })
    }

    /// How long to wait for work in the cluster: the option for this work (`said`), or else `--timeout`,
    /// or else the default.
    pub fn patience(&self, said: Option<Duration>, default: Duration) -> Duration {
        said.or(self.timeout).unwrap_or(default)
    }
}

impl Context {
    /// These files, or else those of the variables. An empty variable counts as unset.
    fn tls_files(&self) -> Result<TlsFiles, Failure> {
        let file = |flag: &Option<PathBuf>, variable| {
            let variable = || env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from);
            flag.clone().or_else(variable)
        };
        let certificate = file(&self.tls_certificate, "THALWEG_TLS_CERTIFICATE");
        let identity = match (certificate, file(&self.tls_key, "THALWEG_TLS_KEY")) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (Some(_), None) => {
                return Err(Failure::usage(
                    "--tls-certificate needs --tls-key, the file with the matching private key",
                ));
            }
            (None, Some(_)) => {
                return Err(Failure::usage(
                    "--tls-key needs --tls-certificate, the file with the matching certificate",
                ));
            }
        };
        Ok(TlsFiles { identity, authority: file(&self.tls_authority, "THALWEG_TLS_AUTHORITY") })
    }
}

/// Warns only once, although some commands have several clients.
fn warn_of_outdated_view(address: &str) {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tell(&format!(
            "warning: {address} is cut off from most other nodes, and no node with a current view responds, so this \
             result may be outdated: see `thalweg status`"
        ));
    });
}

/// The endpoints, and the name of their source. An empty variable counts as unset.
fn endpoints(flag: &[String], variable: Option<&str>) -> (Vec<String>, &'static str) {
    if flag.is_empty() {
        return (environment::endpoints(variable.unwrap_or_default()), ENDPOINT_VARIABLE);
    }
    let named = |text: &&String| !thalweg_types::trim_invisible(text).is_empty();
    (flag.iter().filter(named).cloned().collect(), "--endpoint")
}

impl Connection {
    /// The client, with the rest of the command's time as the limit of each call.
    pub fn client(&self) -> Client {
        match self.deadline {
            None => self.client.clone(),
            Some(deadline) => self.client.with_request_timeout(deadline.saturating_duration_since(Instant::now())),
        }
    }

    /// Calls about streams.
    pub fn streams(&self) -> Streams {
        self.client().streams()
    }

    /// Calls about the cluster itself.
    pub fn cluster(&self) -> Cluster {
        self.client().cluster()
    }

    /// A client for an optional check, which must leave most of the command's time for the actual work.
    pub fn advisory_client(&self) -> Client {
        let share = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()) / 3);
        self.client.with_request_timeout(share.unwrap_or(TIMEOUT_DEFAULT))
    }

    /// A client without the deadline of the command, for waits that have their own time limit.
    pub fn watcher(&self) -> &Client {
        &self.client
    }

    /// Waits for an answer. If that takes longer than half a second, shows on stderr what the command is
    /// doing and, if no node can be reached, why. If stderr is not a terminal, reports only such trouble, so that captured
    /// output does not depend on how fast the cluster responds.
    pub async fn wait<T>(&self, doing: impl Display, answer: impl Future<Output = T>) -> T {
        let is_terminal = std::io::stderr().is_terminal();
        let text = || trouble(&self.client, &doing).or_else(|| is_terminal.then(|| doing.to_string()));
        progress::with_progress(text, answer).await
    }

    /// As [`Connection::wait`], with a text that shows the progress, even if stderr is not a terminal.
    pub async fn watch<T>(&self, doing: impl Fn() -> String, answer: impl Future<Output = T>) -> T {
        progress::with_progress(|| Some(trouble(&self.client, doing()).unwrap_or_else(&doing)), answer).await
    }

    /// Waits for something that may come at any time. Shows a message only if no node can be reached, or a shard not read.
    pub async fn attend<T>(&self, doing: impl Display, work: impl Future<Output = T>) -> T {
        progress::with_progress(|| trouble(&self.client, &doing), work).await
    }

    /// As [`Connection::wait`], for a change. If its outcome is unknown, the error names `look`, the
    /// command that shows the outcome.
    pub async fn change<T, E>(
        &self,
        doing: impl Display,
        look: &str,
        answer: impl Future<Output = Result<T, E>>,
    ) -> anyhow::Result<T>
    where
        anyhow::Error: From<E>,
    {
        let outcome = self.wait(&doing, answer).await;
        outcome.map_err(|error| exit::while_changing(error.into(), doing.to_string(), look))
    }

    /// Refuses an ARN that means no stream of this cluster, or one that has another name here.
    async fn check_arn(&self, stream: &StreamArg) -> anyhow::Result<()> {
        let Some(arn) = stream.arn() else { return Ok(()) };
        let scope = self.wait("fetching the cluster's account ID", self.cluster().arn_scope()).await?;
        Ok(arn_within(arn, &scope)?)
    }
}

/// What to say while a command waits because no node can be reached, or a shard not read.
pub fn trouble(client: &Client, doing: impl Display) -> Option<String> {
    let why = client.connection_trouble().or_else(|| Some(client.read_trouble()?.message))?;
    Some(format!("{doing}: {why}; trying again"))
}

fn arn_within(arn: &StreamArn, scope: &ArnScope) -> Result<(), Failure> {
    if let Some(account) = scope.account.as_ref().filter(|account| **account != arn.account) {
        let text = format!("`{arn}` belongs to account {}, but this cluster is account {account}", arn.account);
        return Err(Failure::new(Exit::NotFound, text));
    }
    if scope.separate_region.as_ref().is_some_and(|home| *home != arn.region) {
        let (stream, region) = (&arn.stream, &arn.region);
        let text =
            format!("this cluster keeps streams separate by region: refer to this stream as `{stream}@{region}`");
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `stream delete` would otherwise delete the stream of the same name in the cluster's own region.
    #[test]
    fn an_arn_of_another_region_does_not_name_the_stream_of_this_one() {
        let stream: StreamArg = "arn:aws:kinesis:eu-west-1:000000000000:stream/orders".parse().unwrap();
        let scope = |region: Option<&str>| ArnScope { account: None, separate_region: region.map(str::to_owned) };
        let check = |region| arn_within(stream.arn().unwrap(), &scope(region)).map_err(|refused| refused.to_string());
        assert!(check(Some("us-east-1")).unwrap_err().contains("`orders@eu-west-1`"));
        assert_eq!((check(Some("eu-west-1")), check(None)), (Ok(()), Ok(())));
    }

    #[test]
    fn a_flag_wins_over_the_variable_and_an_empty_variable_is_none() {
        let default = vec!["127.0.0.1:4567".to_owned()];
        for unset in [None, Some(""), Some(" \r\n"), Some(",")] {
            assert_eq!(endpoints(&[], unset).0, default, "{unset:?}");
        }
        assert_eq!(endpoints(&[], Some("a:1, b:2,")).0, ["a:1", "b:2"]);
        assert_eq!(endpoints(&["c:3".to_owned()], Some("a:1")), (vec!["c:3".to_owned()], "--endpoint"));
        assert!(endpoints(&[String::new()], Some("a:1")).0.is_empty(), "an empty flag is a mistake");
    }
}
