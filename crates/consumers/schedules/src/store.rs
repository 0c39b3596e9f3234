//! Schedules as the items of a lease table, which the cluster replicates and backs up.
//!
//! Holds: progress is saved only over the version that its worker has read, so of two workers only one succeeds.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thalweg_client::readers::{SCHEDULE_PAUSED, SCHEDULES_TABLE as TABLE};
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables};
use thalweg_client::{Client, Reason, StreamStatus, Streams, UnixMillis};

use crate::short_form::ShortForm;
use crate::{Progress, Schedule, ScheduleError};

/// The schedules of a cluster.
#[derive(Clone, Debug)]
pub struct Schedules<Table = Value> {
    tables: Tables,
    /// Checks the streams of a schedule before it is resumed. `None` for a caller that only reads.
    streams: Option<Streams>,
    table: PhantomData<Table>,
}

/// A schedule, as it was read.
#[derive(Clone, Debug)]
pub struct Stored<Table = Value> {
    /// What it does.
    pub schedule: Schedule<Table>,
    /// How far it is.
    pub progress: Progress,
    /// Whether workers leave it alone.
    pub is_paused: bool,
    saves: u64,
}

impl<Table: DeserializeOwned> Stored<Table> {
    /// Differs from all earlier ones, also from those of a deleted schedule of this name.
    fn version(&self) -> Value {
        json!({"S": format!("{}-{}", self.schedule.created.0, self.saves)})
    }

    fn of(item: &Value) -> Result<Stored<Table>, ScheduleError> {
        let text = |name: &str| item[name]["S"].as_str().unwrap_or_default();
        let unreadable = |error: serde_json::Error| ScheduleError::Unreadable {
            name: text("name").to_owned(),
            why: error.to_string(),
        };
        let short = serde_json::from_str::<ShortForm>(text("progress")).map(Progress::from);
        Ok(Stored {
            schedule: serde_json::from_str(text("schedule")).map_err(unreadable)?,
            progress: short.or_else(|_| serde_json::from_str(text("progress"))).map_err(unreadable)?,
            is_paused: item[SCHEDULE_PAUSED]["BOOL"] == true,
            saves: text("version").rsplit('-').next().and_then(|saves| saves.parse().ok()).unwrap_or(0),
        })
    }
}

fn attribute(value: &impl Serialize) -> Value {
    json!({"S": serde_json::to_string(value).expect("schedules have only texts and numbers as keys")})
}

fn key(name: &str) -> Value {
    json!({"name": {"S": name}})
}

fn missing(name: &str) -> ScheduleError {
    ScheduleError::NotFound(name.to_owned())
}

/// `None` if the table or the item is not as the request needs it.
fn unless(kinds: &[RefusalKind], answer: Result<Value, TableError>) -> Result<Option<Value>, ScheduleError> {
    match answer {
        Err(error) if error.kind().is_some_and(|kind| kinds.contains(&kind)) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

const GONE_OR_CHANGED: &[RefusalKind] = &[RefusalKind::ResourceNotFound, RefusalKind::ConditionalCheckFailed];

impl<Table: Clone + Serialize + DeserializeOwned> Schedules<Table> {
    /// With access control, the client needs a key that may administer the cluster.
    pub fn of(client: &Client) -> Schedules<Table> {
        Schedules { streams: Some(client.streams()), ..Schedules::in_tables(client.tables()) }
    }

    /// For a caller that shares its queue of writes.
    pub fn in_tables(tables: Tables) -> Schedules<Table> {
        Schedules { tables, streams: None, table: PhantomData }
    }

    /// Creates a schedule whose first window ends after `from`. Creating the same one again changes nothing.
    pub async fn create(&self, schedule: Schedule<Table>, from: UnixMillis) -> Result<Stored<Table>, ScheduleError> {
        let table = json!({
            "TableName": TABLE,
            "KeySchema": [{"AttributeName": "name", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "name", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        unless(&[RefusalKind::ResourceInUse], self.tables.call_json(Operation::CreateTable, &table).await)?;
        let new =
            Stored { progress: Progress::new(schedule.timing.end_after(from)), schedule, is_paused: false, saves: 0 };
        let Schedule { name, query, into, timing, .. } = &new.schedule;
        let (schedule, progress) = (attribute(&new.schedule), attribute(&new.progress));
        let item = json!({"name": {"S": name}, "schedule": schedule, "progress": progress, "version": new.version()});
        let put = json!({"TableName": TABLE, "Item": item, "ConditionExpression": "attribute_not_exists(version)"});
        if unless(GONE_OR_CHANGED, self.tables.call_json(Operation::PutItem, &put).await)?.is_some() {
            return Ok(new);
        }
        let known = self.get(name).await?;
        if (&known.schedule.query, &known.schedule.into, &known.schedule.timing) == (query, into, timing) {
            return Ok(known);
        }
        Err(ScheduleError::Exists(name.clone()))
    }

    /// Gives a schedule another query for its next windows. It must have the same timing, and read the same streams.
    pub async fn redefine(&self, schedule: Schedule<Table>) -> Result<(), ScheduleError> {
        let read = self.get(&schedule.name).await?;
        let busy = || ScheduleError::Busy(read.schedule.name.clone());
        if read.progress.begun.is_some() {
            return Err(busy());
        }
        let new = Stored {
            schedule: Schedule { created: read.schedule.created, ..schedule },
            saves: read.saves + 1,
            ..read.clone()
        };
        let update = json!({
            "TableName": TABLE,
            "Key": key(&read.schedule.name),
            "UpdateExpression": "SET #schedule = :schedule, version = :new",
            "ConditionExpression": "version = :read",
            "ExpressionAttributeNames": {"#schedule": "schedule"},
            "ExpressionAttributeValues": {":schedule": attribute(&new.schedule), ":new": new.version(), ":read": read.version()},
        });
        unless(GONE_OR_CHANGED, self.tables.call_json(Operation::UpdateItem, &update).await)?.map(drop).ok_or_else(busy)
    }

    /// The schedule of this name.
    pub async fn get(&self, name: &str) -> Result<Stored<Table>, ScheduleError> {
        let answer = self.tables.call_json(Operation::GetItem, &json!({"TableName": TABLE, "Key": key(name)})).await;
        let answer = unless(GONE_OR_CHANGED, answer)?.unwrap_or_default();
        Stored::of(answer.get("Item").ok_or_else(|| missing(name))?)
    }

    /// All schedules. One that cannot be read hides no other.
    pub async fn list(&self) -> Result<Vec<Result<Stored<Table>, ScheduleError>>, ScheduleError> {
        let (mut all, mut scan) = (Vec::new(), json!({"TableName": TABLE}));
        while let Some(mut page) = unless(GONE_OR_CHANGED, self.tables.call_json(Operation::Scan, &scan).await)? {
            all.extend(page["Items"].as_array().into_iter().flatten().map(Stored::of));
            let Some(last) = page.get_mut("LastEvaluatedKey") else { break };
            scan["ExclusiveStartKey"] = last.take();
        }
        Ok(all)
    }

    /// Pauses or resumes a schedule. A window that is being computed is finished.
    pub async fn set_paused(&self, name: &str, is_paused: bool) -> Result<Stored<Table>, ScheduleError> {
        if !is_paused {
            self.check_streams(&self.get(name).await?.schedule).await?;
        }
        let update = json!({
            "TableName": TABLE,
            "Key": key(name),
            "UpdateExpression": format!("SET {SCHEDULE_PAUSED} = :paused"),
            "ConditionExpression": "attribute_exists(version)",
            "ExpressionAttributeValues": {":paused": {"BOOL": is_paused}},
            "ReturnValues": "ALL_NEW",
        });
        let updated = unless(GONE_OR_CHANGED, self.tables.call_json(Operation::UpdateItem, &update).await)?;
        Stored::of(&updated.ok_or_else(|| missing(name))?["Attributes"])
    }

    /// A lease table can be restored without the streams, and the streams of a standby are loading until it is opened.
    async fn check_streams(&self, schedule: &Schedule<Table>) -> Result<(), ScheduleError> {
        let Some(streams) = &self.streams else { return Ok(()) };
        for stream in schedule.tables.keys().chain([&schedule.into]) {
            let serves = match streams.describe(stream).await {
                Ok(described) => matches!(described.status, StreamStatus::Active | StreamStatus::Updating),
                Err(error) if error.reason() == Some(Reason::StreamNotFound) => false,
                Err(error) => return Err(TableError::Failed(error).into()),
            };
            if !serves {
                return Err(ScheduleError::StreamMissing { name: schedule.name.clone(), stream: stream.clone() });
            }
        }
        Ok(())
    }

    /// Deletes a schedule. The rows of a window that is being computed may still be written.
    pub async fn delete(&self, name: &str) -> Result<(), ScheduleError> {
        let delete = json!({"TableName": TABLE, "Key": key(name), "ConditionExpression": "attribute_exists(version)"});
        let deleted = unless(GONE_OR_CHANGED, self.tables.call_json(Operation::DeleteItem, &delete).await)?;
        deleted.map(drop).ok_or_else(|| missing(name))
    }

    /// `None` if another worker was faster, or the schedule is deleted.
    pub async fn save(&self, read: &Stored<Table>, progress: Progress) -> Result<Option<Stored<Table>>, ScheduleError> {
        let saved =
            Stored { schedule: read.schedule.clone(), progress, is_paused: read.is_paused, saves: read.saves + 1 };
        let mut update = json!({
            "TableName": TABLE,
            "Key": key(&read.schedule.name),
            "UpdateExpression": "SET progress = :progress, version = :new",
            "ConditionExpression": "version = :read",
            "ExpressionAttributeValues": {":progress": attribute(&saved.progress), ":new": saved.version(), ":read": read.version()},
        });
        let mut answer = self.tables.call_json(Operation::UpdateItem, &update).await;
        // Only the size of the item can make this request invalid.
        if answer.as_ref().is_err_and(|error| error.kind() == Some(RefusalKind::Validation)) {
            update["ExpressionAttributeValues"][":progress"] = attribute(&ShortForm::from(saved.progress.clone()));
            answer = self.tables.call_json(Operation::UpdateItem, &update).await;
        }
        Ok(unless(GONE_OR_CHANGED, answer)?.map(|_| saved))
    }
}
