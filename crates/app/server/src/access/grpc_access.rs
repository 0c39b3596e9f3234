//! Decides which callers may use the gRPC API, and for what: those that show an access key of the cluster, for what
//! the key allows.
//!
//! ```text
//!   auth = off        every call is accepted
//!   auth = optional   the same; credentials only name the caller in the audit log
//!   auth = required   a call is accepted if its access key is valid and allows it, wherever it comes from
//! ```
//! A node with `off` in a cluster that requires access keys [requires them too](Auth::within).
//!
//! The Kinesis fronts of the nodes call with a key that is derived from the cluster's secret. The credential itself
//! is described in [`thalweg_proto::credentials`]. The permission that a method needs is in [`methods`], and
//! [`Access::authorize`] decides what a key allows, as for all fronts. [`granted`] confines what a front does for a
//! request, and [`open_call`] ends a call whose caller has lost the right to it.

mod audit_note;
mod authorize;
mod by_address;
mod granted;
mod jobs;
mod message;
mod methods;
mod open_call;
mod records;
mod required;
mod tenant;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use thalweg_access::{
    Access, AuditedCall, Auth, CallCounts, NotAuthorized, Peer, caller_name, is_from_page, key_of_token, request_id,
    vouched_peer,
};
use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_controller::ClusterImage;
use thalweg_proto::credentials::{CallToken, NODE_KEY, PEER_HEADER, TOKEN_HEADER, is_derived};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::failure_log::FailureLog;
use thalweg_proto::grant::{GRANT_HEADER, Grant};
use thalweg_proto::origin::{self, Origin, REQUEST_ID_HEADER, RequestId};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::public_methods;
use thalweg_types::Clock;
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tracing::Instrument;

use crate::ports::connection_memory::{Connection, grpc_answers};
use crate::ports::grpc_requests::{self, MessageMemory};
use audit_note::AuditNote;
pub(crate) use by_address::CallerAddress;
use by_address::{AddressDecision, AddressRule};

/// Longest text of a method in the log and in metrics; the methods of this API are shorter.
const METHOD_CHARS_MAX: usize = 128;
/// Headers that a proxy adds.
const PROXY_HEADERS: [&str; 3] = ["forwarded", "via", "x-forwarded-for"];
/// Health checks come from load balancers and supervisors, which have no access key.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// The token in its message takes the place of an access key.
const ASSUME_ROLE: &str = "/thalweg.v1.SessionService/AssumeRole";

/// Identifies, authorizes and audits gRPC calls.
pub(crate) struct GrpcAccess {
    access: Arc<Access>,
    image: watch::Receiver<Arc<ClusterImage>>,
    clock: Arc<dyn Clock>,
    old_nodes: AddressRule,
    /// For the ids of calls that come with none.
    random: Mutex<SmallRng>,
    calls: Arc<CallCounts>,
    failures: FailureLog,
    restorer: Option<Restorer>,
}

/// Restores the newest catalog from the data of a node that has not found its cluster.
type Restorer = Box<dyn Fn() -> BoxFuture<'static, Arc<Catalog>> + Send + Sync>;

/// A call that may be served.
struct Authorized {
    request: Request,
    /// The access key, if it was checked.
    key: Option<String>,
    /// The stream that the call names, if the call was judged by it.
    stream: Option<String>,
    /// Ends the call early.
    end: Option<open_call::CallEnd>,
}

/// Whose memory a call uses, and what it holds until its response begins.
struct Admitted {
    tenant: Option<Arc<str>>,
    _message: MessageMemory,
}

impl GrpcAccess {
    /// Checks calls as strictly as `access` demands. `seed` is for the ids of requests.
    pub(crate) fn new(
        access: Arc<Access>,
        image: watch::Receiver<Arc<ClusterImage>>,
        clock: Arc<dyn Clock>,
        seed: u64,
    ) -> GrpcAccess {
        let (old_nodes, random) = (AddressRule::new(image.clone()), Mutex::new(SmallRng::seed_from_u64(seed)));
        let calls = Arc::new(CallCounts::new(public_methods().iter().map(|method| short_name(method))));
        let (failures, restorer) = (FailureLog::default(), None);
        GrpcAccess { access, old_nodes, random, image, clock, calls, failures, restorer }
    }

    /// Lets an operator recover a cluster that this node cannot find.
    pub(crate) fn with_restorer(self, restorer: Restorer) -> GrpcAccess {
        GrpcAccess { restorer: Some(restorer), ..self }
    }

    /// Counts of the calls by method, such as `StreamService/ListStreams`.
    pub(crate) fn calls(&self) -> Arc<CallCounts> {
        self.calls.clone()
    }

    /// Answers a call under the request id that the caller has chosen, or else under a new one. Counts the call, and
    /// logs it if it failed.
    pub(crate) async fn serve(&self, request: Request, services: Router) -> Response {
        let method: String = short_name(request.uri().path()).chars().take(METHOD_CHARS_MAX).collect();
        let chosen = request.headers().get(REQUEST_ID_HEADER).and_then(|id| RequestId::parse(id.to_str().ok()?));
        let id = chosen.unwrap_or_else(|| request_id(self.random.lock().random()));
        let span = origin::span(&id);
        let mut response = self.answer(request, services, id.clone()).instrument(span.clone()).await;
        let failure = failure_of(&response).map(|status| WireError::from_status(&status));
        if let Some(error) = &failure {
            span.in_scope(|| self.failures.note(&method, None, error));
        }
        self.calls.note(&method, failure.map(|error| error.reason.as_str()));
        let shown = HeaderValue::from_str(id.as_str()).expect("an id is ASCII text");
        response.headers_mut().insert(REQUEST_ID_HEADER, shown);
        response
    }

    /// Lets the services answer a call that may be served. Changes and refusals go to the audit log.
    async fn answer(&self, mut request: Request, services: Router, id: RequestId) -> Response {
        if let Err(refusal) = self.take_vouched_peer(&mut request) {
            return Status::from(refusal).into_http();
        }
        let (method, peer) = (request.uri().path().to_owned(), request.extensions().get::<Peer>().copied());
        let action = method.rsplit('/').next().unwrap_or_default();
        let is_change = methods::kind(&method) == methods::Kind::Change;
        let signer = if is_change { self.signer(&method, request.headers()).ok() } else { None };
        // The Kinesis front has already logged the change, and names its caller.
        let is_of_front = signer.as_deref() == Some(NODE_KEY);
        let caller = match is_of_front {
            true => Origin::read(&MetadataMap::from_headers(request.headers().clone())).caller,
            false if is_change => caller_name(signer.as_deref(), peer),
            false if action == "DescribeCaller" => {
                let signer = self.signer(&method, request.headers()).ok().filter(|signer| !is_derived(signer));
                caller_name(signer.as_deref(), None)
            }
            false => None,
        };
        let origin = Origin { request_id: Some(id), caller };
        let named = named_key(request.headers());
        let note = AuditNote::attach(&mut request);
        match self.check_caller(request).await {
            Ok((Authorized { mut request, key, stream, end }, Admitted { tenant, _message })) => {
                // With `auth = off` no key is verified, but what a front has counted must not be counted again.
                let of_node = named.as_deref().filter(|named| *named == NODE_KEY);
                let connection = request.extensions().get::<Arc<Connection>>().map(|connection| connection.id());
                request.extensions_mut().insert(self.access.meter(key.as_deref().or(of_node)).for_reader(connection));
                let answer = origin.run(grpc_answers::serve(services, request, tenant));
                let response = match end {
                    Some(end) => end.limit(answer).await,
                    None => answer.await,
                };
                // The quota service denies this call itself. Other services ask the permit, which logs its denials.
                let is_denied = action == "ListQuotas"
                    && failure_of(&response).is_some_and(|status| status.code() == Code::PermissionDenied);
                if is_denied || (is_change && !is_of_front && !note.is_barrier()) {
                    let failure = failure_of(&response);
                    let call = AuditedCall { key: key.as_deref(), peer, action, stream: stream.as_deref() };
                    let outcome = failure.as_ref().map_or(Ok(()), |status| Err(status.message()));
                    let changed_key = audit_note::changed_key(&response);
                    self.access.audit_about(&call, changed_key.as_deref().or(note.about()), outcome);
                }
                response
            }
            Err(refusal) => {
                let is_failed_change = is_change && refusal.reason == Reason::JobNotFound;
                if is_failed_change || matches!(refusal.reason, Reason::Unauthenticated | Reason::PermissionDenied) {
                    let key = named.as_deref().filter(|_| refusal.reason != Reason::Unauthenticated);
                    let call = AuditedCall { key, peer, action, stream: note.stream() };
                    self.access.audit_about(&call, note.about(), Err(&refusal.message));
                }
                if refusal.reason == Reason::Unauthenticated
                    && let Some(named) = named
                {
                    self.access.after_failed_signature(peer, &named).await;
                }
                Status::from(refusal).into_http()
            }
        }
    }

    /// A call of the console is judged and logged with the address of the browser, for which its node vouches.
    fn take_vouched_peer(&self, request: &mut Request) -> Result<(), WireError> {
        let Some(voucher) = request.headers().get(PEER_HEADER) else { return Ok(()) };
        let (catalog, key) = (self.image.borrow().catalog.clone(), named_key(request.headers()));
        if catalog.cluster().is_none() {
            return Err(WireError::new(Reason::Unavailable, UNDECIDED));
        }
        let peer = vouched_peer(&catalog, voucher.to_str().unwrap_or_default(), key.as_deref(), self.clock.now());
        let refusal = || {
            WireError::new(
                Reason::Unauthenticated,
                format!("the `{PEER_HEADER}` header is not signed by a node of this cluster"),
            )
        };
        request.extensions_mut().insert(peer.ok_or_else(refusal)?);
        Ok(())
    }

    async fn check_caller(&self, request: Request) -> Result<(Authorized, Admitted), WireError> {
        let connection = request.extensions().get::<CallerAddress>();
        let key = self.identify(request.uri().path(), request.headers(), connection).await?;
        if let Some(signer) = &key {
            self.access.note_use(signer);
        }
        if key.is_none() && is_from_page(request.headers()) {
            return Err(WireError::new(Reason::PermissionDenied, "the gRPC API does not accept calls from web pages"));
        }
        // Rights may depend on the message, so its memory is counted first.
        let tenant = self.assign_tenant(&request, key.as_deref());
        let content = methods::content(request.uri().path());
        let (request, message) = grpc_requests::admit(request, tenant.as_deref(), content);
        Ok((self.check_rights(key, request).await?, Admitted { tenant, _message: message }))
    }

    async fn check_rights(&self, key: Option<String>, request: Request) -> Result<Authorized, WireError> {
        if let Some(shown) = request.headers().get(GRANT_HEADER).filter(|_| key.as_deref() == Some(NODE_KEY)) {
            return self.confine(Grant::read(shown.to_str().unwrap_or_default()), request).await;
        }
        match &key {
            Some(known) if self.auth() == Auth::Required && !is_derived(known) => {
                self.authorize(known.clone(), request).await
            }
            _ => {
                let (mut request, stream) = changed_stream(request, &self.image).await?;
                request.extensions_mut().insert(CallerPermit::everything());
                Ok(Authorized { request, key, stream, end: None })
            }
        }
    }

    /// Returns the access key of a call, if it shows one and keys are checked, or the reason to refuse the call.
    async fn identify(
        &self,
        method: &str,
        headers: &HeaderMap,
        connection: Option<&CallerAddress>,
    ) -> Result<Option<String>, WireError> {
        if method.starts_with(HEALTH) || method == ASSUME_ROLE {
            return Ok(None);
        }
        let catalog = self.image.borrow().catalog.clone();
        if catalog.cluster().is_none() {
            return match &self.restorer {
                Some(restorer) if method == RECOVERY => self.identify_operator(&*restorer().await, headers),
                _ if self.access.configured_auth() == Auth::Off && methods::is_refused_by_outsiders(method) => Ok(None),
                _ => Err(WireError::new(Reason::Unavailable, UNDECIDED)),
            };
        }
        let auth = self.access.configured_auth().within(&catalog);
        if auth == Auth::Off {
            return Ok(None);
        }
        match self.signer(method, headers) {
            Ok(key) if auth == Auth::Required => self.check_first_use(method, headers).map(|()| Some(key)),
            Ok(key) => Ok(Some(key)),
            // Clients of earlier versions sent no credentials, so that this setting never refused a gRPC call.
            Err(_) if auth == Auth::Optional => Ok(None),
            Err(_) if !headers.contains_key(TOKEN_HEADER) && self.is_old_node(method, headers, connection).await => {
                Ok(None)
            }
            Err(why) => Err(WireError::new(Reason::Unauthenticated, why)),
        }
    }

    /// The operator's key, if it signed a call to recover the cluster. The permissions of other keys cannot be checked
    /// while the cluster is not found.
    fn identify_operator(&self, restored: &Catalog, headers: &HeaderMap) -> Result<Option<String>, WireError> {
        let refused = |why: String| WireError::new(Reason::Unauthenticated, why);
        let key = key_of_token(restored, shown(headers), RECOVERY, self.clock.now());
        let key = match (self.access.configured_auth().within(restored), key) {
            (Auth::Off, _) | (Auth::Optional, Err(_)) => return Ok(None),
            (_, key) => key.map_err(refused)?,
        };
        if !is_derived(&key) {
            return Err(refused(format!(
                "this node has not found its cluster, so recovery requires the operator's access key, not `{key}`: \
                 pass this node's `operator-credentials` file with --credentials"
            )));
        }
        self.check_first_use(RECOVERY, headers).map(|()| Some(key))
    }

    /// Whether calls need an access key.
    fn auth(&self) -> Auth {
        self.access.configured_auth().within(&self.image.borrow().catalog)
    }

    /// The access key that signed the token of a call, or what is wrong with the token.
    fn signer(&self, method: &str, headers: &HeaderMap) -> Result<String, String> {
        key_of_token(&self.image.borrow().catalog.clone(), shown(headers), method, self.clock.now())
    }

    /// Refuses the token of an earlier call that may have changed the cluster.
    fn check_first_use(&self, method: &str, headers: &HeaderMap) -> Result<(), WireError> {
        let claim = shown(headers).and_then(CallToken::parse).map_or("", |token| token.claim);
        match methods::kind(method) != methods::Kind::Change || self.access.is_first_use(claim) {
            true => Ok(()),
            false => Err(WireError::new(
                Reason::Unauthenticated,
                "this token has already been used: each call that makes a change requires a new token",
            )),
        }
    }

    /// Whether a call without credentials may come from the Kinesis front of a node with an earlier version. Fronts
    /// never administer the cluster, so such a call cannot create an access key.
    async fn is_old_node(&self, method: &str, headers: &HeaderMap, connection: Option<&CallerAddress>) -> bool {
        let may_be = has_nodes_without_credentials(&self.image.borrow().catalog) && !methods::administers(method);
        let Some(connection) = connection.filter(|_| may_be) else { return false };
        let passed_on = PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
        self.old_nodes.judge(connection, passed_on).await == AddressDecision::Allowed
    }
}

/// Recognises the calls of the cluster's nodes by the key that only they have.
pub(crate) struct NodeKeyCheck {
    image: watch::Receiver<Arc<ClusterImage>>,
    clock: Arc<dyn Clock>,
}

impl NodeKeyCheck {
    pub(crate) fn new(image: watch::Receiver<Arc<ClusterImage>>, clock: Arc<dyn Clock>) -> NodeKeyCheck {
        NodeKeyCheck { image, clock }
    }

    /// Whether a node of this cluster signed the call, whatever `auth` says.
    pub(crate) fn accepts(&self, method: &str, headers: &HeaderMap) -> bool {
        let catalog = self.image.borrow().catalog.clone();
        key_of_token(&catalog, shown(headers), method, self.clock.now()).is_ok_and(|key| key == NODE_KEY)
    }
}

/// The stream that a call changes, for the log of changes. The service refuses what cannot be read here.
async fn changed_stream(
    request: Request,
    image: &watch::Receiver<Arc<ClusterImage>>,
) -> Result<(Request, Option<String>), WireError> {
    let method = request.uri().path().to_owned();
    let has_one = methods::kind(&method) == methods::Kind::Change && !methods::has_fixed_permission(&method);
    if !has_one {
        return Ok((request, None));
    }
    let (message, request) = message::peek_if_readable(request).await?;
    let required = message.ok().and_then(|message| {
        let required = methods::required_permission(&method, &message).ok()??;
        AuditNote::fill(&request, &message, &required);
        Some(required)
    });
    let of_job = |(kind, name): (_, String)| jobs::stream_of(&image.borrow(), (kind, &name));
    Ok((request, required.and_then(|required| required.stream.or_else(|| required.job.and_then(of_job)))))
}

/// The error with which a call was answered, unless its answer has begun already.
fn failure_of(response: &Response) -> Option<Status> {
    Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok)
}

/// A method without the package that all methods of this API share.
fn short_name(method: &str) -> &str {
    method.strip_prefix("/thalweg.v1.").unwrap_or(method)
}

/// The token of a call.
fn shown(headers: &HeaderMap) -> Option<&str> {
    headers.get(TOKEN_HEADER).and_then(|value| value.to_str().ok())
}

/// The access key that a token names, whether the token is valid or not.
pub(crate) fn named_key(headers: &HeaderMap) -> Option<String> {
    Some(CallToken::parse(shown(headers)?).map_or_else(String::new, |token| token.key.to_owned()))
}

fn refused(why: NotAuthorized) -> WireError {
    WireError::new(Reason::PermissionDenied, why.to_string())
}

/// The call that continues a cluster after the loss of most nodes.
const RECOVERY: &str = "/thalweg.v1.ClusterService/RecoverCluster";
const UNDECIDED: &str = "this node has not received its cluster's catalog yet; try again, or see `thalweg admin nodes`";

/// Whether a node of the cluster may have a version whose Kinesis front calls without credentials.
fn has_nodes_without_credentials(catalog: &Catalog) -> bool {
    catalog.feature_level() < FeatureLevel::NAMED_PEERS
}

#[cfg(test)]
mod tests {
    use thalweg_access::AccessConfig;
    use thalweg_proto::credentials::{NODE_KEY, OPERATOR_KEY, derived_secret, token};
    use thalweg_types::UnixMillis;

    use super::by_address::tests::{image_at, image_with};
    use super::*;

    const LIST: &str = "/thalweg.v1.StreamService/ListStreams";

    struct FixedClock;

    impl Clock for FixedClock {
        fn now(&self) -> UnixMillis {
            UnixMillis(1_000_000_000)
        }
    }

    fn access(auth: Auth, image: Arc<ClusterImage>) -> GrpcAccess {
        let (clock, catalog) = (Arc::new(FixedClock), watch::channel(image.catalog.clone()).1);
        let config = AccessConfig { auth, account: "0".repeat(12), region: "us-east-1".to_owned() };
        GrpcAccess::new(Access::new(config, catalog, clock.clone()), watch::channel(image).1, clock, 1)
    }

    async fn identified(auth: Auth, token: Option<&str>) -> Result<Option<String>, WireError> {
        let mut headers = HeaderMap::new();
        headers.extend(token.map(|token| (http::header::AUTHORIZATION, token.parse().unwrap())));
        let local = CallerAddress::new("127.0.0.1".parse().unwrap());
        access(auth, image_with("10.0.0.1:1")).identify(LIST, &headers, Some(&local)).await
    }

    fn node_token(method: &str, at: u64) -> String {
        token(NODE_KEY, &derived_secret("hush", NODE_KEY).unwrap(), method, UnixMillis(at), "n")
    }

    #[tokio::test]
    async fn a_call_without_a_valid_key_is_refused_from_this_machine_too() {
        let good = node_token(LIST, 1_000_000_000);
        assert_eq!(identified(Auth::Required, Some(&good)).await.unwrap().as_deref(), Some(NODE_KEY));
        let unknown = token("nokey", "secret", LIST, UnixMillis(1_000_000_000), "n");
        let wrong = token(NODE_KEY, "secret", LIST, UnixMillis(1_000_000_000), "n");
        let (late, other) = (node_token(LIST, 1), node_token("/thalweg.v1.StreamService/DeleteStream", 1_000_000_000));
        for (shown, said) in [
            (None, "has none: set AWS_ACCESS_KEY_ID"),
            (Some("Bearer x"), "metadata: expected `THALWEG-HMAC-SHA256"),
            (Some(&*unknown), "no access key `nokey`"),
            (Some(&*wrong), "check AWS_SECRET_ACCESS_KEY"),
            (Some(&*other), "check AWS_SECRET_ACCESS_KEY"),
            (Some(&*late), "clocks"),
        ] {
            let refused = identified(Auth::Required, shown).await.unwrap_err();
            assert_eq!(refused.reason, Reason::Unauthenticated);
            assert!(refused.message.contains(said), "{refused}");
            assert_eq!(identified(Auth::Optional, shown).await.unwrap(), None, "{said}");
            assert_eq!(identified(Auth::Off, shown).await.unwrap(), None, "{said}");
        }
    }

    #[test]
    fn only_the_key_of_the_nodes_makes_a_caller_a_node() {
        let nodes = NodeKeyCheck::new(watch::channel(image_with("10.0.0.1:1")).1, Arc::new(FixedClock));
        let accepts = |token: Option<String>| {
            let shown = token.map(|token| (http::header::AUTHORIZATION, token.parse().unwrap()));
            nodes.accepts(LIST, &HeaderMap::from_iter(shown))
        };
        let now = UnixMillis(1_000_000_000);
        assert!(accepts(Some(node_token(LIST, now.0))));
        assert!(!accepts(None) && !accepts(Some(node_token("/thalweg.v1.StreamService/Other", now.0))));
        assert!(!accepts(Some(token(NODE_KEY, "guessed", LIST, now, "n"))), "the name of the key is not enough");
        let operator = derived_secret("hush", OPERATOR_KEY).unwrap();
        assert!(!accepts(Some(token(OPERATOR_KEY, &operator, LIST, now, "n"))));
    }

    #[tokio::test]
    async fn a_page_may_not_call_and_the_token_of_a_change_works_once() {
        let access = access(Auth::Off, image_with("10.0.0.1:1"));
        let call = |header: &str, method: &str| {
            let request = Request::post(method).header(header, "http://localhost:3000");
            request.body(axum::body::Body::empty()).unwrap()
        };
        for header in ["origin", "sec-fetch-site"] {
            assert_eq!(access.check_caller(call(header, LIST)).await.err().unwrap().reason, Reason::PermissionDenied);
        }
        assert!(access.check_caller(call("x-other", LIST)).await.is_ok());

        let delete = "/thalweg.v1.StreamService/DeleteStream";
        for (method, again) in [(LIST, true), (delete, false)] {
            let headers = [(http::header::AUTHORIZATION, node_token(method, 1_000_000_000).parse().unwrap())];
            let (headers, access) = (HeaderMap::from_iter(headers), self::access(Auth::Required, image_with("a:1")));
            assert!(access.identify(method, &headers, None).await.is_ok());
            // The scheme may be written in another way, which makes it no other token.
            let written = headers[http::header::AUTHORIZATION].to_str().unwrap().replacen("THALWEG", "Thalweg", 1);
            let headers = HeaderMap::from_iter([(http::header::AUTHORIZATION, written.parse().unwrap())]);
            assert_eq!(access.identify(method, &headers, None).await.is_ok(), again, "{method}");
        }
    }

    #[tokio::test]
    async fn a_front_reaches_only_what_the_grant_of_its_request_has() {
        use thalweg_proto::encode;
        use thalweg_proto::v1::{DeletePlaceRequest, DeleteStreamRequest};
        let stream = |name: &str| encode(&DeleteStreamRequest { name: name.to_owned(), ..Default::default() });
        for (method, message, is_served) in [
            ("StreamService/DeleteStream", stream("a"), true),
            ("StreamService/DeleteStream", stream("b"), false),
            ("DeliveryService/DeletePlace", encode(&DeletePlaceRequest { name: "a".to_owned() }), false),
            ("ClusterService/CreateAccessKey", Vec::new(), false),
            ("ClusterService/UpdateAccount", Vec::new(), true),
            ("TableService/ReadTables", Vec::new(), false),
        ] {
            let method = format!("/thalweg.v1.{method}");
            let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
            let request = Request::post(&method).header(TOKEN_HEADER, node_token(&method, 1_000_000_000));
            let request = request.header(GRANT_HEADER, "for stream/a").body(body.into()).unwrap();
            let refused = access(Auth::Required, image_with("a:1")).check_caller(request).await.err();
            assert_eq!(refused.map(|error| error.reason), (!is_served).then_some(Reason::PermissionDenied), "{method}");
        }
    }

    /// The service would wait for the delivery, which may then belong to any stream.
    #[tokio::test(start_paused = true)]
    async fn a_call_about_an_unknown_delivery_does_not_reach_the_service() {
        let access = access(Auth::Required, image_with("10.0.0.1:1"));
        let message = thalweg_proto::encode(&thalweg_proto::v1::DeleteDeliveryRequest { name: "new".to_owned() });
        let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let request = Request::post("/thalweg.v1.DeliveryService/DeleteDelivery").body(body.into()).unwrap();
        let refused = access.authorize(OPERATOR_KEY.to_owned(), request).await.err().unwrap();
        assert_eq!(refused.reason, Reason::JobNotFound);
    }

    #[tokio::test]
    async fn fronts_of_an_earlier_version_are_accepted_until_all_nodes_are_upgraded() {
        let mixed = access(Auth::Required, image_at(FeatureLevel::FIRST, "10.0.0.1:1"));
        let (node, stranger) = ("10.0.0.1", "10.0.0.9");
        for (ip, method, accepted) in [
            (node, "/thalweg.v1.RecordService/AppendStream", true),
            ("127.0.0.1", LIST, true),
            (stranger, LIST, false),
            (node, "/thalweg.v1.ClusterService/CreateAccessKey", false),
            ("127.0.0.1", "/thalweg.v1.ClusterService/DrainNode", false),
        ] {
            let caller = CallerAddress::new(ip.parse().unwrap());
            let outcome = mixed.identify(method, &HeaderMap::new(), Some(&caller)).await;
            assert_eq!(outcome.is_ok(), accepted, "{ip} {method}");
        }
    }

    #[tokio::test]
    async fn a_node_without_its_catalog_refuses_no_key_and_answers_health_checks() {
        let starting = access(Auth::Required, Arc::default());
        let headers = HeaderMap::new();
        assert_eq!(starting.identify(LIST, &headers, None).await.unwrap_err().reason, Reason::Unavailable);
        assert_eq!(starting.identify("/grpc.health.v1.Health/Check", &headers, None).await.unwrap(), None);
    }
}
