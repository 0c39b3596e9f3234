//! Queues.

use serde_json::json;
use thalweg_client::queues::{CreateQueueRequest, QueueSettings, QueueSummary, QueueTiming, UpdateQueueRequest};
use thalweg_client::{Client, wire};

use super::forms::{self, FROM, PAUSED, STREAM, TAGS};
use super::{Listed, Settled, Table};
use crate::setting::{Form, Setting, setting};
use crate::values::{Typed, Values, removed};
use crate::{Action, ApplyError, Cluster, Step};

const SETTINGS: &[Setting] = &[
    STREAM,
    FROM,
    setting("visibility", Form::Time),
    setting("max_receives", Form::Number(0, 1_000)),
    setting("delay", Form::Time),
    setting("time_limit", Form::Time),
    PAUSED,
    TAGS,
];

pub(super) const TABLE: Table = Table {
    defaults: |_| json!({"visibility": 30_000, "max_receives": 6, "delay": 0, "time_limit": 0}),
    check,
    lost_with_it: "its acknowledgements and its dead letters",
    ..Table::new("queue", "queues", SETTINGS)
};

fn settings(values: &Values) -> QueueSettings {
    QueueSettings { visibility_ms: values["visibility"].as_u64(), max_receives: values["max_receives"].count() }
}

fn check(Step { after, .. }: &Step) -> Settled {
    let timing = QueueTiming { delay_ms: after["delay"].as_u64(), time_limit_ms: after["time_limit"].as_u64() };
    thalweg_queues::check_settings(settings(after), timing).map_err(|error| ("", error.message))
}

pub(super) async fn list(client: &Client) -> Result<Listed, ApplyError> {
    let entry = |queue: QueueSummary| {
        let settings = queue.settings.unwrap_or_default();
        let timing = queue.timing.unwrap_or_default();
        let values = json!({
            "stream": queue.stream_name,
            "from": forms::from(wire::group_start(queue.start)),
            "visibility": settings.visibility_ms(),
            "max_receives": settings.max_receives(),
            "delay": timing.delay_ms(),
            "time_limit": timing.time_limit_ms(),
            "paused": queue.paused,
            "tags": queue.tags,
        });
        (queue.name, values)
    };
    Ok(client.queues().list(None).await?.into_iter().map(entry).collect())
}

pub(super) async fn apply(cluster: &Cluster, step @ Step { name, after, .. }: &Step) -> Result<(), ApplyError> {
    let queues = cluster.client.queues();
    let settings = Some(settings(after));
    let changed =
        |setting: &str| after[setting].as_u64().filter(|millis| *millis != step.before[setting].as_u64().unwrap_or(0));
    let timing = Some(QueueTiming { delay_ms: changed("delay"), time_limit_ms: changed("time_limit") });
    let tags = after["tags"].pairs();
    match step.action {
        Action::Delete => return Ok(queues.delete(name).await?),
        Action::Create => {
            let start = Some(wire::to_group_start(forms::start(cluster, step)));
            let request = CreateQueueRequest {
                queue: name.clone(),
                stream_name: after["stream"].text(),
                settings,
                start,
                tags,
                if_missing: false,
                timing,
            };
            queues.create_with(request).await?;
        }
        _ => {
            let remove_tags = removed(&step.before["tags"], &after["tags"]);
            queues
                .update(UpdateQueueRequest { queue: name.clone(), settings, set_tags: tags, remove_tags, timing })
                .await?;
        }
    }
    if step.sends("paused") {
        queues.pause(name, after["paused"] == true).await?;
    }
    Ok(())
}
