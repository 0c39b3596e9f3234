//! What a front calls to count and limit the traffic of one caller.
//!
//! A request of any size is admitted while its quotas are not in debt, and may leave a debt. A front either refuses the
//! next request ([`Meter::admit`]) or delays it ([`Meter::pay`]), depending on what its protocol can express.
//! Readers that are refused or delayed still receive [their part](crate::readers) of the rate.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::credentials::is_derived;
use thalweg_types::StreamName;
use tokio::time::sleep;

use crate::meters::{Limiter, now};
use crate::rate::Rate;
use crate::readers::ReaderId;
use crate::{Flow, Meters, REPORT_INTERVAL, Throttle};

/// The seconds of the node's share in one page or request of a throttled caller, so that callers take turns.
const PAGE_SECONDS: f64 = 0.25;
/// How long waiting callers hold back after a debt is paid. Callers that retry instead would otherwise never succeed.
const RETRY_WINDOW: Duration = Duration::from_millis(100);
/// How long a caller of [`Meter::wait`] gives the caller before it to charge its bytes.
const CHARGE_PAUSE: Duration = Duration::from_millis(5);
/// Bounds how often a waiting reader looks at its credit.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);

/// The quotas of one caller. The default is exempt from all quotas. Cheap to clone.
#[derive(Clone, Default)]
pub struct Meter {
    meters: Option<Arc<Meters>>,
    key: Option<Arc<str>>,
    /// Tells the readers with one key apart.
    reader: u64,
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meter").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Meter {
    /// The meter of a caller with this access key or role, or of an anonymous one. Nodes and the operator are exempt.
    pub fn new(meters: &Arc<Meters>, key: Option<&str>) -> Meter {
        match key {
            Some(key) if is_derived(key) => Meter::default(),
            key => Meter { meters: Some(meters.clone()), key: key.map(Arc::from), reader: 0 },
        }
    }

    /// The meter of one reader, such as a connection. Without it, all who read a stream with one key count as one reader.
    pub fn for_reader(self, reader: impl Hash) -> Meter {
        Meter { reader: hash_of(reader), ..self }
    }

    /// The meter that the node has added to the extensions of a gRPC request.
    pub fn of(extensions: &http::Extensions) -> Meter {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Whether the caller is a node or the operator.
    pub fn is_exempt(&self) -> bool {
        self.meters.is_none()
    }

    /// The caller's access key or role, unless the caller is exempt or anonymous.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Whether any quota counts this caller's use of the stream. If none does, a front need not measure the bytes.
    pub fn applies_to(&self, stream: &StreamName) -> bool {
        !self.limiters(Flow::Read, stream).is_empty()
    }

    /// Fails while a quota is in debt.
    pub fn check(&self, flow: Flow, stream: &StreamName) -> Result<(), Throttle> {
        self.admit(flow, stream, 0)
    }

    /// Counts the bytes of a request, unless a quota is in debt.
    pub fn admit(&self, flow: Flow, stream: &StreamName, bytes: usize) -> Result<(), Throttle> {
        self.admit_first(flow, stream, [bytes]).map_err(|(_, throttle)| throttle)
    }

    /// Counts records of these sizes until a quota is in debt. The error contains the number of admitted records.
    pub fn admit_first(
        &self,
        flow: Flow,
        stream: &StreamName,
        sizes: impl IntoIterator<Item = usize>,
    ) -> Result<(), (usize, Throttle)> {
        let limiters = self.limiters(flow, stream);
        if limiters.is_empty() {
            return Ok(());
        }
        let mut rates: Vec<_> = limiters.iter().map(|limiter| limiter.rate.lock()).collect();
        let (reader, now) = (self.reader_of(flow, stream), now());
        let mut bytes = 0;
        let first_refused = sizes.into_iter().enumerate().find(|(_, size)| {
            let is_refused = !rates.iter_mut().all(|rate| rate.allows(reader, bytes, *size, now));
            bytes += if is_refused { 0 } else { *size };
            is_refused
        });
        rates.iter_mut().for_each(|rate| rate.take(reader, bytes, now));
        let Some((admitted, size)) = first_refused else { return Ok(()) };
        let throttles = limiters
            .iter()
            .zip(&mut rates)
            .filter_map(|(limiter, rate)| limiter.throttle(rate, stream, (reader, size), now));
        throttles.max_by_key(|throttle| throttle.delay).map_or(Ok(()), |throttle| Err((admitted, throttle)))
    }

    /// Counts bytes that were already transferred. Returns the throttle if a quota is now in debt.
    pub fn charge(&self, flow: Flow, stream: &StreamName, bytes: usize) -> Option<Throttle> {
        let (reader, now) = (self.reader_of(flow, stream), now());
        let charge = |limiter: Arc<Limiter>| {
            let mut rate = limiter.rate.lock();
            rate.take(reader, bytes, now);
            limiter.throttle(&mut rate, stream, (reader, 0), now)
        };
        self.limiters(flow, stream).into_iter().filter_map(charge).max_by_key(|throttle| throttle.delay)
    }

    /// Returns bytes that were admitted but not transferred.
    pub fn refund(&self, flow: Flow, stream: &StreamName, bytes: usize) {
        self.limiters(flow, stream).iter().for_each(|limiter| limiter.rate.lock().refund(bytes));
    }

    /// Waits, behind earlier callers, until the present debt is paid, or until a reader has credit. The caller charges its
    /// bytes afterwards.
    ///
    /// A reader may then overdraw its credit, so it must not be one that a client can replace, such as a connection.
    pub async fn wait(&self, flow: Flow, stream: &StreamName) {
        let limiters = self.limiters(flow, stream);
        let in_turn = async {
            for limiter in &limiters {
                if limiter.queue.try_lock().is_err() || limiter.rate.lock().balance(now()) < 0.0 {
                    let _turn = limiter.queue.lock().await;
                    // Without this condition, the pauses alone would keep a queue of small requests from ever ending.
                    if limiter.rate.lock().is_low(now()) {
                        sleep(CHARGE_PAUSE).await;
                    }
                    limiter.debt_paid(stream).await;
                }
            }
        };
        let on_credit = async {
            loop {
                self.retry_read(stream, 0).await;
                // The calls of one reader share its credit, so they must not all pass before the first is charged.
                let _turn = limiters[0].credit_queue.lock().await;
                if self.check(flow, stream).is_ok() {
                    sleep(CHARGE_PAUSE).await;
                    if self.check(flow, stream).is_ok() {
                        return;
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = in_turn => {}
            () = on_credit, if flow == Flow::Read => {}
        }
    }

    /// Waits for its turn, or for a reader's credit, and counts the bytes. If cancelled, it counts nothing.
    pub async fn pay(&self, flow: Flow, stream: &StreamName, bytes: usize) {
        let limiters = if bytes == 0 { Vec::new() } else { self.limiters(flow, stream) };
        let in_turn = async {
            let mut turn = None;
            for limiter in &limiters {
                // A caller that waits for one stream's quota must not delay its key's use of other streams.
                drop(turn.take());
                turn = Some(limiter.queue.lock().await);
                limiter.debt_paid(stream).await;
            }
            limiters.iter().for_each(|limiter| limiter.rate.lock().take(self.reader_of(flow, stream), bytes, now()));
            drop(turn);
        };
        // Turns alone would divide the rate by the size of the pages. Credit alone could starve one call of a reader.
        tokio::select! {
            biased;
            () = in_turn => {}
            () = self.retry_read(stream, bytes), if flow == Flow::Read => {}
        }
    }

    async fn retry_read(&self, stream: &StreamName, bytes: usize) {
        while let Err(throttle) = self.admit(Flow::Read, stream, bytes) {
            sleep(throttle.delay.clamp(RETRY_PAUSE_MIN, REPORT_INTERVAL)).await;
        }
    }

    /// How many of the `wanted` bytes one read should return.
    pub fn page_bytes(&self, stream: &StreamName, wanted: usize) -> usize {
        let allowed = |limiter: Arc<Limiter>| {
            let mut rate = limiter.rate.lock();
            // A reader that polls once per second needs the whole balance to reach its rate.
            Some((rate.share()? * PAGE_SECONDS).max(rate.balance(now())).ceil() as usize)
        };
        self.limiters(Flow::Read, stream).into_iter().filter_map(allowed).fold(wanted, usize::min)
    }

    /// How many bytes one write request should contain, if a quota limits the caller's writes.
    pub fn request_bytes(&self, stream: &StreamName) -> Option<usize> {
        let shares = self.limiters(Flow::Write, stream).into_iter().filter_map(|limiter| limiter.rate.lock().share());
        shares.map(|share| (share * PAGE_SECONDS).ceil() as usize).min()
    }

    /// Writers retry their own records until they succeed, and [`RETRY_WINDOW`] gives them their turns.
    fn reader_of(&self, flow: Flow, stream: &StreamName) -> Option<ReaderId> {
        (flow == Flow::Read).then(|| ReaderId(hash_of((&self.key, self.reader, stream))))
    }

    fn limiters(&self, flow: Flow, stream: &StreamName) -> Vec<Arc<Limiter>> {
        self.meters.as_ref().map(|meters| meters.matching(self.key(), flow, stream)).unwrap_or_default()
    }
}

fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Limiter {
    /// `now` must be the time of the decision, because a small debt is paid within microseconds.
    fn throttle(
        &self,
        rate: &mut Rate,
        stream: &StreamName,
        (reader, size): (Option<ReaderId>, usize),
        now: std::time::Instant,
    ) -> Option<Throttle> {
        let delay = rate.refuse(stream, reader, size, now)?;
        Some(Throttle { quota: self.quota.clone(), flow: self.flow, bytes_per_second: rate.limit()?, delay })
    }

    /// Waits until the present debt is paid. Later debts are ignored, so callers that retry quickly cannot starve this one.
    async fn debt_paid(&self, stream: &StreamName) {
        let cost = self.rate.lock().cost();
        let remaining = || {
            let mut rate = self.rate.lock();
            let later = rate.cost().saturating_sub(cost);
            rate.delay(stream, later, now())
        };
        if remaining().is_none() {
            return;
        }
        while let Some(delay) = remaining() {
            // The share or the limit may change meanwhile.
            sleep(delay.min(REPORT_INTERVAL)).await;
        }
        self.rate.lock().note_throttled(stream, RETRY_WINDOW, now());
        sleep(RETRY_WINDOW).await;
    }
}
