//! The HistoryService: the store for clients, and the samples of this node for the voters.

use parking_lot::Mutex;
use thalweg_catalog::Catalog;
use thalweg_memory::Share;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::history_service_server::HistoryService;
use thalweg_proto::v1::{GetHistoryRequest, GetHistoryResponse, ReaderKind, SampleNodeRequest, SampleNodeResponse};
use thalweg_types::NodeId;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::store::{Store, Subject};

type Measure = Box<dyn Fn(&Catalog) -> SampleNodeResponse + Send + Sync>;

/// The part of one node in the history of its cluster.
pub struct History {
    pub(crate) id: NodeId,
    pub(crate) node: NodeHandles,
    pub(crate) store: Mutex<Store>,
    measure: Measure,
    run_id: u64,
    started: Instant,
}

impl History {
    /// An empty history. `measure` returns the streams, the readers and the disk of this node.
    pub fn new(
        id: NodeId,
        node: NodeHandles,
        memory: Share,
        measure: impl Fn(&Catalog) -> SampleNodeResponse + Send + Sync + 'static,
    ) -> History {
        let run_id = node.seed.wrapping_add(node.clock.now().0);
        History {
            id,
            node,
            store: Mutex::new(Store::new(memory)),
            measure: Box::new(measure),
            run_id,
            started: Instant::now(),
        }
    }

    pub(crate) fn sample(&self) -> SampleNodeResponse {
        let catalog = self.node.catalog.borrow().clone();
        let uptime_ms = self.started.elapsed().as_millis() as u64;
        SampleNodeResponse { run_id: self.run_id, uptime_ms, ..(self.measure)(&catalog) }
    }
}

#[tonic::async_trait]
impl HistoryService for History {
    async fn get_history(&self, request: Request<GetHistoryRequest>) -> Result<Response<GetHistoryResponse>, Status> {
        let permit = CallerPermit::of(&request);
        let request = request.into_inner();
        let catalog = self.node.catalog.borrow().clone();
        let subject = match request.reader_kind() {
            _ if request.node_id != 0 => Some(Subject::Node(NodeId(request.node_id))),
            ReaderKind::Kcl if !permit.covers(Shown::Application(&request.reader_name)) => {
                let text = "the history of a KCL application needs an access key with access to its lease table";
                return Err(WireError::new(Reason::PermissionDenied, text).into());
            }
            kind => Subject::named(&catalog, &request.stream_name, kind, &request.reader_name),
        };
        Ok(Response::new(subject.map(|subject| self.store.lock().read(&subject)).unwrap_or_default()))
    }

    async fn sample_node(&self, _: Request<SampleNodeRequest>) -> Result<Response<SampleNodeResponse>, Status> {
        Ok(Response::new(self.sample()))
    }
}
