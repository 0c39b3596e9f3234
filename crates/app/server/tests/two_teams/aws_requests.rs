//! Makes the requests to all operations of the AWS front: from their shapes, or by hand where a service has none.

use serde_json::{Value, json};
use thalweg_aws_api::Gateway;
use thalweg_aws_protocol::Service;
use thalweg_aws_protocol::model::{Member, Shape, StructShape};

use super::walk::Expected::{Denied, Harmless, OwnEntries};
use super::walk::{Attempt, Expected, Message};
use super::world::{Names, arn, delivery_stream, mapping, role, table};

/// Operations that list what all streams have.
const LISTS: [&str; 5] = ["ListStreams", "ListChannels", "ListQueues", "ListDeliveryStreams", "ListTables"];
/// The other operations that take no name.
const NAMELESS: [&str; 5] = [
    "AssumeRoleWithWebIdentity",
    "GetCallerIdentity",
    "DescribeLimits",
    "DescribeAccountSettings",
    "UpdateAccountSettings",
];
/// The files of players, which take only a token that the owner of the stream has asked for.
const OF_PLAYERS: [&str; 4] =
    ["GetHLSMasterPlaylist", "GetHLSMediaPlaylist", "GetMP4InitFragment", "GetMP4MediaFragment"];

fn attempt(operation: &str, member: &str, body: Value, expected: Expected) -> Attempt {
    Attempt { operation: operation.to_owned(), member: member.to_owned(), message: Message::Aws(body), expected }
}

pub(super) fn attempts(a: &Names, b: &Names) -> Vec<Attempt> {
    let of_operation = |operation: String| {
        let (service, name) = operation.split_once(':').unwrap_or(("kinesis", &operation));
        let denied = |body| vec![attempt(&operation, "all", body, Denied)];
        let mut attempts = match (service, Service::by_name(service).and_then(|service| service.operation(name))) {
            (_, Some(shaped)) => of_shape(&operation, shaped.input(), a, b),
            ("lambda", _) => of_lambda(name, a, b),
            ("kinesisvideo", _) => of_video(name, a, b),
            ("dynamodb", _) => of_tables(name, a, b).map(denied).unwrap_or_default(),
            ("cloudwatch", _) => denied(json!({"Namespace": b.name, "MetricData": [{"MetricName": "m", "Value": 1}]})),
            _ => Vec::new(),
        };
        if LISTS.contains(&name) {
            attempts.push(attempt(&operation, "none", json!({}), OwnEntries));
        }
        let is_covered = NAMELESS.contains(&name)
            || OF_PLAYERS.contains(&name)
            || attempts.iter().any(|attempt| attempt.expected != Harmless);
        assert!(is_covered, "which member of {operation} takes a name?");
        attempts
    };
    Gateway::operations().flat_map(of_operation).collect()
}

/// The resources of a team that a member can name.
fn subjects(member: &str, team: &Names) -> Vec<String> {
    let stream = arn(&format!("stream/{}", team.name));
    let named = match member {
        "StreamName" => vec![&team.name],
        "StreamARN" | "KinesisStreamARN" => vec![&stream],
        "ResourceARN" => vec![&stream, &team.consumer, &team.channel, &team.queue],
        "ConsumerARN" => vec![&team.consumer],
        "ChannelARN" => vec![&team.channel],
        "QueueARN" => vec![&team.queue],
        "ShardIterator" => vec![&team.iterator],
        "DeliveryStreamName" => vec![&team.hose],
        _ => Vec::new(),
    };
    named.into_iter().cloned().collect()
}

fn of_shape(operation: &str, input: &'static StructShape, a: &Names, b: &Names) -> Vec<Attempt> {
    let (mut attempts, shape) = (Vec::new(), Shape::Struct(input));
    for path in paths(&shape) {
        let member = Vec::from_iter(path.iter().map(|member| member.name)).join(".");
        let last = path[path.len() - 1];
        let mut values = subjects(last.name, b);
        for value in values.iter().filter(|_| path.len() == 1 || path[0].required) {
            let mut body = sample("", &shape, b, Some((&path, value)));
            if operation == "firehose:CreateDeliveryStream" {
                body = delivery_stream(value, &a.name);
            }
            attempts.push(attempt(operation, &member, body, Denied));
        }
        if values.is_empty() && (last.name.ends_with("Name") || last.name.ends_with("ARN")) {
            values.extend(sample(last.name, &last.shape, b, None).as_str().map(str::to_owned));
        }
        // One member may be authorized, and another one used.
        for value in &values {
            let mut body = sample("", &shape, a, Some((&path, value)));
            for other in input.members.iter().filter(|other| other.name != path[0].name) {
                body.as_object_mut()
                    .unwrap()
                    .extend(subjects(other.name, a).pop().map(|own| (other.name.into(), own.into())));
            }
            attempts.push(attempt(operation, &member, body, Harmless));
        }
    }
    attempts
}

/// The ways to all texts in a shape.
fn paths(shape: &Shape) -> Vec<Vec<&'static Member>> {
    let through =
        |member: &'static Member| paths(&member.shape).into_iter().map(move |rest| [vec![member], rest].concat());
    match shape {
        Shape::Text(_) => vec![Vec::new()],
        Shape::List(list) => paths(list.member),
        Shape::Struct(inner) => inner.members.iter().flat_map(through).collect(),
        _ => Vec::new(),
    }
}

/// A valid value of a member with the names of a team, and with the text that is `set` at a path.
fn sample(member: &str, shape: &Shape, team: &Names, set: Option<(&[&Member], &str)>) -> Value {
    match shape {
        Shape::Bool => false.into(),
        Shape::Int(int) => int.bounds.min.unwrap_or(1).into(),
        Shape::Blob(_) => "eA==".into(),
        Shape::Time => 1.into(),
        Shape::Map(_) => json!({"k": "v"}),
        Shape::List(list) => json!([sample(member, list.member, team, set)]),
        Shape::Text(text) => {
            let (own, role) = (subjects(member, team), role(&team.name));
            let known =
                set.map(|(_, value)| value).or(own.first().map(String::as_str)).or(text.values.first().copied());
            let fits = |value: &&str| {
                text.length.contain(value.len() as i64) && text.pattern.is_none_or(|pattern| pattern.matches(value))
            };
            known.or([&team.name, &role, "1", "000000000000", "arn:aws:s3:::lake"].into_iter().find(fits)).into()
        }
        Shape::Struct(inner) => {
            let filled = |member: &Member| {
                let set = set.filter(|(path, _)| path[0].name == member.name).map(|(path, value)| (&path[1..], value));
                (member.required || set.is_some()).then(|| (member.name, sample(member.name, &member.shape, team, set)))
            };
            inner.members.iter().filter_map(filled).collect()
        }
    }
}

fn of_lambda(operation: &str, a: &Names, b: &Names) -> Vec<Attempt> {
    const ALL: &str = "event-source-mappings";
    let request = |line: String, body, expected| attempt(&format!("lambda:{line}"), operation, body, expected);
    let denied = |line| request(line, json!({}), Denied);
    let stream = arn(&format!("stream/{}", b.name));
    let mut with_letters = mapping(&a.name, &a.name);
    with_letters["DestinationConfig"] = json!({"OnFailure": {"Destination": stream}});
    let mut with_queue = with_letters.clone();
    with_queue["DestinationConfig"]["OnFailure"]["Destination"] =
        format!("arn:aws:sqs:us-east-1:000000000000:{}", b.name).into();
    match operation {
        "CreateEventSourceMapping" => [mapping(&b.name, &a.name), mapping(&a.name, &b.name), with_letters, with_queue]
            .map(|body| request(format!("POST {ALL}"), body, Denied))
            .into(),
        "UpdateEventSourceMapping" => vec![
            denied(format!("PUT {ALL}/{}", b.mapping)),
            request(format!("PUT {ALL}/{}", a.mapping), mapping(&a.name, &b.name), Denied),
            request(format!("PUT {ALL}/{}", a.mapping), with_letters, Denied),
            request(format!("PUT {ALL}/{}", a.mapping), with_queue, Denied),
        ],
        "ListEventSourceMappings" => vec![
            request(format!("GET {ALL}"), json!({}), OwnEntries),
            denied(format!("GET {ALL}?EventSourceArn={stream}")),
        ],
        "GetEventSourceMapping" => vec![denied(format!("GET {ALL}/{}", b.mapping))],
        "DeleteEventSourceMapping" => vec![denied(format!("DELETE {ALL}/{}", b.mapping))],
        "ListTags" => vec![denied(format!("GET tags/{}", b.mapping))],
        "TagResource" => vec![denied(format!("POST tags/{}", b.mapping))],
        "UntagResource" => vec![denied(format!("DELETE tags/{}", b.mapping))],
        "Invoke" => vec![denied(format!("POST functions/{}/invocations", b.name))],
        _ => Vec::new(),
    }
}

fn of_video(operation: &str, a: &Names, b: &Names) -> Vec<Attempt> {
    let request = |name: Option<&Names>, arn: Option<&Names>, expected| {
        let body = json!({
            "StreamName": name.map(|team| format!("{}-video", team.name)),
            "StreamARN": arn.map(|team| &team.video),
            "CurrentVersion": "1",
            "DeviceName": "changed",
            "Operation": "INCREASE_DATA_RETENTION",
            "DataRetentionChangeInHours": 48,
            "Tags": {"k": "changed"},
            "TagKeyList": ["k"],
        });
        attempt(
            &format!("kinesisvideo:{operation}"),
            if arn.is_some() { "StreamARN" } else { "StreamName" },
            body,
            expected,
        )
    };
    match operation {
        _ if LISTS.contains(&operation) || OF_PLAYERS.contains(&operation) => Vec::new(),
        "CreateStream" => vec![request(Some(b), None, Denied)],
        _ => vec![
            request(Some(b), None, Denied),
            request(None, Some(b), Denied),
            request(Some(a), Some(b), Harmless),
            request(Some(b), Some(a), Harmless),
        ],
    }
}

fn of_tables(operation: &str, a: &Names, b: &Names) -> Option<Value> {
    let (name, key) = (&b.name, json!({"k": {"S": "k"}}));
    let resource = format!("arn:aws:dynamodb:us-east-1:000000000000:table/{name}");
    let put = |table: &str| json!({"TableName": table, "Item": key});
    Some(match operation {
        "CreateTable" => table(name),
        "DeleteTable" | "DescribeTable" | "Scan" => json!({"TableName": name}),
        "UpdateTable" => json!({"TableName": name, "BillingMode": "PAY_PER_REQUEST"}),
        "UpdateContinuousBackups" => json!({"TableName": name, "PointInTimeRecoverySpecification": {}}),
        "DescribeContinuousBackups" | "DescribeTimeToLive" => json!({"TableName": name}),
        "UpdateTimeToLive" => json!({"TableName": name, "TimeToLiveSpecification": {"Enabled": false}}),
        "TagResource" => json!({"ResourceArn": resource, "Tags": []}),
        "UntagResource" => json!({"ResourceArn": resource, "TagKeys": []}),
        "ListTagsOfResource" => json!({"ResourceArn": resource}),
        "PutResourcePolicy" => json!({"ResourceArn": resource, "Policy": "{}"}),
        "GetResourcePolicy" | "DeleteResourcePolicy" => json!({"ResourceArn": resource}),
        "PutItem" => put(name),
        "GetItem" | "UpdateItem" | "DeleteItem" => json!({"TableName": name, "Key": key}),
        "TransactWriteItems" => json!({"TransactItems": [{"Put": put(&a.name)}, {"Put": put(name)}]}),
        "Query" => json!({
            "TableName": name,
            "IndexName": "index",
            "KeyConditionExpression": "k = :k",
            "ExpressionAttributeValues": {":k": {"S": "k"}},
        }),
        _ => return None,
    })
}
