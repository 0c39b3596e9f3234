//! One table: its items as JSON, and its index.
//!
//! Items stay in the form in which they are sent, so that scans and snapshots only copy bytes.
//!
//! Holds: the index and the size always match the items.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use thalweg_types::UnixMillis;

use crate::limits::{ITEM_BYTES_MAX, ITEM_OVERHEAD_BYTES};
use crate::packed::PackedItem;
use crate::recorded::Recorded;
use crate::refusal::excerpt;
use crate::update::too_large;
use crate::value::to_json;
use crate::{Definition, Item, Refusal};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Table {
    definition: Arc<Definition>,
    pub(super) created_at: UnixMillis,
    pub(super) policy: Option<Arc<str>>,
    pub(super) recorded: Arc<Recorded>,
    items: OrdMap<Arc<str>, Stored>,
    /// The indexed strings, each with the key of an item.
    index: OrdSet<(Arc<str>, Arc<str>)>,
    bytes: usize,
}

/// An item that fits its table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) json: Arc<str>,
    indexed: Option<Arc<str>>,
}

impl Stored {
    pub(super) fn item(&self) -> Item {
        serde_json::from_str(&self.json).expect("it was written from an item")
    }

    pub(super) fn bytes(&self, key: &str) -> usize {
        self.json.len() + key.len() + ITEM_OVERHEAD_BYTES
    }
}

impl Table {
    pub(super) fn with_items(
        definition: Definition,
        created_at: UnixMillis,
        items: &[PackedItem],
    ) -> Result<Table, Refusal> {
        let definition = Arc::new(definition);
        let mut table = Table {
            definition,
            created_at,
            policy: None,
            recorded: Arc::default(),
            items: OrdMap::new(),
            index: OrdSet::new(),
            bytes: 0,
        };
        items.iter().try_for_each(|item| table.add(&item.item())).map(|()| table)
    }

    /// Adds an item with a new key.
    pub(super) fn add(&mut self, item: &Item) -> Result<(), Refusal> {
        let key = self.definition.key_of(item)?;
        if self.items.contains_key(key) {
            return Err(Refusal::invalid(format!("Two items have the key {}", excerpt(key))));
        }
        self.set(key, Some(self.stored(item)?));
        Ok(())
    }

    /// The same items under another definition.
    pub(super) fn redefined(&self, definition: Definition) -> Result<Table, Refusal> {
        let mut table = Table {
            policy: self.policy.clone(),
            recorded: self.recorded.clone(),
            ..Table::with_items(definition, self.created_at, &[])?
        };
        self.items.values().try_for_each(|stored| table.add(&stored.item())).map(|()| table)
    }

    /// Checks an item, and brings it into the form in which the table keeps it.
    pub(super) fn stored(&self, item: &Item) -> Result<Stored, Refusal> {
        let json = to_json(item);
        if json.len() > ITEM_BYTES_MAX {
            return Err(too_large());
        }
        Ok(Stored { json: json.into(), indexed: self.definition.indexed(item)?.map(Arc::from) })
    }

    /// Replaces or deletes an item.
    pub(super) fn set(&mut self, key: &str, new: Option<Stored>) {
        let key: Arc<str> = key.into();
        let entry = |stored: &Option<Stored>| Some((stored.as_ref()?.indexed.clone()?, key.clone()));
        let bytes = |stored: &Option<Stored>| stored.as_ref().map_or(0, |stored| stored.bytes(&key));
        let old = match new.clone() {
            Some(stored) => self.items.insert(key.clone(), stored),
            None => self.items.remove(&key),
        };
        self.bytes = self.bytes + bytes(&new) - bytes(&old);
        let (old, new) = (entry(&old), entry(&new));
        if old != new {
            old.map(|entry| self.index.remove(&entry));
            self.index.extend(new);
        }
    }

    pub(super) fn must_be_unprotected(&self, name: &str) -> Result<(), Refusal> {
        match self.definition.protected {
            true => Err(Refusal::invalid(format!(
                "Table {name} is protected against deletion; first update it with DeletionProtectionEnabled false"
            ))),
            false => Ok(()),
        }
    }

    pub(super) fn definition(&self) -> &Definition {
        &self.definition
    }

    pub(super) fn items(&self) -> &OrdMap<Arc<str>, Stored> {
        &self.items
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn indexed_count(&self) -> usize {
        self.index.len()
    }

    /// The items with keys above `after`. No key is empty.
    pub(super) fn after(&self, after: &str) -> impl Iterator<Item = (&Arc<str>, &Stored)> {
        self.items.range::<_, Arc<str>>((Bound::Excluded(Arc::from(after)), Bound::Unbounded))
    }

    /// The keys above `after` that the index has under `value`.
    pub(super) fn indexed_after(&self, value: &str, after: &str) -> impl Iterator<Item = &Arc<str>> {
        let start: (Arc<str>, Arc<str>) = (value.into(), after.into());
        let entries = self.index.range::<_, (Arc<str>, Arc<str>)>((Bound::Excluded(start), Bound::Unbounded));
        entries.take_while(move |(indexed, _)| **indexed == *value).map(|(_, key)| key)
    }
}
