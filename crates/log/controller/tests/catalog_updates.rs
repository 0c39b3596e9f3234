//! How the catalog reaches the nodes: once as a whole, and then as changes. Each test simulates a node
//! that is registered but does not run, with a certain version or a certain state of the catalog.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::notice;
use crate::support::{LONG, TestCluster};
use thalweg_catalog::{Catalog, Changes};
use thalweg_proto::peer::controller_peer_service_client::ControllerPeerServiceClient;
use thalweg_proto::peer::{CatalogUpdate, IdentifyRequest, Report};
use thalweg_proto::v1::CreateStreamRequest;
use thalweg_raft::GroupStatus;
use thalweg_types::NodeId;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataKey};
use tonic::{Request, Status, Streaming};

/// The simulated node.
const PLAYED: u64 = 4;
const ATTEMPTS: usize = 5;
/// The leader drops a session after this long without a report, and ends its stream at the next report.
const SILENCE: Duration = Duration::from_secs(3);

/// Why the leader ended the stream. On a busy machine either can happen at any time.
#[derive(Debug)]
enum Ended {
    LeaderChanged,
    ReportWasLate,
}

impl Ended {
    fn of(status: Status) -> Ended {
        assert!(status.message().contains("does not lead"), "{status}");
        Ended::LeaderChanged
    }
}

/// Repeats a test, each time with a new cluster, until one leader has led from its beginning to its end.
/// The played node names the run that the others have worked with; its token is passed on.
async fn under_one_leader(test: impl AsyncFn(&TestCluster, u64) -> Result<(), Ended>) {
    for _ in 0..ATTEMPTS {
        let mut cluster = TestCluster::formed(PLAYED).await;
        let token = token_of_played(&cluster).await;
        cluster.kill(PLAYED).await;
        let Err(ended) = test(&cluster, token).await else { return };
        notice::repeated(format!("the leader ended the stream: {ended:?}"));
    }
    panic!("the leader ended the stream in each of {ATTEMPTS} clusters");
}

async fn token_of_played(cluster: &TestCluster) -> u64 {
    let address = format!("http://{}", cluster.nodes[&PLAYED].address);
    let mut peer = ControllerPeerServiceClient::connect(address).await.unwrap();
    peer.identify(IdentifyRequest {}).await.unwrap().into_inner().token
}

struct Played {
    incarnation: u64,
    reports: mpsc::Sender<Report>,
    updates: Streaming<CatalogUpdate>,
    leader: watch::Receiver<GroupStatus>,
    /// The leader's term just before the node attached.
    term: u64,
    attached: Instant,
    has_reported_again: bool,
}

impl Played {
    /// Attaches to the leader. Reports whether it takes changes, unless its version does not know them.
    async fn attach(cluster: &TestCluster, token: u64, takes_changes: bool) -> Result<Played, Ended> {
        let leader = cluster.leader().await;
        let known =
            cluster.until(leader, "the played node", |image| image.catalog.node(NodeId(PLAYED)).is_some()).await;
        let incarnation = known.catalog.node(NodeId(PLAYED)).unwrap().incarnation.0;
        let (reports, sent) = mpsc::channel(4);
        reports.send(report(incarnation, takes_changes)).await.unwrap();
        let address = format!("http://{}", cluster.nodes[&leader].address);
        let mut peer = ControllerPeerServiceClient::connect(address).await.unwrap();
        let mut request = Request::new(ReceiverStream::new(sent));
        let names = [("node", PLAYED.to_string()), ("run", format!("9-{token:x}")), ("cluster", cluster.cluster_id())];
        for (what, name) in names {
            let key = format!("thalweg-{what}").parse::<MetadataKey<Ascii>>().unwrap();
            request.metadata_mut().insert(key, name.parse().unwrap());
        }
        let leader = cluster.raft_status(leader);
        let (term, attached) = (leader.borrow().term, Instant::now());
        let updates = peer.attach(request).await.map_err(Ended::of)?.into_inner();
        Ok(Played { incarnation, reports, updates, leader, term, attached, has_reported_again: false })
    }

    async fn say(&mut self, takes_changes: bool) {
        self.has_reported_again = true;
        // If the stream has ended, the next update says so.
        let _ = self.reports.send(report(self.incarnation, takes_changes)).await;
    }

    /// Explains an end of the stream without an error, or panics. A deposed leader omits its error if the
    /// stream's buffer is full.
    fn cause_of_clean_end(&self) -> Ended {
        let leader = self.leader.borrow().clone();
        if !leader.leading || leader.term != self.term {
            return Ended::LeaderChanged;
        }
        let age = self.attached.elapsed();
        assert!(self.has_reported_again && age > SILENCE, "the stream ended after {age:?} under the same leader");
        Ended::ReportWasLate
    }

    /// The next update that changes the catalog.
    async fn next(&mut self) -> Result<CatalogUpdate, Ended> {
        let next = async {
            loop {
                let update = self.updates.message().await.map_err(Ended::of)?;
                let update = update.ok_or_else(|| self.cause_of_clean_end())?;
                if !update.catalog.is_empty() || !update.changes.is_empty() {
                    return Ok(update);
                }
            }
        };
        tokio::time::timeout(LONG, next).await.unwrap()
    }
}

fn report(incarnation: u64, takes_changes: bool) -> Report {
    Report { node_id: PLAYED, incarnation, takes_changes, ..Report::default() }
}

async fn create(cluster: &TestCluster, name: &str) {
    let request = CreateStreamRequest { name: name.to_owned(), shard_count: 1, ..Default::default() };
    cluster.streams(1).create_stream(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_takes_changes_has_the_leaders_catalog_by_them_alone() {
    under_one_leader(async |cluster, token| {
        create(cluster, "first").await;
        let mut played = Played::attach(cluster, token, true).await?;
        let mut catalog = Catalog::decode(&played.next().await?.catalog).unwrap();
        for stream in ["second", "third"] {
            create(cluster, stream).await;
            while !catalog.stream(&stream.parse().unwrap()).is_some_and(|stream| stream.serves()) {
                let update = played.next().await?;
                assert!(update.catalog.is_empty(), "the whole catalog was sent again");
                catalog = catalog.with(Changes::decode(&update.changes).unwrap()).unwrap();
            }
            let seen =
                cluster.until(1, "the same revision", |image| image.catalog.revision() >= catalog.revision()).await;
            if seen.catalog.revision() == catalog.revision() {
                assert_eq!(seen.catalog, Arc::new(catalog.clone()));
            }
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_a_version_that_knows_no_changes_gets_whole_catalogs() {
    under_one_leader(async |cluster, token| {
        let mut played = Played::attach(cluster, token, false).await?;
        let mut catalog = Catalog::default();
        create(cluster, "first").await;
        while catalog.stream(&"first".parse().unwrap()).is_none() {
            let update = played.next().await?;
            assert!(update.changes.is_empty());
            catalog = Catalog::decode(&update.catalog).unwrap();
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_track_gets_the_whole_catalog_without_waiting_for_a_change() {
    under_one_leader(async |cluster, token| {
        let mut played = Played::attach(cluster, token, true).await?;
        assert!(!played.next().await?.catalog.is_empty());
        create(cluster, "first").await;
        let mut last = played.next().await?;
        assert!(!last.changes.is_empty());
        played.say(false).await;
        while last.catalog.is_empty() {
            last = played.next().await?;
        }
        played.say(true).await;
        create(cluster, "second").await;
        while last.changes.is_empty() {
            last = played.next().await?;
        }
        Ok(())
    })
    .await;
}
