//! The items of a table that is loaded. As a tree of JSON, an item takes some twenty times the memory of its text.
//!
//! Holds: only one item at a time is such a tree.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::limits::{ITEM_OVERHEAD_BYTES, REQUEST_BYTES_MAX, TABLE_BYTES_MAX};
use crate::members::{FromJson, Members, in_member, malformed, violation};
use crate::update::too_large;
use crate::value::to_json;
use crate::{Item, Refusal, RefusalKind};

/// A checked item as text. It is serialised as an [`Item`] is.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Box<RawValue>")]
pub(crate) struct PackedItem(Box<RawValue>);

impl PackedItem {
    pub(crate) fn item(&self) -> Item {
        serde_json::from_str(self.0.get()).expect("it has been checked")
    }
}

impl From<Item> for PackedItem {
    fn from(item: Item) -> PackedItem {
        PackedItem(serde_json::value::to_raw_value(&item).expect("the keys of all maps are strings"))
    }
}

impl TryFrom<Box<RawValue>> for PackedItem {
    type Error = serde_json::Error;

    fn try_from(text: Box<RawValue>) -> Result<PackedItem, serde_json::Error> {
        serde_json::from_str::<Item>(text.get())?;
        Ok(PackedItem(text))
    }
}

impl PartialEq for PackedItem {
    fn eq(&self, other: &PackedItem) -> bool {
        self.0.get() == other.0.get()
    }
}

impl Eq for PackedItem {}

/// Reads a request with `Items`. Returns its other members, and the items.
pub(crate) fn parse(body: &[u8]) -> Result<(Members, Vec<PackedItem>), Refusal> {
    #[derive(Deserialize)]
    struct Load<'a> {
        #[serde(borrow, rename = "Items")]
        items: Option<&'a RawValue>,
    }
    let Load { items } = serde_json::from_slice(body).map_err(malformed)?;
    let items = items.ok_or_else(|| violation("Items", "Member must not be null"))?.get();
    if body.len() - items.len() > REQUEST_BYTES_MAX {
        return Err(Refusal::invalid(format!(
            "The request size, excluding its items, exceeds the maximum of {REQUEST_BYTES_MAX} bytes"
        )));
    }
    let mut others: BTreeMap<String, &RawValue> = serde_json::from_slice(body).map_err(malformed)?;
    others.remove("Items");
    Ok((Members::parse(to_json(&others).as_bytes())?, pack(items)?))
}

fn pack(list: &str) -> Result<Vec<PackedItem>, Refusal> {
    let no_list = |_| Refusal::new(RefusalKind::Serialization, "Items: expected a list");
    let count = serde_json::from_str::<Vec<IgnoredAny>>(list).map_err(no_list)?.len();
    if count * ITEM_OVERHEAD_BYTES > TABLE_BYTES_MAX {
        let text = format!("{count} items exceed the maximum table size of {TABLE_BYTES_MAX} bytes; delete items");
        return Err(Refusal::new(RefusalKind::LimitExceeded, text));
    }
    let packed = |text: &RawValue| {
        if text.get().len() > REQUEST_BYTES_MAX {
            return Err(too_large());
        }
        let json: Json = serde_json::from_str(text.get()).map_err(malformed)?;
        Item::from_json(json).map(PackedItem::from).map_err(|refusal| in_member("Items", refusal))
    };
    serde_json::from_str::<Vec<&RawValue>>(list).map_err(no_list)?.into_iter().map(packed).collect()
}
