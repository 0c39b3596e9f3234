//! The event that Firehose sends to a function, and what the answer means for each record. Pure.
//!
//! Holds: each record of a call gets one verdict. It is delivered or dropped only if the answer says so exactly once.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_client::UserRecord;
use thalweg_formats::{Json, partition_value};
use thalweg_lambda::Account;
use thalweg_types::{HashKey, StreamName};

use crate::failed::Cause;
use crate::record_id::record_id;
use crate::sending::http_endpoint::request_id;
use crate::verdict::Verdict;

/// How the streams begin that belong to a delivery stream.
const OWN_STREAM: &str = "firehose.";
/// Most partition keys of a record that are looked at.
const KEYS_MAX: usize = 50;

/// What an answer says of one record.
type Returned<'a> = BTreeMap<Cow<'a, str>, Json<'a>>;

/// The delivery that makes a call.
pub(super) struct Source {
    delivery: String,
    region: String,
    /// `None` if clients write to the delivery stream itself.
    stream: Option<String>,
}

impl Source {
    pub(super) fn new(delivery: &str, stream: &StreamName, Account { region, id }: &Account) -> Source {
        let (region, name) = (stream.region().unwrap_or(region).to_owned(), stream.local());
        let is_own = name.strip_prefix(OWN_STREAM) == Some(delivery);
        Source {
            delivery: format!("arn:aws:firehose:{region}:{id}:deliverystream/{delivery}"),
            stream: (!is_own).then(|| format!("arn:aws:kinesis:{region}:{id}:stream/{name}")),
            region,
        }
    }

    pub(super) fn event(&self, records: &[&UserRecord]) -> Bytes {
        let object = |record: &&UserRecord| {
            let (arrived, data) = (record.arrived.0, BASE64.encode_to_string(&record.data));
            let mut object =
                json!({"recordId": record_id(record), "approximateArrivalTimestamp": arrived, "data": data});
            if self.stream.is_some() {
                object["kinesisRecordMetadata"] = json!({
                    "shardId": record.shard.to_string(),
                    "partitionKey": record.partition_key,
                    "approximateArrivalTimestamp": arrived,
                    "sequenceNumber": record.sequence_number.to_string(),
                    "subsequenceNumber": record.sub_sequence_number.unwrap_or_default(),
                });
            }
            object
        };
        let first = records.first().map(|record| record_id(record)).unwrap_or_default();
        let number = HashKey::of_partition_key(&format!("{}/{first}", self.delivery)).0 as u64;
        let mut event = json!({
            "invocationId": request_id(number, 0, records.len()),
            "deliveryStreamArn": self.delivery,
            "region": self.region,
            "records": records.iter().map(object).collect::<Value>(),
        });
        if let Some(stream) = &self.stream {
            event["sourceKinesisStreamArn"] = stream.as_str().into();
        }
        event.to_string().into()
    }
}

/// The verdicts of the records of a call, in their order.
pub(super) fn verdicts(
    answer: &[u8],
    records: &[&UserRecord],
    attempts: u32,
    iceberg_table: Option<&str>,
) -> Vec<Verdict> {
    let answer: BTreeMap<String, Json<'_>> = serde_json::from_slice(answer).unwrap_or_default();
    let all = answer.get("records").and_then(|records| records.elements()).unwrap_or_default();
    // Only what concerns these records is kept: as values, a long list could take a hundred times its size.
    let mut by_id: HashMap<_, Vec<_>> = records.iter().map(|record| (record_id(record), Vec::new())).collect();
    for returned in all.into_iter().filter_map(Json::members) {
        let id = text(&returned, "recordId").unwrap_or_default();
        if let Some(known) = by_id.get_mut(&*id).filter(|known| known.len() < 2) {
            known.push(returned);
        }
    }
    let verdict = |record: &&UserRecord| {
        let judged = match by_id.get(&*record_id(record)).map(Vec::as_slice) {
            Some([returned]) if iceberg_table.is_some_and(|table| asks_beyond_insert(returned, table)) => {
                Err((Cause::InvalidReturnFormat, "`otfMetadata` may only request an insert into the delivery's table"))
            }
            Some([returned]) => verdict(returned),
            Some([_, ..]) => Err((Cause::DuplicatedRecordId, "the response contains this `recordId` more than once")),
            _ => Err((Cause::MissingRecordId, "the response has no entry in `records` with this `recordId`")),
        };
        judged.unwrap_or_else(|(cause, message)| Verdict::Failed { cause, message: message.to_owned(), attempts })
    };
    records.iter().map(verdict).collect()
}

fn text<'a>(returned: &Returned<'a>, member: &str) -> Option<Cow<'a, str>> {
    returned.get(member)?.text()
}

/// Whether a record is meant for another table than `NAMESPACE.TABLE`, or to update or delete a row, as Firehose allows.
fn asks_beyond_insert(returned: &Returned<'_>, table: &str) -> bool {
    let route =
        returned.get("metadata").and_then(|metadata| metadata.get("otfMetadata")?.members()).unwrap_or_default();
    let (namespace, name) = table.rsplit_once('.').unwrap_or_default();
    let differs =
        |(member, own): &(&str, &str)| text(&route, member).is_some_and(|given| !given.eq_ignore_ascii_case(own));
    let insert = [("destinationDatabaseName", namespace), ("destinationTableName", name), ("operation", "insert")];
    text(returned, "result").as_deref() == Some("Ok") && insert.iter().any(differs)
}

fn verdict(returned: &Returned<'_>) -> Result<Verdict, (Cause, &'static str)> {
    match text(returned, "result").as_deref() {
        Some("Ok") => {
            let data = text(returned, "data").and_then(|data| BASE64.decode_to_vec(&*data).ok());
            let data =
                data.ok_or((Cause::InvalidReturnFormat, "the result is `Ok`, but `data` is not valid Base64"))?;
            let keys = returned.get("metadata").and_then(|metadata| metadata.get("partitionKeys")?.members());
            let keys = keys.into_iter().flatten().take(KEYS_MAX);
            let keys = keys.filter_map(|(name, value)| Some((name.into_owned(), partition_value(value)?))).collect();
            Ok(Verdict::Ok { data: data.into(), keys })
        }
        Some("Dropped") => Ok(Verdict::Dropped),
        Some("ProcessingFailed") => Err((Cause::ProcessingFailed, "the function returned `ProcessingFailed`")),
        _ => Err((Cause::InvalidReturnFormat, "`result` must be `Ok`, `Dropped` or `ProcessingFailed`")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::record;

    #[test]
    fn a_wrong_answer_concerns_only_its_record() {
        let records: Vec<UserRecord> = (0..7).map(|index| record(index, 0, "x")).collect();
        let id = |index: usize| record_id(&records[index]);
        let keys = json!({"partitionKeys": {"customer": 42, "unusable": "a\nb"}});
        let answer = json!({"records": [
            {"recordId": id(1), "result": "Dropped"},
            {"recordId": id(0), "result": "Ok", "data": "aGk=", "metadata": keys},
            {"recordId": id(2), "result": "ProcessingFailed"},
            {"recordId": id(3), "result": "Ok"},
            {"recordId": id(4), "result": "ok", "data": ""},
            {"recordId": id(5), "result": "Dropped"},
            {"recordId": id(5), "result": "Dropped"},
            {"recordId": "unknown", "result": "Dropped"},
        ]});
        let verdicts = verdicts(answer.to_string().as_bytes(), &records.iter().collect::<Vec<_>>(), 1, None);
        let keys = [("customer".to_owned(), "42".to_owned())].into();
        assert_eq!(verdicts[..2], [Verdict::Ok { data: "hi".into(), keys }, Verdict::Dropped]);
        let causes = [
            Cause::ProcessingFailed,
            Cause::InvalidReturnFormat,
            Cause::InvalidReturnFormat,
            Cause::DuplicatedRecordId,
            Cause::MissingRecordId,
        ];
        for (verdict, expected) in verdicts[2..].iter().zip(causes) {
            assert!(matches!(verdict, Verdict::Failed { cause, .. } if *cause == expected), "{verdict:?}");
        }
    }

    #[test]
    fn a_record_for_another_table_or_operation_is_not_appended() {
        let record: UserRecord = record(0, 0, "x");
        let is_appended = |route: Value| {
            let returned =
                json!({"recordId": record_id(&record), "result": "Ok", "data": "", "metadata": {"otfMetadata": route}});
            let answer = json!({"records": [returned]}).to_string();
            matches!(verdicts(answer.as_bytes(), &[&record], 1, Some("shop.orders"))[..], [Verdict::Ok { .. }])
        };
        assert!(is_appended(Value::Null));
        assert!(is_appended(json!({"destinationDatabaseName": "shop", "destinationTableName": "orders"})));
        assert!(!is_appended(json!({"destinationTableName": "clicks"})));
        assert!(!is_appended(json!({"operation": "delete"})));
    }

    proptest! {
        #[test]
        fn an_answer_that_does_not_name_a_record_never_loses_it(answer in r#"(\{"records":)?[\[\]{}",:a-z0-9]{0,20}"#) {
            let verdicts = verdicts(answer.as_bytes(), &[&record(0, 0, "x")], 1, None);
            let is_failed = matches!(verdicts[..], [Verdict::Failed { cause: Cause::MissingRecordId, .. }]);
            prop_assert!(is_failed);
        }
    }

    #[test]
    fn a_number_as_a_partition_key_keeps_its_digits() {
        let returned = r#"{"result": "Ok", "data": "", "metadata": {"partitionKeys": {"id": 18446744073709551617}}}"#;
        let keys = [("id".to_owned(), "18446744073709551617".to_owned())].into();
        assert_eq!(
            verdict(&Json::parse(returned).unwrap().members().unwrap()),
            Ok(Verdict::Ok { data: "".into(), keys })
        );
    }
}
