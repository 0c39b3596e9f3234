//! Reports the encryption keys that a backup, a restore or a standby needs, and how to supply the missing ones.
//!
//! Holds: a restore that lacks a key changes nothing unless it is forced.

use serde_json::{Value, json};
use thalweg_backup::Backup;
use thalweg_backup::keys::{self, KeyUse, NeededKey, Presence};
use thalweg_client::backup::JobResource;
use thalweg_client::{Client, StreamName};
use thalweg_types::visible;

use super::restore_jobs::{put_command, quoted};
use crate::commands::admin::encryption::some_of;
use crate::exit::{Exit, Failure};
use crate::output::tell;

fn of_backup(backup: &Backup) -> Vec<KeyUse> {
    keys::uses(backup.streams.iter().map(|stream| (&stream.name, &stream.encryption_keys)))
}

/// The line that names the keys of a backup, if it needs any.
pub(super) fn fact(backup: &Backup) -> Option<(&'static str, String)> {
    let keys = Vec::from_iter(of_backup(backup).iter().map(|used| used.key.version.to_string()));
    (!keys.is_empty()).then(|| ("Encryption keys", keys.join(", ")))
}

/// The keys of a backup, with the field names of `admin encryption status`.
pub(super) fn described(backup: &Backup) -> Value {
    let describe = |KeyUse { key, streams }| {
        json!({
            "name": key.version.name,
            "source": if key.version.fingerprint.is_some() { "file" } else { "kms" },
            "fingerprint": key.version.fingerprint,
            "connection": key.kms.as_ref().map(|kms| &kms.connection),
            "key_id": key.kms.as_ref().map(|kms| &kms.key_id),
            "streams": streams,
        })
    };
    of_backup(backup).into_iter().map(describe).collect()
}

/// Lists the keys that a restore needs. `saved` has the connections of the original cluster, if they are known.
pub(crate) async fn check_before_restore(
    client: &Client,
    needed: &[KeyUse],
    saved: &[JobResource],
    is_forced: bool,
) -> anyhow::Result<()> {
    if needed.is_empty() {
        return Ok(());
    }
    let cluster = client.describe_encryption().await?;
    let mut missing = Vec::new();
    for KeyUse { key, streams } in needed {
        let presence = key.presence(&cluster);
        tell(&format!(
            "encryption key {} is needed for {}: {}",
            key.version,
            listed(streams),
            explained(key, &presence)
        ));
        if matches!(presence, Presence::Missing | Presence::MissingOn(_)) {
            let existing = client.backups().job_resources(false).await?.unwrap_or_default();
            remedy(key, saved, &existing).iter().for_each(|step| tell(&visible(step).to_string()));
            missing.push(key.version.to_string());
        }
    }
    let lacks = match &missing[..] {
        [] => return Ok(()),
        [key] => format!("this cluster lacks the encryption key {key}"),
        all => format!("this cluster lacks the encryption keys {}", all.join(", ")),
    };
    if is_forced {
        tell(&format!("warning: {lacks}; reads and writes that need a missing key fail until you add it"));
        return Ok(());
    }
    let text = format!(
        "nothing was restored, because {lacks}\n next: add what is missing and run the command again, or use --force \
         to restore the records now, although they cannot be read yet"
    );
    Err(Failure::new(Exit::Conflict, text).into())
}

/// Names the keys that the streams of a standby need and that its nodes lack. Returns whether all are known to be there.
pub(crate) async fn warn_of_missing(client: &Client) -> bool {
    // The command has done its work, and `thalweg status` reports missing keys too.
    let Ok(cluster) = client.describe_encryption().await else { return false };
    let mut has_all = true;
    for found in cluster.keys.iter().filter(|found| !found.streams.is_empty() && !found.missing_on.is_empty()) {
        let key = NeededKey { version: found.key.clone(), kms: None };
        let why = explained(&key, &key.presence(&cluster));
        tell(&format!("warning: encryption key {} is needed for {}, but {why}", key.version, listed(&found.streams)));
        remedy(&key, &[], &[]).iter().for_each(|step| tell(step));
        has_all = false;
    }
    has_all
}

fn listed(streams: &[StreamName]) -> String {
    format!("{} {}", if streams.len() == 1 { "stream" } else { "streams" }, some_of(streams))
}

fn explained(key: &NeededKey, presence: &Presence) -> String {
    match presence {
        Presence::Present => "this cluster has it".to_owned(),
        Presence::OtherKmsKey(own) => format!(
            "this cluster uses that name for the KMS key {}, so check that its connection may also decrypt with {}",
            visible(own),
            visible(key.kms.as_ref().map_or("", |saved| saved.key_id.as_str()))
        ),
        Presence::MissingOn(nodes) => {
            format!("it is missing on {}", Vec::from_iter(nodes.iter().map(|node| format!("node {node}"))).join(", "))
        }
        Presence::Missing => "it is missing in this cluster".to_owned(),
    }
}

/// The steps that give a cluster with the `existing` connections a missing key.
fn remedy(key: &NeededKey, saved: &[JobResource], existing: &[JobResource]) -> Vec<String> {
    let name = &key.version.name;
    if key.version.fingerprint.is_some() {
        return vec![format!(
            "copy the lines of `{name}` from the original cluster's key file into the `encryption_key_file` of every \
             node, above any other lines with that name"
        )];
    }
    let add = format!("add the key: thalweg admin encryption add-kms-key {name}");
    let Some(kms) = &key.kms else { return vec![format!("{add} --connection CONNECTION --key-id KEY_ID")] };
    let connect = match (key.connection(existing), key.connection(saved)) {
        (Some(own), _) => put_command(own, true).filter(|_| own.lacks_secret()),
        (None, Some(saved)) => put_command(saved, saved.had_secret() || saved.lacks_secret()),
        (None, None) => {
            Some(format!("thalweg connection put {} --region REGION --key-id ACCESS_KEY < SECRET_FILE", kms.connection))
        }
    };
    let add = format!("{add} --connection {} --key-id {}", quoted(&kms.connection), quoted(&kms.key_id));
    connect.map(|command| format!("set up its connection: {command}")).into_iter().chain([add]).collect()
}
