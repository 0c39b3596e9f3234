//! The schedule on which a cluster backs itself up. It has at most one, which is called `default`.

use std::time::Duration;

use serde_json::json;
use thalweg_client::Client;
use thalweg_client::standby::{BackupLocation, BackupScheduleDescription, ScheduleSettings};

use super::storage::{self, DAY_MS, NAME, is_duration};
use super::{Kind, Listed, Settled, Table, refuse};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, Values};
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[
    setting("to", Form::Parsed(storage::location)).required(),
    setting("connection", Form::Name(Kind::Connection)),
    setting("every", Form::Time),
    setting("keep", Form::Time),
];

pub(super) const TABLE: Table = Table {
    name: storage::name,
    defaults,
    settle,
    implied: storage::implied,
    lost_with_it: "all future backups, so a standby will fall behind; existing backups are kept",
    ..Table::new("backup schedule", "backup_schedule", SETTINGS)
};

fn millis(secs: u32) -> u64 {
    u64::from(secs) * 1_000
}

fn defaults(_: &Values) -> Values {
    json!({"every": millis(ScheduleSettings::EVERY_SECS_DEFAULT), "keep": millis(ScheduleSettings::KEEP_SECS_DEFAULT)})
}

fn settle(_: &Values, after: &mut Values) -> Settled {
    let is_interval = after["every"].as_u64().is_some_and(|millis| is_duration(millis) && millis <= DAY_MS);
    refuse(&[
        (!is_interval, "every", "`every` must be between 1s and 24h, in whole seconds"),
        (
            !after["keep"].as_u64().is_some_and(is_duration),
            "keep",
            "`keep` must be between 1s and 365d, in whole seconds",
        ),
    ])
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |BackupScheduleDescription { location, every_secs, keep_secs, .. }| {
        let BackupLocation { url, connection } = location.unwrap_or_default();
        let to = url.trim_end_matches('/');
        (
            NAME.to_owned(),
            json!({"to": to, "connection": connection, "every": millis(every_secs), "keep": millis(keep_secs)}),
        )
    };
    Ok(client.standby().schedule().await?.into_iter().map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, Step { action, after, .. }: &Step) -> Result<(), ApplyError> {
    let calls = cluster.client.standby();
    if *action == Action::Delete {
        return Ok(calls.delete_schedule().await?);
    }
    let to = BackupLocation { url: after["to"].text(), connection: after["connection"].text() };
    let time = |setting: &str| after[setting].as_u64().map(Duration::from_millis);
    // The file may be production's, and this cluster a test.
    calls.set_schedule_unless_in_use(to, time("every"), time("keep")).await?;
    Ok(())
}
