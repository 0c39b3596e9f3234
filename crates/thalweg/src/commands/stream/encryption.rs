//! The encryption of one stream: its JSON form, and what a command does after it has chosen a key.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::{EncryptionState, EncryptionSummary, StreamDescription, StreamName};
use thalweg_types::trim_invisible;
use tokio::time::{Instant, sleep};

use crate::commands::admin::encryption::{START_POLL, not_started};
use crate::connection::Connection;
use crate::output::tell;

/// Refuses an empty name, which an unset variable produces, and which the API would read as "do not encrypt".
pub(super) fn parse_key(given: &str) -> Result<String, String> {
    match trim_invisible(given) {
        "" => Err("the name is empty; `thalweg admin encryption status` lists the keys".to_owned()),
        name => Ok(name.to_owned()),
    }
}

/// The field `encryption` of a stream.
pub(crate) fn object(encryption: &EncryptionSummary) -> Value {
    json!({
        "state": encryption.state.as_str(),
        "key": encryption.key.as_ref().map(|key| key.name.as_str()),
        "fingerprint": encryption.key.as_ref().and_then(|key| key.fingerprint),
        "earlier_records_plain": encryption.has_plain_records,
        "needs_keys": BTreeSet::from_iter(encryption.needed_keys.iter().map(|key| key.name.as_str())),
    })
}

/// Waits until all shards use the stream's key, so that every record written after the command is encrypted.
pub(super) async fn started(cluster: &Connection, name: &StreamName, patience: Duration) -> anyhow::Result<()> {
    let deadline = Instant::now() + patience;
    loop {
        let stream = cluster.watcher().streams().describe(name).await?;
        if stream.encryption.state != EncryptionState::Starting {
            warn_unless_as_requested(&stream);
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(not_started(&[name]).into());
        }
        sleep(START_POLL).await;
    }
}

/// Warns if the stream is not encrypted with the key that it names.
pub(super) fn warn_unless_as_requested(stream: &StreamDescription) {
    if let Some(warning) = stream.encryption.warning(&stream.name, stream.settings.encryption_key.as_deref()) {
        tell(&format!("warning: {warning}"));
    }
}
