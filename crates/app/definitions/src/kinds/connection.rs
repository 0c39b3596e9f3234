//! Connections, which the API calls places.

use serde_json::json;
use thalweg_client::Client;
use thalweg_client::backup::JobResource;
use thalweg_client::deliveries::Place;
use thalweg_types::secrets::MASK;

use super::{Listed, Settled, Table, check_url, refuse};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, Values, normal};
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[
    setting("url", Form::Address),
    setting("region", Form::Text),
    setting("key_id", Form::Text),
    setting("secret", Form::Secret),
    setting("role", Form::Text),
    setting("profile", Form::Text),
    setting("no_checksums", Form::Flag),
];

pub(super) const TABLE: Table = Table {
    settle,
    check: check_url,
    lost_with_it: "its credentials",
    ..Table::new("connection", "connections", SETTINGS)
};

fn settle(before: &Values, after: &mut Values) -> Settled {
    let has = |setting: &str| !after[setting].is_null();
    let changes = *before != normal(after.clone());
    refuse(&[
        (
            changes && has("key_id") && !has("secret"),
            "key_id",
            "`key_id` needs `secret: {env: VARIABLE}` or `secret: {file: PATH}`",
        ),
        (
            changes && after["secret"] == MASK,
            "secret",
            "changing a connection requires its secret: set the environment variable that `secret` refers to",
        ),
        (
            ["secret", "role", "profile"].into_iter().filter(|setting| has(setting)).count() > 1,
            "role",
            "give only one of `secret`, `role` and `profile`",
        ),
    ])
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    // Only these say whether there is a secret.
    let resources = client.backups().job_resources(false).await?;
    let resources = resources
        .ok_or_else(|| ApplyError::Conflict("the cluster is older than this program: upgrade it first".to_owned()))?;
    let entry = |resource| {
        let JobResource::Place { place, had_secret } = resource else { return None };
        let values = json!({
            "url": place.endpoint,
            "region": place.region,
            "key_id": place.key_id,
            "secret": (had_secret || place.lacks_secret).then_some(MASK),
            "role": place.role,
            "profile": place.profile,
            "no_checksums": place.no_checksums,
        });
        Some((place.name, values))
    };
    Ok(resources.into_iter().filter_map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, Step { name, action, after, .. }: &Step) -> Result<(), ApplyError> {
    if *action == Action::Delete {
        return Ok(cluster.client.deliveries().delete_place(name).await?);
    }
    let place = Place {
        name: name.clone(),
        endpoint: after["url"].text(),
        region: after["region"].text(),
        key_id: after["key_id"].text(),
        role: after["role"].text(),
        profile: after["profile"].text(),
        no_checksums: after["no_checksums"] == true,
        changed_ms: 0,
    };
    cluster.client.deliveries().put_place(place, &after["secret"].secret()).await?;
    Ok(())
}
