//! Storage for the tests of deliveries: a small server on loopback that refuses, hangs, loses answers and carries uploads
//! out twice. It keeps the objects itself, or stands in front of SeaweedFS.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::put;
use futures::TryStreamExt;
use thalweg_delivery::{Existing, Object, open_bucket};
use thalweg_egress::{Outgoing, S3Access, StorageApi};
use thalweg_test_cluster::{Port, eventually};

pub(crate) const KEY: &str = "key";
pub(crate) const SECRET: &str = "secret";

/// What the storage has, and what it does wrong.
#[derive(Default)]
pub(crate) struct Storage {
    objects: Mutex<BTreeMap<String, Bytes>>,
    /// Objects that were written again with another content.
    changed: Mutex<BTreeSet<String>>,
    uploads: AtomicU64,
    has_faults: bool,
    behind: Option<SeaweedFs>,
}

impl Storage {
    pub(crate) fn with_faults(behind: Option<SeaweedFs>) -> Storage {
        Storage { has_faults: true, behind, ..Storage::default() }
    }

    /// Returns its URL.
    pub(crate) async fn serve(self: &Arc<Self>) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(put(upload)).with_state(self.clone());
        let router = router.layer(axum::extract::DefaultBodyLimit::disable());
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        url
    }

    pub(crate) fn count(&self) -> usize {
        self.objects.lock().unwrap().len()
    }

    /// All objects by name. None of them was ever written with other bytes.
    pub(crate) async fn objects(&self) -> BTreeMap<String, Bytes> {
        let changed = self.changed.lock().unwrap().clone();
        assert!(changed.is_empty(), "objects that were written again differ: {changed:?}");
        match &self.behind {
            Some(server) => server.objects().await,
            None => self.objects.lock().unwrap().clone(),
        }
    }

    async fn keep(&self, uri: &Uri, headers: &HeaderMap, content: &Bytes) -> Response {
        let before = self.objects.lock().unwrap().insert(uri.path().to_owned(), content.clone());
        if before.is_some_and(|before| before != content) {
            self.changed.lock().unwrap().insert(uri.path().to_owned());
        }
        let Some(server) = &self.behind else { return [("etag", "\"1\"")].into_response() };
        // With the same headers, so that the server checks the signature and the checksum of the node.
        let request = server.http.put(format!("{}{uri}", server.url)).headers(headers.clone()).body(content.clone());
        let Ok(answer) = request.send().await else { return StatusCode::BAD_GATEWAY.into_response() };
        (answer.status(), answer.headers().clone(), answer.bytes().await.unwrap_or_default()).into_response()
    }
}

async fn upload(State(storage): State<Arc<Storage>>, uri: Uri, headers: HeaderMap, content: Bytes) -> Response {
    let upload = storage.uploads.fetch_add(1, Ordering::Relaxed);
    match storage.has_faults.then_some(upload % 6) {
        Some(0) => return (StatusCode::SERVICE_UNAVAILABLE, "<Error><Code>SlowDown</Code></Error>").into_response(),
        Some(1) => {
            // The object is there, and the node does not learn it.
            storage.keep(&uri, &headers, &content).await;
            std::panic::resume_unwind(Box::new("cut off"));
        }
        Some(2) => tokio::time::sleep(Duration::from_millis(700)).await,
        Some(3) => drop(storage.keep(&uri, &headers, &content).await),
        _ => {}
    }
    storage.keep(&uri, &headers, &content).await
}

/// A process of SeaweedFS with the bucket `lake`. It ends when this is dropped.
pub(crate) struct SeaweedFs {
    _process: tokio::process::Child,
    _folder: tempfile::TempDir,
    _ports: Vec<Port>,
    pub(crate) url: String,
    http: reqwest::Client,
    bucket: Arc<dyn thalweg_delivery::Storage>,
}

impl SeaweedFs {
    /// `None` if this machine has no `weed`.
    pub(crate) async fn start() -> Option<SeaweedFs> {
        let folder = tempfile::tempdir().unwrap();
        let credentials = [serde_json::json!({"accessKey": KEY, "secretKey": SECRET})];
        let keys = serde_json::json!({"identities": [{"name": KEY, "credentials": credentials, "actions": ["Admin"]}]});
        std::fs::write(folder.path().join("s3.json"), keys.to_string()).unwrap();
        let names =
            ["s3", "master", "volume", "filer"].map(|part| [format!("{part}.port"), format!("{part}.port.grpc")]);
        let ports: Vec<Port> = names.as_flattened().iter().map(|_| Port::reserve()).collect();
        let process = tokio::process::Command::new("weed")
            .current_dir(folder.path())
            .args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"])
            .args([
                "-s3",
                "-s3.config=s3.json",
                "-s3.port.iceberg=0",
                "-volume.max=100",
                "-master.volumeSizeLimitMB=64",
            ])
            .args(
                names
                    .as_flattened()
                    .iter()
                    .zip(&ports)
                    .map(|(name, port)| format!("-{name}={}", port.address().port())),
            )
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .ok()?;
        let url = format!("http://{}", ports[0].address());
        let (key_id, secret, endpoint) = (Some(KEY.to_owned()), Some(SECRET.to_owned()), Some(url.clone()));
        let outgoing = Outgoing::new(vec!["127.0.0.1".parse().unwrap()], Vec::new());
        let bucket = open_bucket(
            &StorageApi::S3.bucket("lake"),
            S3Access { key_id, secret, endpoint, ..S3Access::default() },
            &outgoing,
        )
        .unwrap();
        // The first object creates the bucket.
        let first = Object::plain("first".to_owned(), "x");
        let takes_objects = async || bucket.put(first.clone(), Existing::Replace).await.ok();
        eventually("SeaweedFS takes objects", Duration::from_secs(120), takes_objects).await.unwrap();
        bucket.delete(&first.name).await.unwrap();
        let http = reqwest::Client::builder().no_proxy().build().unwrap();
        Some(SeaweedFs { _process: process, _folder: folder, _ports: ports, url, http, bucket })
    }

    async fn objects(&self) -> BTreeMap<String, Bytes> {
        let read = async |name: String| self.bucket.get(&name).await.map(|content| (name, content.unwrap()));
        self.bucket.names("").and_then(read).try_collect().await.unwrap()
    }
}
