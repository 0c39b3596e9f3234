//! One connection: reads a request, carries it out, writes the answer, and reads the next. Produce requests that have
//! arrived together are carried out together, as one round.
//!
//! Holds: answers are in the order of the requests. A request of another kind starts only after all earlier ones are
//! answered. A client that stalls in the middle of a frame holds the memory for it for at most [`FRAME_TIMEOUT`] after that.

mod frames;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatResponse, DescribeConfigsRequest, FetchRequest, OffsetFetchRequest, ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;
use thalweg_access::{Peer, cut_for_log};
use thalweg_catalog::{Catalog, Stream};
use thalweg_memory::{Purpose, Reservation};
use thalweg_node_handles::catalog_with;
use thalweg_proto::origin::Origin;
use thalweg_types::{StreamName, visible};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use crate::failure::{Code, Failure, Result};
use crate::login::Login;
use crate::produce::Producers;
use crate::read::Fetcher;
use crate::wire::parts::Parts;
use crate::wire::{Api, Request, text};
use crate::{Kafka, Listener};
use frames::{FRAME_TIMEOUT, Frame, Frames};

/// As in Kafka. Clients close an idle connection after nine minutes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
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
    /// The memory of the answer that is being written.
    pub(crate) answer_memory: Option<Reservation>,
}

impl Kafka {
    /// Serves a connection until the client closes it, or `stop` ends. `lacking` says why it may do nothing.
    pub async fn serve(
        self: Arc<Self>,
        io: impl AsyncRead + AsyncWrite + Unpin,
        peer: Peer,
        listener: Listener,
        lacking: Option<&'static str>,
        stop: impl Future<Output = ()>,
    ) {
        let mut session = Session {
            producers: Producers::new(self.draw()),
            front: self,
            peer,
            listener,
            login: Login::new(lacking),
            fetcher: Fetcher::default(),
            api: None,
            version: 0,
            client_id: StrBytes::default(),
            answer_memory: None,
        };
        if let Err(why) = session.run(BufReader::new(io), stop).await {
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
        let mut frames = Frames::new(self.front.parts.memory.share(Purpose::Requests).clone());
        while !self.login.has_failed() {
            let has_request = tokio::select! {
                biased;
                () = &mut stop => break,
                has_request = timeout(IDLE_TIMEOUT, frames.wait(&mut io)) => has_request,
            };
            let Ok(true) = has_request else { break };
            self.api = None;
            let is_trusted = self.caller().is_ok();
            let Some(frame) = frames.next(&mut io, is_trusted).await? else { break };
            let (answer, outcome) = if frame.is_produce() && !self.login.expects_bare_token() {
                let round = frames.round(frame, &mut io);
                let mut answers = Vec::new();
                let outcome = while_also(self.answer_round(round, &mut answers), frames.read_ahead(&mut io)).await;
                (Bytes::from(answers), outcome)
            } else {
                (self.answer_frame(frame).await?, Ok(()))
            };
            let writing = async { io.write_all(&answer).await.and(io.flush().await) };
            let written = timeout(FRAME_TIMEOUT, writing)
                .await
                .map_err(|_| "timed out waiting for the client to read the response")?;
            self.answer_memory = None;
            outcome?;
            if written.is_err() {
                break;
            }
        }
        let _ = timeout(FRAME_TIMEOUT, io.shutdown()).await;
        Ok(())
    }

    /// Writes the batches of these Produce requests, and appends their answers to `answers`. After an error the connection
    /// has to end, but the answers to the earlier requests are still sent.
    async fn answer_round(&mut self, round: Vec<Frame>, answers: &mut Vec<u8>) -> Result<(), String> {
        let mut requests = Vec::with_capacity(round.len());
        let mut messages = Vec::with_capacity(round.len());
        let decoded = round.iter().try_for_each(|frame| -> Result<(), String> {
            let request = Request::parse(frame.bytes.clone())?;
            self.begin(&request)?;
            messages.push(request.decode::<ProduceRequest>()?.distinct()?);
            requests.push(request);
            Ok(())
        });
        let responses = self.produce(messages).await;
        for (request, response) in requests.iter().zip(responses) {
            if let Some(response) = response? {
                answers.extend_from_slice(&request.answer(&response, request.version)?);
            }
            self.front.calls.note(request.api.name, None);
        }
        decoded
    }

    /// The answer to anything but a Produce request. The memory of the frame is free when this returns.
    async fn answer_frame(&mut self, frame: Frame) -> Result<Bytes, String> {
        match self.login.expects_bare_token() {
            true => Ok(self.bare_token(&frame.bytes).await),
            false => self.answer(Request::parse(frame.bytes.clone())?).await,
        }
    }

    /// Makes this request the current one. Fails if the login is no longer valid.
    fn begin(&mut self, request: &Request) -> Result<(), String> {
        (self.api, self.version) = (Some(request.api), request.version);
        // A copy, so that the frame is not kept.
        if self.client_id != request.client_id {
            self.client_id = text(cut_for_log(&request.client_id));
        }
        self.check_login()
    }

    /// The frame with the answer.
    async fn answer(&mut self, request: Request) -> Result<Bytes, String> {
        self.begin(&request)?;
        let version = request.version;
        macro_rules! answer {
            ($answer:expr) => {
                request.answer(&$answer, version)
            };
        }
        let answer = match request.api.key {
            ApiKey::Produce => unreachable!("Produce requests are answered in rounds"),
            ApiKey::Fetch => answer!(self.fetch(request.decode::<FetchRequest>()?.distinct()?).await),
            ApiKey::ListOffsets => answer!(self.list_offsets(request.decode()?).await),
            ApiKey::Metadata => answer!(self.metadata(request.decode()?).await),
            ApiKey::OffsetCommit => answer!(self.commit_offsets(request.decode()?).await),
            ApiKey::OffsetFetch => {
                answer!(self.fetch_offsets(request.decode::<OffsetFetchRequest>()?.distinct()?).await)
            }
            ApiKey::FindCoordinator => answer!(self.find_coordinator(&request.decode()?)),
            ApiKey::JoinGroup => answer!(self.join_group(request.decode()?).await),
            ApiKey::Heartbeat => answer!(self.heartbeat(&request.decode()?)),
            ApiKey::LeaveGroup => answer!(self.leave_group(request.decode()?)),
            ApiKey::SyncGroup => answer!(self.sync_group(request.decode()?).await),
            ApiKey::DescribeGroups => answer!(self.describe_groups(request.decode()?)),
            ApiKey::ListGroups => answer!(self.list_groups(&request.decode()?)),
            ApiKey::DeleteGroups => answer!(self.delete_groups(request.decode()?).await),
            ApiKey::SaslHandshake => answer!(self.handshake(&request.decode()?)),
            ApiKey::SaslAuthenticate => answer!(self.authenticate(&request.decode()?).await),
            ApiKey::CreateTopics => answer!(self.create_topics(request.decode()?).await),
            ApiKey::DeleteTopics => answer!(self.delete_topics(request.decode()?).await),
            ApiKey::CreatePartitions => answer!(self.create_partitions(request.decode()?).await),
            ApiKey::AlterConfigs => answer!(self.alter_configs(request.decode()?).await),
            ApiKey::IncrementalAlterConfigs => answer!(self.alter_configs_incrementally(request.decode()?).await),
            ApiKey::DescribeAcls => answer!(self.describe_acls(&request.decode()?)),
            ApiKey::DeleteRecords => answer!(self.delete_records(request.decode()?).await),
            ApiKey::OffsetDelete => answer!(self.delete_offsets(request.decode()?).await),
            ApiKey::ConsumerGroupHeartbeat => answer!(self.refuse_consumer_protocol()),
            ApiKey::DescribeConfigs => {
                answer!(self.describe_configs(request.decode::<DescribeConfigsRequest>()?.distinct()?).await)
            }
            ApiKey::InitProducerId => answer!(self.init_producer(&request.decode()?)),
            _ => crate::metadata::api_versions(&request),
        };
        self.front.calls.note(request.api.name, None);
        answer
    }

    /// A Kafka broker on which that protocol is switched off gives the same code, so clients treat it as final.
    fn refuse_consumer_protocol(&self) -> ConsumerGroupHeartbeatResponse {
        let why = "Thalweg does not support `group.protocol=consumer`: set `group.protocol=classic`";
        let (code, why) = self.code_and_text::<()>(&Err(Code::UnsupportedVersion.because(why)));
        ConsumerGroupHeartbeatResponse::default().with_error_code(code).with_error_message(why)
    }

    /// The name of the request that is being carried out; empty between requests.
    pub(crate) fn api_name(&self) -> &'static str {
        self.api.map_or("", |api| api.name)
    }

    /// The error code of an outcome, as clients accept it for the current request. A failure is counted and logged.
    pub(crate) fn code<T>(&self, outcome: &Result<T>) -> i16 {
        let Err(Failure { code, text }) = outcome else { return 0 };
        let code = self.api.map_or(*code, |api| code.in_response_to(api.key));
        self.report(code, text);
        code as i16
    }

    /// Counts a failure, and logs it if it has a text.
    pub(crate) fn report(&self, code: Code, text: &str) {
        self.front.calls.note_part(self.api_name(), code.name());
        if let Some(left_out) = (!text.is_empty()).then(|| self.front.log.take_line(LOG_LINES_PER_SECOND)).flatten() {
            let (request, client, error) = (self.api_name(), self.client_id.as_str(), code.name());
            tracing::warn!(request, client, from = %self.peer.ip, error, why = text, left_out, "a Kafka request failed");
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
        let caller = thalweg_access::caller_name(self.login.key(), Some(self.peer));
        let mut pending = PendingChange { session: self, stream: Some(stream) };
        let outcome = Origin { request_id: None, caller }.run(change).await;
        pending.stream = None;
        self.audit(Some(stream), outcome.as_ref().map(drop).map_err(|failure| &*failure.text));
        outcome
    }
}

/// Awaits `main`. Until it ends, `background` runs too.
async fn while_also<T>(main: impl Future<Output = T>, background: impl Future<Output = ()>) -> T {
    let mut main = pin!(main);
    tokio::select! {
        biased;
        output = &mut main => return output,
        () = background => {}
    }
    main.await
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
            "stream `{name}` does not exist: run `thalweg stream create {name} --partitions 12`, or let clients create \
             topics with the node setting `kafka_auto_create_topics`"
        ))),
    }
}
