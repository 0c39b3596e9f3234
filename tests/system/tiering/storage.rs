//! Storage for the tests of tiering: SeaweedFS or a small server on loopback, behind a gate that can hang or refuse.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use futures::TryStreamExt;
use thalweg_backup::location::Store;
use thalweg_backup::{Location, S3Access};
use thalweg_client::Client;
use thalweg_client::deliveries::Place;
use thalweg_client::tiering::TieringStorage;
use thalweg_delivery::{Existing, Object, Storage, open_bucket};
use thalweg_egress::{Outgoing, StorageApi};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};

use crate::backup_s3;
use crate::delivery_storage::{KEY, SECRET, SeaweedFs};

/// What happens to the connections of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    Open,
    /// No byte passes until it is open again.
    Hangs,
    /// Only the uploads of records wait.
    HoldsUploads,
    /// Only the listings of record objects wait. A backup makes one after it has found the ends of the shards.
    HoldsListings,
    /// Each connection is cut.
    Closed,
}

pub(crate) struct Bucket {
    name: &'static str,
    /// The address behind the gate.
    direct: String,
    gated: String,
    gate: watch::Sender<Gate>,
    /// Notified when a request is held.
    held: Arc<Notify>,
    server: Option<SeaweedFs>,
}

impl Bucket {
    pub(crate) async fn in_memory() -> Bucket {
        Bucket::serving(&backup_s3::Bucket::with_full_pages()).await
    }

    /// The small server, with objects that the test can also change directly.
    pub(crate) async fn serving(objects: &Arc<backup_s3::Bucket>) -> Bucket {
        Bucket::behind_gate("logs", backup_s3::serve(objects).await, None).await
    }

    /// A real server, if this machine has one.
    pub(crate) async fn real() -> Bucket {
        match SeaweedFs::start().await {
            Some(server) => Bucket::behind_gate("lake", server.url.clone(), Some(server)).await,
            None => Bucket::in_memory().await,
        }
    }

    async fn behind_gate(name: &'static str, direct: String, server: Option<SeaweedFs>) -> Bucket {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gated = format!("http://{}", listener.local_addr().unwrap());
        let (gate, states) = watch::channel(Gate::Open);
        let target = direct.trim_start_matches("http://").to_owned();
        let held = Arc::new(Notify::new());
        let holds = held.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(pass(socket, target.clone(), states.clone(), holds.clone()));
            }
        });
        Bucket { name, direct, gated, gate, held, server }
    }

    pub(crate) fn is_real(&self) -> bool {
        self.server.is_some()
    }

    pub(crate) fn set(&self, gate: Gate) {
        self.gate.send_replace(gate);
    }

    /// Waits until [`Gate::HoldsUploads`] has stopped an upload.
    pub(crate) async fn holds_upload(&self) {
        tokio::time::timeout(super::PATIENCE, self.held.notified()).await.expect("a node uploads records");
    }

    /// Waits until [`Gate::HoldsListings`] has stopped a listing.
    pub(crate) async fn holds_listing(&self) {
        tokio::time::timeout(super::PATIENCE, self.held.notified()).await.expect("a backup lists its objects");
    }

    pub(crate) fn url(&self) -> String {
        format!("s3://{}/site", self.name)
    }

    pub(crate) fn endpoint(&self) -> String {
        self.gated.clone()
    }

    /// Makes it the cluster's connection `default`.
    pub(crate) async fn connect(&self, client: &Client) {
        self.connect_as(client, "default").await;
    }

    pub(crate) async fn connect_as(&self, client: &Client, name: &str) {
        let endpoint = self.endpoint();
        let place = Place { name: name.to_owned(), endpoint, key_id: KEY.to_owned(), ..Place::default() };
        client.deliveries().put_place(place, SECRET).await.unwrap();
    }

    /// Makes it the cluster's storage for tiered records.
    pub(crate) async fn give_to(&self, client: &Client, delete_after: Duration) {
        self.connect(client).await;
        let delete_after_seconds = delete_after.as_secs();
        let storage = TieringStorage { url: self.url(), delete_after_seconds, ..TieringStorage::default() };
        client.tiering().set(&storage).await.unwrap();
    }

    fn access(&self) -> S3Access {
        let (key_id, secret) = (Some(KEY.to_owned()), Some(SECRET.to_owned()));
        S3Access { key_id, secret, endpoint: Some(self.direct.clone()), ..S3Access::default() }
    }

    /// The same location for backups.
    pub(crate) fn store(&self) -> Store {
        self.url().parse::<Location>().unwrap().open(&self.access()).unwrap()
    }

    /// As [`Bucket::store`], behind the gate.
    pub(crate) fn gated_store(&self) -> Store {
        let access = S3Access { endpoint: Some(self.endpoint()), ..self.access() };
        self.url().parse::<Location>().unwrap().open(&access).unwrap()
    }

    fn objects(&self) -> Arc<dyn Storage> {
        let outgoing = Outgoing::new(vec!["127.0.0.1".parse().unwrap()], Vec::new());
        open_bucket(&StorageApi::S3.bucket(self.name), self.access(), &outgoing).unwrap()
    }

    /// The names of the objects with this text, in order.
    pub(crate) async fn names(&self, part: &str) -> Vec<String> {
        let mut names: Vec<String> = self.objects().names("site").try_collect().await.unwrap();
        names.retain(|name| name.contains(part));
        names.sort();
        names
    }

    /// The objects with tiered records.
    pub(crate) async fn tiered(&self) -> Vec<String> {
        let mut names = self.names("/records/").await;
        names.retain(|name| name.starts_with("site/tiered/"));
        names
    }

    pub(crate) async fn get(&self, name: &str) -> Bytes {
        self.objects().get(name).await.unwrap().unwrap()
    }

    /// Deletes an object, and returns what it had.
    pub(crate) async fn take(&self, name: &str) -> Bytes {
        let content = self.get(name).await;
        self.objects().delete(name).await.unwrap();
        content
    }

    pub(crate) async fn put(&self, name: &str, content: Bytes) {
        self.objects().put(Object::plain(name.to_owned(), content), Existing::Replace).await.unwrap();
    }
}

async fn pass(mut socket: TcpStream, target: String, mut gate: watch::Receiver<Gate>, held: Arc<Notify>) -> Option<()> {
    let mut server = TcpStream::connect(target).await.ok()?;
    [&socket, &server].into_iter().try_for_each(|socket| socket.set_nodelay(true)).ok()?;
    let (mut from_node, mut to_node) = socket.split();
    let (mut from_server, mut to_server) = server.split();
    let mut states = gate.clone();
    let requests = async {
        let mut buffer = vec![0; 64 * 1024];
        while let length @ 1.. = from_node.read(&mut buffer).await.ok()? {
            let bytes = &buffer[..length];
            let is_upload = bytes.starts_with(b"PUT ") && bytes.windows(9).any(|part| part == b".records ");
            let is_listing = bytes.starts_with(b"GET ") && bytes.windows(10).any(|part| part == b"records%2F");
            let holding = *states.borrow();
            if is_upload && holding == Gate::HoldsUploads || is_listing && holding == Gate::HoldsListings {
                held.notify_one();
                states.wait_for(|state| *state != holding).await.ok()?;
            }
            to_server.write_all(bytes).await.ok()?;
        }
        Some(())
    };
    let mut copy = std::pin::pin!(async {
        tokio::select! {
            _ = requests => {}
            _ = tokio::io::copy(&mut from_server, &mut to_node) => {}
        }
    });
    loop {
        let state = *gate.borrow_and_update();
        tokio::select! {
            biased;
            () = async {}, if state == Gate::Closed => return None,
            changed = gate.changed() => changed.ok()?,
            () = &mut copy, if state != Gate::Hangs => return None,
        }
    }
}
