//! A node with teams that have one resource of each kind, and plain calls to all its APIs.

use std::net::TcpListener;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::HttpBody;
use reqwest::Response;
use serde_json::{Value, json};
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_client::deliveries::{DeliverySettings, Place};
use thalweg_client::triggers::TriggerSettings;
use thalweg_client::{
    AccessKey, Client, CreateStream, Credentials, GroupStart, NewAccessKey, Options, Position, Record, StreamName,
};
use thalweg_proto::credentials::{TOKEN_HEADER, token};
use thalweg_proto::v1::{CreateGroupRequest, Function};
use thalweg_server::Auth;
use thalweg_server::dev::{DevCluster, DevOptions};
use thalweg_types::{Clock, ShardId, SystemClock};

const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct World {
    pub(super) cluster: DevCluster,
    pub(super) operator: Client,
    /// Where all places and receivers are. It answers nothing.
    outside: TcpListener,
}

/// The holder of a key.
pub(super) struct Team {
    pub(super) key: AccessKey,
    pub(super) client: Client,
    address: String,
    http: reqwest::Client,
    calls: AtomicU64,
}

/// What a team has. All that has a free name is called `TEAM-x`, and its records and addresses contain `TEAM-secret`.
pub(super) struct Names {
    pub(super) name: String,
    pub(super) hose: String,
    pub(super) stream_id: u64,
    pub(super) consumer: String,
    pub(super) channel: String,
    pub(super) queue: String,
    pub(super) mapping: String,
    pub(super) iterator: String,
    /// The ARN of the stream `TEAM-x-video`.
    pub(super) video: String,
}

pub(super) fn stream(name: &str) -> StreamName {
    name.parse().unwrap()
}

pub(super) fn arn(resource: &str) -> String {
    format!("arn:aws:kinesis:us-east-1:000000000000:{resource}")
}

pub(super) fn role(place: &str) -> String {
    format!("arn:aws:iam::000000000000:role/{place}")
}

pub(super) fn to_place(place: &str) -> DeliverySettings {
    DeliverySettings { to: "s3://lake/x/".to_owned(), place: place.to_owned(), ..DeliverySettings::default() }
}

pub(super) fn delivery_stream(name: &str, place: &str) -> Value {
    let destination = json!({"RoleARN": role(place), "BucketARN": "arn:aws:s3:::lake"});
    json!({"DeliveryStreamName": name, "ExtendedS3DestinationConfiguration": destination})
}

pub(super) fn channel(name: &str, source: &str, place: &str) -> Value {
    let storage =
        json!({"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": "000000000000", "CompressionType": "GZIP"});
    let source =
        json!({"StreamARN": arn(&format!("stream/{source}")), "RecordConfiguration": {"RecordFormatType": "JSON"}});
    json!({
        "ChannelName": name,
        "ServiceExecutionRoleARN": role(place),
        "StreamConfigurationList": [source],
        "S3DestinationConfiguration": {"StorageConfiguration": storage},
    })
}

pub(super) fn mapping(source: &str, function: &str) -> Value {
    json!({"EventSourceArn": arn(&format!("stream/{source}")), "FunctionName": function, "StartingPosition": "LATEST"})
}

pub(super) fn table(name: &str) -> Value {
    json!({
        "TableName": name,
        "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    })
}

pub(super) async fn eventually(condition: impl AsyncFn() -> bool) {
    let mut turns = tokio::time::interval(Duration::from_millis(20));
    let met = async {
        while !condition().await {
            turns.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, met).await.expect("the condition is met");
}

/// Whether the rights of the key have refused a call. A refusal by a grant would be a mistake of a front.
pub(super) fn is_denied(answer: &str) -> bool {
    ["does not allow", "is not allowed to administer", "is not authorized to perform"]
        .iter()
        .any(|text| answer.contains(text))
}

/// The body of an answer, and its status if it is one of gRPC.
pub(super) async fn rest_of(response: Response) -> String {
    let mut text = String::new();
    read_into(response, &mut text).await;
    text
}

pub(super) async fn read_into(response: Response, text: &mut String) {
    let status = |headers: &_| tonic::Status::from_header_map(headers).map(|status| status.message().to_owned());
    text.extend(status(response.headers()));
    let mut body = reqwest::Body::from(response);
    while let Some(Ok(frame)) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        text.extend(frame.data_ref().map(|data| String::from_utf8_lossy(data)));
        text.extend(frame.trailers_ref().and_then(status));
    }
}

fn connect(cluster: &DevCluster, credentials: Option<Credentials>) -> Client {
    let options = Options::new(cluster.ready().endpoints.clone());
    Client::connect(Options { credentials, request_timeout: PATIENCE, ..options }).unwrap()
}

impl World {
    pub(super) async fn start() -> World {
        let options = DevOptions { nodes: 1, port: 0, auth: Auth::Required, ..DevOptions::default() };
        let cluster = DevCluster::start(options).await.unwrap();
        let operator = connect(&cluster, cluster.operator_credentials());
        // A new cluster refuses this until it has raised its feature level.
        eventually(async || operator.functions().delete("none").await.is_ok()).await;
        World { cluster, operator, outside: TcpListener::bind("127.0.0.1:0").unwrap() }
    }

    pub(super) async fn create_stream(&self, name: &str) {
        let wanted = CreateStream { shard_count: Some(1), ..CreateStream::default() };
        self.operator.streams().create(&stream(name), wanted).await.unwrap();
    }

    pub(super) async fn team(&self, team: &str, allowed: &[&str]) -> Team {
        let key =
            NewAccessKey { allowed: Some(allowed.iter().map(ToString::to_string).collect()), ..Default::default() };
        let streams = [format!("{team}-*"), format!("firehose.{team}-*")];
        let key = self.operator.cluster().create_access_key_for(key, Some(streams.into())).await.unwrap();
        let http = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).http2_prior_knowledge();
        Team {
            client: connect(&self.cluster, Some(Credentials::new(&key.id, key.secret.clone()))),
            key,
            address: self.cluster.ready().endpoints[0].trim_start_matches("http://").to_owned(),
            http: http.timeout(PATIENCE).build().unwrap(),
            calls: AtomicU64::new(0),
        }
    }

    /// A team that has created its resources, as far as it may, with its own key.
    pub(super) async fn furnished(&self, team: &str) -> (Team, Names) {
        let [name, hose, secret] = ["x", "hose", "secret"].map(|end| format!("{team}-{end}"));
        let team = self.team(team, &["*", &format!("UsePlace:{team}-*")]).await;
        let (own, source) = (stream(&name), arn(&format!("stream/{name}")));
        let endpoint = format!("http://{}", self.outside.local_addr().unwrap());
        let trigger = TriggerSettings { function: format!("{endpoint}/{secret}"), ..TriggerSettings::default() };
        let place = Place { name: name.clone(), endpoint, key_id: "id".to_owned(), ..Place::default() };
        self.operator.deliveries().put_place(place, &secret).await.unwrap();
        self.operator.functions().put(Function { name: name.clone(), ..Function::default() }, "").await.unwrap();
        self.create_stream(&name).await;
        team.client.append(&own, vec![Record::new(&secret, secret.clone())]).await.unwrap();
        team.done("UpdateStreamMode", &json!({"StreamARN": source, "StreamModeDetails": {"StreamMode": "ON_DEMAND"}}))
            .await;
        team.done("TagResource", &json!({"ResourceARN": source, "Tags": {"k": secret}})).await;
        team.client.deliveries().create(&name, &own, to_place(&name), GroupStart::Latest).await.unwrap();
        team.client.triggers().create(&name, &own, trigger, "", GroupStart::Latest).await.unwrap();
        team.done("firehose:CreateDeliveryStream", &delivery_stream(&hose, &name)).await;
        let group = CreateGroupRequest { stream_name: name.clone(), group: name.clone(), ..Default::default() };
        team.grpc("GroupService/CreateGroup", thalweg_proto::encode(&group)).await;
        team.done("dynamodb:CreateTable", &table(&name)).await;
        team.done("dynamodb:PutItem", &json!({"TableName": name, "Item": {"k": {"S": secret}}})).await;
        let made = async |operation, request: Value, pointer| {
            team.done(operation, &request).await.pointer(pointer).unwrap().as_str().unwrap().to_owned()
        };
        let latest = json!([{"StreamARN": source, "StartingPosition": {"Type": "LATEST"}}]);
        let queue = json!({"QueueName": name, "StreamConfigurationList": latest});
        let consumer = json!({"StreamARN": source, "ConsumerName": name});
        let iterator = json!({"StreamName": name, "ShardId": "0", "ShardIteratorType": "TRIM_HORIZON"});
        let video = json!({"StreamName": format!("{name}-video"), "DeviceName": secret, "Tags": {"k": secret}});
        let names = Names {
            video: made("kinesisvideo:CreateStream", video, "/StreamARN").await,
            stream_id: team.client.streams().describe(&own).await.unwrap().id.0,
            consumer: made("RegisterStreamConsumer", consumer, "/Consumer/ConsumerARN").await,
            channel: made("CreateChannel", channel(&name, &name, &name), "/ChannelDescription/ChannelARN").await,
            queue: made("CreateQueue", queue, "/QueueDescription/QueueARN").await,
            mapping: made("lambda:POST event-source-mappings", mapping(&name, &name), "/UUID").await,
            iterator: made("GetShardIterator", iterator, "/ShardIterator").await,
            name,
            hose,
        };
        (team, names)
    }

    /// The jobs, records, consumers, tags and items of team B.
    pub(super) async fn state_of_b(&self) -> Vec<String> {
        let (operator, b) = (&self.operator, self.team("b", &["*"]).await);
        let mut state = vec![format!("{:?}", operator.tables().save("b-x").await.unwrap())];
        state.push(b.done("kinesisvideo:ListStreams", &json!({})).await.to_string());
        for name in ["b-x", "b-x-video", "firehose.b-hose"].map(stream) {
            let deliveries = operator.deliveries().list(Some(&name)).await.unwrap();
            state.extend(deliveries.iter().map(|job| format!("{:?}", (&job.name, job.version, job.paused, job.start))));
            let triggers = operator.triggers().list(Some(&name)).await.unwrap();
            state.extend(triggers.iter().map(|job| format!("{:?}", (&job.name, job.version, job.paused, job.start))));
            let queues = operator.queues().list(Some(&name)).await.unwrap();
            state.extend(queues.iter().map(|job| format!("{:?}", (&job.name, job.settings, &job.tags, job.start))));
            let named = json!({"StreamName": name.to_string()});
            let summary = b.done("DescribeStreamSummary", &named).await;
            for shard in 0..summary["StreamDescriptionSummary"]["OpenShardCount"].as_u64().unwrap() {
                let page = operator.read_page(&name, ShardId(shard as u32), Position::TrimHorizon, Default::default());
                state.push(format!("{:?}", page.await.unwrap().records));
            }
            state.extend([summary.to_string(), b.done("ListTagsForStream", &named).await.to_string()]);
        }
        state
    }
}

impl Team {
    /// Calls a method, such as `StreamService/ListStreams`, with one message.
    pub(super) async fn grpc(&self, method: &str, message: Vec<u8>) -> Response {
        let (path, nonce) = (format!("/thalweg.v1.{method}"), self.calls.fetch_add(1, Ordering::Relaxed).to_string());
        let token = token(&self.key.id, self.key.secret.reveal(), &path, SystemClock.now(), &nonce);
        let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let request = self.http.post(format!("http://{}{path}", self.address)).header(TOKEN_HEADER, token);
        request.header("content-type", "application/grpc").body(body).send().await.unwrap()
    }

    /// Calls an operation, such as `PutRecord`, `firehose:PutRecord` or `lambda:GET event-source-mappings`.
    pub(super) async fn aws(&self, operation: &str, body: &Value) -> Response {
        let (service, operation) = operation.split_once(':').unwrap_or(("kinesis", operation));
        let (scope, target) = match service {
            "kinesis" => ("kinesis", "Kinesis_20131202"),
            "firehose" => ("firehose", "Firehose_20150804"),
            "dynamodb" => ("dynamodb", "DynamoDB_20120810"),
            "cloudwatch" => ("monitoring", "GraniteServiceVersion20100801"),
            "kinesisvideo" => ("kinesisvideo", ""),
            _ => ("lambda", ""),
        };
        let has_target = !target.is_empty();
        let in_headers = [("x-amzn-stream-name", &body["StreamName"]), ("x-amzn-stream-arn", &body["StreamARN"])];
        let (target, body) = (format!("{target}.{operation}"), body.to_string());
        let mut headers = vec![("host", self.address.as_bytes()), ("content-type", b"application/x-amz-json-1.1")];
        headers.extend(has_target.then_some(("x-amz-target", target.as_bytes())));
        if operation == "PutMedia" {
            headers.extend(in_headers.into_iter().filter_map(|(name, text)| Some((name, text.as_str()?.as_bytes()))));
        }
        let file = if has_target { String::new() } else { operation[..1].to_lowercase() + &operation[1..] };
        let (method, uri) = operation
            .split_once(' ')
            .map_or(("POST", format!("/{file}")), |(method, path)| (method, format!("/2015-03-31/{path}")));
        let (path, query) = uri.split_once('?').unwrap_or((&uri, ""));
        let (access_key, secret) = (&self.key.id, self.key.secret.reveal());
        let signer = Signer { access_key, secret, session_token: None, region: "us-east-1", now: SystemClock.now() };
        let parts = RequestParts { method, path, query, headers: &headers };
        let signature = signer.sign_for(scope, &parts, BodyHash::of(body.as_bytes()));
        headers.extend(signature.iter().map(|(name, value)| (*name, value.as_bytes())));
        let request = self.http.request(method.parse().unwrap(), format!("http://{}{uri}", self.address)).body(body);
        headers[1..].iter().fold(request, |request, (name, value)| request.header(*name, *value)).send().await.unwrap()
    }

    /// The answer of an operation that has to succeed.
    pub(super) async fn done(&self, operation: &str, body: &Value) -> Value {
        let response = self.aws(operation, body).await;
        let (status, text) = (response.status(), rest_of(response).await);
        assert!(status.is_success(), "{operation}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }
}
