//! Rate limits: those of Kinesis for shards, for streams that have them enabled, and those for control
//! operations, for accounts that have them enabled.
//!
//! The leader of a shard counts its rates, so they hold for the whole cluster: this front asks the
//! leader before it writes or reads. Each node counts the rates of control operations for itself. Holds:
//! a leader that does not answer delays no request for long. The request then continues, and the write
//! itself shows whether the shard can be reached.

mod control;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use thalweg_access::{Meter, Throttle};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, texts};
use thalweg_catalog::{LimitsProfile, ShardLimits, Stream};
use thalweg_client::{Charge, Charged};
use thalweg_types::{Record, ShardId};
use tokio::time::Instant;

use crate::call::Call;
use crate::{AccountLimits, Gateway};
use control::ControlRates;

/// Timeout for the answer of a shard's leader, which only has to count.
const CHARGE_TIMEOUT: Duration = Duration::from_millis(500);

/// The limits of a stream's shards; `None` if it has none.
fn limits_of(stream: &Stream) -> Option<ShardLimits> {
    match stream.settings.limits {
        LimitsProfile::Unlimited => None,
        LimitsProfile::Kinesis | LimitsProfile::Custom(_) => Some(stream.settings.limits.shard_limits()),
    }
}

/// The rate in bytes per second at which an enhanced fan-out consumer is served, if it is limited.
pub(crate) fn fan_out_rate(stream: &Stream) -> Option<u64> {
    limits_of(stream)?.read_bytes_per_second
}

/// Counts the traffic of a request against the quotas.
pub(crate) fn meter(gateway: &Gateway, call: &Call) -> Meter {
    gateway.access().meter(call.principal.as_deref())
}

/// The error for a request that has exceeded the rate of a quota. Each operation has its own `kind` for throttling.
pub(crate) fn over_quota(kind: ErrorKind, throttle: &Throttle) -> ApiError {
    ApiError::new(kind, format!("Rate exceeded: {throttle}."))
}

/// The rate limits of control operations, if they are enabled.
pub(crate) struct Limits {
    control: Option<ControlRates>,
}

impl Limits {
    /// Enables the service's rates of control operations if `account` says so.
    pub(crate) fn new(account: AccountLimits) -> Limits {
        Limits { control: (account == AccountLimits::Kinesis).then(ControlRates::default) }
    }

    /// Refuses an operation that is called too often.
    pub(crate) fn admit_call(&self, call: &Call, input: &Struct) -> Result<(), ApiError> {
        self.control.as_ref().map_or(Ok(()), |rates| rates.check_rate(call, input, Instant::now()))
    }
}

/// Charges records to the write limits of their shards. Returns the indexes of the records that exceed
/// them, with their shards.
pub(crate) async fn admit_writes(gateway: &Gateway, stream: &Stream, records: &[Record]) -> BTreeMap<usize, ShardId> {
    let Some(limits) = limits_of(stream).filter(limits_writes) else { return BTreeMap::new() };
    let mut by_shard: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
    for (place, record) in records.iter().enumerate() {
        if let Some(shard) = stream.shard_for(record.hash_key()) {
            by_shard.entry(shard.id).or_default().push(place);
        }
    }
    let charges = by_shard.into_iter().map(|(shard, places)| async move {
        let bytes = |place: &usize| u32::try_from(records[*place].counted_bytes()).unwrap_or(u32::MAX);
        let charge = Charge { records: places.iter().map(bytes).collect(), ..Charge::default() };
        let refused = charged(gateway, stream, shard, &limits, charge).await.refused_records.into_iter();
        refused.filter_map(|at| Some((*places.get(at as usize)?, shard))).collect::<Vec<_>>()
    });
    futures::future::join_all(charges).await.into_iter().flatten().collect()
}

/// Checks whether a shard may be read. After a page larger than the rate, reads are refused until it is paid off.
pub(crate) async fn admit_read(
    gateway: &Gateway,
    call: &Call,
    stream: &Stream,
    shard: ShardId,
) -> Result<(), ApiError> {
    let Some(limits) = limits_of(stream).filter(limits_reads) else { return Ok(()) };
    let charge = Charge { reads: true, ..Charge::default() };
    match charged(gateway, stream, shard, &limits, charge).await.read_refused {
        true => Err(texts::read_throttled(shard, &stream.name, &call.account)),
        false => Ok(()),
    }
}

/// Charges a page of `bytes` to the read limits of its shard.
pub(crate) async fn note_read(gateway: &Gateway, stream: &Stream, shard: ShardId, bytes: usize) {
    let Some(limits) = limits_of(stream).filter(|limits| limits.read_bytes_per_second.is_some()) else { return };
    if bytes > 0 {
        let charge = Charge { bytes_read: bytes as u64, ..Charge::default() };
        charged(gateway, stream, shard, &limits, charge).await;
    }
}

fn limits_writes(limits: &ShardLimits) -> bool {
    limits.write_bytes_per_second.is_some() || limits.write_records_per_second.is_some()
}

fn limits_reads(limits: &ShardLimits) -> bool {
    limits.read_bytes_per_second.is_some() || limits.read_calls_per_second.is_some()
}

/// The leader's answer; without one, nothing is refused.
async fn charged(gateway: &Gateway, stream: &Stream, shard: ShardId, limits: &ShardLimits, charge: Charge) -> Charged {
    let answered = gateway.client().charge(&stream.name, shard, limits, charge, CHARGE_TIMEOUT).await;
    answered.unwrap_or_else(|error| {
        tracing::debug!(stream = %stream.name, %shard, %error, "cannot check the shard's limits with its leader");
        Charged::default()
    })
}

/// Drops idle entries. If that frees less than a quarter, drops all entries, so that this scan is rare.
fn make_room<K, V>(known: &mut HashMap<K, V>, rests: impl Fn(&V) -> bool) {
    let before = known.len();
    known.retain(|_, value| !rests(value));
    if known.len() > before - before / 4 {
        known.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_made_though_nothing_rests() {
        let mut known: HashMap<u32, bool> = (0..100).map(|key| (key, key >= 50)).collect();
        make_room(&mut known, |rests| *rests);
        assert_eq!(known.len(), 50);
        make_room(&mut known, |rests| *rests);
        assert_eq!(known.len(), 0);
    }
}
