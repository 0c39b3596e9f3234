//! Lets a Lambda function transform, drop and route the records of a delivery.
//!
//! ```text
//!   records ──► function ──► verdicts ──► kept in the storage ──► note ──► objects ──► done ──► verdicts deleted
//! ```
//! A function may answer differently the second time, so that a record would be in the objects of both attempts. Holds: the
//! verdicts are durable before the plan is noted, and every attempt makes its objects from them. A function that has not
//! got the records, or whose answer is lost, puts nothing into the error output: the delivery waits.

mod exchange;
pub(crate) mod kept;

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use thalweg_client::functions::Outcome;
use thalweg_client::{Position, UserRecord};
use thalweg_lambda::{Dispatcher, error_text};
use thalweg_types::{ShardId, StreamName};

use crate::contents::Contents;
use crate::definition::Definition;
use crate::error::{CommitError, TargetError};
use crate::failed::Cause;
use crate::read::{ReadPart, Reader, Until};
use crate::record_id::record_id;
use crate::sending::ledger::RequestLimits;
use crate::verdict::{Verdict, Verdicts};
use exchange::Source;

/// Calls after the first failure, unless the settings say otherwise.
const RETRIES_DEFAULT: u32 = 3;
/// The pause before such a call.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Most records of a call, and most bytes of them. The answer may be four times as large.
const CALL_LIMITS: RequestLimits = RequestLimits { records: 500, bytes: 1024 * 1024 };
/// With a mapping, fewer bytes are read between two checks of the memory, because decoding multiplies their size.
const MAPPED_PIECE_BYTES: u64 = 128 * 1024;

type Call = Box<dyn Fn(Bytes) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// Calls the function of a delivery.
pub(crate) struct Transformer {
    call: Call,
    source: Source,
    iceberg_table: Option<String>,
    retries: u32,
}

impl Transformer {
    /// `None` if the settings name no function.
    pub(crate) fn of(
        definition: &Definition,
        (delivery, stream): (&str, &StreamName),
        functions: &Dispatcher,
    ) -> Option<Transformer> {
        let name = Some(definition.function.clone()).filter(|name| !name.is_empty())?;
        let (source, functions) = (Source::new(delivery, stream, functions.account()), functions.clone());
        let call: Call = Box::new(move |event| {
            let (functions, name) = (functions.clone(), name.clone());
            Box::pin(async move { functions.invoke(&name, event, None).await })
        });
        Some(Transformer {
            call,
            source,
            iceberg_table: definition.iceberg_table(),
            retries: definition.function_retries.unwrap_or(RETRIES_DEFAULT),
        })
    }

    /// Adds the records of a shard from `position` on as the function has them, until the contents are full.
    pub(crate) async fn read(
        &self,
        reader: &Reader<'_>,
        (shard, mut position): (ShardId, Position),
        bytes_max: u64,
        mut contents: Contents,
    ) -> Result<(Contents, ReadPart), CommitError> {
        let mut last = None;
        let piece_max = if contents.is_mapped() { MAPPED_PIECE_BYTES } else { CALL_LIMITS.bytes as u64 };
        loop {
            let piece = bytes_max.saturating_sub(contents.bytes()).clamp(1, piece_max);
            let (mut read, part) = reader.read(shard, position, Until::Full(piece), contents.for_function()).await?;
            let has_more = read.is_full(piece) && !part.is_end;
            let records = read.take_records().unwrap_or_default();
            let mut verdicts = Verdicts::new();
            contents.loan().during(self.judge(&records, &mut verdicts)).await??;
            let (judged, early_end) = contents.with_judged_prefix(records.into(), verdicts).await?;
            contents = judged;
            if let Some(end) = early_end {
                read.forget_failed_after(end);
            }
            contents.take_for_function(read);
            if early_end.is_some() {
                return Ok((contents, ReadPart { last: early_end, is_end: false }));
            }
            last = part.last.or(last);
            match part.last.filter(|_| has_more && !contents.is_full(bytes_max)) {
                Some(last) => position = Position::After(last),
                None => return Ok((contents, ReadPart { last, is_end: part.is_end })),
            }
        }
    }

    /// Adds the verdicts of the records that have none.
    pub(crate) async fn judge(&self, records: &[UserRecord], verdicts: &mut Verdicts) -> Result<(), TargetError> {
        let new: Vec<&UserRecord> =
            records.iter().filter(|record| !verdicts.contains_key(&record_id(record))).collect();
        for indexes in CALL_LIMITS.divide(new.iter().map(|record| record.data.len())) {
            let called: Vec<&UserRecord> = indexes.into_iter().map(|index| new[index]).collect();
            let judged = self.call(&called).await?;
            verdicts.extend(called.into_iter().map(record_id).zip(judged));
        }
        Ok(())
    }

    /// An answer that is only wrong is final, as in Firehose.
    async fn call(&self, records: &[&UserRecord]) -> Result<Vec<Verdict>, TargetError> {
        let (event, mut attempts) = (self.source.event(records), 1);
        loop {
            match (self.call)(event.clone()).await {
                Outcome::Answer(answer) => {
                    return Ok(exchange::verdicts(&answer, records, attempts, self.iceberg_table.as_deref()));
                }
                Outcome::NotStarted(why) | Outcome::Lost(why) => return Err(TargetError::Service(why)),
                Outcome::Error(error) if attempts > self.retries => {
                    let failed = Verdict::Failed { cause: Cause::FunctionError, message: error_text(&error), attempts };
                    return Ok(vec![failed; records.len()]);
                }
                Outcome::Error(_) => attempts += 1,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use serde_json::{Value, json};
    use thalweg_lambda::Account;

    use super::*;
    use crate::testing::record;

    /// Returns the verdicts, and the number of records of each call.
    async fn judged(count: u64, function: fn(&[Value]) -> Outcome) -> (Result<Verdicts, String>, Vec<usize>) {
        let calls = Arc::new(Mutex::new(Vec::new()));
        let seen = calls.clone();
        let call: Call = Box::new(move |event| {
            let event: Value = serde_json::from_slice(&event).unwrap();
            let records = event["records"].as_array().unwrap();
            seen.lock().push(records.len());
            Box::pin(std::future::ready(function(records)))
        });
        let source = Source::new("archive", &"orders".parse().unwrap(), &Account::default());
        let records: Vec<UserRecord> = (0..count).map(|index| record(index, 0, "x")).collect();
        let mut verdicts = Verdicts::new();
        let judged = Transformer { call, source, iceberg_table: None, retries: 2 }.judge(&records, &mut verdicts).await;
        let calls = calls.lock().clone();
        (judged.map(|()| verdicts).map_err(|error| error.to_string()), calls)
    }

    #[tokio::test]
    async fn many_records_take_several_calls() {
        let (verdicts, calls) = judged(1_001, |records| {
            let dropped = |record: &Value| json!({"recordId": record["recordId"], "result": "Dropped"});
            Outcome::Answer(json!({"records": records.iter().map(dropped).collect::<Value>()}).to_string().into())
        })
        .await;
        assert_eq!(calls, [500, 500, 1]);
        assert_eq!(verdicts.unwrap().into_values().collect::<Vec<_>>(), vec![Verdict::Dropped; 1_001]);
    }

    #[tokio::test]
    async fn only_a_function_that_fails_by_itself_sends_records_to_the_error_output() {
        let (verdicts, calls) = judged(1, |_| Outcome::Error("no".into())).await;
        let failed = Verdict::Failed { cause: Cause::FunctionError, message: "no".to_owned(), attempts: 3 };
        assert_eq!((verdicts.unwrap().into_values().next(), calls.len()), (Some(failed), 3));
        assert_eq!(judged(1, |_| Outcome::NotStarted("absent".into())).await.0, Err("absent".to_owned()));
        assert_eq!(judged(1, |_| Outcome::Lost("unknown".into())).await.0, Err("unknown".to_owned()));
    }
}
