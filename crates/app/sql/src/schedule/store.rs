//! Schedules as the items of a lease table, which the cluster replicates and backs up.
//!
//! Holds: progress is saved only over the version that its worker has read, so of two workers only one succeeds.

use serde_json::{Value, json};
use thalweg_client::readers::{SCHEDULE_PAUSED, SCHEDULES_TABLE as TABLE};
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables};
use thalweg_client::{Client, UnixMillis};
use thalweg_types::visible;

use super::{Progress, Schedule};
use crate::SqlError;

/// The schedules of a cluster.
#[derive(Clone, Debug)]
pub struct Schedules(Tables);

/// A schedule, as it was read.
#[derive(Clone, Debug)]
pub struct Stored {
    /// What it does.
    pub schedule: Schedule,
    /// How far it is.
    pub progress: Progress,
    /// Whether workers leave it alone.
    pub is_paused: bool,
    saves: u64,
}

impl Stored {
    /// Differs from all earlier ones, also from those of a deleted schedule of this name.
    fn version(&self) -> Value {
        json!({"S": format!("{}-{}", self.schedule.created.0, self.saves)})
    }

    fn of(item: &Value) -> Result<Stored, SqlError> {
        let text = |name: &str| item[name]["S"].as_str().unwrap_or_default();
        let unreadable = |error| {
            let name = visible(text("name"));
            SqlError::Failed(format!(
                "schedule `{name}` is damaged, or of a newer version; delete it or upgrade: {error}"
            ))
        };
        Ok(Stored {
            schedule: serde_json::from_str(text("schedule")).map_err(unreadable)?,
            progress: serde_json::from_str(text("progress")).map_err(unreadable)?,
            is_paused: item[SCHEDULE_PAUSED]["BOOL"] == true,
            saves: text("version").rsplit('-').next().and_then(|saves| saves.parse().ok()).unwrap_or(0),
        })
    }
}

fn attribute(value: &impl serde::Serialize) -> Value {
    json!({"S": serde_json::to_string(value).expect("schedules have only texts and numbers as keys")})
}

fn key(name: &str) -> Value {
    json!({"name": {"S": name}})
}

fn missing(name: &str) -> SqlError {
    SqlError::NotFound(format!("there is no schedule `{}`; `thalweg sql schedule ls` lists them", visible(name)))
}

/// `None` if the table or the item is not as the request needs it.
fn unless(kinds: &[RefusalKind], answer: Result<Value, TableError>) -> Result<Option<Value>, SqlError> {
    match answer {
        Err(error) if error.kind().is_some_and(|kind| kinds.contains(&kind)) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

const GONE_OR_CHANGED: &[RefusalKind] = &[RefusalKind::ResourceNotFound, RefusalKind::ConditionalCheckFailed];

impl Schedules {
    /// With access control, the client needs a key that may administer the cluster.
    pub fn of(client: &Client) -> Schedules {
        Schedules(client.tables())
    }

    /// Creates a schedule whose first window ends after `from`. Creating the same one again changes nothing.
    pub async fn create(&self, schedule: Schedule, from: UnixMillis) -> Result<Stored, SqlError> {
        let table = json!({
            "TableName": TABLE,
            "KeySchema": [{"AttributeName": "name", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "name", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        unless(&[RefusalKind::ResourceInUse], self.0.call_json(Operation::CreateTable, &table).await)?;
        let new =
            Stored { progress: Progress::new(schedule.timing.end_after(from)), schedule, is_paused: false, saves: 0 };
        let Schedule { name, query, into, timing, .. } = &new.schedule;
        let (schedule, progress) = (attribute(&new.schedule), attribute(&new.progress));
        let item = json!({"name": {"S": name}, "schedule": schedule, "progress": progress, "version": new.version()});
        let put = json!({"TableName": TABLE, "Item": item, "ConditionExpression": "attribute_not_exists(version)"});
        if unless(GONE_OR_CHANGED, self.0.call_json(Operation::PutItem, &put).await)?.is_some() {
            return Ok(new);
        }
        let known = self.get(name).await?;
        if (&known.schedule.query, &known.schedule.into, &known.schedule.timing) == (query, into, timing) {
            return Ok(known);
        }
        Err(SqlError::Exists(format!("another schedule is called `{name}`: delete it first, or use a new name")))
    }

    /// The schedule of this name.
    pub async fn get(&self, name: &str) -> Result<Stored, SqlError> {
        let answer = self.0.call_json(Operation::GetItem, &json!({"TableName": TABLE, "Key": key(name)})).await;
        let answer = unless(GONE_OR_CHANGED, answer)?.unwrap_or_default();
        Stored::of(answer.get("Item").ok_or_else(|| missing(name))?)
    }

    /// All schedules. One that cannot be read hides no other.
    pub async fn list(&self) -> Result<Vec<Result<Stored, SqlError>>, SqlError> {
        let (mut all, mut scan) = (Vec::new(), json!({"TableName": TABLE}));
        while let Some(mut page) = unless(GONE_OR_CHANGED, self.0.call_json(Operation::Scan, &scan).await)? {
            all.extend(page["Items"].as_array().into_iter().flatten().map(Stored::of));
            let Some(last) = page.get_mut("LastEvaluatedKey") else { break };
            scan["ExclusiveStartKey"] = last.take();
        }
        Ok(all)
    }

    /// Pauses or resumes a schedule. A window that is being computed is finished.
    pub async fn set_paused(&self, name: &str, is_paused: bool) -> Result<Stored, SqlError> {
        let update = json!({
            "TableName": TABLE,
            "Key": key(name),
            "UpdateExpression": format!("SET {SCHEDULE_PAUSED} = :paused"),
            "ConditionExpression": "attribute_exists(version)",
            "ExpressionAttributeValues": {":paused": {"BOOL": is_paused}},
            "ReturnValues": "ALL_NEW",
        });
        let updated = unless(GONE_OR_CHANGED, self.0.call_json(Operation::UpdateItem, &update).await)?;
        Stored::of(&updated.ok_or_else(|| missing(name))?["Attributes"])
    }

    /// Deletes a schedule. The rows of a window that is being computed may still be written.
    pub async fn delete(&self, name: &str) -> Result<(), SqlError> {
        let delete = json!({"TableName": TABLE, "Key": key(name), "ConditionExpression": "attribute_exists(version)"});
        let deleted = unless(GONE_OR_CHANGED, self.0.call_json(Operation::DeleteItem, &delete).await)?;
        deleted.map(drop).ok_or_else(|| missing(name))
    }

    /// `None` if another worker was faster, or the schedule is deleted.
    pub(super) async fn save(&self, read: &Stored, progress: Progress) -> Result<Option<Stored>, SqlError> {
        let saved =
            Stored { schedule: read.schedule.clone(), progress, is_paused: read.is_paused, saves: read.saves + 1 };
        let update = json!({
            "TableName": TABLE,
            "Key": key(&read.schedule.name),
            "UpdateExpression": "SET progress = :progress, version = :new",
            "ConditionExpression": "version = :read",
            "ExpressionAttributeValues": {":progress": attribute(&saved.progress), ":new": saved.version(), ":read": read.version()},
        });
        Ok(unless(GONE_OR_CHANGED, self.0.call_json(Operation::UpdateItem, &update).await)?.map(|_| saved))
    }
}
