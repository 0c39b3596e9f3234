//! The Runtime API on the public port of a node.
//!
//! ```text
//!   AWS_LAMBDA_RUNTIME_API=HOST:PORT/functions/NAME[/SECRET]      or      NAME[.DOMAIN]:PORT
//! ```
//! Holds: if the function has a secret or the cluster requires access keys, only a runtime with the secret gets events. A
//! request for the next invocation outlasts the failures of other nodes, because runtimes end when it fails.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::any;
use http::request::Parts;
use http::{HeaderMap, StatusCode, Version, header};
use sha2::{Digest, Sha256};
use thalweg_access::{Access, AuditedCall, Auth, Peer, is_from_page};
use thalweg_catalog::{Catalog, Function};
use thalweg_client::functions::Taken;
use thalweg_proto::errors::Reason;
use tokio::sync::watch;

use crate::dispatcher::Dispatcher;
use crate::runtime_api::{self, Asked, ROOT, accepted, refusal};

/// The pause after the node with the inbox did not answer.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// For so long, AWS's runtimes keep a connection that they do not use. That of Go closes it after 90 s.
const CONNECTION_KEPT: Duration = Duration::from_secs(60);
/// The languages whose runtimes by AWS keep their connection during an invocation. That of Ruby closes it at once.
const KEEPING_LANGUAGES: [&str; 6] = ["dotnet", "go", "java", "nodejs", "python", "rust"];
/// Headers that a proxy adds.
const PROXY_HEADERS: [&str; 3] = ["forwarded", "via", "x-forwarded-for"];

/// An extension of requests. Its sender is dropped when their connection ends.
#[derive(Clone, Debug)]
pub struct ConnectionEnd(pub watch::Receiver<()>);

/// The routes of the Runtime API.
pub fn runtime_routes(dispatcher: Dispatcher, access: Arc<Access>) -> Router {
    let api = NodeApi { dispatcher, access };
    let handler = any(move |request: Request| async move { api.serve(request).await });
    Router::new().route("/functions/{*rest}", handler.clone()).route(&format!("{ROOT}{{*rest}}"), handler)
}

#[derive(Clone)]
struct NodeApi {
    dispatcher: Dispatcher,
    access: Arc<Access>,
}

/// The function and the secret in the path before that of the API, or else the function in the name of the host.
fn named<'a>(before: &'a str, host: &'a str) -> (&'a str, &'a str) {
    match before.trim_end_matches('/').strip_prefix("/functions/") {
        Some(path) => path.split_once('/').unwrap_or((path, "")),
        None => (host.split(['.', ':']).next().unwrap_or_default(), ""),
    }
}

/// Whether the end of the connection means that the runtime has ended. Proxies and scripts close theirs at any time.
fn keeps_its_connection(version: Version, headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    let language = agent.strip_prefix("aws-lambda-").and_then(|rest| rest.split('/').next());
    let is_known = language.is_some_and(|language| KEEPING_LANGUAGES.contains(&language));
    let closes = headers.get(header::CONNECTION).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"));
    is_known && version == Version::HTTP_11 && !closes && !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

fn is_admitted(function: &Function, shown: &str, auth: Auth) -> bool {
    match &function.secret {
        // The time of the comparison tells nothing about the secret.
        Some(secret) => Sha256::digest(secret.reveal()) == Sha256::digest(shown),
        None => auth != Auth::Required,
    }
}

impl NodeApi {
    async fn serve(&self, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let Some((before, asked)) = Asked::of(&head.method, head.uri.path()) else {
            return runtime_api::unknown_path();
        };
        if is_from_page(&head.headers) {
            return runtime_api::from_page();
        }
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let (name, secret) = named(before, host.or(head.uri.host()).unwrap_or_default());
        match asked {
            Asked::Next => return self.next(&head, name, secret).await,
            // Version 3 of the runtime for Node.js leaves the path out here. The id shows that it has got the invocation.
            Asked::Error(_) => {}
            Asked::Response(_) | Asked::StartError => {
                if let Err(refused) = self.admit(&head, name, secret).await {
                    return refused;
                }
            }
        }
        if let Some(finish) = asked.report(name, body).await
            && let Err(error) = self.dispatcher.finish(finish).await
        {
            tracing::debug!(%error, "cannot pass on a runtime's response");
        }
        accepted()
    }

    async fn admit(&self, head: &Parts, name: &str, secret: &str) -> Result<(), Response> {
        let (found, auth) = (self.dispatcher.find(name).await, self.access.auth());
        let why = match found {
            Ok(function) if is_admitted(&function, secret, auth) => return Ok(()),
            Err(error) if error.reason == Reason::Unavailable => {
                return Err(refusal(StatusCode::SERVICE_UNAVAILABLE, &error.message));
            }
            Err(error) if auth != Auth::Required => {
                let why =
                    format!("{}; AWS_LAMBDA_RUNTIME_API must have the form HOST:PORT/functions/NAME", error.message);
                // Runtimes print only the status.
                tracing::info!(why, "rejected a runtime");
                return Err(refusal(StatusCode::NOT_FOUND, &why));
            }
            _ => {
                "the function name or its secret is wrong: set AWS_LAMBDA_RUNTIME_API to \
                 HOST:PORT/functions/NAME/SECRET with the secret from `thalweg function change NAME --new-secret`, \
                 or use `thalweg function run`"
            }
        };
        let peer = head.extensions.get::<Peer>().copied();
        self.access.audit(&AuditedCall { key: None, peer, action: "RunFunction", stream: None }, Err(why));
        self.access.after_failed_signature(peer, "").await;
        Err(refusal(StatusCode::FORBIDDEN, why))
    }

    async fn next(&self, head: &Parts, name: &str, secret: &str) -> Response {
        loop {
            // A secret may have been replaced meanwhile.
            if let Err(refused) = self.admit(head, name, secret).await {
                return refused;
            }
            let mut catalog = self.dispatcher.parts().catalog.clone();
            let is_shut_out = |catalog: &Arc<Catalog>| {
                let auth = self.access.configured_auth().within(catalog);
                !catalog.function(name).is_some_and(|function| is_admitted(function, secret, auth))
            };
            let shut_out = async { catalog.wait_for(is_shut_out).await.is_ok() };
            let taken = tokio::select! {
                biased;
                true = shut_out => continue,
                taken = self.dispatcher.take(name, false) => taken,
            };
            match taken {
                Ok(Some(taken)) => return self.hand_out(head, taken),
                Ok(None) => {}
                Err(error) if *self.dispatcher.parts().stopping.borrow() => {
                    return refusal(StatusCode::SERVICE_UNAVAILABLE, &error.message);
                }
                Err(error) if error.reason == Reason::InvalidArgument => {
                    tracing::info!(why = error.message, "rejected a runtime");
                    return refusal(StatusCode::NOT_FOUND, &error.message);
                }
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Holds the invocation until it is over. Its answer may go through another node.
    fn hand_out(&self, head: &Parts, Taken { invocation, mut over }: Taken) -> Response {
        let connection = head.extensions.get::<ConnectionEnd>().cloned();
        let connection = connection.filter(|_| keeps_its_connection(head.version, &head.headers));
        let (dispatcher, id) = (self.dispatcher.clone(), invocation.id.clone());
        let timeout = Duration::from_millis(invocation.timeout_ms);
        let watch_runtime = async move {
            if let Some(ConnectionEnd(mut connection)) = connection
                && tokio::time::timeout(CONNECTION_KEPT, connection.changed()).await.is_ok()
            {
                // If the node has closed the connection, the invocation is lost and has not failed.
                if !*dispatcher.parts().stopping.borrow() {
                    let _ = dispatcher.finish(runtime_api::ended(id, "closed its connection")).await;
                }
                return;
            }
            tokio::time::sleep(timeout + CONNECTION_KEPT).await;
        };
        tokio::spawn(async move {
            tokio::select! {
                () = &mut over => {}
                () = watch_runtime => {}
            }
        });
        runtime_api::invocation(invocation, self.dispatcher.parts().clock.now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_names_the_function_or_else_the_host() {
        assert_eq!(named("/functions/mail", "node:4567"), ("mail", ""));
        assert_eq!(named("/functions/mail/hush/", "node:4567"), ("mail", "hush"));
        assert_eq!([named("", "mail:4567"), named("", "mail.shop.svc:4567")], [("mail", ""); 2]);
    }

    #[test]
    fn only_the_own_connection_of_a_known_runtime_tells_of_its_end() {
        let keeps = |headers: &[(&'static str, &'static str)]| {
            let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            keeps_its_connection(Version::HTTP_11, &headers.collect())
        };
        let python = ("user-agent", "aws-lambda-python/3.11.7-4.2.3");
        assert!(keeps(&[python]));
        for agent in ["curl/8.5.0", "aws-lambda-ruby/3.3", "aws-lambda-unknown/1.0"] {
            assert!(!keeps(&[("user-agent", agent)]), "{agent}");
        }
        assert!(!keeps(&[python, ("connection", "Close")]) && !keeps(&[python, ("x-forwarded-for", "10.0.0.1")]));
    }
}
