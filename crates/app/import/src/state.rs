//! The saved state of imports, in a lease table of the target's cluster.
//!
//! ```text
//!   STREAM/ID                     header, appends, finished
//!   STREAM/ID/LAYOUT/SOURCE-SHARD pair, position, records, compared, done, gap
//! ```
//! The records of the target are the primary position. The table repeats it, because records expire.
//!
//! Holds: a header and a pair never change, a position never moves back, and a flag is never cleared. So concurrent copies
//! may write in any order. `appends` rises only while `finished` is not set.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables};
use thalweg_client::{Client, Reason};
use thalweg_types::{ShardId, StreamId, StreamName, UnixMillis};

use crate::ImportError;
use crate::rules::comparison::Compared;
use crate::rules::lineage::{Pair, ShardState, States};
use crate::rules::position::Position;
use crate::source::Origin;

/// The table that all imports of a cluster share.
pub const STATE_TABLE: &str = "thalweg-imports";
const KEY: &str = "import";
/// The version of the saved state.
pub(crate) const FORMAT: u32 = 1;

/// What is fixed when an import begins.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Header {
    pub(crate) format: u32,
    /// Where the source was found.
    pub origin: Origin,
    /// The source's ARN.
    pub arn: String,
    /// Distinguishes the source from a recreated stream.
    pub(crate) source_created: UnixMillis,
    pub(crate) retention_hours: u32,
    pub(crate) began: UnixMillis,
    /// The highest target shard when the first pairs were made. An interrupted attempt may have saved other pairs.
    pub(crate) layout: u32,
}

/// A fact about a pair that becomes true once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Flag {
    Done,
    Gap,
}

/// The items of one import.
pub(crate) struct State {
    tables: Tables,
    stream: StreamName,
    id: StreamId,
}

/// The header of the import into this stream, if the stream exists and has one.
pub async fn saved_header(client: &Client, stream: &StreamName) -> Result<Option<Header>, ImportError> {
    match client.streams().describe(stream).await {
        Ok(target) => State::new(client, stream, target.id).header().await,
        Err(error) if error.reason() == Some(Reason::StreamNotFound) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn text(value: &impl Serialize) -> Json {
    json!({ "S": json!(value).to_string() })
}

fn field<T: DeserializeOwned>(item: &Json, name: &str) -> Result<T, ImportError> {
    serde_json::from_str(item[name]["S"].as_str().unwrap_or_default()).map_err(|_| unreadable())
}

fn unreadable() -> ImportError {
    ImportError::conflict(
        format!("the state in the table `{STATE_TABLE}` was changed, deleted, or written by a newer release"),
        "use the release that began the import, or delete the stream and import again",
    )
}

fn shard_state(item: &Json) -> Result<ShardState, ImportError> {
    Ok(ShardState {
        pair: field(item, "pair")?,
        position: field(item, "position")?,
        compared: field(item, "compared")?,
        is_done: !item["done"].is_null(),
        has_gap: !item["gap"].is_null(),
    })
}

impl State {
    pub(crate) fn new(client: &Client, stream: &StreamName, id: StreamId) -> State {
        State { tables: client.tables(), stream: stream.clone(), id }
    }

    fn header_key(&self) -> String {
        format!("{}/{}", self.stream, self.id.0)
    }

    fn shard_key(&self, header: &Header, shard: ShardId) -> String {
        format!("{}/{}/{shard}", self.header_key(), header.layout)
    }

    /// Returns null for a refusal of the `expected` kind.
    async fn call(&self, operation: Operation, mut input: Json, expected: RefusalKind) -> Result<Json, TableError> {
        input["TableName"] = STATE_TABLE.into();
        match self.tables.call_json(operation, &input).await {
            Err(error) if error.kind() == Some(expected) => Ok(Json::Null),
            outcome => outcome,
        }
    }

    async fn get(&self, key: String) -> Result<Json, ImportError> {
        let input = json!({ "Key": { KEY: { "S": key } } });
        Ok(self.call(Operation::GetItem, input, RefusalKind::ResourceNotFound).await?["Item"].take())
    }

    async fn insert(&self, key: String, mut item: Json) -> Result<(), ImportError> {
        item[KEY] = json!({ "S": key });
        let input = json!({ "Item": item, "ConditionExpression": format!("attribute_not_exists({KEY})") });
        self.call(Operation::PutItem, input, RefusalKind::ConditionalCheckFailed).await?;
        Ok(())
    }

    /// Returns whether the condition held.
    async fn update(&self, key: String, update: &str, condition: &str, values: Json) -> Result<bool, ImportError> {
        let input = json!({
            "Key": { KEY: { "S": key } },
            "UpdateExpression": update,
            "ConditionExpression": condition,
            "ExpressionAttributeValues": values,
        });
        Ok(!self.call(Operation::UpdateItem, input, RefusalKind::ConditionalCheckFailed).await?.is_null())
    }

    async fn set(&self, key: String, name: &str, value: Json) -> Result<(), ImportError> {
        let condition = format!("attribute_exists({KEY})");
        self.update(key, &format!("SET {name} = :value"), &condition, json!({ ":value": value })).await.map(drop)
    }

    /// The table's size is limited, and so is the result.
    async fn scan(&self, prefix: String) -> Result<Vec<Json>, ImportError> {
        let mut input = json!({
            "FilterExpression": format!("begins_with({KEY}, :prefix)"),
            "ExpressionAttributeValues": { ":prefix": { "S": prefix } },
        });
        let mut items = Vec::new();
        loop {
            let mut page = self.call(Operation::Scan, input.clone(), RefusalKind::ResourceNotFound).await?;
            items.append(page["Items"].as_array_mut().unwrap_or(&mut Vec::new()));
            match page["LastEvaluatedKey"].take() {
                Json::Null => return Ok(items),
                key => input["ExclusiveStartKey"] = key,
            }
        }
    }

    /// Creates the table, and deletes the items of earlier streams with the same name.
    pub(crate) async fn prepare(&self) -> Result<(), ImportError> {
        let table = json!({
            "KeySchema": [{ "AttributeName": KEY, "KeyType": "HASH" }],
            "AttributeDefinitions": [{ "AttributeName": KEY, "AttributeType": "S" }],
            "BillingMode": "PAY_PER_REQUEST",
        });
        self.call(Operation::CreateTable, table, RefusalKind::ResourceInUse).await?;
        for item in self.scan(format!("{}/", self.stream)).await? {
            let id = item[KEY]["S"].as_str().and_then(|key| key.split('/').nth(1)?.parse::<u64>().ok());
            if id.is_some_and(|id| id < self.id.0) {
                let input = json!({ "Key": { KEY: item[KEY] } });
                self.call(Operation::DeleteItem, input, RefusalKind::ResourceNotFound).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn header(&self) -> Result<Option<Header>, ImportError> {
        let item = self.get(self.header_key()).await?;
        if item.is_null() {
            return Ok(None);
        }
        let header: Header = field(&item, "header")?;
        if header.format == FORMAT { Ok(Some(header)) } else { Err(unreadable()) }
    }

    /// Has no effect if another copy was first.
    pub(crate) async fn begin(&self, header: &Header) -> Result<(), ImportError> {
        self.insert(self.header_key(), json!({ "header": text(header) })).await
    }

    pub(crate) async fn is_finished(&self) -> Result<bool, ImportError> {
        let item = self.get(self.header_key()).await?;
        if item.is_null() { Err(unreadable()) } else { Ok(!item["finished"].is_null()) }
    }

    /// Announces that a copy will append records that it has already read. Returns false if the import is finished.
    pub(crate) async fn announce_append(&self) -> Result<bool, ImportError> {
        let condition = format!("attribute_exists({KEY}) AND attribute_not_exists(finished)");
        self.update(self.header_key(), "ADD appends :one", &condition, json!({ ":one": { "N": "1" } })).await
    }

    /// The number of announced appends.
    pub(crate) async fn appends(&self) -> Result<u64, ImportError> {
        let item = self.get(self.header_key()).await?;
        let count = item["appends"]["N"].as_str().unwrap_or("0").parse().ok();
        count.filter(|_| !item.is_null()).ok_or_else(unreadable)
    }

    /// Returns false, and has no effect, if more than `appends` have been announced.
    pub(crate) async fn finish(&self, appends: u64) -> Result<bool, ImportError> {
        let condition = format!("attribute_exists({KEY}) AND (attribute_not_exists(appends) OR appends = :appends)");
        let values = json!({ ":true": { "BOOL": true }, ":appends": { "N": appends.to_string() } });
        self.update(self.header_key(), "SET finished = :true", &condition, values).await
    }

    pub(crate) async fn shards(&self, header: &Header) -> Result<States, ImportError> {
        let items = self.scan(format!("{}/{}/", self.header_key(), header.layout)).await?;
        if items.is_empty() {
            return Err(unreadable());
        }
        items.iter().map(|item| shard_state(item).map(|state| (state.pair.source, state))).collect()
    }

    pub(crate) async fn shard(&self, header: &Header, shard: ShardId) -> Result<ShardState, ImportError> {
        shard_state(&self.get(self.shard_key(header, shard)).await?)
    }

    /// Has no effect if the pair is saved already.
    pub(crate) async fn add(&self, header: &Header, pair: &Pair, position: &Position) -> Result<(), ImportError> {
        let item = json!({
            "pair": text(pair),
            "position": text(position),
            "records": { "N": "0" },
            "compared": text(&Compared::default()),
        });
        self.insert(self.shard_key(header, pair.source), item).await
    }

    pub(crate) async fn save(&self, header: &Header, shard: ShardId, position: &Position) -> Result<(), ImportError> {
        let values = json!({ ":position": text(position), ":records": { "N": position.records().to_string() } });
        let update = "SET position = :position, records = :records";
        self.update(self.shard_key(header, shard), update, "records <= :records", values).await.map(drop)
    }

    pub(crate) async fn save_compared(
        &self,
        header: &Header,
        shard: ShardId,
        to: &Compared,
    ) -> Result<(), ImportError> {
        self.set(self.shard_key(header, shard), "compared", text(to)).await
    }

    pub(crate) async fn mark(&self, header: &Header, shard: ShardId, flag: Flag) -> Result<(), ImportError> {
        let name = match flag {
            Flag::Done => "done",
            Flag::Gap => "gap",
        };
        self.set(self.shard_key(header, shard), name, json!({ "BOOL": true })).await
    }
}
