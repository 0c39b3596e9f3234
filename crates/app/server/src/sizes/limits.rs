//! Keeps streams to their size limits, and to those of their quotas.
//!
//! Every node measures the streams that have a limit, and grants its own leaders their share of the room. The node that
//! leads the controller also drops the oldest records, and reports full streams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{ByteSpan, Catalog, CatalogOperation, Quota, SizeLimit, Stream, StreamNote, WhenFull};
use thalweg_controller::{Problems, Topic};
use thalweg_proto::v1::MeasureShardsRequest;
use thalweg_shard::SizeGrant;
use thalweg_types::{NodeId, StreamId, UnixMillis};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Measured, Sizes};

/// Time between two measurements, unless a leader has used its share.
const INTERVAL: Duration = Duration::from_secs(1);
/// The least time between them.
const PAUSE: Duration = Duration::from_millis(20);

/// A stream with a limit, as it was measured last.
#[derive(Clone)]
pub(crate) struct Limited {
    pub(crate) stream: Arc<Stream>,
    pub(crate) limit: SizeLimit,
    pub(crate) bytes: u64,
}

impl Sizes {
    /// Measures and grants while the node runs. It never waits for the controller, because writers wait for it.
    pub(crate) async fn grant_room(self, results: watch::Sender<Vec<Limited>>) {
        let mut known = Measured::default();
        let mut streams: Vec<Arc<Stream>> = Vec::new();
        let mut revision = None;
        loop {
            let catalog = self.catalog();
            if revision.replace(catalog.revision()) != Some(catalog.revision()) {
                streams = measured_streams(&catalog);
            }
            let in_flight = self.begin_measurement(&streams);
            known = self.measure(&streams, MeasureShardsRequest::default()).await.or_earlier(known, &streams);
            let limited = |stream: Arc<Stream>| {
                Some(Limited { limit: stream.settings.size_limit?, bytes: known.size(&stream).bytes, stream })
            };
            let limited: Vec<Limited> = streams.iter().cloned().filter_map(limited).collect();
            let grant = |limit_bytes, streams: &[&Arc<Stream>]| self.grant(limit_bytes, streams, &known, &in_flight);
            let of_stream = |it: &Limited| (it.stream.id, grant(Some(it.limit.bytes), &[&it.stream]));
            let of_quota =
                |it: &Arc<Quota>| (it.name.clone(), grant(it.limits.stored_bytes, &catalog.streams_of_quota(it)));
            self.host.size_gate().streams.replace(limited.iter().map(of_stream).collect());
            self.host.size_gate().quotas.replace(catalog.quotas().map(of_quota).collect());
            results.send_replace(limited);
            if timeout(INTERVAL, self.host.size_gate().exhausted()).await.is_ok() {
                sleep(PAUSE).await;
            }
        }
    }

    /// Returns the bytes that each stream has in flight on this node. The gate counts later batches itself, so a grant
    /// overlooks no batch. It may count one twice, which only makes the next measurement come sooner.
    fn begin_measurement(&self, streams: &[Arc<Stream>]) -> BTreeMap<StreamId, u64> {
        self.host.size_gate().streams.begin_measurement();
        self.host.size_gate().quotas.begin_measurement();
        let in_flight = |stream: &Stream| self.led(stream).iter().map(|replica| replica.in_flight_bytes()).sum();
        streams.iter().map(|stream| (stream.id, in_flight(stream))).collect()
    }

    /// What this node may accept for streams that share a limit.
    fn grant(
        &self,
        limit_bytes: Option<u64>,
        streams: &[&Arc<Stream>],
        known: &Measured,
        in_flight: &BTreeMap<StreamId, u64>,
    ) -> SizeGrant {
        let stored_bytes = streams.iter().map(|stream| known.size(stream).bytes).sum();
        let shards = streams.iter().flat_map(|stream| stream.visible_shards().map(|shard| (stream.id, shard.id)));
        let unmeasured = shards.filter(|shard| !known.0.contains_key(shard)).collect();
        let image = self.image.borrow().clone();
        let open = streams.iter().flat_map(|stream| stream.open_shards());
        let leaders: BTreeSet<NodeId> = open.filter_map(|shard| image.leader(shard.group)).collect();
        let share = |bytes| SizeLimit { bytes, when_full: WhenFull::Refuse }.share(stored_bytes, leaders.len());
        let in_flight_bytes = streams.iter().filter_map(|stream| in_flight.get(&stream.id)).sum();
        let share_bytes = limit_bytes.map_or(0, share).saturating_sub(in_flight_bytes);
        SizeGrant { limit_bytes, stored_bytes, share_bytes, unmeasured }
    }

    /// Acts on the measurements while this node leads the controller.
    pub(crate) async fn drop_and_report(self, mut results: watch::Receiver<Vec<Limited>>, problems: Problems) {
        let mut noted = BTreeSet::<StreamId>::new();
        while results.changed().await.is_ok() {
            // The report stays during an election, or it would count as solved.
            let Some(leader) = self.image.borrow().controller_leader else { continue };
            let limited = if leader == self.host.node_id() { results.borrow().clone() } else { Vec::new() };
            let full = limited.iter().filter(|it| it.limit.refuses_at(it.bytes));
            let full: BTreeMap<StreamId, &Limited> = full.map(|it| (it.stream.id, it)).collect();
            let ids = Vec::from_iter(full.keys().copied());
            problems.set_of_streams(Topic::FullStreams, problem(full.len()).map(|text| (ids, text)));
            noted.retain(|id| full.contains_key(id));
            for Limited { stream, limit, bytes } in &limited {
                if limit.drops_at(*bytes) && stream.expiry_paused_until(self.clock.now()).is_none() {
                    self.drop_oldest(stream, *limit).await;
                } else if limit.refuses_at(*bytes) && noted.insert(stream.id) {
                    self.note(&stream.name, StreamNote::Full { limit_bytes: limit.bytes }).await;
                }
            }
        }
    }

    async fn drop_oldest(&self, stream: &Arc<Stream>, limit: SizeLimit) {
        let request = MeasureShardsRequest { with_spans: true, ..MeasureShardsRequest::default() };
        let measured = self.measure(std::slice::from_ref(stream), request).await;
        let spans = measured.shards(stream).flatten().flat_map(|shard| &shard.spans);
        let spans = spans.map(|span| ByteSpan { since: UnixMillis(span.since_ms), bytes: span.bytes }).collect();
        let before = limit.drop_before(spans).filter(|_| limit.drops_at(measured.size(stream).bytes));
        let Some(before) = before.filter(|before| Some(*before) > stream.dropped_until) else { return };
        let trim =
            CatalogOperation::TrimStream { stream: stream.name.clone(), id: stream.id, before, by_limit: Some(limit) };
        if let Err(error) = (self.change)(trim).await {
            tracing::warn!(stream = %stream.name, %error, "cannot drop the oldest records yet; trying again");
        }
    }
}

/// The streams that have a size limit or a quota. A quota without a size limit still reports its usage.
fn measured_streams(catalog: &Catalog) -> Vec<Arc<Stream>> {
    let has_limit = |stream: &&Arc<Stream>| stream.settings.size_limit.is_some();
    let of_quotas = catalog.quotas().flat_map(|quota| catalog.streams_of_quota(quota));
    let all = catalog.streams().filter(has_limit).chain(of_quotas.filter(|stream| !has_limit(stream)));
    all.filter(|stream| stream.serves()).cloned().collect()
}

impl Measured {
    /// With the earlier answer for each shard that has no complete one now. A full stream stays full during an election.
    fn or_earlier(mut self, mut earlier: Measured, streams: &[Arc<Stream>]) -> Measured {
        for shard in streams.iter().flat_map(|stream| stream.visible_shards().map(|shard| (stream.id, shard.id))) {
            if let Some(before) = earlier.0.remove(&shard)
                && self.0.get(&shard).is_none_or(|now| now.partial && now.bytes < before.bytes)
            {
                self.0.insert(shard, before);
            }
        }
        self
    }
}

/// The text names no stream, because every access key may read the problems of the cluster.
fn problem(full_streams: usize) -> Option<String> {
    let what = match full_streams {
        0 => return None,
        1 => "1 stream is full and refuses writes".to_owned(),
        count => format!("{count} streams are full and refuse writes"),
    };
    Some(format!(
        "{what}: see `thalweg stream ls`; free space with `thalweg stream trim`, or raise the limit with `thalweg \
         stream change --max-size`"
    ))
}
