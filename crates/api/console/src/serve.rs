//! The way of a request: guards, session, page.
//!
//! Holds: at most [`PAGES_MAX`] pages are rendered at a time, each for at most [`PAGE_TIMEOUT`], and a page ends when its
//! browser goes away.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::Response;
use axum::routing::any;
use futures::future::BoxFuture;
use http::header::{ALLOW, SET_COOKIE};
use http::request::Parts;
use http::{Method, StatusCode};
use thalweg_access::{AuditedCall, Auth, Peer};
use thalweg_catalog::{CatalogOperation, FeatureLevel};
use thalweg_memory::Share;
use thalweg_proto::credentials::CallToken;
use tokio::time::timeout;

use crate::answer::{Answer, PageError};
use crate::browse::Reading;
use crate::query::{Link, Query};
use crate::refreshes::Refreshes;
use crate::video::{Downloads, Resource};
use crate::view::layout;
use crate::viewers::{KEPT_FOR, Viewer, Viewers};
use crate::visit::Visit;
use crate::{ConsoleParts, assets, changes, guards, pages, session, sign_on};

const PAGES_MAX: usize = 16;
const PAGE_TIMEOUT: Duration = Duration::from_secs(40);
/// The largest form, and how long it may take to arrive.
const FORM_BYTES_MAX: usize = 256 * 1024;
const LOGIN_BYTES_MAX: usize = 8 * 1024;
const FORM_TIMEOUT: Duration = Duration::from_secs(10);
/// The script sends it when it refreshes a page.
const REFRESH_HEADER: &str = "x-refresh";
/// Commands need no `--endpoint` for these.
const DEFAULT_ENDPOINTS: [&str; 2] = ["127.0.0.1:4567", "localhost:4567"];

/// The console of a node. Cheap to clone.
#[derive(Clone)]
pub struct Console(Arc<Shared>);

struct Shared {
    parts: ConsoleParts,
    viewers: Viewers,
    refreshes: Refreshes,
    reading: Reading,
    downloads: Downloads,
    pages: Share,
}

impl Console {
    /// A console that has no viewer yet.
    pub fn new(parts: ConsoleParts) -> Console {
        let (viewers, refreshes, reading, downloads) = Default::default();
        Console(Arc::new(Shared { parts, viewers, refreshes, reading, downloads, pages: Share::new(PAGES_MAX) }))
    }

    /// The routes below `/console`. Requests must have the extension [`Peer`].
    pub fn routes(&self) -> Router {
        let console = self.clone();
        let serve = any(move |request: Request| async move {
            let (parts, body) = request.into_parts();
            console.respond(&parts, body).await.unwrap_or_else(|error| layout::refusal(&error).into_response())
        });
        let to_folder = any(async || Answer::redirect(&Link::to("console/")).into_response());
        Router::new().route("/console", to_folder).route("/console/", serve.clone()).route("/console/{page}", serve)
    }

    /// Frees what viewers have left behind. Runs until the node ends.
    pub async fn sweep(self) {
        loop {
            tokio::time::sleep(KEPT_FOR).await;
            self.0.viewers.forget_idle();
            self.0.refreshes.forget_old();
        }
    }

    pub(crate) fn parts(&self) -> &ConsoleParts {
        &self.0.parts
    }

    pub(crate) fn reading(&self) -> &Reading {
        &self.0.reading
    }

    pub(crate) fn downloads(&self) -> &Downloads {
        &self.0.downloads
    }

    async fn respond(&self, request: &Parts, body: Body) -> Result<Response, PageError> {
        self.check_host(request)?;
        let name = request.uri.path().rsplit('/').next().unwrap_or_default();
        let query = Query::parse(request.uri.query().unwrap_or_default().as_bytes());
        match Resource::named(name).filter(|_| matches!(request.method, Method::GET | Method::HEAD)) {
            Some(resource) => self.video(request, resource, query).await,
            None => Ok(self.answer(request, name, query, body).await?.into_response()),
        }
    }

    async fn answer(&self, request: &Parts, name: &str, query: Query, body: Body) -> Result<Answer, PageError> {
        match (&request.method, name) {
            (&Method::GET | &Method::HEAD, "login") => Ok(self.login_page(request, &query, None)),
            (&Method::GET, sign_on::START) => self.begin_sign_on(request, &query).await,
            (&Method::GET, sign_on::CALLBACK) => self.complete_sign_on(request, &query).await,
            (&Method::GET | &Method::HEAD, _) => match assets::find(name, &query) {
                Some(asset) => Ok(asset),
                None => self.page(request, name, query).await,
            },
            (&Method::POST, _) if !guards::is_same_origin(request) => {
                Err(PageError::forbidden("the console accepts forms only from its own pages"))
            }
            (&Method::POST, "login") => self.log_in(request, &form(body, LOGIN_BYTES_MAX).await?).await,
            (&Method::POST, "logout") => Ok(self.log_out(request).await),
            (&Method::POST, "change") => {
                let ended = || PageError::forbidden("your session has ended, and nothing was changed: log in again");
                let visit = self.visit(request, Query::default())?.ok_or_else(ended)?;
                let _room = visit.viewer.share_of(&self.0.pages).reserve(1).await;
                let visit = Visit { query: form(body, FORM_BYTES_MAX).await?, ..visit };
                Ok(changes::submit(&visit).await.unwrap_or_else(|error| layout::error(&visit, &error, false)))
            }
            _ => Ok(Answer::new(StatusCode::METHOD_NOT_ALLOWED, "text/plain", "").with(ALLOW, "GET, HEAD")),
        }
    }

    fn check_host(&self, request: &Parts) -> Result<(), PageError> {
        let (parts, authority) = (self.parts(), guards::authority(request));
        let advertised: Vec<_> = parts.catalog.borrow().nodes().map(|node| node.public_address.clone()).collect();
        let known = [advertised, vec![parts.address.clone()], parts.web_origins.clone(), (parts.certificate_names)()];
        if guards::is_own_host(authority, known.into_iter().flatten().chain(parts.sign_on_origin.clone())) {
            return Ok(());
        }
        let text = format!(
            "this node does not recognise the host name `{authority}`: open the console by the node's IP address, or \
             add `http://{authority}` to its setting `web_origins`"
        );
        Err(PageError::new(StatusCode::MISDIRECTED_REQUEST, text))
    }

    /// `None` if the browser has to log in first.
    fn visit(&self, request: &Parts, query: Query) -> Result<Option<Visit>, PageError> {
        let parts = self.parts();
        let (catalog, now) = (parts.catalog.borrow().clone(), parts.clock.now());
        if catalog.cluster().is_none() {
            return Err(PageError::unavailable(
                "this node has not joined its cluster yet; `/readyz` on its admin port gives the reason",
            ));
        }
        let key = session::key_of_session(&catalog, &request.headers, now);
        if parts.access.auth() == Auth::Required {
            if key.is_none() {
                return Ok(None);
            }
            // An older node would judge the key's policies by the address of this node.
            if catalog.feature_level() < FeatureLevel::JOBS {
                let text = "on a cluster with access keys, the console is available only after all nodes have run \
                            this version for `rollback_window`";
                return Err(PageError::unavailable(text));
            }
        }
        let peer =
            *request.extensions.get::<Peer>().ok_or_else(|| PageError::forbidden("the client's address is unknown"))?;
        let viewer = Viewer { key, peer };
        let (client, endpoint) = (self.0.viewers.client(&viewer, parts), self.endpoint(request, peer));
        Ok(Some(Visit { console: self.clone(), viewer, client, query, now, endpoint }))
    }

    /// The address at which the viewer's commands reach this node.
    fn endpoint(&self, request: &Parts, peer: Peer) -> Option<String> {
        let address = if guards::is_behind_proxy(request) { &self.parts().address } else { guards::authority(request) };
        let endpoint = if peer.secure { format!("https://{address}") } else { address.to_owned() };
        Some(endpoint).filter(|endpoint| !DEFAULT_ENDPOINTS.contains(&endpoint.as_str()))
    }

    async fn page(&self, request: &Parts, name: &str, query: Query) -> Result<Answer, PageError> {
        let page = pages::find(name).ok_or_else(|| PageError::not_found("the console has no such page"))?;
        let address = query.link(page.name);
        let Some(visit) = self.visit(request, query)? else {
            return Ok(Answer::redirect(&Link::to("login").with("next", address)));
        };
        let render = async {
            self.bounded(&visit, (page.render)(&visit))
                .await
                .unwrap_or_else(|error| layout::error(&visit, &error, page.name != pages::DOWNLOAD))
        };
        Ok(match request.headers.contains_key(REFRESH_HEADER) && page.name != pages::DOWNLOAD {
            true => self.0.refreshes.answer(&visit.viewer, &format!("{address} {:?}", visit.endpoint), render).await,
            false => render.await,
        })
    }

    async fn video(&self, request: &Parts, resource: Resource, query: Query) -> Result<Response, PageError> {
        let Some(visit) = self.visit(request, query.clone())? else {
            return Ok(resource.without_session(&query).into_response());
        };
        let response = self.bounded(&visit, resource.respond(&visit)).await;
        Ok(response.unwrap_or_else(|error| resource.failure(&visit, &error).into_response()))
    }

    /// Runs work as one of the [`PAGES_MAX`].
    async fn bounded<T>(&self, visit: &Visit, work: BoxFuture<'_, Result<T, PageError>>) -> Result<T, PageError> {
        let admitted = async {
            let _permit = visit.viewer.share_of(&self.0.pages).reserve(1).await;
            work.await
        };
        let late = |_| Err(PageError::unavailable("the page timed out because the node is busy; try again"));
        timeout(PAGE_TIMEOUT, admitted).await.unwrap_or_else(late)
    }

    pub(crate) fn login_page(&self, request: &Parts, query: &Query, refusal: Option<&str>) -> Answer {
        let is_required = self.parts().access.auth() == Auth::Required;
        let sign_on = self.sign_on_link(query.get("next"), None);
        pages::login::render(query, is_required, guards::is_private(request), sign_on, refusal)
    }

    async fn log_in(&self, request: &Parts, form: &Query) -> Result<Answer, PageError> {
        let ConsoleParts { access, catalog, clock, .. } = self.parts();
        let (catalog, now, peer) = (catalog.borrow().clone(), clock.now(), request.extensions.get::<Peer>().copied());
        let typed =
            || session::code_of(form.get("id").unwrap_or_default(), form.get("secret").unwrap_or_default(), now);
        let code = form.get("code").map_or_else(typed, str::to_owned);
        let outcome = match guards::is_private(request) {
            true => session::key_of_code(&catalog, &code, now, |claim| !form.has("code") || access.is_first_use(claim)),
            false => Err(pages::login::NEEDS_TLS),
        };
        let next = pages::link_of(form.get("next").unwrap_or_default());
        if outcome.is_err() && access.auth() != Auth::Required {
            return Ok(Answer::redirect(&next));
        }
        let call = AuditedCall { key: outcome.as_deref().ok(), peer, action: "ConsoleLogin", stream: None };
        access.audit(&call, outcome.as_ref().map(drop).map_err(|why| *why));
        match outcome {
            Ok(key) => Ok(self.with_session(request, Some(&key), &next)),
            Err(why) => {
                access.after_failed_signature(peer, CallToken::parse(&code).map_or("", |code| code.key)).await;
                Ok(self.login_page(request, form, Some(why)))
            }
        }
    }

    /// The browser loses its cookie even if the cluster cannot record the logout.
    async fn log_out(&self, request: &Parts) -> Answer {
        let catalog = self.parts().catalog.borrow().clone();
        let now = self.parts().clock.now();
        let mut answer = Answer::redirect(&Link::to("login"));
        if catalog.feature_level() >= FeatureLevel::LOGOUTS
            && let Some(change) = session::logout(&catalog, &request.headers, now).map(Box::new)
            && let Err(error) = (self.parts().change)(CatalogOperation::ChangeKeys { change }).await
        {
            let text = format!("This browser is logged out, but a copy of its cookie would still work: {error}");
            answer = self.login_page(request, &Query::default(), Some(&text));
        }
        answer.with(SET_COOKIE, &session::set_cookie(&catalog, None, guards::has_tls(request), now))
    }

    pub(crate) fn with_session(&self, request: &Parts, key: Option<&str>, next: &Link) -> Answer {
        let (catalog, now) = (self.parts().catalog.borrow().clone(), self.parts().clock.now());
        Answer::redirect(next).with(SET_COOKIE, &session::set_cookie(&catalog, key, guards::has_tls(request), now))
    }
}

async fn form(body: Body, bytes_max: usize) -> Result<Query, PageError> {
    match timeout(FORM_TIMEOUT, to_bytes(body, bytes_max)).await {
        Ok(Ok(encoded)) => Ok(Query::parse(&encoded)),
        _ => {
            let text = format!(
                "the form is incomplete, or larger than {} KiB; `thalweg put` writes larger records",
                bytes_max / 1024
            );
            Err(PageError::new(StatusCode::PAYLOAD_TOO_LARGE, text))
        }
    }
}
