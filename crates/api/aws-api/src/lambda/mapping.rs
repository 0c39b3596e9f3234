//! Converts between an event source mapping and the settings of its trigger. Pure.
//!
//! Holds: a mapping is described from the settings that the nodes use, so a change by `thalweg trigger` shows in it. What
//! the nodes would not do is refused by its name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_aws_protocol::ErrorKind;
use thalweg_client::GroupStart;
use thalweg_client::triggers::{RETRIES_ENDLESS, Trigger, TriggerSettings};
use thalweg_types::{StreamName, UnixMillis};

use super::constraints::{self, limit, one_of, within};
use super::destination::{self, Destination};
use super::error::LambdaError;
use crate::call::Call;
use crate::resources::target;

/// Most characters of a name or an ARN that are looked at.
const NAME_CHARS_MAX: usize = 256;
const TAGS_MAX: usize = 50;
/// Members that Thalweg has nothing for, unless they are empty.
const UNSUPPORTED: [(&str, &str); 12] = [
    ("TumblingWindowInSeconds", "keep the state of a window in the function's own store"),
    ("KMSKeyArn", "filters are not encrypted, so omit this parameter"),
    ("ScalingConfig", "start as many runtimes as you need"),
    ("ProvisionedPollerConfig", "start as many runtimes as you need"),
    ("LoggingConfig", "mappings write to the nodes' own logs, so omit this parameter"),
    ("Topics", ONLY_STREAMS),
    ("Queues", ONLY_STREAMS),
    ("SelfManagedEventSource", ONLY_STREAMS),
    ("SourceAccessConfigurations", ONLY_STREAMS),
    ("AmazonManagedKafkaEventSourceConfig", ONLY_STREAMS),
    ("SelfManagedKafkaEventSourceConfig", ONLY_STREAMS),
    ("DocumentDBEventSourceConfig", ONLY_STREAMS),
];
const ONLY_STREAMS: &str = "the event source must be a stream in this cluster";

/// What a client has said that the settings of a trigger do not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Said {
    pub(super) source_arn: String,
    /// The version or alias of the function.
    qualifier: Option<String>,
    starting_position: String,
    starting_timestamp: Option<f64>,
    response_types: Vec<String>,
    metrics: Option<Value>,
    pub(super) tags: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stand_in: Option<StandIn>,
}

/// A dead-letter stream that takes the role of another destination, or of none.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct StandIn {
    stream: String,
    /// The ARN that the client has given; empty for none.
    destination: String,
}

/// A request to create or update a mapping. What it leaves out stays.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Request {
    pub(super) event_source_arn: Option<String>,
    pub(super) enabled: Option<bool>,
    pub(super) tags: Option<BTreeMap<String, String>>,
    function_name: Option<String>,
    starting_position: Option<String>,
    starting_position_timestamp: Option<f64>,
    batch_size: Option<i64>,
    maximum_batching_window_in_seconds: Option<i64>,
    parallelization_factor: Option<i64>,
    maximum_record_age_in_seconds: Option<i64>,
    maximum_retry_attempts: Option<i64>,
    bisect_batch_on_function_error: Option<bool>,
    function_response_types: Option<Vec<String>>,
    filter_criteria: Option<Value>,
    destination_config: Option<Value>,
    metrics_config: Option<Value>,
}

/// A trigger that was created by this API.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Mapping {
    pub(super) settings: TriggerSettings,
    pub(super) said: Said,
}

/// The name of a function and its version or alias, from a name or a whole or partial ARN.
pub(crate) fn function_name(given: &str) -> (&str, Option<&str>) {
    let given = &given[..given.floor_char_boundary(NAME_CHARS_MAX)];
    let named = given.split_once(":function:").map_or(given, |(_, named)| named);
    named.split_once(':').map_or((named, None), |(name, qualifier)| (name, Some(qualifier)))
}

pub(super) fn function_arn(call: &Call, name: &str) -> String {
    format!("arn:aws:lambda:{}:{}:function:{name}", call.region, call.account)
}

/// The stream of an ARN, which may be that of a consumer.
pub(super) fn source_stream(call: &Call, arn: &str) -> Result<StreamName, LambdaError> {
    const MEMBER: &str = "eventSourceArn";
    if constraints::arn(MEMBER, arn)?.service != "kinesis" {
        return Err(unsupported("this EventSourceArn", ONLY_STREAMS));
    }
    stream_of(call, MEMBER, arn.split_once("/consumer/").map_or(arn, |(stream, _)| stream))
}

fn stream_of(call: &Call, member: &str, arn: &str) -> Result<StreamName, LambdaError> {
    target::name_in(call, arn).map_err(|error| match error.kind {
        ErrorKind::Validation => LambdaError::violation(member, arn, "be arn:aws:kinesis:REGION:ACCOUNT:stream/NAME"),
        _ => LambdaError::invalid(error.message.unwrap_or_default()),
    })
}

fn stream_arn(call: &Call, stream: &str) -> String {
    format!("arn:aws:kinesis:{}:{}:stream/{stream}", call.region, call.account)
}

pub(super) fn stream_not_found(call: &Call, stream: &StreamName) -> LambdaError {
    LambdaError::invalid(format!("Stream not found: {}", stream_arn(call, stream.local())))
}

fn unsupported(what: &str, instead: &str) -> LambdaError {
    LambdaError::invalid(format!("Thalweg does not support {what} for event source mappings: {instead}."))
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        other => other.is_null() || other == "" || other == 0,
    }
}

impl Request {
    pub(super) fn read(body: &[u8]) -> Result<Request, LambdaError> {
        let unread = |error: serde_json::Error| {
            let error: String = error.to_string().chars().take(NAME_CHARS_MAX).collect();
            LambdaError::new(ErrorKind::Serialization, format!("The request cannot be read: {error}"))
        };
        let given: Value = serde_json::from_slice(if body.is_empty() { b"{}" } else { body }).map_err(unread)?;
        if let Some((member, instead)) = UNSUPPORTED.iter().find(|(member, _)| !is_empty(&given[member])) {
            return Err(unsupported(member, instead));
        }
        let request: Request = serde_json::from_value(given).map_err(unread)?;
        request.check_forms().map(|()| request)
    }

    fn check_forms(&self) -> Result<(), LambdaError> {
        if let Some(position) = &self.starting_position {
            one_of("startingPosition", position, &["LATEST", "AT_TIMESTAMP", "TRIM_HORIZON"])?;
        }
        for kind in self.function_response_types.iter().flatten() {
            one_of("functionResponseTypes", kind, &["ReportBatchItemFailures"])?;
        }
        for metric in self.metrics_config.iter().filter_map(|config| config["Metrics"].as_array()).flatten() {
            let metric = metric.as_str().unwrap_or_default();
            one_of("metricsConfig.metrics", metric, &["EventCount", "ErrorCount", "KafkaMetrics"])?;
        }
        self.function_name.as_deref().map(constraints::function).transpose().map(drop)
    }

    /// The ARN in `OnFailure`; empty if the request removes it.
    fn destination(&self) -> Result<Option<&str>, LambdaError> {
        let Some(config) = &self.destination_config else { return Ok(None) };
        if !is_empty(&config["OnSuccess"]) {
            return Err(LambdaError::invalid(
                "Unsupported DestinationConfig parameter for given event source mapping type.",
            ));
        }
        match config["OnFailure"]["Destination"].as_str() {
            None if !is_empty(config) => Err(LambdaError::violation(destination::MEMBER, config, "be an ARN")),
            arn => Ok(Some(arn.unwrap_or_default())),
        }
    }

    /// Where a new mapping starts.
    pub(super) fn start(&self) -> Result<GroupStart, LambdaError> {
        match (self.starting_position.as_deref(), self.starting_position_timestamp) {
            (Some("TRIM_HORIZON"), None) => Ok(GroupStart::TrimHorizon),
            (Some("LATEST"), None) => Ok(GroupStart::Latest),
            (Some("AT_TIMESTAMP"), Some(seconds)) => Ok(GroupStart::At(UnixMillis((seconds * 1e3).round() as u64))),
            (None, _) => Err(LambdaError::invalid(
                "1 validation error detected: Value null at 'startingPosition' failed to satisfy constraint: Member must \
                 not be null.",
            )),
            _ => Err(LambdaError::invalid(
                "StartingPosition must be TRIM_HORIZON, LATEST, or AT_TIMESTAMP with a StartingPositionTimestamp.",
            )),
        }
    }
}

impl Mapping {
    /// `None` for a trigger that was not created by this API.
    pub(super) fn of(trigger: &Trigger) -> Option<Mapping> {
        let settings = trigger.settings.clone()?;
        Some(Mapping { said: serde_json::from_str(&settings.aws).ok()?, settings })
    }

    pub(super) fn requested(call: &Call, source: &StreamName, request: &Request) -> Result<Mapping, LambdaError> {
        if request.function_name.is_none() {
            return Err(LambdaError::invalid("FunctionName is required."));
        }
        let said = Said {
            source_arn: request.event_source_arn.clone().unwrap_or_default(),
            starting_position: request.starting_position.clone().unwrap_or_default(),
            starting_timestamp: request.starting_position_timestamp,
            ..Said::default()
        };
        Mapping { said, ..Mapping::default() }
            .changed(call, source, request)?
            .tagged(request.tags.clone().unwrap_or_default())
    }

    pub(super) fn changed(
        mut self,
        call: &Call,
        source: &StreamName,
        request: &Request,
    ) -> Result<Mapping, LambdaError> {
        let Mapping { settings, said } = &mut self;
        if let Some((name, qualifier)) = request.function_name.as_deref().map(function_name) {
            (settings.function, said.qualifier) = (name.to_owned(), qualifier.map(str::to_owned));
        }
        settings.batch_size = within("batchSize", request.batch_size, 1..=10_000)?.or(settings.batch_size);
        settings.lanes = within("parallelizationFactor", request.parallelization_factor, 1..=10)?.or(settings.lanes);
        let window = within("maximumBatchingWindowInSeconds", request.maximum_batching_window_in_seconds, 0..=300)?;
        settings.window_ms = window.map_or(settings.window_ms, |seconds| u64::from(seconds) * 1_000);
        settings.halve = request.bisect_batch_on_function_error.unwrap_or(settings.halve);
        if let Some(criteria) = &request.filter_criteria {
            let filters = criteria["Filters"].as_array().into_iter().flatten();
            settings.filters =
                filters.map(|filter| filter["Pattern"].as_str().unwrap_or_default().to_owned()).collect();
        }
        if let Some(types) = &request.function_response_types {
            if types.len() > 1 {
                return Err(LambdaError::violation(
                    "functionResponseTypes",
                    types.join(", "),
                    "have at most one element",
                ));
            }
            said.response_types.clone_from(types);
        }
        if let Some(metrics) = &request.metrics_config {
            said.metrics = Some(metrics.clone()).filter(|metrics| !is_empty(metrics));
        }
        self.change_failures(call, source, request).map(|()| self)
    }

    /// Applies what a request says about records that fail.
    fn change_failures(&mut self, call: &Call, source: &StreamName, request: &Request) -> Result<(), LambdaError> {
        if let Some(given) = request.maximum_record_age_in_seconds {
            // AWS begins at 60. Tests that were written for an emulator wait less.
            let seconds = limit("maximumRecordAgeInSeconds", given, 1..=604_800)?;
            self.settings.max_age_ms = seconds.map(|seconds| u64::from(seconds) * 1_000);
        }
        let retries = match request.maximum_retry_attempts {
            Some(given) => limit("maximumRetryAttempts", given, 0..=10_000)?,
            None => self.settings.retries.filter(|count| *count != RETRIES_ENDLESS),
        };
        let gives_up = retries.is_some() || self.settings.max_age_ms.is_some();
        // Without a destination, the limits decide whether there is a stream.
        if let Some(arn) = request.destination()?.or(self.destination(call).is_empty().then_some("")) {
            let named = Destination::of(arn)?;
            let stream = match named {
                Destination::None if !gives_up => String::new(),
                Destination::None | Destination::Bucket(_) => self.own_stream(call, source)?,
                Destination::QueueOrTopic(name) => destination::stream_named(call, name)?.to_string(),
                Destination::Stream => stream_of(call, destination::MEMBER, arn)?.to_string(),
            };
            let stands_in = !stream.is_empty() && named != Destination::Stream;
            self.said.stand_in = stands_in.then(|| StandIn { stream: stream.clone(), destination: arn.to_owned() });
            self.settings.dead_letters = stream;
        }
        self.settings.retries = (!self.settings.dead_letters.is_empty()).then(|| retries.unwrap_or(RETRIES_ENDLESS));
        Ok(())
    }

    /// The stream for a bucket or for no destination. It stays when the function changes.
    fn own_stream(&self, call: &Call, source: &StreamName) -> Result<String, LambdaError> {
        if self.bucket().is_some() || self.stand_in().is_some_and(|stand_in| stand_in.destination.is_empty()) {
            return Ok(self.settings.dead_letters.clone());
        }
        let name = destination::own_stream(source, &self.settings.function, self.said.qualifier.as_deref());
        Ok(destination::stream_named(call, &name)?.to_string())
    }

    /// `None` also after `thalweg trigger change` has chosen another stream.
    fn stand_in(&self) -> Option<&StandIn> {
        self.said.stand_in.as_ref().filter(|stand_in| stand_in.stream == self.settings.dead_letters)
    }

    /// Whether it has a dead-letter stream that the client has not named by its ARN.
    pub(super) fn has_stand_in(&self) -> bool {
        self.stand_in().is_some()
    }

    /// The bucket that is its destination.
    pub(super) fn bucket(&self) -> Option<&str> {
        if let Ok(Destination::Bucket(bucket)) = Destination::of(&self.stand_in()?.destination) {
            Some(bucket)
        } else {
            None
        }
    }

    /// The ARN of its destination as clients know it; empty for none.
    pub(super) fn destination(&self, call: &Call) -> String {
        match (self.stand_in(), self.settings.dead_letters.parse::<StreamName>()) {
            (Some(stand_in), _) => stand_in.destination.clone(),
            (None, Ok(stream)) => stream_arn(call, stream.local()),
            (None, Err(_)) => String::new(),
        }
    }

    pub(super) fn tagged(mut self, tags: BTreeMap<String, String>) -> Result<Mapping, LambdaError> {
        self.said.tags.extend(tags);
        let is_good = |(key, value): (&String, &String)| {
            (1..=128).contains(&key.chars().count()) && value.chars().count() <= 256 && !key.starts_with("aws:")
        };
        match self.said.tags.len() <= TAGS_MAX && self.said.tags.iter().all(is_good) {
            true => Ok(self),
            false => Err(LambdaError::invalid(format!(
                "A mapping can have at most {TAGS_MAX} tags. A tag key must have 1 to 128 characters and must not \
                 begin with aws:. A tag value can have at most 256 characters."
            ))),
        }
    }

    pub(super) fn into_settings(self) -> TriggerSettings {
        TriggerSettings { aws: json!(self.said).to_string(), ..self.settings }
    }

    /// Whether both call the same version of the same function with the records of the same source.
    pub(super) fn is_same_pair(&self, other: &Mapping) -> bool {
        (&self.said.source_arn, &self.settings.function, &self.said.qualifier)
            == (&other.said.source_arn, &other.settings.function, &other.said.qualifier)
    }

    /// The mapping as clients get it.
    pub(super) fn describe(&self, call: &Call, trigger: &Trigger, state: &str) -> Value {
        let (Mapping { settings, said }, Call { region, account, .. }) = (self, call);
        let qualifier = said.qualifier.as_ref().map(|qualifier| format!(":{qualifier}")).unwrap_or_default();
        // Any creator of a trigger may have written what was said.
        let stream = trigger.stream_name.split('@').next().unwrap_or_default();
        let source_arn = match said.source_arn.split('/').nth(1) == Some(stream) {
            true => said.source_arn.clone(),
            false => stream_arn(call, stream),
        };
        let destination = self.destination(call);
        let on_failure = if destination.is_empty() { json!({}) } else { json!({"Destination": destination}) };
        let filters: Vec<Value> = settings.filters.iter().map(|pattern| json!({"Pattern": pattern})).collect();
        let mut described = json!({
            "UUID": trigger.name,
            "EventSourceMappingArn": format!("arn:aws:lambda:{region}:{account}:event-source-mapping:{}", trigger.name),
            "EventSourceArn": source_arn,
            "FunctionArn": function_arn(call, &settings.function) + &qualifier,
            "StartingPosition": said.starting_position,
            "StartingPositionTimestamp": said.starting_timestamp,
            "BatchSize": settings.batch_size,
            "MaximumBatchingWindowInSeconds": settings.window_ms.div_ceil(1_000),
            "ParallelizationFactor": settings.lanes,
            "MaximumRecordAgeInSeconds": settings.max_age_ms.map_or(json!(-1), |age| json!(age.div_ceil(1_000))),
            "MaximumRetryAttempts": settings.retries.filter(|count| *count != RETRIES_ENDLESS).map_or(-1, i64::from),
            "BisectBatchOnFunctionError": settings.halve,
            "TumblingWindowInSeconds": 0,
            "FunctionResponseTypes": said.response_types,
            "FilterCriteria": (!filters.is_empty()).then(|| json!({"Filters": filters})),
            "DestinationConfig": {"OnFailure": on_failure},
            "MetricsConfig": said.metrics,
            "LastModified": trigger.changed_ms as f64 / 1e3,
            "State": state,
            "StateTransitionReason": "User action",
        });
        described.as_object_mut().into_iter().for_each(|members| members.retain(|_, value| !value.is_null()));
        described
    }
}

#[cfg(test)]
mod tests {
    use thalweg_aws_protocol::Operation;

    use super::*;
    use crate::testing;

    const DEAD: &str = "arn:aws:kinesis:us-east-1:000000000000:stream/dead";

    fn changed(mapping: Mapping, request: &Value) -> Result<Mapping, String> {
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let request = Request::read(request.to_string().as_bytes());
        let changed = request.and_then(|request| mapping.changed(&call, &"orders".parse().unwrap(), &request));
        changed.map_err(|error| format!("{}: {}", error.name, error.message))
    }

    #[test]
    fn a_function_is_named_in_any_of_lambdas_ways() {
        for given in ["mail", "000000000000:function:mail", "arn:aws:lambda:us-east-1:000000000000:function:mail"] {
            assert_eq!(function_name(given), ("mail", None));
            assert_eq!(function_name(&format!("{given}:live")), ("mail", Some("live")));
        }
    }

    #[test]
    fn a_destination_alone_gives_no_record_up() {
        let destination = json!({"DestinationConfig": {"OnFailure": {"Destination": DEAD}}});
        let endless = changed(Mapping::default(), &destination).unwrap();
        assert_eq!((endless.settings.retries, &*endless.settings.dead_letters), (Some(RETRIES_ENDLESS), "dead"));
        let none = json!({"DestinationConfig": {}});
        assert_eq!(changed(endless, &none), Ok(Mapping::default()));
    }

    fn to(arn: &str) -> Value {
        json!({"DestinationConfig": {"OnFailure": {"Destination": arn}}})
    }

    #[test]
    fn each_destination_has_a_stream_and_is_described_as_it_was_given() {
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let limited = changed(Mapping::default(), &json!({"FunctionName": "mail", "MaximumRetryAttempts": 0})).unwrap();
        let cases = [
            ("", "orders.mail.dead"),
            ("arn:aws:s3:::lake", "orders.mail.dead"),
            ("arn:aws:sqs:eu-west-1:123456789012:failed.fifo", "failed.fifo"),
            ("arn:aws:sns:us-east-1:000000000000:alerts", "alerts"),
            (DEAD, "dead"),
        ];
        for (before, _) in cases {
            for (arn, stream) in cases {
                let requests = [to(before), to(arn), json!({"FunctionName": "other"})];
                let mut mapping = requests.iter().try_fold(limited.clone(), changed).unwrap();
                assert_eq!((&*mapping.destination(&call), &*mapping.settings.dead_letters), (arn, stream));
                mapping.settings.dead_letters = "dead".to_owned();
                assert_eq!(mapping.destination(&call), DEAD);
            }
        }
        let endless = changed(limited, &json!({"MaximumRetryAttempts": -1})).unwrap();
        assert_eq!((endless.settings.retries, &*endless.settings.dead_letters), (None, ""));
    }

    #[test]
    fn wrong_enums_and_arns_are_validation_exceptions() {
        for request in [
            json!({"StartingPosition": "OLDEST"}),
            json!({"FunctionResponseTypes": ["All"]}),
            json!({"MetricsConfig": {"Metrics": ["All"]}}),
            json!({"FunctionName": DEAD}),
            json!({"FunctionName": "http://mail:8080"}),
            json!({"DestinationConfig": {"OnFailure": DEAD}}),
            to("dead"),
            to("arn:aws:sqs:us-east-1:0:dead"),
            to("arn:aws:sqs:us-east-1:000000000000:lease-tables@_thalweg"),
            to("arn:aws:kinesis:us-east-1:000000000000:dead"),
        ] {
            let error = changed(Mapping::default(), &request).unwrap_err();
            assert!(error.starts_with("ValidationException"), "{error}");
        }
    }

    #[test]
    fn what_the_nodes_would_not_do_is_refused_by_name_and_what_is_empty_is_not() {
        let empty = json!({"TumblingWindowInSeconds": 0, "KMSKeyArn": "", "ScalingConfig": {}, "FilterCriteria": {}});
        assert_eq!(changed(Mapping::default(), &empty), Ok(Mapping::default()));
        for (request, said) in [
            (json!({"TumblingWindowInSeconds": 60}), "TumblingWindowInSeconds"),
            (to("arn:aws:events:us-east-1:000000000000:event-bus/b"), "destination_arn"),
            (json!({"BatchSize": -1}), "be 1 to 10000"),
            (json!({"BatchSize": "many"}), "cannot be read"),
            (json!({"MaximumRecordAgeInSeconds": 0}), "be 1 to 604800"),
        ] {
            let error = changed(Mapping::default(), &request).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
