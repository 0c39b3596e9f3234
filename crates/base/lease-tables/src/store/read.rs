//! Answers the requests that change nothing. Pages are in the order of the keys.

use std::borrow::Cow;

use crc_fast::CrcAlgorithm;
use serde_json::json;

use super::table::Table;
use super::{Answer, Tables, describe};
use crate::condition::Condition;
use crate::limits::PAGE_BYTES_MAX;
use crate::refusal::excerpt;
use crate::request::{Page, Question};
use crate::value::to_json;
use crate::{Item, Read, RecentActivity, Refusal, Value};

impl Tables {
    /// Answers a request from this state.
    pub fn read(&self, read: &Read) -> Answer {
        self.read_with(read, &RecentActivity::default())
    }

    /// As [`Tables::read`], for a leader, which knows of newer activity than the tables store.
    pub fn read_with(&self, read: &Read, recent: &RecentActivity) -> Answer {
        match &read.0 {
            Question::Leases { after, only } => Ok(to_json(&self.leases(after, only.as_deref(), recent))),
            Question::List { after, limit } => Ok(self.list(after.as_deref().unwrap_or_default(), *limit)),
            Question::Describe { table } => {
                Ok(json!({ "Table": describe::table(table, self.table(table)?) }).to_string())
            }
            Question::ContinuousBackups { table } => {
                Ok(describe::continuous_backups(&self.table(table)?.recorded).to_string())
            }
            Question::TimeToLive { table } => Ok(describe::time_to_live(&self.table(table)?.recorded).to_string()),
            Question::Tags { table } => Ok(json!({ "Tags": describe::tags(&self.table(table)?.recorded) }).to_string()),
            Question::Policy { table } => self.policy(table),
            Question::Policies => Ok(self.all_policies()),
            Question::Save { table: name } => {
                let table = self.table(name)?;
                let items: Vec<&str> = table.items().values().map(|stored| &*stored.json).collect();
                let (described, policy) = (describe::saved(name, table), to_json(&table.policy.as_deref()));
                Ok(format!("{{\"Table\":{described},\"Policy\":{policy},\"Items\":[{}]}}", items.join(",")))
            }
            Question::Get { table, key, projection } => {
                let table = self.table(table)?;
                let stored = table.items().get(table.definition().key_in(key)?);
                let item = stored.and_then(|stored| selected(Cow::Borrowed(&stored.json), None, projection.as_deref()));
                Ok(item.map_or_else(|| "{}".to_owned(), |item| format!("{{\"Item\":{item}}}")))
            }
            Question::Scan { page, segment, segments } => scan(self.table(&page.table)?, page, *segment, *segments),
            Question::Query { page, index, attribute, value } => {
                query(self.table(&page.table)?, page, index, attribute, value)
            }
        }
    }

    fn list(&self, after: &str, limit: usize) -> String {
        let mut rest = self.tables.keys().filter(|name| name.as_str() > after);
        let names: Vec<&String> = rest.by_ref().take(limit).collect();
        match rest.next() {
            Some(_) => json!({ "TableNames": names, "LastEvaluatedTableName": names.last() }).to_string(),
            None => json!({ "TableNames": names }).to_string(),
        }
    }
}

fn scan(table: &Table, page: &Page, segment: u32, segments: u32) -> Answer {
    let definition = table.definition();
    let after = page.after.as_ref().map(|key| definition.key_in(key).map_err(|_| bad_start())).transpose()?;
    let segment_of = |key: &str| crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, key.as_bytes()) % u64::from(segments);
    let items = table.after(after.unwrap_or_default()).filter(|(key, _)| segment_of(key) == u64::from(segment));
    let key_item = |key: &str| Item::from([(definition.key.clone(), Value::S(key.to_owned()))]);
    Ok(fill(page, items.map(|(key, stored)| (&**key, Cow::Borrowed(&*stored.json))), key_item))
}

fn query(table: &Table, page: &Page, name: &str, attribute: &str, value: &str) -> Answer {
    let definition = table.definition();
    let Some(index) = definition.index.as_ref().filter(|index| index.name == name) else {
        return Err(Refusal::invalid(format!("The table does not have the specified index: {}", excerpt(name))));
    };
    if index.attribute != attribute {
        return Err(Refusal::invalid(format!("Query condition missed key schema element: {}", index.attribute)));
    }
    let key_item = |key: &str| {
        let attributes = [(&definition.key, key), (&index.attribute, value)];
        Item::from(attributes.map(|(name, text)| (name.clone(), Value::S(text.to_owned()))))
    };
    let after = match &page.after {
        Some(start) => definition.key_of(start).ok().filter(|key| key_item(key) == *start).ok_or_else(bad_start)?,
        None => "",
    };
    let items = table.indexed_after(value, after).map(|key| (&**key, Cow::Owned(to_json(&key_item(key)))));
    Ok(fill(page, items, key_item))
}

fn bad_start() -> Refusal {
    Refusal::invalid("The provided starting key is invalid; use the LastEvaluatedKey of the previous page")
}

/// The answer with a page of these items, which are given with their keys.
fn fill<'t>(
    page: &Page,
    items: impl Iterator<Item = (&'t str, Cow<'t, str>)>,
    key_item: impl Fn(&str) -> Item,
) -> String {
    let (mut items, mut found) = (items.peekable(), Vec::new());
    let (mut examined, mut bytes, mut last) = (0, 0, "");
    while let Some((key, json)) = items.next_if(|_| examined < page.limit && bytes < PAGE_BYTES_MAX) {
        (examined, bytes, last) = (examined + 1, bytes + json.len(), key);
        found.extend(selected(json, page.filter.as_ref(), page.projection.as_deref()));
    }
    let mut answer = format!("{{\"Count\":{},\"ScannedCount\":{examined}", found.len());
    if !page.only_count {
        answer += &format!(",\"Items\":[{}]", found.join(","));
    }
    if items.peek().is_some() {
        answer += &format!(",\"LastEvaluatedKey\":{}", to_json(&key_item(last)));
    }
    answer + "}"
}

/// The attributes of an item that a request asks for; `None` if the item does not pass the filter.
fn selected<'t>(json: Cow<'t, str>, filter: Option<&Condition>, projection: Option<&[String]>) -> Option<Cow<'t, str>> {
    if filter.is_none() && projection.is_none() {
        return Some(json);
    }
    let mut item: Item = serde_json::from_str(&json).expect("it was written from an item");
    if filter.is_some_and(|filter| !filter.holds(&item)) {
        return None;
    }
    let Some(names) = projection else { return Some(json) };
    item.retain(|name, _| names.contains(name));
    Some(Cow::Owned(to_json(&item)))
}
