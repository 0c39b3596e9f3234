//! The admin port: liveness, readiness and metrics of the node.
//!
//! `/livez` only checks that the process answers. `/readyz` reports whether this node can serve clients,
//! by the rule in [`crate::health::readiness`], once its name leads to it. The health of the cluster is a metric and never a condition of
//! readiness: otherwise one lost node would take all others out of service. `/stoppable` reports whether a quorum depends on
//! this node, and `/prestop` waits while that holds up a rollout.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus_client::registry::Registry;
use thalweg_access::is_from_page;
use thalweg_aws_api::HtmlPage;
use tokio::sync::watch;

use crate::descriptors::Port;
use crate::health::checks::Checks;
use crate::health::stopping;
use crate::metrics;
use crate::ports::public::{self, Connections};
use crate::ports::wrong_port::OtherPort;

#[derive(Clone)]
struct Admin {
    /// The token that requests for anything but health must contain.
    token: Option<Arc<str>>,
    checks: Checks,
    /// Why the name of the node does not lead to it yet.
    unfound: watch::Receiver<Option<String>>,
    registry: Arc<Registry>,
}

/// Serves the port until `stop` is true.
pub(crate) async fn serve(
    port: Port,
    connections: Connections,
    (checks, unfound): (Checks, watch::Receiver<Option<String>>),
    other_port: OtherPort,
    registry: Registry,
    token: Option<Arc<str>>,
    stop: watch::Receiver<bool>,
) {
    let admin = Admin { token, checks, unfound, registry: Arc::new(registry) };
    let revision = deployment_revision();
    let router = Router::new()
        .route("/metrics", get(scrape))
        .fallback(index)
        .layer(middleware::from_fn_with_state(admin.clone(), guard))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(move |admin: State<Admin>| async move { (revision, readyz(admin).await) }))
        .route("/stoppable", get(stoppable))
        .route("/prestop", get(|admin: State<Admin>| async move { stopping::hold(&admin.checks).await }))
        .with_state(admin)
        .layer(middleware::from_fn_with_state(other_port, turn_away));
    public::serve(port, connections, router, None, None, stop).await;
}

/// The header by which a deployment tool recognises that this node has restarted with its new settings. The variable
/// is not a setting, because earlier versions refuse settings that they do not know.
fn deployment_revision() -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Some(revision) = std::env::var("DEPLOYMENT_REVISION").ok().and_then(|text| HeaderValue::try_from(text).ok())
    {
        headers.insert("deployment-revision", revision);
    }
    headers
}

async fn turn_away(State(port): State<OtherPort>, request: Request, next: Next) -> Response {
    if OtherPort::is_for_clients(&request) { port.refuse(request) } else { next.run(request).await }
}

/// Refuses requests without the token, and those that a web page sends.
async fn guard(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    let shown = headers.get(header::AUTHORIZATION).map(HeaderValue::as_bytes);
    let shown = shown.and_then(|value| value.strip_prefix(b"Bearer ")).unwrap_or_default();
    if admin.token.as_ref().is_some_and(|token| !is_same(token.as_bytes(), shown)) {
        let text = "this endpoint requires the header `Authorization: Bearer TOKEN`, with the token from \
                    `metrics_token_file`\n";
        return (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], text).into_response();
    }
    // A person who follows a link navigates; the script of a page does not.
    let is_navigation = headers.get("sec-fetch-mode").is_some_and(|mode| mode == "navigate");
    if is_from_page(headers) && !is_navigation {
        return (StatusCode::FORBIDDEN, "this port does not accept requests from web pages\n").into_response();
    }
    next.run(request).await
}

/// Compares in a time that depends only on the lengths.
fn is_same(token: &[u8], shown: &[u8]) -> bool {
    token.len() == shown.len() && token.iter().zip(shown).fold(0, |different, (a, b)| different | (a ^ b)) == 0
}

/// Answers all other paths: with a page of links for a browser, with a line of text for other clients.
async fn index(State(admin): State<Admin>, method: Method, uri: Uri, headers: HeaderMap) -> Response {
    if !HtmlPage::is_wanted(&method, &headers) {
        return (StatusCode::NOT_FOUND, "this port serves /livez, /readyz and /metrics\n").into_response();
    }
    let state = admin.checks.ready().map_or_else(|why| format!("not ready: {why}"), |()| "ready".to_owned());
    let page = HtmlPage::new(&format!("Thalweg node {}", admin.checks.node()))
        .text(&format!("This is the admin port of one node. The node is {state}."))
        .link("/livez", "whether the process is responding")
        .link("/readyz", "whether the node is ready, or what it is waiting for")
        .link("/stoppable", "whether the node can stop without costing a shard its quorum")
        .link("/metrics", "metrics in Prometheus format")
        .text("Clients connect to the public port, which is 4567 by default.");
    page.into_response(if uri.path() == "/" { StatusCode::OK } else { StatusCode::NOT_FOUND })
}

async fn readyz(State(admin): State<Admin>) -> impl IntoResponse {
    if let Some(why) = &*admin.unfound.borrow() {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"));
    }
    match admin.checks.ready() {
        Ok(()) => (StatusCode::OK, format!("ready\n{}", admin.checks.problems())),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n{}", admin.checks.problems())),
    }
}

async fn stoppable(State(admin): State<Admin>) -> impl IntoResponse {
    match admin.checks.dependents() {
        None => (StatusCode::OK, "stoppable\n".to_owned()),
        Some(dependents) => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", stopping::refusal(&dependents))),
    }
}

async fn scrape(State(admin): State<Admin>, headers: HeaderMap) -> impl IntoResponse {
    match metrics::answer(&admin.registry, &headers) {
        Ok((kind, text)) => (StatusCode::OK, [(header::CONTENT_TYPE, kind)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
