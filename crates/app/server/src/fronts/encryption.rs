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
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Request, Response, Status};

use super::{Front, FrontParts};
use crate::kms;

/// How long the nodes may take to read and report a key file that was changed just before a call.
const KEY_FILE_DELAY: Duration = Duration::from_secs(3);
/// The maximum number of streams that get their own [`fallback_notice`].
const FALLBACKS_SHOWN: usize = 5;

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

    /// Waits until a condition holds, but at most for [`KEY_FILE_DELAY`].
    async fn settle(&self, is_settled: impl Fn(NodeKeys<'_>) -> bool) {
        let mut images = self.image.clone();
        let _ = timeout(KEY_FILE_DELAY, images.wait_for(|image| is_settled(image.node_keys()))).await;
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
        let is_in_a_file = |keys: NodeKeys<'_>| keys.files.values().any(|file| file.contains_key(&name));
        let is_registered = self.node.confirmed_catalog().await?.encryption_key(&name).is_some();
        if !is_registered && !is_in_a_file(self.image.borrow().node_keys()) {
            let text = format!(
                "the cluster has no encryption key named `{name}`: it was already removed, or the name is misspelt; \
                 `thalweg admin encryption status` lists the keys that still exist"
            );
            return Err(WireError::new(Reason::InvalidArgument, text).into());
        }
        // The controller registers the name again if the nodes still report its lines.
        self.settle(|keys| !is_in_a_file(keys)).await;
        self.change(EncryptionChange::RemoveKey(name.clone())).await?;
        self.settle(|keys| keys.next_change().is_none()).await;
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
        let mut status = image.node_keys().status(is_administrator, is_visible);
        let visible = image.catalog.streams().filter(|stream| stream.serves() && is_visible(stream));
        let mut fallbacks = visible.filter_map(|stream| fallback_notice(stream));
        status.notices.extend(fallbacks.by_ref().take(FALLBACKS_SHOWN));
        if let more @ 1.. = fallbacks.count() {
            status.notices.push(format!("other streams that use `default` instead of the key that they name: {more}"));
        }
        Ok(Response::new(encryption::to_status(status)))
    }
}

/// A notice if the stream uses the default key because its own does not exist. The keys that AWS manages, such as
/// `alias/aws/kinesis`, are not expected to exist.
fn fallback_notice(stream: &Stream) -> Option<String> {
    stream.encryption.key.as_ref()?;
    let requested = stream.settings.encryption_key.as_deref().filter(|key| !key.contains("alias/aws/"))?;
    let warning = stream.encryption_summary().warning(&stream.name, Some(requested))?;
    Some(format!("{warning}: add the key, or choose another with `thalweg stream change --encryption-key`"))
}
