//! Unwraps the change events of Debezium and AWS DMS.

use std::sync::LazyLock;

use base64_simd::STANDARD as BASE64;
use thalweg_formats::{Json, TimeUnit};

use crate::value::spelling::{self, shown};
use crate::value::time;

/// The default of Debezium's `unavailable.value.placeholder`, and the UUID that it derives from that.
const UNAVAILABLE: &str = "__debezium_unavailable_value";
const UNAVAILABLE_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
const UNAVAILABLE_BYTES_MAX: usize = 1_024;

/// The producer of the change events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feed {
    Debezium,
    Dms,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Snapshot,
    Insert,
    Update,
    Delete,
    Truncate,
    /// An ordinary record, which is not a change event.
    Upsert,
}

impl Change {
    pub(super) const ALL: [Change; 6] =
        [Change::Snapshot, Change::Insert, Change::Update, Change::Delete, Change::Truncate, Change::Upsert];

    pub(super) fn removes(self) -> bool {
        matches!(self, Change::Delete | Change::Truncate)
    }

    /// The value of the column `_op`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Change::Snapshot => "snapshot",
            Change::Insert => "insert",
            Change::Update => "update",
            Change::Delete => "delete",
            Change::Truncate => "truncate",
            Change::Upsert => "upsert",
        }
    }
}

/// One change to one row.
pub(super) struct Event<'e> {
    pub(super) change: Change,
    /// The new row, or as much of a deleted row as the source has sent.
    pub(super) row: Option<Json<'e>>,
    /// The row before an update, if the source has sent it.
    pub(super) before: Option<Json<'e>>,
    pub(super) origin: Option<Origin<'e>>,
}

impl<'e> Event<'e> {
    pub(super) fn tombstone(key: Option<Json<'e>>) -> Event<'e> {
        Event { change: Change::Delete, row: key.filter(|key| key.is_object()), before: None, origin: None }
    }
}

/// Where a change event comes from.
pub(super) struct Origin<'e> {
    pub(super) envelope: Json<'e>,
    pub(super) schema: Option<Json<'e>>,
    pub(super) table: Option<Json<'e>>,
    /// As JSON.
    pub(super) time: Option<String>,
}

impl Feed {
    /// `None` for an event that concerns no row, such as a heartbeat.
    pub(super) fn event(self, envelope: Json<'_>) -> Result<Option<Event<'_>>, String> {
        let event = match self {
            // A tombstone, as some sinks write it.
            _ if envelope.is_null() => None,
            Feed::Debezium => debezium(envelope)?,
            Feed::Dms => dms(envelope)?,
        };
        match event {
            Some(Event { change, row: None, .. }) if change != Change::Truncate => {
                Err(format!("the {} event does not contain its row as an object", change.name()))
            }
            event => Ok(event),
        }
    }
}

fn debezium(envelope: Json<'_>) -> Result<Option<Event<'_>>, String> {
    let fields = envelope.members().unwrap_or_default();
    let has = |names: &[&str]| names.iter().all(|name| fields.contains_key(*name));
    let is_heartbeat = fields.len() == 1 && has(&["ts_ms"]);
    let change = match fields.get("op").and_then(|op| op.text()).as_deref() {
        Some("r") => Change::Snapshot,
        Some("c") => Change::Insert,
        Some("u") => Change::Update,
        Some("d") => Change::Delete,
        Some("t") => Change::Truncate,
        Some("m") => return Ok(None),
        Some(other) => return Err(format!("`{}` is not a Debezium operation", shown(other))),
        None if is_heartbeat || has(&["status", "data_collections"]) || has(&["source", "ddl"]) => return Ok(None),
        None => {
            return Err(
                "the record is not a Debezium change event, because it has no `op`: remove any transform that \
                        flattens the events, such as ExtractNewRecordState"
                    .to_owned(),
            );
        }
    };
    let object = |name: &str| fields.get(name).copied().filter(|value| value.is_object());
    let source = object("source").and_then(Json::members).unwrap_or_default();
    let source = |name: &str| source.get(name).copied().filter(|value| !value.is_null());
    let nanos = |name, unit| Some(time::nanos(spelling::read_integer(source(name)?)?, unit));
    let nanos = nanos("ts_us", TimeUnit::Microseconds).or_else(|| nanos("ts_ms", TimeUnit::Milliseconds));
    let origin = Origin {
        envelope,
        // In MySQL, a database is a schema.
        schema: source("schema").or_else(|| source("db")),
        table: source("table"),
        time: nanos.map(|nanos| spelling::string(&time::timestamp(nanos))),
    };
    let row = object(if change == Change::Delete { "before" } else { "after" });
    Ok(Some(Event { change, row, before: object("before"), origin: Some(origin) }))
}

fn dms(envelope: Json<'_>) -> Result<Option<Event<'_>>, String> {
    let fields = envelope.members().unwrap_or_default();
    let object = |name: &str| fields.get(name).copied().filter(|value| value.is_object());
    let metadata = object("metadata").and_then(Json::members).unwrap_or_default();
    let text = |name: &str| metadata.get(name).and_then(|value| value.text()).unwrap_or_default();
    let change = match &*text("operation") {
        // The tables in which DMS reports on its own task.
        _ if text("table-name").starts_with("awsdms_") => return Ok(None),
        "truncate-table" => Change::Truncate,
        _ if text("record-type") == "control" => return Ok(None),
        "load" => Change::Snapshot,
        "insert" => Change::Insert,
        "update" => Change::Update,
        "delete" => Change::Delete,
        "" => return Err("the record is not an AWS DMS change event, because it has no `metadata.operation`".into()),
        other => return Err(format!("`{}` is not an AWS DMS operation", shown(other))),
    };
    let origin = Origin {
        envelope,
        schema: metadata.get("schema-name").copied(),
        table: metadata.get("table-name").copied(),
        time: metadata.get("timestamp").map(|time| time.as_written().to_owned()),
    };
    // The task's `BeforeImageSettings` choose the name of this field.
    let before = fields.keys().find(|name| name.to_lowercase().contains("before")).and_then(|name| object(name));
    Ok(Some(Event { change, row: object("data"), before, origin: Some(origin) }))
}

/// Whether Debezium sent this value in place of a large one that an update has not changed.
pub(super) fn is_unavailable(value: Json<'_>) -> bool {
    static FORMS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let array =
            |element: fn(u8) -> String| format!("[{}]", Vec::from_iter(UNAVAILABLE.bytes().map(element)).join(","));
        let scalars = [
            UNAVAILABLE.to_owned(),
            UNAVAILABLE_UUID.to_owned(),
            spelling::hex(UNAVAILABLE.as_bytes()),
            BASE64.encode_to_string(UNAVAILABLE),
        ];
        let hstore = spelling::object([(UNAVAILABLE, &*spelling::string(UNAVAILABLE))]);
        let integers = array(|byte| byte.to_string());
        let dates = array(|byte| spelling::string(&time::date(byte.into())));
        let arrays = scalars.each_ref().map(|scalar| format!("[{}]", spelling::string(scalar)));
        scalars.into_iter().chain(arrays).chain([hstore, integers, dates]).collect()
    });
    (UNAVAILABLE.len()..UNAVAILABLE_BYTES_MAX).contains(&value.as_written().len())
        && value.to_text().is_some_and(|text| FORMS.iter().any(|form| *form == text))
}
