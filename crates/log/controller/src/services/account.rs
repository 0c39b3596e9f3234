//! The access keys of the cluster.
//!
//! Holds: a secret leaves this node only in the answer to the call that created the key, and in the
//! request to the controller.

use std::sync::Arc;

use thalweg_catalog::{AccessKey, CatalogOperation, Refusal, Secret};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{self, CreateAccessKeyRequest, CreateAccessKeyResponse, ListAccessKeysResponse};
use thalweg_proto::wire;

use super::cluster::ClusterApi;
use super::forward::must_be_member;
use super::refusals;

impl ClusterApi {
    /// Creates a key from the given id and secret, or from random ones. They are drawn here, once, so
    /// that the request to the controller can be repeated if an answer is lost.
    pub(super) async fn create_key(
        &self,
        request: CreateAccessKeyRequest,
    ) -> Result<CreateAccessKeyResponse, WireError> {
        let CreateAccessKeyRequest { id, secret, description, allowed_actions, restricted, streams } = request;
        let allowed = wire::allowed_actions(restricted, allowed_actions);
        let streams = wire::allowed_streams(streams);
        let (id, secret) = match (id.is_empty(), secret.is_empty()) {
            (true, true) => (self.node().random.access_key_id(), self.node().random.access_key_secret()),
            (false, false) => (id, secret),
            _ => {
                let message =
                    "specify both the id and the secret of the access key, or omit both to have them generated";
                return Err(WireError::new(Reason::InvalidArgument, message));
            }
        };
        let (keyed, kept) = (id.clone(), Secret::new(&*secret));
        let operation = CatalogOperation::CreateAccessKey { id: keyed, secret: kept, description, allowed, streams };
        self.mutator.mutate(operation, self.mutator.deadline()).await?;
        let key = self.node().image.borrow().catalog.access_key(&id).cloned();
        let key = key.ok_or_else(|| refusals::wire_error(&Refusal::AccessKeyUnknown { id }))?;
        Ok(CreateAccessKeyResponse { key: Some(described(&key)), secret })
    }

    /// The jobs that an access key has created.
    pub(super) fn jobs_of_key(&self, id: &str) -> Vec<v1::JobOfKey> {
        let catalog = self.node().image.borrow().catalog.clone();
        let created = catalog.jobs().filter(|(_, _, job)| job.created_by.as_deref() == Some(id));
        created
            .map(|(stream, group, job)| v1::JobOfKey {
                kind: job.kind.noun().to_owned(),
                name: group.job_name().unwrap_or_default().to_owned(),
                stream_name: stream.name.to_string(),
            })
            .collect()
    }

    pub(super) fn list_keys(&self) -> Result<ListAccessKeysResponse, WireError> {
        must_be_member(&self.mutator.forwarder.membership)?;
        let catalog = self.node().image.borrow().catalog.clone();
        Ok(ListAccessKeysResponse { keys: catalog.access_keys().map(described).collect() })
    }
}

fn described(key: &Arc<AccessKey>) -> v1::AccessKey {
    v1::AccessKey {
        id: key.id.clone(),
        description: key.description.clone(),
        created_ms: key.created_at.0,
        restricted: key.allowed.is_some(),
        allowed_actions: key.allowed.iter().flatten().cloned().collect(),
        streams: key.streams.iter().flatten().cloned().collect(),
    }
}
