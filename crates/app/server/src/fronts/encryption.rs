//! The EncryptionService, through which operators enable encryption at rest and manage its keys.

use std::sync::Arc;
use std::time::Duration;

use thalweg_access::ADMINISTER;
use thalweg_catalog::{CatalogOperation, EncryptionChange, FeatureLevel, NodeKeys, Refusal, Stream};
use thalweg_controller::{ClusterImage, refusal_error};
use thalweg_delivery::Outside;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::encryption;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::encryption_service_server::{EncryptionService, EncryptionServiceServer};
use thalweg_proto::v1::{
    AddKmsKeyRequest, AddKmsKeyResponse, DescribeEncryptionRequest, DescribeEncryptionResponse,
    RemoveEncryptionKeyRequest, RemoveEncryptionKeyResponse, SetEncryptionModeRequest, SetEncryptionModeResponse,
    UseEncryptionKeyRequest, UseEncryptionKeyResponse,
};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use super::{Front, FrontParts};
use crate::kms;

/// How long the nodes may take to read and report a key file that was changed just before a call.
const KEY_FILE_DELAY: Duration = Duration::from_secs(3);

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let api =
        EncryptionApi { node: parts.node.clone(), image: parts.core.image(), outside: parts.calling.outside.clone() };
    Front::default().service(EncryptionServiceServer::new(api))
}

struct EncryptionApi {
    node: NodeHandles,
    image: watch::Receiver<Arc<ClusterImage>>,
    outside: Outside,
}

impl EncryptionApi {
    async fn check_level(&self) -> Result<(), WireError> {
        match self.node.has_level(FeatureLevel::OWNERSHIP).await {
            true => Ok(()),
            false => Err(not_upgraded(Reason::InUse, "encrypted streams")),
        }
    }

    /// Repeats a check with each new image, until it passes or [`KEY_FILE_DELAY`] has elapsed.
    async fn checked<T>(&self, check: impl Fn(NodeKeys<'_>) -> Result<T, Refusal>) -> Result<T, WireError> {
        self.check_level().await?;
        let mut images = self.image.clone();
        let deadline = Instant::now() + KEY_FILE_DELAY;
        loop {
            let image = images.borrow_and_update().clone();
            let refusal = match check(image.node_keys()) {
                Ok(value) => return Ok(value),
                Err(refusal) => refusal,
            };
            if !matches!(timeout_at(deadline, images.changed()).await, Ok(Ok(()))) {
                return Err(refusal_error(&refusal));
            }
        }
    }

    async fn change(&self, change: EncryptionChange) -> Result<(), WireError> {
        (self.node.change)(CatalogOperation::ChangeEncryption(change)).await.map(drop)
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl EncryptionService for EncryptionApi {
    async fn set_encryption_mode(
        &self,
        request: Request<SetEncryptionModeRequest>,
    ) -> Answer<SetEncryptionModeResponse> {
        let mode = encryption::mode(request.get_ref().mode)?;
        self.checked(|keys| keys.check_mode(mode)).await?;
        self.change(EncryptionChange::SetMode(mode)).await?;
        Ok(Response::new(SetEncryptionModeResponse {}))
    }

    async fn add_kms_key(&self, request: Request<AddKmsKeyRequest>) -> Answer<AddKmsKeyResponse> {
        let request = request.into_inner();
        let name = encryption::key_name(&request.name)?;
        let key = encryption::kms_key(request.key.unwrap_or_default());
        self.checked(|keys| keys.catalog.check_kms_key(&name, &key)).await?;
        let image = self.image.borrow().clone();
        // The client would repeat a retriable error until its timeout, and the operator would wait for the cause.
        let trial = kms::check(&self.outside, &image.catalog, &name, &key).await;
        trial.map_err(|error| WireError::new(Reason::InvalidArgument, error.to_string()))?;
        self.change(EncryptionChange::PutKmsKey { name, key }).await?;
        Ok(Response::new(AddKmsKeyResponse {}))
    }

    async fn use_encryption_key(&self, request: Request<UseEncryptionKeyRequest>) -> Answer<UseEncryptionKeyResponse> {
        let name = encryption::key_name(&request.get_ref().name)?;
        // The previous content of the files would pass the check too, and would select the wrong line.
        tokio::time::sleep(KEY_FILE_DELAY).await;
        let rotation = self.checked(|keys| keys.rotation(&name)).await?;
        self.change(EncryptionChange::Rotate(vec![rotation])).await?;
        Ok(Response::new(UseEncryptionKeyResponse {}))
    }

    async fn remove_encryption_key(
        &self,
        request: Request<RemoveEncryptionKeyRequest>,
    ) -> Answer<RemoveEncryptionKeyResponse> {
        let name = encryption::key_name(&request.get_ref().name)?;
        self.check_level().await?;
        self.change(EncryptionChange::RemoveKey(name)).await?;
        Ok(Response::new(RemoveEncryptionKeyResponse {}))
    }

    async fn describe_encryption(
        &self,
        request: Request<DescribeEncryptionRequest>,
    ) -> Answer<DescribeEncryptionResponse> {
        let permit = CallerPermit::of(&request);
        let image = self.image.borrow().clone();
        if image.catalog.cluster().is_none() {
            return Err(WireError::new(Reason::Unavailable, "this node has not joined its cluster yet").into());
        }
        let is_administrator = permit.covers(Shown::Action(ADMINISTER, None));
        let is_visible = |stream: &Stream| {
            let may = |action| permit.covers(Shown::Action(action, Some(stream.id)));
            is_administrator || may("DescribeStream") || may("DescribeStreamSummary")
        };
        Ok(Response::new(encryption::to_status(image.node_keys().status(is_administrator, is_visible))))
    }
}
