//! Encryption keys in AWS KMS. The keys of the nodes' key file are not definitions.

use serde_json::json;
use thalweg_client::{Client, KeyStatus, KmsKey};
use thalweg_types::{KeyName, trim_invisible};

use super::{Kind, Listed, Table};
use crate::setting::{Form, Setting, setting};
use crate::values::Typed;
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[
    setting("connection", Form::Name(Kind::Connection)).required(),
    setting("key_id", Form::Parsed(|given| Ok(trim_invisible(given).to_owned()))).required(),
];

pub(super) const TABLE: Table = Table {
    name: |given| given.parse::<KeyName>().map(|name| name.to_string()).map_err(|error| error.to_string()),
    lost_with_it: "access to the backups that need this key, until you add it again",
    ..Table::new("KMS key", "kms_keys", SETTINGS)
};

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |status: KeyStatus| {
        let KmsKey { connection, key_id } = status.kms?;
        Some((status.key.name.to_string(), json!({"connection": connection, "key_id": key_id})))
    };
    Ok(client.describe_encryption().await?.keys.into_iter().filter_map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, Step { name, action, after, .. }: &Step) -> Result<(), ApplyError> {
    match action {
        Action::Delete => Ok(cluster.client.remove_encryption_key(name).await?),
        _ => Ok(cluster.client.add_kms_key(name, &after["connection"].text(), &after["key_id"].text()).await?),
    }
}
