//! Descriptions of tables. They lack ARNs, because the region and the account are settings of the node that answers.

use serde_json::{Value as Json, json};

use super::table::Table;

pub(super) fn table(name: &str, table: &Table) -> Json {
    let definition = table.definition();
    let key = |name: &str, kind: &str| json!({ "AttributeName": name, "KeyType": kind });
    let no_capacity = json!({ "NumberOfDecreasesToday": 0, "ReadCapacityUnits": 0, "WriteCapacityUnits": 0 });
    let attributes = [&definition.key].into_iter().chain(definition.index.as_ref().map(|index| &index.attribute));
    let attributes: Vec<Json> = attributes.map(|name| json!({ "AttributeName": name, "AttributeType": "S" })).collect();
    let mut description = json!({
        "TableName": name,
        "TableStatus": "ACTIVE",
        "CreationDateTime": table.created_at.secs(),
        "AttributeDefinitions": attributes,
        "KeySchema": [key(&definition.key, "HASH")],
        "BillingModeSummary": { "BillingMode": "PAY_PER_REQUEST" },
        "ProvisionedThroughput": no_capacity,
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
            "ProvisionedThroughput": no_capacity,
            "ItemCount": table.indexed_count(),
        }]);
    }
    description
}

/// The answer to a change of a table.
pub(super) fn changed(name: &str, changed: &Table, status: &str) -> String {
    let mut description = table(name, changed);
    description["TableStatus"] = status.into();
    json!({ "TableDescription": description }).to_string()
}

/// Tables cannot be restored to a point in time, whatever a request asks for.
pub(super) fn continuous_backups() -> String {
    let recovery = json!({ "PointInTimeRecoveryStatus": "DISABLED" });
    let backups = json!({ "ContinuousBackupsStatus": "DISABLED", "PointInTimeRecoveryDescription": recovery });
    json!({ "ContinuousBackupsDescription": backups }).to_string()
}
