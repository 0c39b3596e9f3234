//! Reads the requests that write items.

use super::old_style::{self, either};
use super::{Change, Command, ItemWrite, Returned, table_name};
use crate::expression::Placeholders;
use crate::limits::{REQUEST_BYTES_MAX, TRANSACTION_ITEMS_MAX};
use crate::members::{Members, violation};
use crate::value::to_json;
use crate::{Operation, Refusal};

const TOKEN_BYTES_MAX: usize = 36;

/// Updates may use all of them, other writes the first two.
const RETURNED: [(&str, Returned); 5] = [
    ("NONE", Returned::None),
    ("ALL_OLD", Returned::AllOld),
    ("ALL_NEW", Returned::AllNew),
    ("UPDATED_OLD", Returned::UpdatedOld),
    ("UPDATED_NEW", Returned::UpdatedNew),
];

#[derive(Clone, Copy)]
enum Kind {
    Put,
    Update,
    Delete,
    Check,
}

pub(super) fn one(operation: Operation, from: &mut Members) -> Result<Command, Refusal> {
    let (kind, words) = match operation {
        Operation::UpdateItem => (Kind::Update, &RETURNED[..]),
        Operation::PutItem => (Kind::Put, &RETURNED[..2]),
        _ => (Kind::Delete, &RETURNED[..2]),
    };
    let returned = from.word("ReturnValues", words)?.unwrap_or(Returned::None);
    Ok(Command::Item(write(kind, from)?, returned))
}

pub(super) fn transaction(from: &mut Members) -> Result<Command, Refusal> {
    let parts: Vec<Members> = from.required("TransactItems")?;
    if !(1..=TRANSACTION_ITEMS_MAX).contains(&parts.len()) {
        return Err(violation("TransactItems", &format!("Member must have length 1 to {TRANSACTION_ITEMS_MAX}")));
    }
    let token: Option<String> = from.optional("ClientRequestToken")?;
    if token.as_ref().is_some_and(|token| !(1..=TOKEN_BYTES_MAX).contains(&token.len())) {
        return Err(violation("ClientRequestToken", &format!("Member must have length 1 to {TOKEN_BYTES_MAX}")));
    }
    let writes: Vec<ItemWrite> = parts.into_iter().map(part).collect::<Result<_, _>>()?;
    if to_json(&writes).len() > 2 * REQUEST_BYTES_MAX {
        return Err(Refusal::invalid("The transaction is too large once its placeholders are replaced"));
    }
    Ok(Command::Transaction { writes, token })
}

fn part(mut from: Members) -> Result<ItemWrite, Refusal> {
    let kinds =
        [("Put", Kind::Put), ("Update", Kind::Update), ("Delete", Kind::Delete), ("ConditionCheck", Kind::Check)];
    let mut writes = Vec::new();
    for (name, kind) in kinds {
        if let Some(mut members) = from.optional::<Members>(name)? {
            writes.push(write(kind, &mut members)?);
            members.finish()?;
        }
    }
    from.finish()?;
    let only = writes.pop().filter(|_| writes.is_empty());
    only.ok_or_else(|| Refusal::invalid("TransactItems can only contain one of Check, Put, Update or Delete"))
}

fn write(kind: Kind, from: &mut Members) -> Result<ItemWrite, Refusal> {
    let table = table_name(from)?;
    let mut placeholders = Placeholders::read(from)?;
    let condition =
        either(placeholders.condition(from, "ConditionExpression")?, old_style::condition(from, "Expected")?)?;
    let change = match kind {
        Kind::Put => Change::Put(from.required("Item")?),
        Kind::Delete => Change::Delete(from.required("Key")?),
        Kind::Check if condition.is_none() => return Err(violation("ConditionExpression", "Member must not be null")),
        Kind::Check => Change::Check(from.required("Key")?),
        Kind::Update => {
            let updates = either(placeholders.updates(from)?, old_style::attribute_updates(from)?)?;
            Change::Update(from.required("Key")?, updates.unwrap_or_default())
        }
    };
    placeholders.finish()?;
    let shows_item = from.word("ReturnValuesOnConditionCheckFailure", &RETURNED[..2])? == Some(Returned::AllOld);
    Ok(ItemWrite { table, change, condition, shows_item })
}
