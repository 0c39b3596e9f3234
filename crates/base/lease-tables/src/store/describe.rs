//! Descriptions of tables. They lack ARNs, because the region and the account are settings of the node that answers.

use serde_json::{Value as Json, json};

use super::table::Table;
use crate::recorded::{Capacity, ON_DEMAND, PROVISIONED, Recorded, Setting, UnitNames, Units, WARM};

/// The warm throughput that DynamoDB gives a new table which is billed by request.
const WARM_DEFAULT: Units = Units { read: 12_000, write: 4_000 };

pub(super) fn table(name: &str, table: &Table) -> Json {
    described(name, table, |capacity| capacity.warm.or(capacity.provisioned).or(WARM_DEFAULT))
}

/// The description with all recorded settings, and without defaults that a load would record.
pub(super) fn saved(name: &str, table: &Table) -> Json {
    let recorded = &table.recorded;
    let mut description = described(name, table, |capacity| capacity.warm);
    description["Tags"] = tags(recorded);
    description["TimeToLiveSpecification"] = time_to_live_specification(recorded);
    if let Some(days) = recorded.recovery_days {
        description["PointInTimeRecoverySpecification"] =
            json!({ "PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": days });
    }
    description
}

fn described(name: &str, table: &Table, warm: fn(Capacity) -> Units) -> Json {
    let recorded = &table.recorded;
    let definition = table.definition();
    let key = |name: &str, kind: &str| json!({ "AttributeName": name, "KeyType": kind });
    let mode = if recorded.is_provisioned { "PROVISIONED" } else { "PAY_PER_REQUEST" };
    let attributes = [&definition.key].into_iter().chain(definition.index.as_ref().map(|index| &index.attribute));
    let attributes: Vec<Json> = attributes.map(|name| json!({ "AttributeName": name, "AttributeType": "S" })).collect();
    let mut description = json!({
        "TableName": name,
        "TableStatus": "ACTIVE",
        "CreationDateTime": table.created_at.secs(),
        "AttributeDefinitions": attributes,
        "KeySchema": [key(&definition.key, "HASH")],
        "BillingModeSummary": { "BillingMode": mode },
        "DeletionProtectionEnabled": definition.protected,
        "ItemCount": table.items().len(),
        "TableSizeBytes": table.bytes(),
    });
    if let Some(index) = &definition.index {
        description["GlobalSecondaryIndexes"] = json!([{
            "IndexName": index.name,
            "IndexStatus": "ACTIVE",
            "KeySchema": [key(&index.attribute, "HASH"), key(&index.sorted_by, "RANGE")],
            "Projection": { "ProjectionType": "KEYS_ONLY" },
            "ItemCount": table.indexed_count(),
        }]);
        add_capacity(&mut description["GlobalSecondaryIndexes"][0], recorded.index_capacity, warm);
    }
    add_capacity(&mut description, recorded.capacity, warm);
    if let Some(class) = &recorded.class {
        description["TableClassSummary"] = json!({ "TableClass": class });
    }
    if let Some(key) = &recorded.encryption_key {
        description["SSEDescription"] = json!({ "Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key });
    }
    description
}

fn add_capacity(to: &mut Json, capacity: Capacity, warm: fn(Capacity) -> Units) {
    let mut add =
        |names: UnitNames, units: Units| to[names.member] = json!({ names.read: units.read, names.write: units.write });
    add(PROVISIONED, capacity.provisioned);
    add(WARM, warm(capacity));
    to[PROVISIONED.member]["NumberOfDecreasesToday"] = 0.into();
    to[WARM.member]["Status"] = "ACTIVE".into();
    for (name, units) in [(ON_DEMAND.read, capacity.on_demand.read), (ON_DEMAND.write, capacity.on_demand.write)] {
        if units != 0 {
            to[ON_DEMAND.member][name] = units.into();
        }
    }
}

/// The answer to a change of a table.
pub(super) fn changed(name: &str, changed: &Table, status: &str) -> String {
    let mut description = table(name, changed);
    description["TableStatus"] = status.into();
    json!({ "TableDescription": description }).to_string()
}

/// The answer to a request that has only recorded these settings.
pub(super) fn recorded(recorded: &Recorded, settings: &[Setting]) -> Json {
    match settings {
        [Setting::RecoveryDays(_)] => continuous_backups(recorded),
        [Setting::TimeToLive(_)] => json!({ "TimeToLiveSpecification": time_to_live_specification(recorded) }),
        _ => json!({}),
    }
}

/// It names no restorable times, because there are none.
pub(super) fn continuous_backups(recorded: &Recorded) -> Json {
    let recovery = match recorded.recovery_days {
        Some(days) => json!({ "PointInTimeRecoveryStatus": "ENABLED", "RecoveryPeriodInDays": days }),
        None => json!({ "PointInTimeRecoveryStatus": "DISABLED" }),
    };
    let status = &recovery["PointInTimeRecoveryStatus"];
    let backups = json!({ "ContinuousBackupsStatus": status, "PointInTimeRecoveryDescription": recovery });
    json!({ "ContinuousBackupsDescription": backups })
}

pub(super) fn time_to_live(recorded: &Recorded) -> Json {
    let description = match &recorded.time_to_live {
        Some(attribute) => json!({ "TimeToLiveStatus": "ENABLED", "AttributeName": attribute }),
        None => json!({ "TimeToLiveStatus": "DISABLED" }),
    };
    json!({ "TimeToLiveDescription": description })
}

fn time_to_live_specification(recorded: &Recorded) -> Json {
    let attribute = recorded.time_to_live.as_deref();
    json!({ "Enabled": attribute.is_some(), "AttributeName": attribute.unwrap_or_default() })
}

pub(super) fn tags(recorded: &Recorded) -> Json {
    recorded.tags.iter().map(|(key, value)| json!({ "Key": key, "Value": value })).collect()
}
