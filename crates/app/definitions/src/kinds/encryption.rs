//! Which streams a cluster encrypts. There is one such definition, whose name is `default`.
//!
//! Holds: only an explicit `mode` changes it. A file that lacks it leaves it alone, even with `--prune`.

use serde_json::json;
use thalweg_client::{Client, EncryptionMode};
use thalweg_types::{trim_invisible, visible};

use super::storage::{self, NAME};
use super::{Listed, Table};
use crate::setting::{Form, Setting, is_same_word, setting};
use crate::values::Values;
use crate::{ApplyError, Cluster, Step};

/// Each mode encrypts more streams than the one before it.
const MODES: [EncryptionMode; 3] = [EncryptionMode::Off, EncryptionMode::Marked, EncryptionMode::All];
const SETTINGS: &[Setting] = &[setting("mode", Form::Parsed(parse_mode)).required()];

pub(super) const TABLE: Table = Table { name: storage::name, ..Table::new("encryption", "encryption", SETTINGS) };

fn parse_mode(given: &str) -> Result<String, String> {
    // Helm turns an unquoted `off` into `false`.
    let word = if given == "false" { EncryptionMode::Off.as_str() } else { trim_invisible(given) };
    match MODES.iter().find(|mode| is_same_word(word, mode.as_str())) {
        Some(mode) => Ok(mode.as_str().to_owned()),
        None => Err(format!("invalid value `{}`; write one of off, marked, all", visible(word))),
    }
}

/// The position of the mode in [`MODES`]; 0 if encryption is off, and for definitions of other kinds.
pub(crate) fn coverage(values: &Values) -> usize {
    MODES.iter().position(|mode| values["mode"] == mode.as_str()).unwrap_or(0)
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let mode = client.describe_encryption().await?.mode;
    Ok(vec![(NAME.to_owned(), json!({"mode": mode.as_str()}))])
}

pub(super) async fn apply(cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
    Ok(cluster.client.set_encryption_mode(MODES[coverage(&step.after)]).await?)
}
