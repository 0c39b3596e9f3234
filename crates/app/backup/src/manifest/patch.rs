//! Stores the object of a large stream as its differences from an earlier version. Pure.
//!
//! A stream with many shards or a long retention has a large object, of which a scheduled backup changes little. The
//! schedule writes the whole content once, as a *base*, and then only patches. A patch refers to the base and not to the
//! patch before it, so a reader needs two objects.
//!
//! Holds: no backup names a base directly. A new base is written once the patches have cost as many bytes as the old one.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{PATCH_FORMAT, StreamContent, encode};

/// Objects below this size are written whole, in a format that earlier versions read.
pub(super) const PATCHED_BYTES_MIN: usize = 16 * 1024;

/// The object of a base.
#[derive(Serialize, Deserialize)]
pub(super) struct BaseObject<T> {
    format: u32,
    pub(super) content: T,
}

/// The object of a patch.
#[derive(Serialize, Deserialize)]
pub(super) struct PatchObject {
    format: u32,
    /// The SHA-256 of the base, which is in the same folder.
    pub(super) base: String,
    change: Option<Change>,
}

/// A base that the storage has.
#[derive(Clone, Debug)]
pub(crate) struct Base {
    pub(crate) sha256: String,
    /// The text of its object.
    pub(super) text: Bytes,
    /// The size of all patches of it so far.
    pub(super) patch_bytes: usize,
}

/// How a JSON value differs from an earlier one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    /// It is replaced.
    Set(Value),
    /// It is a field, and is removed.
    Remove,
    /// These fields of an object change.
    Fields(BTreeMap<String, Change>),
    /// An array loses its first `skip` items and is cut or extended to `length`. Then these items change.
    Items { skip: usize, length: usize, changed: Vec<(usize, Change)> },
}

impl Base {
    pub(super) fn of(content: &StreamContent) -> Base {
        let (text, sha256) = encode(&BaseObject { format: PATCH_FORMAT, content });
        Base { sha256, text, patch_bytes: 0 }
    }

    /// The text and the SHA-256 of the patch that leads to `content`. `None` if the content does not survive the way
    /// through a JSON value, and must be written whole.
    pub(super) fn patch(&self, content: &StreamContent) -> Option<(Bytes, String)> {
        let line = self.text.split(|byte| *byte == b'\n').next()?;
        let base: BaseObject<Value> = serde_json::from_slice(line).ok()?;
        let change = difference(&base.content, &serde_json::to_value(content).ok()?);
        let patch = PatchObject { format: PATCH_FORMAT, base: self.sha256.clone(), change };
        let encoded = encode(&patch);
        let restored = patch.applied_to(base.content).ok()?;
        (StreamContent { base: content.base.clone(), ..restored } == *content).then_some(encoded)
    }

    /// Whether a new base is cheaper than more patches of this one.
    pub(super) fn is_spent(&self) -> bool {
        self.patch_bytes >= self.text.len()
    }
}

impl PatchObject {
    pub(super) fn applied_to(self, mut base: Value) -> Result<StreamContent, String> {
        if let Some(change) = self.change {
            apply(&mut base, change).ok_or("the patch cannot be applied to its base object")?;
        }
        let content: StreamContent = serde_json::from_str(&base.to_string()).map_err(|error| error.to_string())?;
        Ok(StreamContent { base: Some(self.base), ..content })
    }
}

/// The whole JSON of a stream's object, for programs that inspect backups. If the object is a patch, `base` is asked for the
/// text of the object with a SHA-256. Checksums are not verified.
pub fn stream_json(text: &[u8], base: impl FnOnce(&str) -> Option<Bytes>) -> Option<Value> {
    let json = |text: &[u8]| serde_json::from_slice::<Value>(text.split(|byte| *byte == b'\n').next()?).ok();
    let object = json(text)?;
    if object["format"] != PATCH_FORMAT {
        return Some(object);
    }
    let patch: PatchObject = serde_json::from_value(object).ok()?;
    let mut content = json(&base(&patch.base)?)?.get_mut("content")?.take();
    if let Some(change) = patch.change {
        apply(&mut content, change)?;
    }
    Some(content)
}

fn difference(old: &Value, new: &Value) -> Option<Change> {
    if old == new {
        return None;
    }
    let changed = |old: Option<&Value>, new: &Value| {
        old.map_or_else(|| Some(Change::Set(new.clone())), |old| difference(old, new))
    };
    Some(match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let removed = old.keys().filter(|name| !new.contains_key(*name)).map(|name| (name.clone(), Change::Remove));
            let others = new.iter().filter_map(|(name, value)| Some((name.clone(), changed(old.get(name), value)?)));
            Change::Fields(removed.chain(others).collect())
        }
        (Value::Array(old), Value::Array(new)) => {
            // Retention removes shards and record objects from the front.
            let skip = new
                .first()
                .and_then(|first| old.iter().position(|item| identity(item) == identity(first)))
                .unwrap_or(0);
            let items = new.iter().enumerate().filter_map(|(at, item)| Some((at, changed(old.get(skip + at), item)?)));
            Change::Items { skip, length: new.len(), changed: items.collect() }
        }
        _ => Change::Set(new.clone()),
    })
}

/// What stays the same when an item of an array changes: the id of a shard, or else the whole item.
fn identity(item: &Value) -> &Value {
    item.get("shard").or_else(|| item.get("id")).unwrap_or(item)
}

fn apply(value: &mut Value, change: Change) -> Option<()> {
    match change {
        Change::Set(new) => *value = new,
        Change::Remove => return None,
        Change::Fields(changes) => {
            let fields = value.as_object_mut()?;
            for (name, change) in changes {
                match change {
                    Change::Remove => drop(fields.remove(&name)),
                    change => apply(fields.entry(name).or_insert(Value::Null), change)?,
                }
            }
        }
        Change::Items { skip, length, changed } => {
            let items =
                value.as_array_mut().filter(|items| skip <= items.len() && length <= items.len() + changed.len())?;
            items.drain(..skip);
            items.resize(length, Value::Null);
            for (at, change) in changed {
                apply(items.get_mut(at)?, change)?;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![Just(Value::Null), (0..3_u64).prop_map(Value::from)];
        leaf.prop_recursive(3, 24, 4, |inner| {
            let fields = prop::collection::btree_map("id|a|b", inner.clone(), 0..3).prop_map(Value::from_iter);
            prop_oneof![prop::collection::vec(inner, 0..4).prop_map(Value::from), fields]
        })
    }

    proptest! {
        #[test]
        fn a_stored_change_leads_from_any_value_to_any_other(mut old in values(), new in values()) {
            let stored = serde_json::to_string(&difference(&old, &new)).unwrap();
            if let Some(change) = serde_json::from_str(&stored).unwrap() {
                apply(&mut old, change).unwrap();
            }
            prop_assert_eq!(old, new);
        }
    }

    #[test]
    fn a_change_does_not_grow_with_the_objects_that_stay() {
        let shards = |first: u64, next: u64| json!([{"shard": 0, "objects": Vec::from_iter(first..next)}]);
        let change = serde_json::to_string(&difference(&shards(0, 10_000), &shards(2, 10_001))).unwrap();
        assert!(change.len() < 200, "{change}");
    }
}
