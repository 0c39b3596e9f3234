//! The tables in checkpoints and snapshots: lines of JSON.
//!
//! ```text
//! the tokens of transactions
//! for each table: its name, definition, policy, recorded settings, time of creation and number of items
//!     for each item: the item
//! ```

use bytes::BufMut;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use super::Tables;
use super::table::Table;
use crate::recorded::Recorded;
use crate::value::to_json;
use crate::{Definition, Refusal};

/// Bytes that this version cannot read as tables or as writes, and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed lease tables: {0}")]
pub struct Malformed(pub(crate) String);

#[derive(Serialize, Deserialize)]
struct Heading {
    name: String,
    definition: Definition,
    policy: Option<String>,
    #[serde(default, skip_serializing_if = "Recorded::is_default")]
    recorded: Recorded,
    created_ms: u64,
    items: usize,
}

impl Tables {
    /// Appends the state.
    pub fn encode(&self, to: &mut impl BufMut) {
        let mut line = |json: &str| {
            to.put_slice(json.as_bytes());
            to.put_u8(b'\n');
        };
        line(&to_json(&self.tokens));
        for (name, table) in &self.tables {
            let (name, definition) = (name.clone(), table.definition().clone());
            let policy = table.policy.as_deref().map(str::to_owned);
            line(&to_json(&Heading {
                name,
                definition,
                policy,
                recorded: table.recorded.as_ref().clone(),
                created_ms: table.created_at.0,
                items: table.items().len(),
            }));
            table.items().values().for_each(|stored| line(&stored.json));
        }
    }

    /// The state from the bytes that `encode` wrote.
    pub fn decode(bytes: &[u8]) -> Result<Tables, Malformed> {
        let refused = |refusal: Refusal| Malformed(refusal.message);
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let mut tables = Tables { tokens: parse(lines.next())?, ..Tables::default() };
        while let Some(line) = lines.next() {
            let Heading { name, definition, policy, recorded, created_ms, items } = parse(Some(line))?;
            let mut table = Table::with_items(definition, UnixMillis(created_ms), &[]).map_err(refused)?;
            table.policy = policy.map(Into::into);
            table.recorded = recorded.into();
            for _ in 0..items {
                table.add(&parse(lines.next())?).map_err(refused)?;
            }
            tables.bytes += table.bytes();
            tables.tables.insert(name, table);
        }
        Ok(tables)
    }
}

fn parse<T: DeserializeOwned>(line: Option<&[u8]>) -> Result<T, Malformed> {
    serde_json::from_slice(line.unwrap_or_default()).map_err(|error| Malformed(error.to_string()))
}
