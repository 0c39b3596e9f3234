//! The calls to the source: Kinesis for the stream, and DynamoDB for a lease table.
//!
//! Holds: only operations that read are sent, and every reply and list is bounded.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value as Json, json};
use thalweg_egress::aws::{AwsApi, AwsCallError, AwsException, AwsService};
use thalweg_egress::{CallLimits, PlaceError, S3Access};
use thalweg_types::{HashKey, HashRange, SequenceNumber, ShardId, UnixMillis};

use crate::ImportError;
use crate::progress::Progress;
use crate::retries::{OUTAGE_MAX, Retries};
use crate::rules::layout::{Shard, Shards};
use crate::rules::record::{SourceNumber, SourceRecord};

/// A page has up to 10 MiB of data in Base64, and up to 10,000 keys and numbers.
const LIMITS: CallLimits = CallLimits { timeout: Duration::from_secs(30), reply_bytes: 32 * 1024 * 1024 };
/// How long calls are retried until the service has responded once. Such failures are usually wrong settings.
const FIRST_CONTACT_MAX: Duration = Duration::from_secs(3);
/// After this time, the progress reports that a call is waiting.
const OVERDUE: Duration = Duration::from_secs(5);
/// The most shards of a stream, and items of a lease table.
const ENTRIES_MAX: usize = 100_000;
/// How our Kinesis front stores the missing key of a record in an `AUTO` stream.
const NO_PARTITION_KEY: &str = "\0";
const THROTTLES: [&str; 5] = [
    "ProvisionedThroughputExceededException",
    "LimitExceededException",
    "ThrottlingException",
    "KMSThrottlingException",
    "RequestLimitExceeded",
];

/// Where the source is. It is saved, so that later commands need no options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The name or the ARN of the stream.
    pub stream: String,
    /// Its region.
    pub region: String,
    /// `None` for the endpoint of AWS in that region.
    pub endpoint: Option<String>,
}

/// One service of the source.
pub struct Service {
    aws: AwsService,
    progress: Arc<Progress>,
    has_responded: AtomicBool,
}

impl Service {
    /// Checks the settings, and makes no connection yet.
    pub fn new(api: AwsApi, access: S3Access, progress: Arc<Progress>) -> Result<Service, ImportError> {
        let aws = AwsService::new(api, access, None, LIMITS).map_err(|error| ImportError::Usage(error.to_string()))?;
        Ok(Service { aws, progress, has_responded: AtomicBool::new(false) })
    }

    /// The scheme, host and port of the endpoint.
    pub fn address(&self) -> String {
        self.aws.origin()
    }

    async fn call<T: DeserializeOwned>(&self, operation: &str, input: &Json) -> Result<T, ImportError> {
        let patience = if self.has_responded.load(Ordering::Relaxed) { OUTAGE_MAX } else { FIRST_CONTACT_MAX };
        let mut retries = Retries::new(&self.progress, patience);
        loop {
            match self.call_once(operation, input).await {
                Err(error @ ImportError::SourceUnavailable(_)) => retries.pause(error).await?,
                outcome => return outcome,
            }
        }
    }

    /// Returns [`ImportError::SourceUnavailable`] if a later attempt may succeed.
    async fn call_once<T: DeserializeOwned>(&self, operation: &str, input: &Json) -> Result<T, ImportError> {
        let address = self.address();
        let has_responded = self.has_responded.load(Ordering::Relaxed);
        let failure = |exception: &str, cause: String, may_pass: bool| {
            let text = format!("{cause}\n next: {}", remedy(exception));
            match may_pass {
                true => ImportError::SourceUnavailable(text),
                false => ImportError::Source { exception: exception.to_owned(), text },
            }
        };
        let mut call = pin!(self.aws.call(operation, input));
        let reply = loop {
            match tokio::time::timeout(OVERDUE, &mut call).await {
                Ok(reply) => break reply,
                Err(_) => self.progress.note_trouble(&format!("the source at {address} is not responding")),
            }
        };
        let reply = reply.map_err(|error| match error {
            AwsCallError::NoReply(cause) => failure("", cause.told_of(&format!("the source at {address}")), true),
            AwsCallError::Credentials(error) => {
                let cause = PlaceError::from(error).to_string().replace("the storage", "STS");
                let cause = cause.trim_start_matches("Generic S3 error: ");
                failure("NoCredentials", format!("no AWS credentials for the source: {cause}"), has_responded)
            }
        })?;
        if (200..300).contains(&reply.status) {
            let invalid = |why| failure("", format!("{address} sent an invalid response to {operation}: {why}"), false);
            let output = serde_json::from_slice(&reply.body).map_err(invalid)?;
            self.has_responded.store(true, Ordering::Relaxed);
            return Ok(output);
        }
        let is_outage = reply.status >= 500 || reply.status == 429;
        let Some(exception) = AwsException::of(&reply) else {
            return Err(failure("", reply.told_of(&address), is_outage));
        };
        let name = exception.name.as_str();
        // Another program may renew the credentials file.
        let may_pass = is_outage || THROTTLES.contains(&name) || has_responded && name.starts_with("ExpiredToken");
        Err(failure(name, format!("the source at {address}: {}", exception.told_of(operation, &reply)), may_pass))
    }

    /// All items of a DynamoDB table.
    pub(crate) async fn scan(&self, table: &str) -> Result<Vec<Json>, ImportError> {
        let mut input = json!({ "TableName": table, "ConsistentRead": true });
        let mut items = Vec::new();
        for _ in 0..ENTRIES_MAX {
            let mut page: Json = self.call("Scan", &input).await?;
            items.append(page["Items"].as_array_mut().unwrap_or(&mut Vec::new()));
            if items.len() > ENTRIES_MAX {
                break;
            }
            match page["LastEvaluatedKey"].take() {
                Json::Null => return Ok(items),
                key => input["ExclusiveStartKey"] = key,
            }
        }
        Err(ImportError::Usage(format!("table `{table}` has more than {ENTRIES_MAX} items: specify a lease table")))
    }
}

fn remedy(exception: &str) -> &'static str {
    match exception {
        "ResourceNotFoundException" => "check the name, and the source's region, account and endpoint",
        "AccessDeniedException" | "KMSAccessDeniedException" => {
            "allow the source's credentials kinesis:DescribeStreamSummary, ListShards, GetShardIterator and GetRecords, \
             kms:Decrypt for an encrypted stream, and dynamodb:Scan for a lease table"
        }
        "NoCredentials" | "UnrecognizedClientException" | "InvalidSignatureException" | "ExpiredTokenException" => {
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or select a valid profile with --source-profile"
        }
        _ if THROTTLES.contains(&exception) => "other readers use the source's limits: lower --shard-rate or stop them",
        _ => "check the source's endpoint and the network, and repeat the command",
    }
}

/// The source stream and its settings.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SourceStream {
    /// Its ARN.
    #[serde(rename = "StreamARN")]
    pub arn: String,
    #[serde(rename = "StreamCreationTimestamp", deserialize_with = "timestamp")]
    pub(crate) created: UnixMillis,
    pub(crate) retention_period_hours: u32,
    #[serde(rename = "MaxRecordSizeInKiB")]
    pub(crate) max_record_size_kib: Option<u32>,
}

/// The shards of the source.
pub(crate) struct Listing {
    pub(crate) shards: Shards,
    /// When the shards were created, if their sequence numbers have the layout of Kinesis.
    pub(crate) created: BTreeMap<ShardId, UnixMillis>,
}

/// The response of GetRecords.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Fetched {
    #[serde(deserialize_with = "records")]
    pub(crate) records: Vec<SourceRecord>,
    pub(crate) next_shard_iterator: Option<String>,
    #[serde(default)]
    pub(crate) millis_behind_latest: u64,
}

/// The source stream.
pub struct Source {
    origin: Origin,
    kinesis: Service,
    /// From the latest description.
    retention_hours: AtomicU32,
    /// The ending sequence numbers of the closed shards in the latest list.
    endings: Mutex<BTreeMap<ShardId, SourceNumber>>,
}

impl Source {
    /// Makes no connection yet.
    pub fn new(origin: Origin, kinesis: Service) -> Source {
        Source { origin, kinesis, retention_hours: AtomicU32::new(0), endings: Mutex::default() }
    }

    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    pub(crate) fn address(&self) -> String {
        self.kinesis.address()
    }

    pub(crate) fn retention_hours(&self) -> u32 {
        self.retention_hours.load(Ordering::Relaxed)
    }

    pub(crate) fn ending(&self, shard: ShardId) -> Option<SourceNumber> {
        self.endings.lock().get(&shard).cloned()
    }

    /// Only an ARN reaches a stream of another account.
    fn naming_stream(&self) -> Json {
        let stream = &self.origin.stream;
        if stream.starts_with("arn:") { json!({ "StreamARN": stream }) } else { json!({ "StreamName": stream }) }
    }

    pub(crate) async fn describe(&self) -> Result<SourceStream, ImportError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Output {
            stream_description_summary: SourceStream,
        }
        let output: Output = self.kinesis.call("DescribeStreamSummary", &self.naming_stream()).await?;
        self.retention_hours.store(output.stream_description_summary.retention_period_hours, Ordering::Relaxed);
        Ok(output.stream_description_summary)
    }

    pub(crate) async fn list(&self) -> Result<Listing, ImportError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Output {
            shards: Vec<Listed>,
            next_token: Option<String>,
        }
        let mut listing = Listing { shards: Shards::new(), created: BTreeMap::new() };
        let mut endings = BTreeMap::new();
        let mut input = self.naming_stream();
        for _ in 0..ENTRIES_MAX {
            let output: Output = self.kinesis.call("ListShards", &input).await?;
            for listed in output.shards {
                let id = listed.shard_id;
                let numbers = &listed.sequence_number_range;
                let first = numbers["StartingSequenceNumber"].as_str().and_then(|it| it.parse::<SequenceNumber>().ok());
                listing.created.extend(first.map(|first| (id, UnixMillis(first.created_secs() * 1_000))));
                endings.extend(SourceNumber::deserialize(&numbers["EndingSequenceNumber"]).ok().map(|last| (id, last)));
                let Keys { starting_hash_key, ending_hash_key } = listed.hash_key_range;
                let range = HashRange::new(starting_hash_key, ending_hash_key).ok_or_else(invalid_list)?;
                let parents = listed.parent_shard_id.into_iter().chain(listed.adjacent_parent_shard_id).collect();
                listing
                    .shards
                    .insert(id, Shard { id, range, parents, is_open: numbers["EndingSequenceNumber"].is_null() });
            }
            let Some(token) = output.next_token else {
                *self.endings.lock() = endings;
                return Ok(listing);
            };
            if listing.shards.len() > ENTRIES_MAX {
                break;
            }
            input = self.beside_token(json!({ "NextToken": token }));
        }
        Err(invalid_list())
    }

    /// A request with a token must not contain the stream's name, but needs the ARN of a stream in another account.
    fn beside_token(&self, mut input: Json) -> Json {
        if self.origin.stream.starts_with("arn:") {
            input["StreamARN"] = self.origin.stream.as_str().into();
        }
        input
    }

    /// An iterator at a record, or else at the oldest one.
    pub(crate) async fn iterator(&self, shard: ShardId, at: Option<&SourceNumber>) -> Result<String, ImportError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Output {
            shard_iterator: String,
        }
        let mut input = self.naming_stream();
        input["ShardId"] = json!(shard);
        input["ShardIteratorType"] = at.map_or("TRIM_HORIZON", |_| "AT_SEQUENCE_NUMBER").into();
        if let Some(number) = at {
            input["StartingSequenceNumber"] = json!(number);
        }
        Ok(self.kinesis.call::<Output>("GetShardIterator", &input).await?.shard_iterator)
    }

    /// Makes only one attempt, so that the caller can release its memory while it waits.
    pub(crate) async fn records(&self, iterator: &str, limit: usize) -> Result<Fetched, ImportError> {
        let input = self.beside_token(json!({ "ShardIterator": iterator, "Limit": limit }));
        self.kinesis.call_once("GetRecords", &input).await
    }
}

pub(crate) fn invalid_list() -> ImportError {
    ImportError::conflict(
        format!("the source's shards do not cover every hash key once, or there are more than {ENTRIES_MAX}"),
        "wait until the source stream is active, and repeat the command",
    )
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    shard_id: ShardId,
    parent_shard_id: Option<ShardId>,
    adjacent_parent_shard_id: Option<ShardId>,
    hash_key_range: Keys,
    sequence_number_range: Json,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Keys {
    starting_hash_key: HashKey,
    ending_hash_key: HashKey,
}

fn timestamp<'de, D: Deserializer<'de>>(from: D) -> Result<UnixMillis, D::Error> {
    Ok(UnixMillis((f64::deserialize(from)? * 1_000.0).round() as u64))
}

fn data<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    let text = String::deserialize(from)?;
    Ok(BASE64.decode_to_vec(text).map_err(|_| serde::de::Error::custom("invalid Base64"))?.into())
}

fn records<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<SourceRecord>, D::Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Wire {
        sequence_number: SourceNumber,
        #[serde(deserialize_with = "timestamp")]
        approximate_arrival_timestamp: UnixMillis,
        partition_key: Option<String>,
        #[serde(deserialize_with = "data")]
        data: Bytes,
    }
    let record = |wire: Wire| SourceRecord {
        number: wire.sequence_number,
        arrived: wire.approximate_arrival_timestamp,
        partition_key: wire.partition_key.filter(|key| !key.is_empty()).unwrap_or_else(|| NO_PARTITION_KEY.to_owned()),
        data: wire.data,
    };
    let records: Vec<SourceRecord> = Vec::deserialize(from)?.into_iter().map(record).collect();
    match records.is_sorted_by(|one, next| one.number < next.number) {
        true => Ok(records),
        false => Err(serde::de::Error::custom("the sequence numbers do not rise")),
    }
}
