//! Reads the requests about tables as a whole.

use super::{Command, Question, resource_name, settings, table_name};
use crate::limits::{NAME_BYTES_MAX, POLICY_BYTES_MAX};
use crate::members::{Members, violation};
use crate::packed::PackedItem;
use crate::recorded::Setting;
use crate::refusal::excerpt;
use crate::{Definition, Index, Refusal};

const NAMES_PER_PAGE_MAX: u32 = 100;
/// Terraform sends one update for each kind of capacity.
const INDEX_UPDATES_MAX: usize = 3;
/// The keys of the KCL's tables: of leases, of the metrics of workers, and of the state of the coordinator.
const KCL_KEYS: [&str; 3] = ["leaseKey", "wid", "key"];

pub(super) fn create(from: &mut Members) -> Result<Command, Refusal> {
    let table = table_name(from)?;
    let (definition, of_index) = definition(from, Members::finish)?;
    let mut settings = settings::requested(from)?;
    settings.extend(of_index);
    settings.extend(settings::tags(from.or_default("Tags")?)?);
    Ok(Command::Create { table, definition, settings })
}

pub(super) fn update(from: &mut Members) -> Result<Command, Refusal> {
    let strings = string_attributes(from)?;
    let mut settings = settings::requested(from)?;
    let mut created = Vec::new();
    let mut dropped = Vec::new();
    let updates: Vec<Members> = from.or_default("GlobalSecondaryIndexUpdates")?;
    if updates.len() > INDEX_UPDATES_MAX {
        return Err(Refusal::unsupported("A second index"));
    }
    for mut update in updates {
        match (update.optional("Create")?, update.optional("Update")?, update.optional("Delete")?) {
            (Some(index), None, None) => created.push(index),
            (None, Some(mut index), None) => {
                settings.push(Setting::IndexCapacity(name(&mut index, "IndexName")?, settings::capacity(&mut index)?));
                index.finish()?;
            }
            (None, None, Some(mut index)) => dropped.push(name(&mut index, "IndexName")?),
            _ => {
                return Err(violation(
                    "GlobalSecondaryIndexUpdates",
                    "Member must have one of Create, Update and Delete",
                ));
            }
        }
        update.finish()?;
    }
    let (index, of_index) = only_index(created, &strings, Members::finish)?.unzip();
    if dropped.len() + usize::from(index.is_some()) > 1 {
        return Err(Refusal::invalid("One request can create or delete only one index"));
    }
    settings.extend(of_index);
    let protected = from.optional("DeletionProtectionEnabled")?;
    Ok(Command::Alter { table: table_name(from)?, index, protected, dropped_index: dropped.pop(), settings })
}

/// `Table` is a description, which has more members than a definition needs.
pub(super) fn load(from: &mut Members, items: Vec<PackedItem>) -> Result<Command, Refusal> {
    let (definition, settings) = match from.optional::<Members>("Table")? {
        Some(mut described) => {
            let (definition, of_index) = definition(&mut described, |_| Ok(()))?;
            (definition, settings::described(&mut described)?.into_iter().chain(of_index).collect())
        }
        None => (Definition { key: kcl_key(&items)?.to_owned(), index: None, protected: false }, Vec::new()),
    };
    Ok(Command::Load {
        table: table_name(from)?,
        definition,
        items,
        policy: policy(from)?,
        replace: from.or_default("Replace")?,
        settings,
    })
}

pub(super) fn put_policy(from: &mut Members) -> Result<Command, Refusal> {
    from.ignore(&["ConfirmRemoveSelfResourceAccess"]);
    let policy = policy(from)?.ok_or_else(|| violation("Policy", "Member must not be null"))?;
    Ok(Command::Policy { table: resource_name(from)?, policy: Some(policy) })
}

fn policy(from: &mut Members) -> Result<Option<String>, Refusal> {
    match from.optional::<String>("Policy")? {
        Some(text) if text.len() > POLICY_BYTES_MAX => {
            Err(violation("Policy", &format!("Member must have at most {POLICY_BYTES_MAX} bytes")))
        }
        policy => Ok(policy),
    }
}

/// The key of a table of which only the items are known.
fn kcl_key(items: &[PackedItem]) -> Result<&'static str, Refusal> {
    if items.is_empty() {
        return Err(Refusal::invalid("There are no items to load; the KCL creates an empty table automatically"));
    }
    let key = KCL_KEYS.into_iter().find(|key| items.iter().all(|item| item.item().contains_key(*key)));
    key.ok_or_else(|| {
        Refusal::invalid("These items are not from a KCL table: each item must have the attribute leaseKey, wid or key")
    })
}

pub(super) fn list(from: &mut Members) -> Result<Question, Refusal> {
    let limit = from.within("Limit", 1, NAMES_PER_PAGE_MAX)?.unwrap_or(NAMES_PER_PAGE_MAX) as usize;
    Ok(Question::List { after: from.optional("ExclusiveStartTableName")?, limit })
}

/// Decides about the members of an index that were not read.
type Rest = fn(Members) -> Result<(), Refusal>;

/// The definition, and the capacity of its index.
fn definition(from: &mut Members, rest: Rest) -> Result<(Definition, Option<Setting>), Refusal> {
    let strings = string_attributes(from)?;
    let (key, None) = key_schema(from, &strings)? else { return Err(Refusal::unsupported("A table with a RANGE key")) };
    let (index, of_index) = only_index(from.or_default("GlobalSecondaryIndexes")?, &strings, rest)?.unzip();
    let definition = Definition { key, index, protected: from.or_default("DeletionProtectionEnabled")? };
    definition.check().map(|()| (definition, of_index))
}

fn only_index(mut indexes: Vec<Members>, strings: &[String], rest: Rest) -> Result<Option<(Index, Setting)>, Refusal> {
    let Some(mut from) = indexes.pop() else { return Ok(None) };
    if !indexes.is_empty() {
        return Err(Refusal::unsupported("A second index"));
    }
    let name = name(&mut from, "IndexName")?;
    let capacity = Setting::IndexCapacity(name.clone(), settings::capacity(&mut from)?);
    let (attribute, sorted_by) = key_schema(&mut from, strings)?;
    let mut projection: Members = from.required("Projection")?;
    projection.word("ProjectionType", &[("KEYS_ONLY", ())])?;
    projection.finish()?;
    rest(from)?;
    Ok(Some((Index { name, attribute, sorted_by: sorted_by.unwrap_or_default() }, capacity)))
}

/// The names in `AttributeDefinitions`.
fn string_attributes(from: &mut Members) -> Result<Vec<String>, Refusal> {
    let attribute = |mut from: Members| {
        from.word("AttributeType", &[("S", ())])?;
        name(&mut from, "AttributeName")
    };
    from.or_default::<Vec<Members>>("AttributeDefinitions")?.into_iter().map(attribute).collect()
}

/// The HASH key and the RANGE key.
fn key_schema(from: &mut Members, strings: &[String]) -> Result<(String, Option<String>), Refusal> {
    let malformed = || violation("KeySchema", "Member must have a HASH key, and at most a RANGE key after it");
    let mut names = Vec::new();
    for (place, mut element) in from.required::<Vec<Members>>("KeySchema")?.into_iter().enumerate() {
        if element.word("KeyType", &[("HASH", 0), ("RANGE", 1)])? != Some(place) {
            return Err(malformed());
        }
        names.push(name(&mut element, "AttributeName")?);
    }
    if let Some(name) = names.iter().find(|name| !strings.contains(name)) {
        let problem = format!("The key attribute {} is not defined in AttributeDefinitions", excerpt(name));
        return Err(Refusal::invalid_parameter(problem));
    }
    let mut names = names.into_iter();
    Ok((names.next().ok_or_else(malformed)?, names.next()))
}

pub(super) fn name(from: &mut Members, member: &str) -> Result<String, Refusal> {
    let name: String = from.required(member)?;
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    is_valid.then_some(name).ok_or_else(|| violation(member, &format!("Member must have length 1 to {NAME_BYTES_MAX}")))
}
