//! One connection: reads a request, carries it out, writes the answer, and reads the next. Produce requests that have
//! arrived together are carried out together, as one round, and rounds form a [`pipeline`].
//!
//! Holds: answers are in the order of the requests. A request of another kind starts only after all earlier ones are
//! answered. A client that stalls in the middle of a frame holds the memory for it for at most [`FRAME_TIMEOUT`] after that.

mod cost;
mod detour;
mod frames;
mod pipeline;
mod redirect;
mod slots;
mod throttle;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::protocol::StrBytes;
use thalweg_access::{Meter, Peer, TenantConnection, cut_for_log, tenant_name};
use thalweg_catalog::{Catalog, Stream};
use thalweg_memory::Reservation;
use thalweg_node_handles::catalog_with;
use thalweg_proto::origin::Origin;
use thalweg_types::{StreamName, visible};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::failure::{Code, Failure, Result};
use crate::login::Login;
use crate::produce::Producers;
use crate::read::{AnswerMemory, Fetcher, Software};
use crate::tenant::{Shares, unless_stalled};
use crate::wire::parts::Parts;
use crate::wire::{Api, Kind, Request, text};
use crate::{Kafka, Listener};
use cost::Cost;
pub(crate) use cost::cpu_turns;
use detour::Detour;
use frames::{FRAME_TIMEOUT, Frame, Frames};
use pipeline::Pipeline;
pub(crate) use slots::Connections;
use slots::Slot;
pub(crate) use throttle::Pause;

/// As in Kafka. Clients close an idle connection after nine minutes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// How often an idle connection checks its access key and its preferred replicas.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a client has to close its side of a connection that the node ends.
const LINGER: Duration = Duration::from_secs(1);
/// An answer of this size needs no reservation.
const FREE_ANSWER_BYTES: usize = 4 * 1024;
/// What a connection remembers of a partition that it reads or writes, and how many of those need no reservation.
const POSITION_BYTES: usize = 160;
const FREE_POSITIONS: usize = 16;
const LOG_LINES_PER_SECOND: u32 = 2;

/// What the front knows of one connection.
pub(crate) struct Session {
    pub(crate) front: Arc<Kafka>,
    pub(crate) peer: Peer,
    pub(crate) listener: Listener,
    pub(crate) login: Login,
    pub(crate) producers: Producers,
    pub(crate) fetcher: Fetcher,
    /// The kind and the version of the request that is being carried out, and how its client calls itself.
    api: Option<&'static Api>,
    pub(crate) version: i16,
    pub(crate) client_id: StrBytes,
    pub(crate) shares: Shares,
    pub(crate) meter: Meter,
    /// Follows the answer to the last request.
    pub(crate) pause: Option<Pause>,
    pub(crate) held: Held,
    slot: Slot,
    /// Its entry among the open files of the port.
    file: Option<Arc<dyn TenantConnection>>,
    /// Whether its tenant is an access key rather than an address; `None` while it counts as new.
    has_key: Option<bool>,
    /// The memory of `producers` and `fetcher`.
    positions: Reservation,
    /// See [`Session::note_hidden_cost`].
    hidden_cost: AtomicUsize,
    /// Whether the current request runs apart from the worker threads.
    is_apart: bool,
    /// See [`Session::take_refresh`].
    refreshes: u64,
    detour: Detour,
    /// Whether the connection ends after the requests in flight are answered.
    pub(crate) is_closing: bool,
}

/// The memory of the request that is being carried out.
#[derive(Default)]
pub(crate) struct Held {
    frame: Option<Reservation>,
    message: Option<Reservation>,
    pub(crate) answer: Option<AnswerMemory>,
}

/// Why a connection serves no further request.
enum Ended {
    ByClient,
    ByNode(String),
}

impl From<String> for Ended {
    fn from(why: String) -> Ended {
        Ended::ByNode(why)
    }
}

impl Kafka {
    /// Serves a connection until the client closes it, or `stop` ends. `lacking` says why it may do nothing.
    pub async fn serve(
        self: Arc<Self>,
        io: impl AsyncRead + AsyncWrite + Unpin,
        file: Option<Arc<dyn TenantConnection>>,
        peer: Peer,
        listener: Listener,
        lacking: Option<&'static str>,
        stop: impl Future<Output = ()>,
    ) {
        let shares = self.shares.for_tenant(&format!("{} (not logged in)", peer.ip.to_canonical()));
        let displaced = Arc::new(Notify::new());
        let sent_away = self.clone().until_sent_away();
        let mut session = Session {
            slot: self.connections.new.occupy(&shares.tenant, displaced.clone()),
            file,
            has_key: None,
            positions: shares.positions.empty(),
            shares,
            meter: self.parts.access.meter(None),
            producers: Producers::new(self.draw()),
            refreshes: self.refreshes(),
            detour: Detour::default(),
            is_closing: false,
            front: self,
            peer,
            listener,
            login: Login::new(lacking),
            fetcher: Fetcher::default(),
            api: None,
            version: 0,
            client_id: StrBytes::default(),
            pause: None,
            held: Held::default(),
            hidden_cost: AtomicUsize::new(0),
            is_apart: false,
        };
        let outcome = tokio::select! {
            biased;
            outcome = session.run(BufReader::new(io), stop) => outcome,
            true = sent_away => Ok(()),
            () = displaced.notified() => Err(format!(
                "the node has too many Kafka connections, and `{}` has the most: close unused clients, or raise \
                 `memory_bytes`",
                session.shares.tenant
            )),
        };
        if let Err(why) = outcome {
            session.report(Code::InvalidRequest, &format!("closing the connection: {why}"));
        }
    }
}

impl Session {
    /// The error says why the node ends the connection.
    async fn run(
        &mut self,
        mut io: impl AsyncRead + AsyncWrite + Unpin,
        stop: impl Future<Output = ()>,
    ) -> Result<(), String> {
        let mut stop = pin!(stop);
        let mut frames = Frames::new(self.shares.requests.clone());
        while !self.login.has_failed() {
            let has_request = tokio::select! {
                biased;
                () = &mut stop => break,
                has_request = self.await_request(&mut frames, &mut io) => has_request?,
            };
            if !has_request {
                break;
            }
            self.api = None;
            let is_trusted = self.caller().is_ok();
            let Some(frame) = frames.next(&mut io, is_trusted).await? else { break };
            let was_throttled = self.pause.take().is_some();
            // The futures of requests are large. On the heap, they take no memory while the connection is idle.
            let outcome = if frame.is_produce() && !self.login.expects_bare_token() {
                Box::pin(Pipeline::new(self, &mut frames, &mut io, was_throttled).run(frame, stop.as_mut())).await
            } else {
                let answer = Box::pin(self.answer_frame(frame)).await?;
                self.respond(&answer, &mut frames, &mut io).await
            };
            match outcome {
                Err(Ended::ByNode(why)) => return Err(why),
                Ok(()) if !self.is_closing && !self.has_given_stale_directions() => {}
                Ok(()) | Err(Ended::ByClient) => break,
            }
        }
        let _ = timeout(FRAME_TIMEOUT, io.shutdown()).await;
        if self.is_closing {
            // Closing a socket with unread requests resets it, which can discard the answers.
            let _ = timeout(LINGER, tokio::io::copy(&mut io, &mut tokio::io::sink())).await;
        }
        Ok(())
    }

    /// Returns false if the client has disconnected or stayed idle. Fails if its access key has ended.
    async fn await_request(&self, frames: &mut Frames, io: &mut (impl AsyncRead + Unpin)) -> Result<bool, String> {
        self.serve_pause().await;
        let needs_checks = self.login.signer().is_some() || self.fetcher.redirects.count() > 0;
        let interval = if needs_checks { IDLE_CHECK_INTERVAL } else { IDLE_TIMEOUT };
        let began = Instant::now();
        loop {
            match timeout(interval, frames.wait(io)).await {
                Ok(has_request) => return Ok(has_request),
                Err(_) if began.elapsed() >= IDLE_TIMEOUT => return Ok(false),
                Err(_) if self.may_prefer_silent_broker() => {
                    return Ok(timeout(self.front.closing_delay(), frames.wait(io)).await.unwrap_or(false));
                }
                Err(_) => self.check_login(None)?,
            }
        }
    }

    /// Sends an answer, and accounts for what its request has changed.
    async fn respond(
        &mut self,
        answer: &[u8],
        frames: &mut Frames,
        io: &mut (impl AsyncWrite + Unpin),
    ) -> Result<(), Ended> {
        let sent = timeout(FRAME_TIMEOUT, self.send(answer, io)).await;
        if !sent.map_err(|_| "timed out waiting for the client to read the response".to_owned())?? {
            return Err(Ended::ByClient);
        }
        self.follow_login(frames);
        Ok(self.reserve_positions()?)
    }

    /// Writes an answer, and meanwhile holds only the memory of its frame. Returns false if the client has disconnected.
    async fn send(&mut self, mut answer: &[u8], io: &mut (impl AsyncWrite + Unpin)) -> Result<bool, String> {
        let mut of_fetch = std::mem::take(&mut self.held).answer;
        let mut of_message = self.shares.messages.empty();
        let memory = of_fetch.as_mut().map_or(&mut of_message, |memory| &mut memory.records);
        memory.resize(if answer.len() > FREE_ANSWER_BYTES { answer.len() } else { 0 });
        let held = (memory.bytes() > 0).then_some(memory.share());
        let stalled = "the client stopped reading a response while other requests needed its memory";
        while !answer.is_empty() {
            match unless_stalled(held, io.write(answer)).await.ok_or(stalled)? {
                Ok(0) | Err(_) => return Ok(false),
                Ok(bytes) => answer = &answer[bytes..],
            }
        }
        Ok(unless_stalled(held, io.flush()).await.ok_or(stalled)?.is_ok())
    }

    /// Accounts the connection to its access key once it has logged in, or to its address if it needs no login.
    fn follow_login(&mut self, frames: &mut Frames) {
        let Ok(key) = self.caller().map(|caller| caller.map(|caller| caller.key.as_str())) else { return };
        let has_key = Some(key.is_some());
        if self.has_key == has_key {
            return;
        }
        let tenant = tenant_name(key, Some(self.peer)).unwrap_or_default();
        self.meter = self.front.parts.access.meter(key).for_reader(self.front.draw());
        self.shares = self.front.shares.for_tenant(&tenant);
        self.slot = self.front.connections.established.occupy(&tenant, self.slot.displaced.clone());
        self.file.iter().for_each(|file| file.assign_to(&tenant));
        self.positions = self.shares.positions.empty();
        self.has_key = has_key;
        frames.share = self.shares.requests.clone();
    }

    /// Forgetting a producer could let its batches overtake a failed one, so a connection without memory is closed.
    fn reserve_positions(&mut self) -> Result<(), String> {
        let count = self.producers.positions() + self.fetcher.positions();
        if self.positions.grow_or_refuse(count.saturating_sub(FREE_POSITIONS) * POSITION_BYTES) {
            return Ok(());
        }
        Err(format!(
            "the connections of `{}` read and write more partitions than their share of the node's memory allows: \
             use fewer clients, or raise `memory_bytes`",
            self.shares.tenant
        ))
    }

    /// The answer to anything but a Produce request.
    async fn answer_frame(&mut self, frame: Frame) -> Result<Bytes, String> {
        self.held.frame = Some(frame.memory);
        if self.login.expects_bare_token() {
            return Ok(self.admit(Cost::PROOF).await.run(pin!(self.bare_token(&frame.bytes))).await);
        }
        let request = Request::parse(frame.bytes)?;
        self.begin(&request)?;
        let cost = self.cost(&request);
        self.admit(cost).await.run(pin!(self.answer(request))).await
    }

    /// Makes this request the current one. Fails if the login is no longer valid.
    fn begin(&mut self, request: &Request) -> Result<(), String> {
        (self.api, self.version) = (Some(request.api), request.version);
        // A copy, so that the frame is not kept.
        if self.client_id != request.client_id {
            self.client_id = text(cut_for_log(&request.client_id));
        }
        self.check_strictness(request.api.key)?;
        self.check_login(Some(request.api.key))
    }

    /// The frame with the answer.
    async fn answer(&mut self, mut request: Request) -> Result<Bytes, String> {
        let version = request.version;
        macro_rules! answer {
            ($answer:expr) => {{
                let message = $answer;
                request.answer(&message, version)
            }};
        }
        let answer = match request.api.kind {
            Kind::Produce => unreachable!("Produce requests are answered in rounds"),
            Kind::Fetch => answer!(self.fetch_by_name_or_id(request.decode()?).await?),
            Kind::ListOffsets => answer!(self.list_offsets(request.decode()?).await),
            Kind::Metadata => answer!(self.metadata(request.decode()?).await),
            Kind::OffsetCommit => answer!(self.commit_offsets(request.decode()?).await),
            Kind::OffsetFetch => {
                answer!(self.fetch_offsets_of_groups(request.decode()?).await?)
            }
            Kind::FindCoordinator => answer!(self.find_coordinators(request.decode()?)),
            Kind::JoinGroup => answer!(self.join_group(request.take()?).await),
            Kind::Heartbeat => answer!(self.heartbeat(&request.decode()?)),
            Kind::LeaveGroup => answer!(self.leave_group(request.decode()?)),
            Kind::SyncGroup => answer!(self.sync_group(request.take()?).await),
            Kind::DescribeGroups => answer!(self.describe_groups(request.decode()?)),
            Kind::ListGroups => answer!(self.list_groups(&request.decode()?)),
            Kind::DeleteGroups => answer!(self.delete_groups(request.decode()?).await),
            Kind::SaslHandshake => answer!(self.handshake(&request.decode()?)),
            Kind::SaslAuthenticate => answer!(self.authenticate(&request.decode()?).await?),
            Kind::CreateTopics => answer!(self.create_topics(request.decode()?).await),
            Kind::DeleteTopics => answer!(self.delete_topics(request.decode()?).await),
            Kind::CreatePartitions => answer!(self.create_partitions(request.decode()?).await),
            Kind::AlterConfigs => answer!(self.alter_configs(request.decode()?).await),
            Kind::IncrementalAlterConfigs => answer!(self.alter_configs_incrementally(request.decode()?).await),
            Kind::DescribeAcls => answer!(self.describe_acls(&request.decode()?)),
            Kind::DeleteRecords => answer!(self.delete_records(request.decode()?).await),
            Kind::OffsetDelete => answer!(self.delete_offsets(request.decode()?).await),
            Kind::ConsumerGroupHeartbeat => answer!(self.consumer_heartbeat(request.decode()?).await),
            Kind::ConsumerGroupDescribe => answer!(self.describe_consumer_groups(request.decode()?)),
            Kind::ShareGroupHeartbeat => answer!(self.refuse_share_group()),
            Kind::DescribeLogDirs => answer!(self.describe_log_dirs(request.decode()?).await),
            Kind::DescribeConfigs => {
                answer!(self.describe_configs(request.decode::<DescribeConfigsRequest>()?.distinct()?).await)
            }
            Kind::InitProducerId => answer!(self.init_producer(&request.decode()?)),
            Kind::ApiVersions => {
                self.fetcher.software = Software::named(&request.client_software().unwrap_or_default());
                self.api_versions(&request).await
            }
        };
        self.front.calls.note(request.api.name, None);
        answer
    }

    /// The name of the request that is being carried out; empty between requests.
    pub(crate) fn api_name(&self) -> &'static str {
        self.api.map_or("", |api| api.name)
    }

    /// The error code of an outcome, as clients accept it for the current request. A failure is counted and logged.
    pub(crate) fn code<T>(&self, outcome: &Result<T>) -> i16 {
        let Err(Failure { code, text, .. }) = outcome else { return 0 };
        let code = self.api.map_or(*code, |api| code.in_response_to(api.key));
        self.report(code, text);
        code as i16
    }

    /// Counts a failure, and logs it if it has a text.
    pub(crate) fn report(&self, code: Code, text: &str) {
        self.front.calls.note_part(self.api_name(), code.name());
        if let Some(left_out) = (!text.is_empty()).then(|| self.front.log.take_line(LOG_LINES_PER_SECOND)).flatten() {
            let (request, client, error) = (self.api_name(), thalweg_types::visible(&self.client_id), code.name());
            tracing::warn!(request, %client, from = %self.peer.ip, error, why = text, left_out, "a Kafka request failed");
        }
    }

    /// The error code of an outcome with its text, for the answers that have room for one.
    pub(crate) fn code_and_text<T>(&self, outcome: &Result<T>) -> (i16, Option<StrBytes>) {
        (self.code(outcome), outcome.as_ref().err().map(|failure| text(&failure.text)))
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.front.parts.node.catalog.borrow().clone()
    }

    /// The catalog, after a moment if it lacks one of these streams: another node may just have created it.
    pub(crate) async fn catalog_with<'n>(&self, names: impl Iterator<Item = &'n str> + Clone) -> Arc<Catalog> {
        let has_all =
            |catalog: &Catalog| names.clone().flat_map(stream_name).all(|name| catalog.stream(&name).is_some());
        catalog_with(&self.front.parts.node.catalog, has_all).await
    }

    /// Runs a change in the name of the caller, and writes it to the audit log.
    pub(crate) async fn audited<T>(&self, stream: &StreamName, change: impl Future<Output = Result<T>>) -> Result<T> {
        let caller = thalweg_access::caller_name(self.login.signer(), Some(self.peer));
        let mut pending = PendingChange { session: self, stream: Some(stream) };
        let outcome = Origin { request_id: None, caller }.run(change).await;
        pending.stream = None;
        self.audit(Some(stream), outcome.as_ref().map(drop).map_err(|failure| &*failure.text));
        outcome
    }
}

/// Audits a change whose outcome the request has not waited for.
struct PendingChange<'s> {
    session: &'s Session,
    /// `None` once the outcome is known.
    stream: Option<&'s StreamName>,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        if self.stream.is_some() {
            self.session.audit(
                self.stream,
                Err("the request ended before the outcome was known; the change may still be applied"),
            );
        }
    }
}

/// The stream that a topic's name means.
pub(crate) fn stream_name(name: &str) -> Result<StreamName> {
    // The error is copied for each partition of a request. A name that is cut here is too long either way.
    let name = cut_for_log(name);
    let parsed = name.parse::<StreamName>().map_err(|error| Code::InvalidTopic.because(error.to_string()))?;
    match parsed.region() {
        None => Ok(parsed),
        Some(_) => Err(Code::InvalidTopic.because(format!("stream `{}` belongs to another region", visible(name)))),
    }
}

/// A stream that takes and returns records.
pub(crate) fn serving(catalog: &Catalog, name: &StreamName) -> Result<Arc<Stream>> {
    match catalog.stream(name).filter(|stream| stream.status != thalweg_catalog::StreamStatus::Deleting) {
        Some(stream) if stream.serves() => Ok(stream.clone()),
        Some(_) => Err(Code::LeaderNotAvailable.into()),
        // A node that has just started knows no stream yet.
        None if catalog.cluster().is_none() => Err(Code::LeaderNotAvailable.into()),
        None => Err(Code::UnknownTopic.because(format!(
            "stream `{name}` does not exist. Applications such as Kafka Streams create their own topics, and need no \
             action. Otherwise, use `thalweg stream create` with the partitions and settings that the application needs"
        ))),
    }
}
