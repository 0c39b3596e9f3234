//! What a gRPC call is about, for its line in the audit log.
//!
//! A message is read only after its caller has been identified, and a refusal consumes the request. The note therefore
//! travels with the request, and is filled in where the message is read.

use std::sync::{Arc, OnceLock};

use axum::extract::Request;
use axum::response::Response;
use thalweg_proto::decode;
use thalweg_proto::v1::*;

use super::required::RequiredPermission;

/// The names in the message of one call.
#[derive(Clone, Default)]
pub(super) struct AuditNote(Arc<OnceLock<Names>>);

struct Names {
    stream: Option<String>,
    about: Option<String>,
    is_barrier: bool,
}

impl AuditNote {
    /// Adds an empty note to a request.
    pub(super) fn attach(request: &mut Request) -> AuditNote {
        let note = AuditNote::default();
        request.extensions_mut().insert(note.clone());
        note
    }

    /// Fills in the note of a request.
    pub(super) fn fill(request: &Request, message: &[u8], required: &RequiredPermission) {
        if let Some(AuditNote(names)) = request.extensions().get::<AuditNote>() {
            let action = request.uri().path().rsplit('/').next().unwrap_or_default();
            let named = in_permission(required).or_else(|| in_message(action, message));
            let about = named.filter(|(_, name)| !name.is_empty()).map(|(noun, name)| format!("{noun} {name}"));
            names.get_or_init(|| Names { stream: required.stream.clone(), about, is_barrier: required.is_barrier });
        }
    }

    /// Whether the call changes nothing, and only waits for earlier changes.
    pub(super) fn is_barrier(&self) -> bool {
        self.0.get().is_some_and(|names| names.is_barrier)
    }

    /// The stream that the message names.
    pub(super) fn stream(&self) -> Option<&str> {
        self.0.get()?.stream.as_deref()
    }

    /// The key, the connection or the job that the message names.
    pub(super) fn about(&self) -> Option<&str> {
        self.0.get()?.about.as_deref()
    }
}

/// The key or the role that a call has changed. Only the service knows an id that it has generated.
pub(super) fn changed_key(response: &Response) -> Option<String> {
    response.extensions().get::<AccessKey>().map(|key| format!("{} {}", key_noun(key.trust.is_some()), key.id))
}

fn key_noun(is_role: bool) -> &'static str {
    if is_role { "role" } else { "access key" }
}

fn in_permission(required: &RequiredPermission) -> Option<(&'static str, String)> {
    let job = required.job.as_ref().map(|(kind, name)| (kind.noun(), name.clone()));
    job.or_else(|| Some(("consumer", required.consumer.clone()?)))
}

fn in_message(action: &str, message: &[u8]) -> Option<(&'static str, String)> {
    Some(match action {
        "CreateAccessKey" => {
            let request = decode::<CreateAccessKeyRequest>(message).ok()?;
            (key_noun(request.trust.is_some()), request.id)
        }
        "UpdateAccessKey" => ("access key", decode::<UpdateAccessKeyRequest>(message).ok()?.id),
        "DeleteAccessKey" => ("access key", decode::<DeleteAccessKeyRequest>(message).ok()?.id),
        "PutPlace" => ("connection", decode::<PutPlaceRequest>(message).ok()?.place?.name),
        "DeletePlace" => ("connection", decode::<DeletePlaceRequest>(message).ok()?.name),
        "PutSchema" => ("schema", decode::<PutSchemaRequest>(message).ok()?.name),
        "DeleteSchema" => ("schema", decode::<DeleteSchemaRequest>(message).ok()?.name),
        "PutQuota" => ("quota", decode::<PutQuotaRequest>(message).ok()?.quota?.name),
        "DeleteQuota" => ("quota", decode::<DeleteQuotaRequest>(message).ok()?.name),
        "SetEncryptionMode" => {
            let mode = thalweg_proto::encryption::mode(decode::<SetEncryptionModeRequest>(message).ok()?.mode).ok()?;
            ("mode", mode.as_str().to_owned())
        }
        "AddKmsKey" => ("encryption key", decode::<AddKmsKeyRequest>(message).ok()?.name),
        "UseEncryptionKey" => ("encryption key", decode::<UseEncryptionKeyRequest>(message).ok()?.name),
        "RemoveEncryptionKey" => ("encryption key", decode::<RemoveEncryptionKeyRequest>(message).ok()?.name),
        "PutFunction" => ("function", decode::<PutFunctionRequest>(message).ok()?.function?.name),
        "DeleteFunction" => ("function", decode::<DeleteFunctionRequest>(message).ok()?.name),
        "CreateDelivery" => ("delivery", decode::<CreateDeliveryRequest>(message).ok()?.name),
        "CreateTrigger" => ("trigger", decode::<CreateTriggerRequest>(message).ok()?.name),
        "CreateQueue" => ("queue", decode::<CreateQueueRequest>(message).ok()?.queue),
        "CreateGroup" => ("group", decode::<CreateGroupRequest>(message).ok()?.group),
        "SeekGroup" => ("group", decode::<SeekGroupRequest>(message).ok()?.group),
        "DeleteGroup" => ("group", decode::<DeleteGroupRequest>(message).ok()?.group),
        "RegisterConsumer" => ("consumer", decode::<RegisterConsumerRequest>(message).ok()?.consumer_name),
        "DrainNode" => ("node", decode::<DrainNodeRequest>(message).ok()?.node_id.to_string()),
        "RemoveNode" => ("node", decode::<RemoveNodeRequest>(message).ok()?.node_id.to_string()),
        "ReconcileReplicas" => {
            let ReconcileReplicasRequest { stream_name, shard, trusted_node_id } = decode(message).ok()?;
            ("shard", format!("{shard} of {stream_name}, trusting node {trusted_node_id}"))
        }
        "AcknowledgeGap" => {
            let AcknowledgeGapRequest { stream_name, shard } = decode(message).ok()?;
            ("shard", format!("{shard} of {stream_name}"))
        }
        _ => return None,
    })
}
