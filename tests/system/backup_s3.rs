//! Backups in S3-compatible storage, for which a small server on loopback stands: a bucket does what a folder does, also
//! when the storage refuses, throttles or loses the connection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use thalweg_backup::location::Store;
use thalweg_backup::manifest::Made;
use thalweg_backup::{BackupError, Created, Free, Location, Progress, Restore, S3Access, manifest};
use thalweg_client::{Client, Record, StreamName, UnixMillis};
use thalweg_test_cluster::{ClusterOptions, TestCluster, eventually};
use thalweg_types::{Clock, SystemClock};
use tokio::sync::Notify;

use crate::backup::{records, restore};

/// What happens to an upload of records.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The storage asks for fewer requests.
    SlowDown,
    /// The connection breaks after the first bytes.
    CutOff,
    /// The storage takes the first bytes and never answers.
    Hang,
}

/// The bucket `logs`, which the access key `key` may use.
#[derive(Default)]
pub(crate) struct Bucket {
    objects: Mutex<BTreeMap<String, Bytes>>,
    /// The objects that were uploaded with a checksum.
    checked: Mutex<BTreeSet<String>>,
    /// The most objects in a page of a listing. Without it, a page has one.
    page_max: Option<usize>,
    /// For the next uploads of records, one each; `None` for an upload that succeeds.
    faults: Mutex<VecDeque<Option<Fault>>>,
    hangs: Notify,
    /// The objects that a lifecycle rule has moved to the storage class GLACIER.
    archived: Mutex<BTreeSet<String>>,
    /// What follows the objects in each listing, in place of a correct continuation.
    listing_end: Option<&'static str>,
    /// The requests with the access key [`COUNTED_KEY`].
    requests: Mutex<Requests>,
}

/// A second access key, whose requests are counted.
pub(crate) const COUNTED_KEY: &str = "counted";

/// Requests by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    pub(crate) lists: usize,
    /// GET and HEAD.
    pub(crate) reads: usize,
    pub(crate) writes: usize,
    pub(crate) deletes: usize,
}

impl Bucket {
    /// With listings as large as those of real storage.
    pub(crate) fn with_full_pages() -> Arc<Bucket> {
        Arc::new(Bucket { page_max: Some(1_000), ..Bucket::default() })
    }

    /// The counted requests since the last call.
    pub(crate) fn take_requests(&self) -> Requests {
        std::mem::take(&mut self.requests.lock().unwrap())
    }

    /// The names and sizes of the objects whose names begin like this.
    pub(crate) fn sizes(&self, prefix: &str) -> BTreeMap<String, usize> {
        let objects = self.objects.lock().unwrap();
        objects
            .iter()
            .filter(|(name, _)| name.starts_with(prefix))
            .map(|(name, content)| (name.clone(), content.len()))
            .collect()
    }

    /// Makes an object unreadable, as a lifecycle rule would.
    pub(crate) fn archive(&self, name: String) {
        self.archived.lock().unwrap().insert(name);
    }

    /// Replaces or deletes an object behind the back of its owner.
    pub(crate) fn tamper(&self, name: &str, content: Option<Bytes>) {
        let mut objects = self.objects.lock().unwrap();
        objects.remove(name).unwrap();
        objects.extend(content.map(|content| (name.to_owned(), content)));
    }
}

/// Starts the storage, and returns its URL.
pub(crate) async fn serve(bucket: &Arc<Bucket>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new().fallback(answer).with_state(bucket.clone());
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    endpoint
}

fn access(endpoint: &str, key: &str) -> S3Access {
    S3Access {
        key_id: Some(key.to_owned()),
        secret: Some("secret".to_owned()),
        endpoint: Some(endpoint.to_owned()),
        ..S3Access::default()
    }
}

pub(crate) fn store(endpoint: &str, place: &str, key: &str) -> Store {
    place.parse::<Location>().unwrap().create(&access(endpoint, key)).unwrap()
}

/// The text that `%XX` stand for.
fn decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).unwrap()
}

async fn answer(State(bucket): State<Arc<Bucket>>, request: Request) -> Response {
    let authorization = request.headers().get("authorization").and_then(|value| value.to_str().ok());
    let has_key = |key: &str| {
        authorization.is_some_and(|shown| shown.starts_with(&format!("AWS4-HMAC-SHA256 Credential={key}/")))
    };
    let is_counted = has_key(COUNTED_KEY);
    if !is_counted && !has_key("key") {
        return refusal(StatusCode::FORBIDDEN, "InvalidAccessKeyId");
    }
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let Some(key) = uri.path().strip_prefix("/logs").map(|key| decoded(key.trim_start_matches('/'))) else {
        return refusal(StatusCode::NOT_FOUND, "NoSuchBucket");
    };
    if is_counted {
        let mut requests = bucket.requests.lock().unwrap();
        match method {
            Method::PUT => requests.writes += 1,
            Method::DELETE => requests.deletes += 1,
            _ if key.is_empty() => requests.lists += 1,
            _ => requests.reads += 1,
        }
    }
    if let Some(from) = request.headers().get("x-amz-copy-source") {
        let from = decoded(from.to_str().unwrap());
        return copy(&bucket, from.trim_start_matches('/').trim_start_matches("logs/"), key);
    }
    if method == Method::PUT && request.headers().contains_key("x-amz-checksum-sha256") {
        bucket.checked.lock().unwrap().insert(key.clone());
    }
    match method {
        Method::DELETE => {
            bucket.objects.lock().unwrap().remove(&key);
            StatusCode::NO_CONTENT.into_response()
        }
        Method::PUT => upload(&bucket, key, request.into_body()).await,
        Method::GET if key.is_empty() => list(&bucket, uri.query().unwrap_or_default()),
        Method::GET if bucket.archived.lock().unwrap().contains(&key) => {
            refusal(StatusCode::FORBIDDEN, "InvalidObjectState")
        }
        Method::GET | Method::HEAD => match bucket.objects.lock().unwrap().get(&key) {
            Some(content) => download(content, request.headers().get("range").and_then(|range| range.to_str().ok())),
            None => refusal(StatusCode::NOT_FOUND, "NoSuchKey"),
        },
        _ => refusal(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed"),
    }
}

fn download(content: &Bytes, range: Option<&str>) -> Response {
    let headers = [("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")];
    let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
        return (headers, content.clone()).into_response();
    };
    let part = first.parse().unwrap()..content.len().min(last.parse::<usize>().unwrap() + 1);
    if part.is_empty() {
        return refusal(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange");
    }
    let range = [("content-range", format!("bytes {}-{}/{}", part.start, part.end - 1, content.len()))];
    (StatusCode::PARTIAL_CONTENT, headers, range, content.slice(part)).into_response()
}

fn refusal(status: StatusCode, code: &str) -> Response {
    (status, format!("<Error><Code>{code}</Code></Error>")).into_response()
}

async fn upload(bucket: &Bucket, key: String, body: Body) -> Response {
    let fault = if key.contains("/records/") { bucket.faults.lock().unwrap().pop_front().flatten() } else { None };
    match fault {
        Some(Fault::SlowDown) => return refusal(StatusCode::SERVICE_UNAVAILABLE, "SlowDown"),
        Some(Fault::CutOff) => {
            body.into_data_stream().next().await;
            // Ends the task of the connection.
            std::panic::resume_unwind(Box::new("cut off"));
        }
        Some(Fault::Hang) => {
            body.into_data_stream().next().await;
            bucket.hangs.notify_one();
            return std::future::pending().await;
        }
        None => {}
    }
    match axum::body::to_bytes(body, usize::MAX).await {
        Ok(content) => {
            bucket.archived.lock().unwrap().remove(&key);
            bucket.objects.lock().unwrap().insert(key, content);
            [("etag", "\"1\"")].into_response()
        }
        Err(_) => refusal(StatusCode::BAD_REQUEST, "IncompleteBody"),
    }
}

fn copy(bucket: &Bucket, from: &str, to: String) -> Response {
    let mut objects = bucket.objects.lock().unwrap();
    let Some(content) = objects.get(from).cloned() else { return refusal(StatusCode::NOT_FOUND, "NoSuchKey") };
    objects.insert(to, content);
    "<CopyObjectResult><ETag>1</ETag></CopyObjectResult>".into_response()
}

fn list(bucket: &Bucket, query: &str) -> Response {
    let fields = query.split('&').filter_map(|field| field.split_once('='));
    let fields: BTreeMap<&str, String> =
        fields.map(|(name, value)| (name, decoded(&value.replace('+', " ")))).collect();
    let prefix = fields.get("prefix").cloned().unwrap_or_default();
    let after = fields.get("continuation-token").or(fields.get("start-after"));
    let wanted = fields.get("max-keys").map_or(usize::MAX, |max| max.parse().unwrap());
    let objects = bucket.objects.lock().unwrap();
    let found = objects.iter().filter(|(key, _)| key.starts_with(&prefix) && after.is_none_or(|after| *key > after));
    let found: Vec<_> = found.collect();
    let page = &found[..found.len().min(wanted).min(bucket.page_max.unwrap_or(1))];
    let entry = |(key, content): &(&String, &Bytes)| {
        let size = content.len();
        let class = if bucket.archived.lock().unwrap().contains(*key) { "GLACIER" } else { "STANDARD" };
        format!(
            "<Contents><Key>{key}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>1</ETag>\
             <Size>{size}</Size><StorageClass>{class}</StorageClass></Contents>"
        )
    };
    let entries: String = page.iter().map(entry).collect();
    if let Some(end) = bucket.listing_end {
        return format!("<ListBucketResult>{entries}{end}</ListBucketResult>").into_response();
    }
    let more = page.len() < found.len();
    let token =
        page.last().filter(|_| more).map(|(key, _)| format!("<NextContinuationToken>{key}</NextContinuationToken>"));
    let token = token.unwrap_or_default();
    format!("<ListBucketResult><IsTruncated>{more}</IsTruncated>{entries}{token}</ListBucketResult>").into_response()
}

async fn back_up(client: &Client, store: &Store) -> Result<Created, BackupError> {
    thalweg_backup::create(client, store, &[], SystemClock.now(), &Progress::default()).await
}

async fn write(client: &Client, stream: &StreamName, count: usize) {
    for number in 0..count {
        client.append(stream, vec![Record::new(number.to_string(), vec![7; 20_000])]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_takes_backups_and_gives_them_back_through_throttling_and_interruptions() {
    let bucket = Arc::<Bucket>::default();
    let store = store(&serve(&bucket).await, "s3://logs/thalweg", "key");
    let plan = |faults: &[Option<Fault>]| bucket.faults.lock().unwrap().extend(faults);
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let (client, name): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&name, 2).await.unwrap();
    write(&client, &name, 40).await;

    plan(&[None, Some(Fault::Hang)]);
    tokio::select! {
        created = back_up(&client, &store) => panic!("an upload cannot end: {created:?}"),
        () = bucket.hangs.notified() => {}
    }
    assert!(manifest::list(&store).await.unwrap().backups.is_empty(), "no part of a backup is taken for one");

    plan(&[Some(Fault::SlowDown), Some(Fault::CutOff), Some(Fault::SlowDown)]);
    let first = back_up(&client, &store).await.unwrap().backup;
    assert_eq!((first.streams[0].records, bucket.faults.lock().unwrap().len()), (40, 0));
    write(&client, &name, 10).await;
    let Created { backup: second, new_bytes, .. } = back_up(&client, &store).await.unwrap();
    assert!(new_bytes < first.streams[0].bytes, "only new records are uploaded");

    assert_eq!(manifest::find(&store, None).await.unwrap(), second);
    let verified = thalweg_backup::verify(&store, &second, &Progress::default()).await.unwrap();
    assert_eq!((verified.records, verified.damage), (50, Vec::new()));
    let copy: StreamName = "copy".parse().unwrap();
    assert_eq!(restore(&client, &store, &second, &copy).await.records, 50);
    let records = async |stream| records(&client, stream).await.into_values().flatten().collect::<Vec<_>>();
    assert_eq!(records(&copy).await, records(&name).await);
}

#[tokio::test]
async fn a_wrong_key_and_a_missing_bucket_are_named() {
    let endpoint = serve(&Arc::default()).await;
    for (place, key, told) in [("s3://logs/x", "other", "InvalidAccessKeyId"), ("s3://none/x", "key", "NoSuchBucket")] {
        let store = store(&endpoint, place, key);
        let listed = manifest::list(&store).await.unwrap_err().to_string();
        let written =
            manifest::write_backup(&store, UnixMillis(0), String::new(), Made::default(), Vec::new(), Vec::new()).await;
        let written = written.unwrap_err().to_string();
        assert!(listed.contains(told) && written.contains(told), "{listed}\n{written}");
    }
}

#[tokio::test]
async fn backups_in_a_bucket_are_listed_with_what_others_left_there() {
    let bucket = Arc::<Bucket>::default();
    let store = store(&serve(&bucket).await, "s3://logs/thalweg", "key");
    assert!(manifest::list(&store).await.unwrap().backups.is_empty());
    for created in [1_800_000_000_000, 1_700_000_000_000].map(UnixMillis) {
        manifest::write_backup(&store, created, "c1".to_owned(), Made::default(), Vec::new(), Vec::new())
            .await
            .unwrap();
    }
    let stray = |name: &str| bucket.objects.lock().unwrap().insert(format!("thalweg/backups/{name}"), "{\"fo".into());
    let _ = (stray("notes.txt"), stray("half.json"));
    let listed = manifest::list(&store).await.unwrap();
    let times: Vec<u64> = listed.backups.iter().map(|backup| backup.created_ms).collect();
    assert_eq!(times, [1_700_000_000_000, 1_800_000_000_000], "the oldest comes first");
    assert!(listed.unreadable[0].1.to_string().contains("half.json"), "a partial upload is named: {listed:?}");
    assert_eq!(manifest::find(&store, None).await.unwrap().created_ms, 1_800_000_000_000);
    let unknown = manifest::find(&store, Some("none")).await.unwrap_err();
    assert!(unknown.to_string().contains("there is no backup `none`"), "{unknown}");
}

async fn write_empty(store: &Store, hour: u64) -> Result<String, BackupError> {
    let created = UnixMillis(1_800_000_000_000 + hour * 3_600_000);
    Ok(manifest::write_backup(store, created, "c1".to_owned(), Made::default(), Vec::new(), Vec::new()).await?.id)
}

async fn ids(store: &Store) -> Vec<String> {
    manifest::list(store).await.unwrap().backups.into_iter().map(|backup| backup.id).collect()
}

/// A bucket with Object Lock refuses uploads without one, and other storage refuses the header.
#[tokio::test]
async fn uploads_have_a_checksum_unless_the_storage_does_not_know_it() {
    let bucket = Arc::<Bucket>::default();
    let access = access(&serve(&bucket).await, "key");
    let without = S3Access { without_checksums: true, ..access.clone() };
    for (access, checked) in [(access, 1), (without, 0)] {
        bucket.checked.lock().unwrap().clear();
        let store = "s3://logs/x".parse::<Location>().unwrap().create(&access).unwrap();
        write_empty(&store, 0).await.unwrap();
        assert_eq!(bucket.checked.lock().unwrap().len(), checked);
    }
}

/// The retries of the library take three minutes.
#[tokio::test]
async fn a_time_limit_ends_a_request_with_the_last_error() {
    let bucket = Arc::<Bucket>::default();
    let endpoint = serve(&bucket).await;
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent_endpoint = format!("http://{}", silent.local_addr().unwrap());
    for (endpoint, told) in [(endpoint, "SlowDown"), (silent_endpoint, "did not respond within 2")] {
        bucket.faults.lock().unwrap().extend([Some(Fault::SlowDown); 100]);
        let access = S3Access { timeout: Some(Duration::from_secs(2)), ..access(&endpoint, "key") };
        let store = "s3://logs/a/records".parse::<Location>().unwrap().create(&access).unwrap();
        let begun = Instant::now();
        let error = write_empty(&store, 0).await.unwrap_err().to_string();
        assert!(error.contains(told), "{error}");
        assert!(begun.elapsed() < Duration::from_secs(30), "{:?}: {error}", begun.elapsed());
    }
}

#[tokio::test]
async fn a_prefix_is_taken_as_it_is_typed_and_backups_under_the_encoded_one_are_found() {
    let bucket = Arc::<Bucket>::default();
    let endpoint = serve(&bucket).await;
    let typed = "Köln ~50% a+b/x";
    let open = || store(&endpoint, &format!("s3://logs/{typed}/"), "key");
    let new = write_empty(&open(), 0).await.unwrap();
    let key = bucket.objects.lock().unwrap().keys().next().cloned().unwrap();
    assert_eq!(key, format!("{typed}/backups/{new}.json"));

    // What an earlier version has written.
    let content = bucket.objects.lock().unwrap().remove(&key).unwrap();
    let encoded = "K%C3%B6ln %7E50%25 a+b/x";
    bucket.objects.lock().unwrap().insert(format!("{encoded}/backups/{new}.json"), content);
    assert_eq!(ids(&open()).await, [new.as_str()]);
    let next = write_empty(&open(), 1).await.unwrap();
    assert_eq!(ids(&open()).await, [new, next], "later backups share the records of earlier ones");
    assert!(bucket.objects.lock().unwrap().keys().all(|key| key.starts_with(encoded)));
}

#[tokio::test]
async fn an_object_with_an_odd_name_hides_no_other_one() {
    let bucket = Arc::new(Bucket { page_max: Some(1000), ..Bucket::default() });
    let store = store(&serve(&bucket).await, "s3://logs/x", "key");
    let mut written = Vec::new();
    for hour in 0..20 {
        written.push(write_empty(&store, hour).await.unwrap());
    }
    for odd in [format!("{}//x", written[3]), format!("{}//y", written[3]), "../z".to_owned(), "zz//".to_owned()] {
        bucket.objects.lock().unwrap().insert(format!("x/backups/{odd}"), Bytes::new());
    }
    assert_eq!(ids(&store).await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_backups_free_space_in_a_bucket() {
    let bucket = Arc::new(Bucket { page_max: Some(1000), ..Bucket::default() });
    let store = store(&serve(&bucket).await, "s3://logs/nightly backups", "key");
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let (client, name): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&name, 2).await.unwrap();
    let mut backups = Vec::new();
    for _ in 0..3 {
        write(&client, &name, 10).await;
        backups.push(back_up(&client, &store).await.unwrap().backup);
    }
    let old: Vec<String> = thalweg_backup::superseded(&backups, 1, None).iter().map(|old| old.id.clone()).collect();
    assert_eq!(old.len(), 2);
    let objects = || bucket.objects.lock().unwrap().len();
    let before = objects();
    let deleted = thalweg_backup::delete(&store, &old, Free::Now, SystemClock.now()).await.unwrap();
    assert_eq!((deleted.backups.len(), objects()), (2, before - 4), "the last backup uses all records");
    let last = &backups[2];
    let verified = thalweg_backup::verify(&store, last, &Progress::default()).await.unwrap();
    assert_eq!((verified.records, verified.damage), (30, Vec::new()));
}

#[tokio::test]
async fn a_listing_ends_at_an_empty_token_and_fails_at_a_repeated_one() {
    let empty = "<IsTruncated>false</IsTruncated><NextContinuationToken></NextContinuationToken>";
    let repeated = "<IsTruncated>true</IsTruncated><NextContinuationToken>x</NextContinuationToken>";
    for (end, is_complete) in [(empty, true), (repeated, false)] {
        let bucket = Arc::new(Bucket { listing_end: Some(end), ..Bucket::default() });
        let store = store(&serve(&bucket).await, "s3://logs/x", "key");
        write_empty(&store, 0).await.unwrap();
        match tokio::time::timeout(Duration::from_secs(60), manifest::list(&store)).await.expect("the listing ends") {
            Ok(listed) => assert!(is_complete && listed.backups.len() == 1, "{listed:?}"),
            Err(error) => {
                assert!(!is_complete && error.to_string().contains("repeats a continuation token"), "{error}")
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_can_skip_an_archived_object_and_a_new_backup_writes_it_again() {
    let bucket = Bucket::with_full_pages();
    let store = store(&serve(&bucket).await, "s3://logs/x", "key");
    let cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let (client, name): (_, StreamName) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&name, 1).await.unwrap();
    for _ in 0..2 {
        write(&client, &name, 5).await;
        back_up(&client, &store).await.unwrap();
    }
    let oldest = bucket.sizes("x/records/").into_keys().next().unwrap();
    bucket.archive(oldest);

    let earlier = manifest::find(&store, None).await.unwrap();
    let (stream, partial) = (&earlier.streams[0], "partial".parse::<StreamName>().unwrap());
    let (name, now) = (partial.clone(), SystemClock.now());
    let skipping = Restore { backup: &earlier, stream, name, retention_hours: None, skip_damaged: true, now };
    thalweg_backup::restore(&client, &store, skipping, &Progress::default()).await.unwrap();
    assert_eq!(records(&client, &partial).await.values().flatten().count(), 5);
    client.streams().delete(&partial).await.unwrap();
    let is_gone = async || client.streams().describe(&partial).await.is_err().then_some(());
    eventually("the partial copy is deleted", Duration::from_secs(60), is_gone).await.unwrap();

    let backup = back_up(&client, &store).await.unwrap().backup;
    let verified = thalweg_backup::verify(&store, &backup, &Progress::default()).await.unwrap();
    assert_eq!((verified.records, verified.damage), (10, Vec::new()));
}
