//! The buckets and the webhook: one HTTP server on the clients' side, which remembers which node changed what.
//!
//! It implements the part of S3 that the product uses, keeps the objects in memory, and checks no signatures.
//! A key begins with its bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use jiff::Timestamp;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use thalweg_types::{Clock, SystemClock};

use super::ledger::{self, RecordId};
use crate::net;

const PORT: u16 = 9000;
/// The path of the webhook.
pub(super) const HOOK: &str = "hook";
/// The bucket of the deliveries.
pub(super) const LAKE: &str = "lake";

/// The URL of the server.
pub(super) fn url() -> String {
    format!("http://{}:{PORT}", net::address(net::CLIENTS))
}

/// Which requests the storage answers with 503.
#[derive(Clone, Debug, Default)]
pub(super) enum Outage {
    #[default]
    None,
    /// All requests for keys with this prefix.
    Below(String),
    /// Uploads of backups. Tiering continues, also in the same location.
    BackupUploads,
}

/// Something that only the owner of a cluster's destinations and locations may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    CallsWebhook,
    Delivers,
    ChangesBackups,
    ChangesTieredObjects,
}

impl Action {
    /// The action of writing or deleting a key. Ownership marks and probes are none, because any cluster may write them.
    fn of_change(key: &str) -> Option<Action> {
        let has_folder = |name: &str| key.split('/').any(|folder| folder == name);
        if key.split('/').next() == Some(LAKE) {
            Some(Action::Delivers)
        } else if has_folder("tiered") {
            has_folder("records").then_some(Action::ChangesTieredObjects)
        } else {
            ["backups", "streams", "records", "tables"].into_iter().any(has_folder).then_some(Action::ChangesBackups)
        }
    }
}

#[derive(Debug)]
struct Object {
    content: Bytes,
    modified: Timestamp,
    /// Number of the upload, which serves as the ETag.
    version: u64,
    writer: IpAddr,
}

#[derive(Debug, Default)]
struct Storage {
    objects: BTreeMap<String, Object>,
    uploads: u64,
    outage: Outage,
    actions: BTreeSet<(IpAddr, Action)>,
    called_with: Vec<RecordId>,
}

/// The buckets and the webhook.
#[derive(Debug, Default)]
pub(super) struct Outside(Mutex<Storage>);

impl Outside {
    /// Starts the server. It runs until the process ends.
    pub(super) async fn start() -> anyhow::Result<Arc<Outside>> {
        let outside = Arc::<Outside>::default();
        let listener = tokio::net::TcpListener::bind((net::address(net::CLIENTS), PORT)).await?;
        let router = Router::new().fallback(serve).with_state(outside.clone());
        let service = router.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, service).await });
        Ok(outside)
    }

    pub(super) fn set_outage(&self, outage: Outage) {
        self.0.lock().outage = outage;
    }

    pub(super) fn get(&self, key: &str) -> Option<Bytes> {
        self.0.lock().objects.get(key).map(|object| object.content.clone())
    }

    /// Deletes an object, and returns its content.
    pub(super) fn lose(&self, key: &str) -> Option<Bytes> {
        self.0.lock().objects.remove(key).map(|object| object.content)
    }

    /// Number of uploads so far.
    pub(super) fn uploads(&self) -> u64 {
        self.0.lock().uploads
    }

    /// The keys with this prefix that one of `writers` has written after the first `uploads`, in the order of writing.
    pub(super) fn written(&self, prefix: &str, writers: &[IpAddr], uploads: u64) -> Vec<String> {
        let storage = self.0.lock();
        let is_wanted = |object: &Object| object.version > uploads && writers.contains(&object.writer);
        let mut found: Vec<_> = storage.below(prefix).filter(|(_, object)| is_wanted(object)).collect();
        found.sort_by_key(|(_, object)| object.version);
        found.into_iter().map(|(key, _)| key.clone()).collect()
    }

    /// The records in all objects with this prefix.
    pub(super) fn records_below(&self, prefix: &str) -> Vec<RecordId> {
        self.0.lock().below(prefix).flat_map(|(_, object)| ledger::ids_in(&object.content)).collect()
    }

    /// The records of all calls of the webhook.
    pub(super) fn called_with(&self) -> Vec<RecordId> {
        self.0.lock().called_with.clone()
    }

    /// Returns and forgets what these nodes have done.
    pub(super) fn take_actions(&self, nodes: &[IpAddr]) -> BTreeSet<Action> {
        let mut storage = self.0.lock();
        storage.actions.extract_if(.., |(node, _)| nodes.contains(node)).map(|(_, action)| action).collect()
    }
}

struct Request {
    from: IpAddr,
    method: Method,
    /// For a listing, the bucket.
    key: String,
    query: BTreeMap<String, String>,
    headers: HeaderMap,
    body: Bytes,
}

impl Request {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// The key, or the prefix of a listing.
    fn subject(&self) -> String {
        self.parameter("prefix").map_or_else(|| self.key.clone(), |prefix| format!("{}/{prefix}", self.key))
    }
}

async fn serve(
    State(outside): State<Arc<Outside>>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
    let request = Request { from: from.ip(), method, key: key_of(uri.path()), query, headers, body };
    outside.0.lock().answer(&request)
}

fn key_of(path: &str) -> String {
    percent_decode_str(path.trim_matches('/')).decode_utf8_lossy().into_owned()
}

impl Storage {
    fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Object)> {
        self.objects.range(prefix.to_owned()..).take_while(move |(key, _)| key.starts_with(prefix))
    }

    fn answer(&mut self, request: &Request) -> Response {
        if request.key == HOOK {
            self.actions.insert((request.from, Action::CallsWebhook));
            self.called_with.extend(ledger::ids_in(&request.body));
            return StatusCode::NO_CONTENT.into_response();
        }
        let is_change = request.method == Method::PUT || request.method == Method::DELETE;
        let action = Action::of_change(&request.key).filter(|_| is_change);
        let is_down = match &self.outage {
            Outage::None => false,
            Outage::Below(prefix) => request.subject().starts_with(prefix),
            Outage::BackupUploads => action == Some(Action::ChangesBackups),
        };
        if is_down {
            return refusal(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable");
        }
        self.actions.extend(action.map(|action| (request.from, action)));
        match request.method {
            Method::PUT => self.put(request),
            Method::DELETE => {
                self.objects.remove(&request.key);
                StatusCode::NO_CONTENT.into_response()
            }
            Method::GET if request.parameter("list-type").is_some() => self.list(request),
            Method::GET | Method::HEAD => match self.objects.get(&request.key) {
                Some(object) => download(object, request.header("range")),
                None => refusal(StatusCode::NOT_FOUND, "NoSuchKey"),
            },
            _ => refusal(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed"),
        }
    }

    fn put(&mut self, request: &Request) -> Response {
        let present = self.objects.get(&request.key).map(|object| etag(object.version));
        let must_be_new = request.header("if-none-match").is_some();
        let differs = request.header("if-match").is_some_and(|wanted| Some(wanted) != present.as_deref());
        if (must_be_new && present.is_some()) || differs {
            return refusal(StatusCode::PRECONDITION_FAILED, "PreconditionFailed");
        }
        let content = match request.header("x-amz-copy-source").map(|source| self.objects.get(&key_of(source))) {
            None => request.body.clone(),
            Some(Some(source)) => source.content.clone(),
            Some(None) => return refusal(StatusCode::NOT_FOUND, "NoSuchKey"),
        };
        self.uploads += 1;
        let modified = Timestamp::from_millisecond(SystemClock.now().0 as i64).expect("the present is a valid time");
        let object = Object { content, modified, version: self.uploads, writer: request.from };
        self.objects.insert(request.key.clone(), object);
        let etag = etag(self.uploads);
        let copied = format!("<CopyObjectResult><ETag>{etag}</ETag></CopyObjectResult>");
        ([("etag", etag)], copied).into_response()
    }

    fn list(&self, request: &Request) -> Response {
        let prefix = request.parameter("prefix").unwrap_or_default();
        let after = request.parameter("continuation-token").or(request.parameter("start-after")).unwrap_or_default();
        let keys_max = request.parameter("max-keys").and_then(|max| max.parse().ok()).unwrap_or(1_000);
        let whole_prefix = format!("{}/{prefix}", request.key);
        let mut entries = BTreeMap::new();
        for (key, object) in self.below(&whole_prefix) {
            let name = &key[request.key.len() + 1..];
            let folder_end = request.parameter("delimiter").and_then(|delimiter| name[prefix.len()..].find(delimiter));
            let name = folder_end.map_or(name, |end| &name[..=prefix.len() + end]);
            if name > after {
                entries.insert(name, folder_end.is_none().then_some(object));
            }
        }
        let page: Vec<_> = entries.iter().take(keys_max).collect();
        let is_truncated = page.len() < entries.len();
        let mut xml = format!("<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>");
        for (name, object) in page.iter().filter_map(|(name, object)| Some((name, (**object)?))) {
            xml += &format!(
                "<Contents><Key>{name}</Key><LastModified>{}</LastModified><ETag>{}</ETag><Size>{}</Size></Contents>",
                object.modified,
                etag(object.version),
                object.content.len()
            );
        }
        for (name, _) in page.iter().filter(|(_, object)| object.is_none()) {
            xml += &format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>");
        }
        if let Some((last, _)) = page.last().filter(|_| is_truncated) {
            xml += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        (xml + "</ListBucketResult>").into_response()
    }
}

fn download(object: &Object, range: Option<&str>) -> Response {
    let modified = object.modified.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
    let headers = [("etag", etag(object.version)), ("last-modified", modified)];
    let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
        return (headers, object.content.clone()).into_response();
    };
    let size = object.content.len();
    let part = match (first.parse::<usize>(), last.parse::<usize>()) {
        (Ok(first), Ok(last)) => first..size.min(last + 1),
        (Ok(first), Err(_)) => first..size,
        (Err(_), suffix) => size.saturating_sub(suffix.unwrap_or(0))..size,
    };
    if part.is_empty() {
        return refusal(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange");
    }
    let range = [("content-range", format!("bytes {}-{}/{size}", part.start, part.end - 1))];
    (StatusCode::PARTIAL_CONTENT, headers, range, object.content.slice(part)).into_response()
}

fn etag(version: u64) -> String {
    format!("\"{version}\"")
}

fn refusal(status: StatusCode, code: &str) -> Response {
    (status, format!("<Error><Code>{code}</Code></Error>")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_data_are_actions_of_an_owner_and_marks_are_not() {
        assert_eq!(Action::of_change("lake/archive/2026/x"), Some(Action::Delivers));
        assert_eq!(Action::of_change("vault/site-a/backups/1.json"), Some(Action::ChangesBackups));
        assert_eq!(Action::of_change("vault/site-a/records/c/1/0/x.recent"), Some(Action::ChangesBackups));
        assert_eq!(Action::of_change("vault/site-a/tiered/c/records/1/0/x"), Some(Action::ChangesTieredObjects));
        assert_eq!(Action::of_change("vault/site-a/tiered/c/rivals/x"), None);
    }
}
