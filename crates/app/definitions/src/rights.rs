//! The actions of an access key as people write them, in a file and on the command line. Pure.

use std::collections::BTreeSet;

use thalweg_aws_protocol::Operation;
use thalweg_client::AccessKey;
pub use thalweg_client::internal::ADMINISTER;
use thalweg_types::trim_invisible;

/// The actions of a key, with administration kept apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyActions {
    /// `None` stands for every action except administration.
    pub allow: Option<BTreeSet<String>>,
    /// Whether the key may administer the cluster.
    pub admin: bool,
}

impl KeyActions {
    /// Takes [`AccessKey::allowed`] apart.
    pub fn of(mut allowed: Option<BTreeSet<String>>) -> KeyActions {
        let admin = allowed.as_mut().is_some_and(|allowed| allowed.remove(ADMINISTER));
        KeyActions { allow: allowed.filter(|allowed| !admin || allowed.iter().ne(["*"])), admin }
    }

    /// The value of [`AccessKey::allowed`].
    pub fn allowed(self) -> Option<BTreeSet<String>> {
        if !self.admin {
            return self.allow;
        }
        let mut allowed = self.allow.unwrap_or_else(|| BTreeSet::from(["*".to_owned()]));
        allowed.insert(ADMINISTER.to_owned());
        Some(allowed)
    }
}

const READ: [&str; 5] = ["DescribeStream", "DescribeStreamSummary", "GetRecords", "GetShardIterator", "ListShards"];
const WRITE: [&str; 4] = ["DescribeStreamSummary", "ListShards", "PutRecord", "PutRecords"];
const CONSUME: [&str; 5] = [
    "DeregisterStreamConsumer",
    "DescribeStreamConsumer",
    "ListStreamConsumers",
    "RegisterStreamConsumer",
    "SubscribeToShard",
];

const QUEUE: [&str; 4] =
    ["AcknowledgeQueueRecords", "DescribeQueue", "ReceiveQueueRecords", "UpdateQueueRecordsVisibility"];

const FUNCTIONS: [&str; 3] = ["InvokeFunction", "ListFunctions", "RunFunction"];

/// What the KCL does with its lease tables.
const LEASES: [&str; 11] = [
    "ConditionCheckItem",
    "CreateTable",
    "DeleteItem",
    "DescribeTable",
    "GetItem",
    "PutItem",
    "Query",
    "Scan",
    "UpdateContinuousBackups",
    "UpdateItem",
    "UpdateTable",
];

/// The actions for which Kinesis Data Streams has no operations.
const OWN: [&str; 24] = [
    "TrimStream",
    "UpdateStream",
    "UpdateStreamLimits",
    "CreateGroup",
    "DeleteGroup",
    "DescribeGroup",
    "ListGroups",
    "SeekGroup",
    "JoinWorkerGroup",
    "CreateDelivery",
    "DeleteDelivery",
    "DescribeDelivery",
    "ListDeliveries",
    "UpdateDelivery",
    "UsePlace",
    "CreateTrigger",
    "DeleteTrigger",
    "DescribeTrigger",
    "ListTriggers",
    "UpdateTrigger",
    "InvokeFunction",
    "ListFunctions",
    "RunFunction",
    "AssociateStreamsWithQueue",
];

/// Parses an item of `--allow`: a word for several actions, an action or a pattern.
pub fn parse_actions(text: &str) -> Result<Vec<String>, String> {
    let all = |groups: &[&[&str]]| Ok(Vec::from_iter(groups.concat().into_iter().map(str::to_owned)));
    match trim_invisible(text).split_once(':') {
        Some(("functions", names)) => return Ok(FUNCTIONS.map(|action| format!("{action}:{names}")).into()),
        Some((action, _)) if AccessKey::NAMED_ACTIONS.contains(&action) => return all(&[&[trim_invisible(text)]]),
        _ => {}
    }
    match trim_invisible(text) {
        "read" => all(&[&READ]),
        "write" => all(&[&WRITE]),
        "consume" => all(&[&READ, &CONSUME]),
        "queue" => all(&[&QUEUE]),
        "leases" => all(&[&LEASES]),
        text if is_of_tables(text.trim_start_matches("dynamodb:")) => all(&[&[text.trim_start_matches("dynamodb:")]]),
        text => action(text).map(|action| vec![action]),
    }
}

fn is_of_tables(action: &str) -> bool {
    LEASES.contains(&action) || thalweg_client::tables::Operation::of_dynamodb(action).is_ok()
}

/// Parses an action (`PutRecord`, `kinesis:PutRecord`) or a pattern of actions (`Get*`).
fn action(text: &str) -> Result<String, String> {
    let action = text.strip_prefix("kinesis:").unwrap_or(text);
    if action.is_empty() {
        return Err("the action name is empty".to_owned());
    }
    let is_pattern = action.contains(['*', '?']);
    match is_pattern || Operation::by_name(action).is_some() || OWN.contains(&action) || action == "PutMetricData" {
        true => Ok(action.to_owned()),
        false => {
            Err(format!("`{action}` is not a Kinesis operation; use an operation name or a pattern such as `Get*`"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_operations_or_patterns_of_some() {
        for (given, kept) in [("kinesis:PutRecord", "PutRecord"), ("GetRecords", "GetRecords"), ("*", "*")] {
            assert_eq!(action(given).as_deref(), Ok(kept));
        }
        for bad in ["PutRecrod", "kinesis:", "s3:GetObject", ""] {
            assert!(action(bad).is_err(), "{bad}");
        }
    }
}
