//! The front itself: what all requests share, and the choice of the service that a request is for.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ::http::{Request, Response};
use axum::Router;
use axum::body::Body;
use thalweg_access::{Access, AuditedCall, Auth, CallCounts, cut_for_log};
use thalweg_aws_protocol::token::TokenKey;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_catalog::Catalog;
use thalweg_client::internal::CallsEnd;
use thalweg_client::tables::Tables;
use thalweg_client::{Client, Producers};
use thalweg_memory::{Purpose, Share};
use thalweg_proto::failure_log::FailureLog;
use thalweg_proto::origin::RequestId;
use thalweg_types::{Clock, UnixMillis};
use tokio::sync::watch;

use crate::actions::get_records::RecentSizes;
use crate::actions::queues::receive::LongPolls;
use crate::authorization::{signature, tenant};
use crate::call::Call;
use crate::cloudwatch::{self, KclReportSink};
use crate::http::request_ids::RequestIds;
use crate::http::{self, AnswerMemory, BodyMemory, Head, STALL_MAX};
use crate::limits::Limits;
use crate::monitoring::metrics::Metrics;
use crate::other_services::OtherService;
use crate::pipeline::{self, reason_of};
use crate::reset::{Reset, ResetApi};
use crate::resources::freshness::Freshness;
use crate::resources::shard_ends::ShardEnds;
use crate::{GatewayConfig, VideoCounts, kinesis, lambda, sts, tables, video};

/// The parts of a gateway.
pub struct GatewayParts {
    /// The client for changes, records and reads. Its first endpoint should be this node.
    pub client: Client,
    /// The newest catalog on this node.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Wall-clock time, for signatures, tokens and trim horizons.
    pub clock: Arc<dyn Clock>,
    /// Authorizes the calls of access keys.
    pub access: Arc<Access>,
    /// Seed for request ids and subscription ids.
    pub seed: u64,
    /// The operator's settings.
    pub config: GatewayConfig,
}

/// How long a subscription lasts.
const SUBSCRIPTION_LIFE: Duration = Duration::from_secs(300);

/// The Kinesis front. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    inner: Arc<Inner>,
    subscription_life: Duration,
    long_polls: LongPolls,
    answers: AnswerMemory,
    kcl_reports: KclReportSink,
    reset: Option<Reset>,
    is_cut_off: Arc<dyn Fn() -> bool + Send + Sync>,
}

struct Inner {
    client: Client,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn Clock>,
    ids: RequestIds,
    producers: Producers,
    tables: Tables,
    table_policies: tables::TablePolicies,
    limits: Limits,
    freshness: Freshness,
    access: Arc<Access>,
    failures: FailureLog,
    ends: ShardEnds,
    recent_sizes: RecentSizes,
    metrics: Metrics,
    video: OnceLock<video::Activity>,
    calls: Arc<CallCounts>,
    account: Arc<str>,
    config: GatewayConfig,
}

impl Gateway {
    /// Creates a gateway. It does nothing until requests arrive.
    pub fn new(parts: GatewayParts) -> Gateway {
        let GatewayParts { client, catalog, clock, access, seed, config } = parts;
        let account = config.account.as_str().into();
        let (ids, producers) = (RequestIds::seeded(seed), Producers::new(client.clone()));
        let (limits, metrics, memory) = (Limits::new(config.account_limits), Metrics::default(), config.memory.clone());
        let (freshness, ends) = (Freshness::new(), ShardEnds::default());
        let inner = Inner {
            tables: client.tables(),
            table_policies: tables::TablePolicies::default(),
            client,
            catalog,
            clock,
            ids,
            producers,
            limits,
            freshness,
            access,
            failures: FailureLog::default(),
            ends,
            recent_sizes: RecentSizes::default(),
            metrics,
            video: OnceLock::new(),
            calls: Arc::new(CallCounts::new(Gateway::operations())),
            account,
            config,
        };
        let answers = AnswerMemory::new(memory.share(Purpose::Answers).clone(), STALL_MAX);
        Gateway {
            inner: Arc::new(inner),
            subscription_life: SUBSCRIPTION_LIFE,
            long_polls: LongPolls::new(&memory),
            answers,
            kcl_reports: Arc::new(drop),
            reset: None,
            is_cut_off: Arc::new(|| false),
        }
    }

    /// The same gateway with a place for what applications of the KCL report. Without one, reports are dropped.
    #[must_use]
    pub fn with_kcl_reports(self, kcl_reports: KclReportSink) -> Gateway {
        Gateway { kcl_reports, ..self }
    }

    /// The same gateway with a way to reset its cluster. Without one, it refuses resets.
    #[must_use]
    pub fn with_reset(self, reset: Option<Reset>) -> Gateway {
        Gateway { reset, ..self }
    }

    /// The same gateway with a way to learn that its node reaches no shard's leader.
    #[must_use]
    pub fn with_cut_off(self, is_cut_off: impl Fn() -> bool + Send + Sync + 'static) -> Gateway {
        Gateway { is_cut_off: Arc::new(is_cut_off), ..self }
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        (self.is_cut_off)()
    }

    /// The same gateway with another length of subscriptions than the service's five minutes, for tests
    /// of what happens at the end.
    #[must_use]
    pub fn with_subscription_life(self, subscription_life: Duration) -> Gateway {
        Gateway { subscription_life, ..self }
    }

    /// The same gateway with another memory limit for answers and another time after which a stalled one
    /// is cut, for tests of both limits.
    #[must_use]
    pub fn with_answer_room(self, bytes_max: usize, stall_max: Duration) -> Gateway {
        Gateway { answers: AnswerMemory::new(Share::new(bytes_max), stall_max), ..self }
    }

    /// The same gateway with the signal that its node stops or is cut off, at which long polls, subscriptions and requests
    /// for video end.
    #[must_use]
    pub fn with_stop(self, stop: watch::Receiver<Option<CallsEnd>>) -> Gateway {
        Gateway { long_polls: LongPolls { stop, ..self.long_polls }, ..self }
    }

    /// The same gateway with another number of long polls that may wait at a time, for tests of that limit.
    #[must_use]
    pub fn with_long_polls_max(self, calls: usize) -> Gateway {
        Gateway { long_polls: LongPolls { free: Share::new(calls), ..self.long_polls }, ..self }
    }

    /// Answers every path and method: the Kinesis API has only `POST /`, and refuses all others itself.
    pub fn router(&self) -> Router {
        let gateway = self.clone();
        Router::new().fallback(move |request: Request<Body>| {
            let gateway = gateway.clone();
            async move { gateway.serve(request).await }
        })
    }

    pub(crate) async fn serve(&self, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let stamp = http::Stamp::new(&self.inner.ids, &parts.headers, self.now());
        let response = self.route(stamp.request_id(), &parts, body).await;
        stamp.on(response)
    }

    async fn route(&self, id: RequestId, parts: &::http::request::Parts, body: Body) -> Response<Body> {
        if let Some(api) = tables::TableApi::of(parts) {
            return pipeline::serve(self, api, id, parts, body).await;
        }
        // A request that this node does not check for a signature needs none, so its page is known to be refused.
        let refused = self.access().auth() == Auth::Off && http::check_page(parts, &self.config().web_origins).is_err();
        // The token of a player stands for a key, so any page may use it.
        let (method, refused) = if video::is_of_player(parts) { ("GET", false) } else { ("POST", refused) };
        if let Some(answer) = http::preflight(parts, method, refused) {
            return answer;
        }
        if let Some(route) = video::Route::of(parts) {
            return Box::pin(video::serve(self, route, id, parts, body)).await;
        }
        if let Some(answer) = http::welcome(parts, self.config().has_console) {
            return answer;
        }
        if let Some(protocol) = cloudwatch::Protocol::of(parts) {
            let api = cloudwatch::CloudWatchApi { protocol, request_id: id.clone(), sink: &self.kcl_reports };
            return pipeline::serve(self, api, id, parts, body).await;
        }
        if let Some(service) = OtherService::of(parts) {
            // A client that is still sending would see a broken connection in place of the error.
            let _ = self.bodies(parts).read(body, &parts.headers).await;
            return service.refuse(id.as_str());
        }
        if let Some(api) = ResetApi::of(parts, self.reset.as_ref()) {
            return pipeline::serve(self, api, id, parts, body).await;
        }
        if sts::is_asked(parts) {
            return pipeline::serve(self, sts::StsApi::new(id.clone(), parts), id, parts, body).await;
        }
        if let Some(api) = lambda::LambdaApi::of(parts) {
            return pipeline::serve(self, api, id, parts, body).await;
        }
        match Head::read(parts) {
            Ok(head) => pipeline::serve(self, kinesis::KinesisApi(head), id, parts, body).await,
            Err(rejection) => rejection.into_response(),
        }
    }

    /// The operations of all services by their names in metrics, such as `PutRecord` and `lambda:Invoke`.
    pub fn operations() -> impl Iterator<Item = String> {
        let others = tables::counted_names().chain(lambda::counted_names()).chain(video::counted_names());
        kinesis::counted_names()
            .chain(others)
            .chain([cloudwatch::COUNTED_NAME, sts::COUNTED_NAME, sts::COUNTED_EXCHANGE].map(str::to_owned))
    }

    /// Notes that records of a request were not written although the request has another answer than an error.
    pub(crate) fn note_failed_records(&self, operation: &str, error: &ApiError) {
        self.inner.calls.note_part(operation, error.kind.name());
        self.log_failure(operation, error);
    }

    pub(crate) fn log_failure(&self, operation: &str, error: &ApiError) {
        let is_fault = error.kind.status() >= 500;
        self.inner.failures.write(
            cut_for_log(operation),
            None,
            is_fault,
            error.kind.name(),
            cut_for_log(reason_of(error)),
        );
    }

    /// Counts an error that came after an answer had begun. It is always a warning, because its client gets no text.
    pub(crate) fn note_late_failure(&self, operation: &str, name: &'static str, why: &str) {
        self.inner.calls.note_part(operation, name);
        self.inner.failures.write(operation, None, true, name, cut_for_log(why));
    }

    pub(crate) async fn slow_down(&self, parts: &::http::request::Parts, error: &ApiError) {
        let is_failed = matches!(error.kind, ErrorKind::InvalidSignature | ErrorKind::UnrecognizedClient);
        if !is_failed && !matches!(error.kind, ErrorKind::MissingAuthenticationToken | ErrorKind::ExpiredToken) {
            return;
        }
        let (peer, key) = (parts.extensions.get().copied(), signature::named_key(parts));
        let action =
            parts.headers.get("x-amz-target").and_then(|target| target.to_str().ok()).unwrap_or(parts.uri.path());
        let why = format!("{}, for access key {key:?}", error.kind.name());
        self.access().audit(&AuditedCall { key: None, peer, action, stream: None }, Err(&why));
        if is_failed {
            self.access().after_failed_signature(peer, &key).await;
        }
    }

    pub(crate) fn account(&self) -> Arc<str> {
        self.inner.account.clone()
    }

    pub(crate) fn client(&self) -> &Client {
        &self.inner.client
    }

    /// The time, as all parts of this node have it.
    pub(crate) fn now(&self) -> UnixMillis {
        self.inner.clock.now()
    }

    /// The newest catalog on this node.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.inner.catalog.borrow().clone()
    }

    /// Receives every new catalog.
    pub(crate) fn catalogs(&self) -> watch::Receiver<Arc<Catalog>> {
        self.inner.catalog.clone()
    }

    pub(crate) fn config(&self) -> &GatewayConfig {
        &self.inner.config
    }

    pub(crate) fn access(&self) -> &Access {
        &self.inner.access
    }

    pub(crate) fn long_polls(&self) -> LongPolls {
        self.long_polls.clone()
    }

    pub(crate) fn subscription_life(&self) -> Duration {
        self.subscription_life
    }

    pub(crate) fn recent_sizes(&self) -> &RecentSizes {
        &self.inner.recent_sizes
    }

    pub(crate) fn bulk_work(&self) -> thalweg_memory::BulkWork {
        self.inner.config.memory.bulk_work()
    }

    pub(crate) fn answers(&self, call: &Call) -> AnswerMemory {
        self.answers.of(call)
    }

    pub(crate) fn bodies(&self, parts: &::http::request::Parts) -> BodyMemory {
        let all = self.config().memory.share(Purpose::Requests);
        BodyMemory::new(tenant::of_body(self, parts).map_or_else(|| all.clone(), |name| all.for_tenant(&name)))
    }

    pub(crate) fn ids(&self) -> &RequestIds {
        &self.inner.ids
    }

    pub(crate) fn producers(&self) -> &Producers {
        &self.inner.producers
    }

    pub(crate) fn tables(&self) -> &Tables {
        &self.inner.tables
    }

    pub(crate) fn table_policies(&self) -> &tables::TablePolicies {
        &self.inner.table_policies
    }

    pub(crate) fn freshness(&self) -> &Freshness {
        &self.inner.freshness
    }

    pub(crate) fn ends(&self) -> &ShardEnds {
        &self.inner.ends
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.inner.limits
    }

    /// The counts of each shard. Calling this removes shards that no longer exist.
    pub fn metrics(&self) -> &Metrics {
        let catalog = self.catalog();
        self.inner.metrics.retain(|(stream, shard)| catalog.shard(stream, *shard).is_some());
        &self.inner.metrics
    }

    pub(crate) fn video(&self) -> &video::Activity {
        self.inner.video.get_or_init(|| video::Activity::new(&self.config().memory))
    }

    /// The counts of the video API.
    pub fn video_counts(&self) -> VideoCounts {
        self.inner.video.get().map(video::Activity::counts).unwrap_or_default()
    }

    /// Counts of the requests by operation.
    pub fn calls(&self) -> Arc<CallCounts> {
        self.inner.calls.clone()
    }

    pub(crate) fn counts(&self) -> &Metrics {
        &self.inner.metrics
    }

    /// The key that authenticates the tokens of clients; it is the same on all nodes.
    pub(crate) fn token_key(&self) -> Result<TokenKey, ApiError> {
        let catalog = self.catalog();
        let mut secrets = catalog.cluster().ok_or_else(not_formed)?.secrets(self.now());
        let key = TokenKey::new(secrets.next().expect("a cluster has a secret"));
        Ok(secrets.fold(key, TokenKey::or))
    }
}

pub(crate) fn not_formed() -> ApiError {
    ApiError::new(ErrorKind::ServiceUnavailable, "this node has not joined its cluster yet; try again in a moment")
}

#[cfg(test)]
mod tests {
    use ::http::StatusCode;
    use serde_json::json;

    use super::*;
    use crate::testing;

    async fn answer(gateway: &Gateway, operation: &str, body: &str) -> StatusCode {
        let request = Request::post("/")
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("Kinesis_20131202.{operation}"));
        gateway.serve(request.body(Body::from(body.to_owned())).unwrap()).await.status()
    }

    /// SDKs set their clock by the date when a signature was too old.
    #[tokio::test]
    async fn responses_have_the_date_by_which_signatures_are_judged() {
        let gateway = testing::gateway(Catalog::new(), Auth::Off);
        let response = gateway.serve(Request::post("/").body(Body::empty()).unwrap()).await;
        assert_eq!(response.headers()["date"], "Thu, 01 Jan 1970 00:16:40 GMT");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_without_its_catalog_asks_to_be_tried_again_and_denies_nothing() {
        let body = r#"{"StreamName":"orders","ShardId":"0","ShardIteratorType":"TRIM_HORIZON"}"#;
        for auth in [Auth::Off, Auth::Optional, Auth::Required] {
            let starting = testing::gateway(Catalog::new(), auth);
            assert_eq!(answer(&starting, "GetShardIterator", body).await, StatusCode::SERVICE_UNAVAILABLE, "{auth:?}");
            assert_eq!(answer(&starting, "GetShardIterator", "{").await, StatusCode::BAD_REQUEST, "{auth:?}");
        }
        let started = testing::gateway(testing::catalog(None, None, json!("unlimited")), Auth::Off);
        assert_eq!(answer(&started, "ListStreams", "{}").await, StatusCode::OK);
        let known = answer(&started, "GetShardIterator", body).await;
        assert_eq!(known, StatusCode::SERVICE_UNAVAILABLE, "no controller confirms that the shard does not exist");
    }
}
