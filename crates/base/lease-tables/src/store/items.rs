//! Writes items, alone and in transactions.

use std::collections::{BTreeMap, BTreeSet};

use crc_fast::CrcAlgorithm;
use thalweg_types::UnixMillis;

use super::table::{Stored, Table};
use super::{Answer, Tables, Token, check_room};
use crate::limits::{RESERVED_PART, TOKEN_LIFE_MS, TOKENS_MAX, TOTAL_BYTES_MAX, per_key};
use crate::request::{Change, ItemWrite, Returned};
use crate::value::to_json;
use crate::{Item, Refusal, RefusalKind, update};

/// What a write will do to its item.
struct Plan<'w> {
    table: &'w str,
    key: &'w str,
    /// Empty if there is no item.
    before: Item,
    /// Likewise.
    after: Item,
    stored: Option<Stored>,
    growth_bytes: isize,
}

impl Tables {
    pub(super) fn write_item(&mut self, write: &ItemWrite, returned: Returned) -> Answer {
        let table = self.table(&write.table)?;
        let plan = plan(table, key_of(table, write)?, write)?;
        self.commit(std::slice::from_ref(&plan))?;
        let mut attributes = match returned {
            Returned::None => Item::new(),
            Returned::AllOld | Returned::UpdatedOld => plan.before,
            Returned::AllNew | Returned::UpdatedNew => plan.after,
        };
        if let (Returned::UpdatedOld | Returned::UpdatedNew, Change::Update(_, updates)) = (returned, &write.change) {
            attributes.retain(|name, _| updates.contains_key(name));
        }
        Ok(if attributes.is_empty() { "{}".to_owned() } else { format!("{{\"Attributes\":{}}}", to_json(&attributes)) })
    }

    pub(super) fn transact(&mut self, writes: &[ItemWrite], token: Option<&str>, now: UnixMillis) -> Answer {
        let checksum = crc_fast::checksum(CrcAlgorithm::Crc64Nvme, to_json(writes).as_bytes());
        let is_same = |known: &&Token| Some(&*known.text) == token && now.0.saturating_sub(known.at_ms) < TOKEN_LIFE_MS;
        match self.tokens.iter().find(is_same) {
            Some(known) if known.checksum == checksum => return Ok("{}".to_owned()),
            Some(_) => {
                let text = "The ClientRequestToken was used for another transaction within the last 10 minutes";
                return Err(Refusal::new(RefusalKind::IdempotentParameterMismatch, text));
            }
            None => {}
        }
        let plans = self.plan_all(writes)?;
        self.commit(&plans)?;
        self.tokens.extend(token.map(|text| Token { text: text.to_owned(), checksum, at_ms: now.0 }));
        if self.tokens.len() > TOKENS_MAX {
            self.tokens.pop_front();
        }
        Ok("{}".to_owned())
    }

    fn plan_all<'w>(&self, writes: &'w [ItemWrite]) -> Result<Vec<Plan<'w>>, Refusal> {
        let (mut plans, mut seen) = (Vec::new(), BTreeSet::new());
        for write in writes {
            let table = self.table(&write.table)?;
            let key = key_of(table, write)?;
            if !seen.insert((&write.table, key)) {
                return Err(Refusal::invalid("Transaction request cannot include multiple operations on one item"));
            }
            plans.push(plan(table, key, write));
        }
        if plans.iter().any(Result::is_err) {
            return Err(Refusal::cancelled(plans.into_iter().map(Result::err)));
        }
        plans.into_iter().collect()
    }

    /// Carries out all plans, or none if they do not fit.
    fn commit(&mut self, plans: &[Plan<'_>]) -> Result<(), Refusal> {
        let mut growths = BTreeMap::<&str, isize>::new();
        plans.iter().for_each(|plan| *growths.entry(plan.table).or_default() += plan.growth_bytes);
        let total_bytes = self.bytes.saturating_add_signed(growths.values().sum());
        let adds_item = plans.iter().any(|plan| plan.before.is_empty() && plan.stored.is_some());
        let for_new_items: fn(usize) -> usize = |limit| limit - limit / RESERVED_PART;
        let usable = if adds_item { for_new_items } else { |limit| limit };
        // Even when the leases of one access key have grown, other keys must be able to add items.
        let shared_bytes = usable(for_new_items(TOTAL_BYTES_MAX));
        let grown = |name: &str, table: &Table| table.bytes().saturating_add_signed(*growths.get(name).unwrap_or(&0));
        for (name, _) in growths.iter().filter(|(_, growth)| **growth > 0) {
            let table = self.table(name)?;
            check_room(name, grown(name, table), total_bytes, usable)?;
            if total_bytes > per_key(shared_bytes) {
                self.check_share(name, table, shared_bytes, "bytes of items", grown)?;
            }
        }
        for plan in plans {
            if let Some(table) = self.tables.get_mut(plan.table) {
                table.set(plan.key, plan.stored.clone());
            }
        }
        self.bytes = total_bytes;
        Ok(())
    }
}

fn key_of<'w>(table: &Table, write: &'w ItemWrite) -> Result<&'w str, Refusal> {
    let definition = table.definition();
    match &write.change {
        Change::Put(item) => definition.key_of(item),
        Change::Update(_, updates) if updates.contains_key(&definition.key) => Err(Refusal::invalid_parameter(
            format_args!("Cannot update attribute {}. This attribute is part of the key", definition.key),
        )),
        Change::Update(key, _) | Change::Delete(key) | Change::Check(key) => definition.key_in(key),
    }
}

fn plan<'w>(table: &Table, key: &'w str, write: &'w ItemWrite) -> Result<Plan<'w>, Refusal> {
    let old = table.items().get(key);
    let before = old.map(Stored::item).unwrap_or_default();
    if write.condition.as_ref().is_some_and(|condition| !condition.holds(&before)) {
        return Err(Refusal::condition_failed((write.shows_item && old.is_some()).then_some(before)));
    }
    let after = match &write.change {
        Change::Put(item) => item.clone(),
        Change::Update(key, updates) => update::apply(updates, &before, old.map_or(key, |_| &before).clone())?,
        Change::Delete(_) => Item::new(),
        Change::Check(_) => before.clone(),
    };
    let stored = (!after.is_empty()).then(|| table.stored(&after)).transpose()?;
    let bytes = |stored: Option<&Stored>| stored.map_or(0, |stored| stored.bytes(key) as isize);
    let growth_bytes = bytes(stored.as_ref()) - bytes(old);
    Ok(Plan { table: &write.table, key, before, after, stored, growth_bytes })
}
