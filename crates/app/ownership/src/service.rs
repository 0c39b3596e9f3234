//! OwnershipService, and the problems that the controller's leader reports for the cluster.

use thalweg_catalog::Catalog;
use thalweg_proto::v1::ownership_service_server::OwnershipService;
use thalweg_proto::v1::{DescribeOwnershipRequest, DescribeOwnershipResponse, TakeOverRequest, TakeOverResponse};
use tonic::{Request, Response, Status};

use crate::{Owner, state};

impl Owner {
    /// Passes the problems of the ownership to `set` while this node leads the controller. Ends with the node.
    pub async fn report(self, set: impl Fn(Vec<String>) + Send + Sync) {
        let due = |catalog: &Catalog| Some(state::problems(catalog, &self.node.job_terms.borrow()));
        self.node.while_leading(due, |problems| async { set(problems) }, || set(Vec::new())).await;
    }
}

#[tonic::async_trait]
impl OwnershipService for Owner {
    async fn describe_ownership(
        &self,
        _: Request<DescribeOwnershipRequest>,
    ) -> Result<Response<DescribeOwnershipResponse>, Status> {
        let ownership = Some(state::describe(&self.catalog(), &self.terms()));
        Ok(Response::new(DescribeOwnershipResponse { ownership }))
    }

    async fn take_over(&self, _: Request<TakeOverRequest>) -> Result<Response<TakeOverResponse>, Status> {
        let changes = self.take_all().await?;
        let ownership = Some(state::describe(&self.catalog(), &self.terms()));
        Ok(Response::new(TakeOverResponse { ownership, changes }))
    }
}
