//! Serves consecutive Produce requests. A round is sent to the shards while earlier rounds await their commit.
//!
//! Holds: rounds are finished and answered in order. A round that cannot be sent ahead as a whole runs alone. After a failed
//! attempt, no round starts until all earlier ones are answered.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::time::Duration;

use kafka_protocol::messages::ProduceRequest;
use thalweg_memory::Reservation;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep_until};

use super::cost::{Cost, Runner};
use super::frames::{Frame, Frames};
use super::{Ended, Session};
use crate::produce::Round;
use crate::wire::Request;
use crate::wire::parts::Parts;

const ROUNDS_MAX: usize = 8;
/// No round starts while the unanswered requests have this size.
const BYTES_MAX: usize = 3 * 1024 * 1024;
/// While a round is in flight, small requests accumulate for so long after its start. If commits are faster than that,
/// pipelining would save little time, and cost more log entries.
const ROUND_INTERVAL: Duration = Duration::from_millis(2);

/// A round that is not answered yet.
struct Pending {
    round: Round,
    requests: Vec<Request>,
    /// An error ends the connection after the requests before the faulty one are answered.
    decoded: Result<(), String>,
    runner: Runner,
    frames: Vec<Frame>,
    messages: Option<Reservation>,
}

pub(super) struct Pipeline<'c, Io> {
    session: &'c mut Session,
    frames: &'c mut Frames,
    io: &'c mut Io,
    pending: VecDeque<Pending>,
    /// When the first pending round became the first. Its timeout starts then.
    first_since: Instant,
    /// Requests that are read ahead would hold their memory throughout the next pause.
    was_throttled: bool,
    is_draining: bool,
}

impl<'c, Io: AsyncRead + AsyncWrite + Unpin> Pipeline<'c, Io> {
    pub(super) fn new(session: &'c mut Session, frames: &'c mut Frames, io: &'c mut Io, was_throttled: bool) -> Self {
        let first_since = Instant::now();
        Pipeline {
            session,
            frames,
            io,
            pending: VecDeque::new(),
            first_since,
            was_throttled,
            is_draining: was_throttled,
        }
    }

    /// Returns when no request is in flight.
    pub(super) async fn run(mut self, first: Frame, mut stop: Pin<&mut impl Future<Output = ()>>) -> Result<(), Ended> {
        let round = if self.was_throttled { vec![first] } else { self.frames.round(first, self.io) };
        self.start(round).await?;
        let mut due = Instant::now() + ROUND_INTERVAL;
        while let Some(oldest) = self.pending.front().filter(|_| !self.is_draining && self.session.pause.is_none()) {
            let has_room = self.has_room();
            let attempts = oldest.round.attempts_succeed();
            let next_round = async {
                tokio::select! {
                    biased;
                    () = self.frames.read_ahead(self.io) => {}
                    () = sleep_until(due), if has_room => {}
                }
                if has_room { self.frames.next_round(self.io).await } else { None }
            };
            tokio::select! {
                biased;
                () = &mut stop => {
                    self.session.is_closing = true;
                    break;
                }
                _ = attempts => self.answer_oldest().await?,
                Some(round) = next_round => {
                    self.start(round).await?;
                    due = Instant::now() + ROUND_INTERVAL;
                }
            }
        }
        self.drain().await
    }

    fn has_room(&self) -> bool {
        let bytes: usize = self.pending.iter().flat_map(|it| &it.frames).map(|frame| frame.bytes.len()).sum();
        self.pending.len() < ROUNDS_MAX && bytes < BYTES_MAX
    }

    async fn start(&mut self, frames: Vec<Frame>) -> Result<(), Ended> {
        let parsed = Vec::from_iter(frames.iter().map(|frame| Request::parse(frame.bytes.clone())));
        let cost = Cost::of_partitions(parsed.iter().flatten().map(Request::entries).sum());
        // The earlier rounds may hold the memory that this one would wait for.
        if !self.pending.is_empty() && !self.session.try_reserve(cost) {
            self.drain().await?;
        }
        let runner = self.session.admit(cost).await;
        let messages = self.session.held.message.take();
        let mut requests = Vec::with_capacity(parsed.len());
        let (mut round, decoded) = runner.clone().run(pin!(self.session.decode_round(parsed, &mut requests))).await;
        let runner = self.session.runner_to_convert(&round, runner);
        let is_sent = loop {
            let earlier = Vec::from_iter(self.pending.iter().map(|it| &it.round));
            let is_sent =
                !self.is_draining && runner.clone().run(async { self.session.send_ahead(&mut round, &earlier) }).await;
            if is_sent || self.pending.is_empty() {
                break is_sent;
            }
            self.answer_oldest().await?;
        };
        self.is_draining |= !is_sent || self.session.is_closing || decoded.is_err();
        if self.pending.is_empty() {
            self.first_since = Instant::now();
        }
        self.pending.push_back(Pending { round, requests, decoded, runner, frames, messages });
        Ok(())
    }

    async fn drain(&mut self) -> Result<(), Ended> {
        while !self.pending.is_empty() {
            self.answer_oldest().await?;
        }
        Ok(())
    }

    async fn answer_oldest(&mut self) -> Result<(), Ended> {
        let Some(Pending { round, requests, decoded, runner, frames, messages }) = self.pending.pop_front() else {
            return Ok(());
        };
        let mut answers = Vec::new();
        let finishing = async {
            self.is_draining |= !round.attempts_succeed().await;
            let responses = self.session.finish_round(round, self.first_since).await;
            for (request, response) in requests.into_iter().zip(responses) {
                if let Some(response) = response? {
                    answers.extend_from_slice(&request.answer(&response, request.version)?);
                }
                self.session.front.calls.note(request.api.name, None);
            }
            decoded
        };
        let reading = async {
            if !self.was_throttled {
                self.frames.read_ahead(self.io).await;
            }
        };
        let outcome = while_also(runner.run(Box::pin(finishing)), reading).await;
        drop((frames, messages));
        self.session.respond(&answers, self.frames, self.io).await?;
        self.first_since = Instant::now();
        Ok(outcome?)
    }
}

impl Session {
    /// Makes a round of the requests before the first faulty one, and adds them to `requests`.
    async fn decode_round(
        &mut self,
        parsed: Vec<Result<Request, String>>,
        requests: &mut Vec<Request>,
    ) -> (Round, Result<(), String>) {
        let mut messages = Vec::with_capacity(parsed.len());
        let decoded = parsed.into_iter().try_for_each(|request| -> Result<(), String> {
            let request = request?;
            self.begin(&request)?;
            messages.push(request.decode::<ProduceRequest>()?.distinct()?);
            requests.push(request);
            Ok(())
        });
        (self.check_round(messages).await, decoded)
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
