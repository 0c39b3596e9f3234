//! Requests to CloudWatch, from their bytes to their answers and reports.

use std::io::Write;

use ::http::{Request, StatusCode};
use axum::body::Body;
use flate2::write::GzEncoder;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_access::Auth;
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_types::UnixMillis;

use super::*;
use crate::testing;

const ALL: [Protocol; 3] = [Protocol::Query, Protocol::Json, Protocol::Cbor];

struct Node {
    gateway: Gateway,
    reports: Arc<Mutex<Vec<KclReport>>>,
}

impl Node {
    /// Has the key `limited` too, for names that begin with `bill`.
    fn new() -> Node {
        let mut catalog = serde_json::to_value(testing::catalog(None, None, json!("unlimited"))).unwrap();
        catalog["access_keys"]["limited"] =
            json!({ "id": "limited", "secret": "s", "created_at": 1, "streams": ["bill*"] });
        let reports = Arc::new(Mutex::new(Vec::new()));
        let taken = reports.clone();
        let gateway = testing::gateway(serde_json::from_value(catalog).unwrap(), Auth::Required)
            .with_kcl_reports(Arc::new(move |more| taken.lock().extend(more)));
        Node { gateway, reports }
    }

    async fn send(&self, sent: Sent<'_>) -> (StatusCode, String) {
        let Sent { protocol, operation, body, key, secret, is_packed } = sent;
        let (mut path, target) = ("/".to_owned(), format!("GraniteServiceVersion20100801.{operation}"));
        let mut headers: Vec<(&str, &[u8])> = vec![("host", b"node")];
        let mut bytes = Vec::new();
        match protocol {
            Protocol::Query => bytes = format!("Action={operation}{}", form("", body)).into_bytes(),
            Protocol::Json => {
                headers.push(("x-amz-target", target.as_bytes()));
                bytes = body.to_string().into_bytes();
            }
            Protocol::Cbor => {
                path = format!("/service/GraniteServiceVersion20100801/operation/{operation}");
                ciborium::into_writer(body, &mut bytes).unwrap();
            }
        }
        if is_packed {
            headers.push(("content-encoding", b"gzip"));
            bytes = gzip(&bytes);
        }
        let signer = Signer { access_key: key, secret, session_token: None, region: "r", now: UnixMillis(1_000_000) };
        let parts = RequestParts { method: "POST", path: &path, query: "", headers: &headers };
        let signature = signer.sign_for(SCOPE, &parts, BodyHash::of(&bytes));
        let signature = signature.iter().map(|(name, value)| (*name, value.as_bytes()));
        let all = headers.iter().copied().chain(signature);
        let request = all.fold(Request::post(&path), |request, (name, value)| request.header(name, value));
        let response = self.gateway.serve(request.body(Body::from(bytes)).unwrap()).await;
        let status = response.status();
        (status, String::from_utf8_lossy(&response.into_body().collect().await.unwrap().to_bytes()).into_owned())
    }
}

#[derive(Clone, Copy)]
struct Sent<'a> {
    protocol: Protocol,
    operation: &'a str,
    body: &'a Value,
    key: &'a str,
    secret: &'a str,
    is_packed: bool,
}

fn put(protocol: Protocol, body: &Value) -> Sent<'_> {
    Sent { protocol, operation: OPERATION, body, key: "someone", secret: "s", is_packed: false }
}

fn form(name: &str, value: &Value) -> String {
    let below = |part: &str| if name.is_empty() { part.to_owned() } else { format!("{name}.{part}") };
    let field = |text: &str| {
        format!("&{name}={}", percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC))
    };
    match value {
        Value::Object(members) => members.iter().map(|(part, value)| form(&below(part), value)).collect(),
        Value::Array(list) => (1..).zip(list).map(|(at, value)| form(&below(&format!("member.{at}")), value)).collect(),
        Value::String(text) => field(text),
        other => field(&other.to_string()),
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn of_kcl(namespace: &str) -> Value {
    let dimension = |name: &str, value: &str| json!({ "Name": name, "Value": value });
    let processing = [dimension("Operation", "ProcessTask"), dimension("ShardId", "shardId-000000000003")];
    let of_stream = [dimension("Operation", "ProcessTask"), dimension("StreamId", "000000000000:orders:1")];
    let renewing = |worker| [dimension("Operation", "RenewAllLeases"), dimension("WorkerIdentifier", worker)];
    let statistics =
        |count: f64, sum: f64, max: f64| json!({ "SampleCount": count, "Sum": sum, "Minimum": 0, "Maximum": max });
    json!({ "Namespace": namespace, "MetricData": [
        { "MetricName": "MillisBehindLatest", "Dimensions": processing, "StatisticValues": statistics(2.0, 9.0, 7.0) },
        { "MetricName": "RecordsProcessed", "Dimensions": of_stream, "Values": [10, 1.0], "Counts": [2, 1] },
        { "MetricName": "Success", "Dimensions": processing, "StatisticValues": statistics(5.0, 5.0, 1.0) },
        { "MetricName": "RenewLease.Success", "Dimensions": [dimension("Operation", "RenewAllLeases")], "Value": 0 },
        { "MetricName": "CurrentLeases", "Dimensions": renewing("host-1"), "Value": 2 },
        { "MetricName": "CurrentLeases", "Dimensions": renewing("host-2"), "Value": 0 },
        { "MetricName": "Time", "Dimensions": processing, "Value": 1.5, "Unit": "Milliseconds" },
        { "MetricName": "UserRecordsPut", "Dimensions": [dimension("StreamName", "orders")], "Value": 4 },
    ]})
}

#[tokio::test]
async fn all_protocols_give_the_same_reports_with_and_without_compression() {
    let body = of_kcl("bill & \"co\"");
    let report = KclReport { application: "bill & \"co\"".to_owned(), ..KclReport::default() };
    let expected = [
        KclReport { shard: Some(3), millis_behind: Some(7), ..report.clone() },
        KclReport { stream: "orders".to_owned(), records: 21, ..report.clone() },
        KclReport { failures: 1, ..report.clone() },
        KclReport { worker: "host-1".to_owned(), ..report },
    ];
    for protocol in ALL {
        for is_packed in [false, true] {
            let node = Node::new();
            let (status, answer) = node.send(Sent { is_packed, ..put(protocol, &body) }).await;
            assert_eq!(status, StatusCode::OK, "{protocol:?}: {answer}");
            assert_eq!(*node.reports.lock(), expected, "{protocol:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_says_why_and_reports_nothing() {
    let (node, body, other) = (Node::new(), of_kcl("billing"), of_kcl("audit"));
    let (unnamed, nan) =
        (of_kcl("a\nb"), json!({ "Namespace": "n", "MetricData": [{ "MetricName": "m", "Value": "NaN" }] }));
    let many = json!({ "Namespace": "n", "MetricData": vec![json!({ "MetricName": "m" }); 1_001] });
    for protocol in ALL {
        let refused = [
            (Sent { secret: "wrong", ..put(protocol, &body) }, "SignatureDoesNotMatch"),
            (Sent { key: "bound", ..put(protocol, &body) }, "does not allow PutMetricData"),
            (Sent { key: "limited", ..put(protocol, &other) }, "in the namespace `audit`"),
            (Sent { operation: "ListMetrics", ..put(protocol, &body) }, "CloudWatch operation `ListMetrics`"),
            (put(protocol, &unnamed), "Namespace must have"),
            (put(protocol, &nan), "must be finite"),
            (put(protocol, &many), "1000"),
        ];
        for (sent, why) in refused {
            let (status, answer) = node.send(sent).await;
            assert!(status == StatusCode::BAD_REQUEST && answer.contains(why), "{protocol:?}: {status} {answer}");
        }
    }
    assert_eq!(*node.reports.lock(), []);
    assert_eq!(node.send(Sent { key: "limited", ..put(Protocol::Cbor, &body) }).await.0, StatusCode::OK);
}

#[tokio::test]
async fn text_of_a_request_stays_text_in_xml() {
    let (_, answer) = Node::new().send(Sent { operation: "<a>%01", ..put(Protocol::Query, &json!({})) }).await;
    assert!(answer.contains("`&lt;a&gt;\u{fffd}`"), "{answer}");
}

#[test]
fn a_body_is_unpacked_only_up_to_its_limit() {
    let unpack = |bytes| request::unpacked(Some(b"gzip"), &gzip(&vec![0; bytes])).map(|body| body.len());
    assert_eq!(unpack(request::BODY_BYTES_MAX), Ok(request::BODY_BYTES_MAX));
    assert_eq!(unpack(request::BODY_BYTES_MAX + 1).unwrap_err().kind, ErrorKind::RequestEntityTooLarge);
    assert!(request::unpacked(Some(b"gzip"), b"plain").is_err() && request::unpacked(Some(b"br"), b"").is_err());
}

#[test]
fn cbor_may_have_open_lengths_and_tagged_times() {
    let body = b"\xbf\x69Namespace\x61n\x6aMetricData\x9f\xbf\x6aMetricName\x61m\x69Timestamp\xc1\x01\xff\xff\xff";
    assert_eq!(request::parse(Protocol::Cbor, body).unwrap().metric_data.len(), 1);
}

proptest! {
    #[test]
    fn a_damaged_body_is_read_or_refused(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6)) {
        let (body, mut cbor) = (of_kcl("billing"), Vec::new());
        ciborium::into_writer(&body, &mut cbor).unwrap();
        for (protocol, mut bytes) in ALL.into_iter().zip([form("", &body).into_bytes(), body.to_string().into_bytes(), cbor]) {
            changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            if let Ok(data) = request::parse(protocol, &bytes) {
                prop_assert!(reports::of(&data).len() <= data.metric_data.len());
            }
        }
    }
}
