//! Shows the error output of a delivery to a caller that may read its stream.

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::ListRefusedRecordsResponse;

use super::DeliveryApi;
use crate::definition::Definition;
use crate::retry::{Source, listing};
use crate::target::{Target, TargetError};

impl DeliveryApi {
    pub(super) async fn refused(
        &self,
        name: &str,
        permit: &CallerPermit,
    ) -> Result<ListRefusedRecordsResponse, WireError> {
        self.jobs.must_not_be_held()?;
        // A node has one object of an error output in memory at a time.
        let _turn = self.retries.lock().await;
        let found = self.jobs.find(name).await?;
        let definition: Definition = serde_json::from_str(&found.job.definition)
            .map_err(|error| WireError::new(Reason::Internal, error.to_string()))?;
        let failed = |error: TargetError| WireError::new(Reason::Unavailable, error.to_string());
        let catalog = self.catalog.borrow().clone();
        let parsed = definition.for_plan(catalog.feature_level()).parse(name).map_err(|error| failed(error.into()))?;
        let target = Target::of(&parsed, &catalog, &self.outside, None).map_err(failed)?;
        let (Some(errors), Some(output)) = (&target.errors, &parsed.errors) else {
            return Ok(ListRefusedRecordsResponse::default());
        };
        let source = Source { client: &self.client, stream: &found.stream, created_at: found.group.created_at };
        let only = (!permit.covers(Shown::AnyRecords)).then_some(&source);
        listing::newest(&**errors, output.template(), name, only).await.map_err(failed)
    }
}
