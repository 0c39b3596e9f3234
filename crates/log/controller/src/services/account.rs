//! The access keys of the cluster.
//!
//! Holds: a secret leaves this node only in the answer to the call that generated or set it, and in the
//! request to the controller. The secret of a role is in no answer.

use thalweg_catalog::{AccessKey, CatalogOperation, KeyChange, Refusal, Secret};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::origin::Origin;
use thalweg_proto::v1::{self, CreateAccessKeyRequest, CreateAccessKeyResponse, ListAccessKeysResponse};
use thalweg_proto::{access_keys, wire};
use thalweg_types::UnixMillis;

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
        let is_role = request.trust.is_some();
        let (id, secret) = match (request.id.is_empty(), request.secret.is_empty()) {
            (false, true) if is_role => (request.id, self.node().random.access_key_secret()),
            _ if is_role => return Err(WireError::new(Reason::InvalidArgument, "give a role a name, and no secret")),
            (true, true) => (self.node().random.access_key_id(), self.node().random.access_key_secret()),
            (false, false) => (request.id, request.secret),
            _ => {
                let message =
                    "specify both the id and the secret of the access key, or omit both to have them generated";
                return Err(WireError::new(Reason::InvalidArgument, message));
            }
        };
        let key = AccessKey {
            id: id.clone(),
            secret: Secret::new(&*secret),
            description: request.description,
            allowed: wire::allowed_actions(request.restricted, request.allowed_actions),
            streams: wire::allowed_streams(request.streams),
            groups: wire::allowed_streams(request.groups),
            expires_at: request.expires_ms.filter(|ms| *ms > 0).map(UnixMillis),
            trust: request.trust.map(access_keys::trust),
            created_by_apply: request.created_by_apply,
            ..AccessKey::default()
        };
        self.mutator.mutate(CatalogOperation::create_key(key), self.mutator.deadline()).await?;
        let secret = if is_role { String::new() } else { secret };
        Ok(CreateAccessKeyResponse { key: Some(self.describe_key(&id)?), secret })
    }

    pub(super) async fn update_key(
        &self,
        request: v1::UpdateAccessKeyRequest,
    ) -> Result<v1::UpdateAccessKeyResponse, WireError> {
        if request.generate_secret && request.secret.is_some() {
            return Err(WireError::new(Reason::InvalidArgument, "either give a secret or have one generated"));
        }
        let id = request.id.clone();
        let generated = request.generate_secret.then(|| self.node().random.access_key_secret());
        let expected_version = request.expected_version;
        let mut patch = access_keys::patch(request);
        patch.secret = patch.secret.or(generated.clone().map(Secret::new));
        let change = Box::new(KeyChange::Update { id: id.clone(), patch, is_secret_generated: generated.is_some() });
        let level = self.node().image.borrow().catalog.feature_level();
        let operation = CatalogOperation::ChangeKeys { change }.expecting(expected_version, level);
        self.mutator.mutate(operation, self.mutator.deadline()).await?;
        let key = self.describe_key(&id)?;
        let secret = generated.filter(|_| key.trust.is_none()).unwrap_or_default();
        Ok(v1::UpdateAccessKeyResponse { key: Some(key), secret })
    }

    /// Describes the key that the node has identified as the origin of the running call.
    pub(super) fn caller_key(&self, would_deny: bool) -> Result<v1::DescribeCallerResponse, WireError> {
        must_be_member(&self.mutator.forwarder.membership)?;
        let key = Origin::current().caller.map(|id| self.describe_key(&id)).transpose()?;
        let catalog = self.node().image.borrow().catalog.clone();
        let nodes_with_old_key_file = catalog.nodes_with_old_key_file().map(|node| node.0).collect();
        Ok(v1::DescribeCallerResponse { key, nodes_with_old_key_file, would_deny })
    }

    pub(super) fn describe_key(&self, id: &str) -> Result<v1::AccessKey, WireError> {
        let catalog = self.node().image.borrow().catalog.clone();
        let unknown = || refusals::wire_error(&Refusal::AccessKeyUnknown { id: id.to_owned() });
        Ok(access_keys::to_key(catalog.access_key(id).ok_or_else(unknown)?, &catalog))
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
        Ok(ListAccessKeysResponse {
            keys: catalog.access_keys().map(|key| access_keys::to_key(key, &catalog)).collect(),
        })
    }
}

/// A response that tells the node's audit log which key the call has changed.
pub(super) fn about_key<T>(key: Option<v1::AccessKey>, answer: T) -> tonic::Response<T> {
    let mut response = tonic::Response::new(answer);
    if let Some(key) = key {
        response.extensions_mut().insert(key);
    }
    response
}
