//! Requests, checked as far as that is possible without their tables.
//!
//! The serialised form of a [`Write`] is what the log contains, so it must not change. It has no text that a replica
//! would have to parse, and so a later version may accept more expressions.

mod items;
mod level;
mod old_style;
mod pages;
mod settings;
mod tables;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use thalweg_types::StreamName;

use crate::condition::{Comparison, Condition};
use crate::limits::{REQUEST_BYTES_MAX, TABLE_BYTES_MAX};
use crate::members::{Members, violation};
use crate::packed::{self, PackedItem};
use crate::recorded::Setting;
use crate::update::Updates;
use crate::{Definition, Index, Item, Malformed, Operation, Refusal};

/// A request in its checked form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// It changes nothing.
    Read(Read),
    /// It may change something.
    Write(Write),
}

/// A request for [`Tables::read`](crate::Tables::read).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read(pub(crate) Question);

/// A request for [`Tables::apply`](crate::Tables::apply).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write(pub(crate) Command);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    List { after: Option<String>, limit: usize },
    Describe { table: String },
    ContinuousBackups { table: String },
    TimeToLive { table: String },
    Tags { table: String },
    Save { table: String },
    Policy { table: String },
    Policies,
    Leases { after: String, only: Option<String> },
    Get { table: String, key: Item, projection: Option<Vec<String>> },
    Scan { page: Page, segment: u32, segments: u32 },
    Query { page: Page, index: String, attribute: String, value: String },
}

/// What scans and queries have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) table: String,
    pub(crate) after: Option<Item>,
    /// Most items that are examined.
    pub(crate) limit: usize,
    pub(crate) filter: Option<Condition>,
    pub(crate) projection: Option<Vec<String>>,
    pub(crate) only_count: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Command {
    Create {
        table: String,
        definition: Definition,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        settings: Vec<Setting>,
    },
    Alter {
        table: String,
        index: Option<Index>,
        protected: Option<bool>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        dropped_index: Option<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        settings: Vec<Setting>,
    },
    Record {
        table: String,
        settings: Vec<Setting>,
    },
    Drop {
        table: String,
    },
    Load {
        table: String,
        definition: Definition,
        items: Vec<PackedItem>,
        policy: Option<String>,
        replace: bool,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        settings: Vec<Setting>,
    },
    Policy {
        table: String,
        policy: Option<String>,
    },
    Item(ItemWrite, Returned),
    Transaction {
        writes: Vec<ItemWrite>,
        token: Option<String>,
    },
}

/// A write of one item, alone or in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ItemWrite {
    pub(crate) table: String,
    pub(crate) change: Change,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) condition: Option<Condition>,
    /// Whether a failed condition is answered with the item.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shows_item: bool,
}

/// All but `Put` begin with the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    Put(Item),
    Update(Item, Updates),
    Delete(Item),
    Check(Item),
}

/// What the answer to a write contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Returned {
    None,
    AllOld,
    AllNew,
    UpdatedOld,
    UpdatedNew,
}

impl Request {
    /// Reads the JSON of a request.
    pub fn parse(operation: Operation, body: &[u8]) -> Result<Request, Refusal> {
        let bytes_max = REQUEST_BYTES_MAX + if operation == Operation::LoadTable { TABLE_BYTES_MAX } else { 0 };
        if body.len() > bytes_max {
            return Err(Refusal::invalid(format!(
                "Request size {} exceeds the maximum of {bytes_max} bytes",
                body.len()
            )));
        }
        let (mut members, loaded) = match operation {
            Operation::LoadTable => packed::parse(body)?,
            _ => (Members::parse(body)?, Vec::new()),
        };
        members.ignore(&["ReturnConsumedCapacity", "ReturnItemCollectionMetrics"]);
        let from = &mut members;
        let (read, write) = (|question| Request::Read(Read(question)), |command| Request::Write(Write(command)));
        let request = match operation {
            Operation::CreateTable => write(tables::create(from)?),
            Operation::UpdateTable => write(tables::update(from)?),
            Operation::DeleteTable => write(Command::Drop { table: table_name(from)? }),
            Operation::LoadTable => write(tables::load(from, loaded)?),
            Operation::PutResourcePolicy => write(tables::put_policy(from)?),
            Operation::DeleteResourcePolicy => write(Command::Policy { table: resource_name(from)?, policy: None }),
            Operation::GetResourcePolicy => read(Question::Policy { table: resource_name(from)? }),
            Operation::ListPolicies => read(Question::Policies),
            Operation::ListLeases => read(Question::Leases {
                after: from.or_default("ExclusiveStartTableName")?,
                only: from.optional("TableName")?,
            }),
            Operation::PutItem | Operation::UpdateItem | Operation::DeleteItem => write(items::one(operation, from)?),
            Operation::TransactWriteItems => write(items::transaction(from)?),
            Operation::DescribeTable => read(Question::Describe { table: table_name(from)? }),
            Operation::SaveTable => read(Question::Save { table: table_name(from)? }),
            Operation::ListTables => read(tables::list(from)?),
            Operation::UpdateContinuousBackups => write(settings::update_recovery(from)?),
            Operation::DescribeContinuousBackups => read(Question::ContinuousBackups { table: table_name(from)? }),
            Operation::UpdateTimeToLive => write(settings::update_time_to_live(from)?),
            Operation::DescribeTimeToLive => read(Question::TimeToLive { table: table_name(from)? }),
            Operation::TagResource => write(settings::tag(from)?),
            Operation::UntagResource => write(settings::untag(from)?),
            Operation::ListTagsOfResource => read(Question::Tags { table: resource_name(from)? }),
            Operation::GetItem => read(pages::get(from)?),
            Operation::Scan => read(pages::scan(from)?),
            Operation::Query => read(pages::query(from)?),
        };
        members.finish().map(|()| request)
    }

    /// The name of the index, if the request reads one.
    pub fn index(&self) -> Option<&str> {
        match self {
            Request::Read(Read(Question::Query { index, .. })) => Some(index),
            _ => None,
        }
    }

    /// The table and the text, if the request puts a policy.
    pub fn new_policy(&self) -> Option<(&str, &str)> {
        match self {
            Request::Write(Write(Command::Policy { table, policy })) => Some((table, policy.as_deref()?)),
            _ => None,
        }
    }

    /// The actions that a caller needs, each with its table. A transaction needs those of its parts, as in DynamoDB.
    pub fn actions(&self, operation: Operation) -> BTreeSet<(&'static str, Option<&str>)> {
        let table = match self {
            Request::Read(Read(question)) => match question {
                Question::List { .. } | Question::Policies | Question::Leases { .. } => None,
                Question::Describe { table }
                | Question::ContinuousBackups { table }
                | Question::TimeToLive { table }
                | Question::Tags { table }
                | Question::Save { table }
                | Question::Policy { table }
                | Question::Get { table, .. } => Some(table),
                Question::Scan { page, .. } | Question::Query { page, .. } => Some(&page.table),
            },
            Request::Write(Write(command)) => match command {
                Command::Create { table, .. }
                | Command::Alter { table, .. }
                | Command::Record { table, .. }
                | Command::Drop { table }
                | Command::Policy { table, .. }
                | Command::Load { table, .. } => Some(table),
                Command::Item(write, _) => Some(&write.table),
                Command::Transaction { writes, .. } => {
                    return writes.iter().map(|write| (write.change.action(), Some(write.table.as_str()))).collect();
                }
            },
        };
        BTreeSet::from([(operation.name(), table.map(String::as_str))])
    }
}

impl Change {
    fn action(&self) -> &'static str {
        match self {
            Change::Put(_) => Operation::PutItem.name(),
            Change::Update(..) => Operation::UpdateItem.name(),
            Change::Delete(_) => Operation::DeleteItem.name(),
            Change::Check(_) => "ConditionCheckItem",
        }
    }
}

impl Write {
    /// If this creates a table, charges the table to an access key. A replica below feature level 6 cannot read the result.
    pub fn set_creator(&mut self, key: &str) {
        if let Command::Create { settings, .. } = &mut self.0 {
            settings.push(Setting::Creator(key.to_owned()));
        }
    }

    /// Whether a condition has `CONTAINS` or `NOT_CONTAINS`, which a replica below feature level 4 cannot read.
    pub fn uses_contains(&self) -> bool {
        let writes = match &self.0 {
            Command::Item(write, _) => std::slice::from_ref(write),
            Command::Transaction { writes, .. } => writes.as_slice(),
            _ => return false,
        };
        writes.iter().filter_map(|write| write.condition.as_ref()).any(|condition| condition.uses(Comparison::Contains))
    }

    /// The bytes of an entry with these writes.
    pub fn encode_all(writes: &[Write]) -> Vec<u8> {
        crate::value::to_json(writes).into_bytes()
    }

    /// The writes in an entry.
    pub fn decode_all(entry: &[u8]) -> Result<Vec<Write>, Malformed> {
        serde_json::from_slice(entry).map_err(|error| Malformed(error.to_string()))
    }
}

fn table_name(from: &mut Members) -> Result<String, Refusal> {
    name_in(from, "TableName")
}

fn resource_name(from: &mut Members) -> Result<String, Refusal> {
    name_in(from, "ResourceArn")
}

fn name_in(from: &mut Members, member: &str) -> Result<String, Refusal> {
    let name = checked_name(&from.required::<String>(member)?).map(str::to_owned);
    name.ok_or_else(|| violation(member, "Member must have 3 to 128 characters of a-z A-Z 0-9 _ . -"))
}

/// The name of a table, which may be given as its ARN. It is valid for a stream too, so that the patterns of access keys
/// apply to it.
pub fn checked_name(given: &str) -> Option<&str> {
    let arn = given.strip_prefix("arn:").and_then(|arn| arn.split_once(":table/"));
    let name = arn.map_or(given, |(_, name)| name);
    (name.len() >= 3 && name.parse::<StreamName>().is_ok_and(|name| name.region().is_none())).then_some(name)
}
