//! StartStreamEncryption and StopStreamEncryption, and what the API reports about encryption.
//!
//! Both operations only change the stream's setting. The catalog then binds the stream to a key, or unbinds it.
//!
//! Holds: while encryption is enabled for the cluster, only data that is stored encrypted is reported as encrypted.

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_catalog::{EncryptionMode, Stream};
use thalweg_client::{Edit, StreamPatch};

use super::update_stream::change;
use crate::Gateway;
use crate::call::Call;
use crate::output::HandlerOutput;

/// Whether a request for encryption is merely echoed, so that tools such as Terraform work on a cluster without keys.
pub(crate) fn is_echoed(gateway: &Gateway, stream: &Stream) -> bool {
    stream.encryption.key.is_none() && gateway.catalog().encryption_mode() == EncryptionMode::Off
}

/// Whether the stream and all its records are reported as encrypted, although the stream is only marked.
pub(crate) fn pretends(gateway: &Gateway, stream: &Stream) -> bool {
    stream.settings.encryption_key.is_some() && is_echoed(gateway, stream)
}

/// The key in the description of a stream, as the client has spelled it; `None` if encryption is reported as off.
pub(crate) fn key_id<'s>(gateway: &Gateway, stream: &'s Stream) -> Option<&'s str> {
    let requested = stream.settings.encryption_key.as_deref();
    match &stream.encryption.key {
        Some(key) => Some(requested.unwrap_or(key.name.as_str())),
        None => requested.filter(|_| is_echoed(gateway, stream)),
    }
}

pub(crate) async fn start(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    if input.text("EncryptionType") != Some("KMS") {
        return Err(ApiError::new(ErrorKind::InvalidArgument, "EncryptionType must be KMS to start encryption."));
    }
    let key = input.text("KeyId").unwrap_or("").to_owned();
    change(gateway, call, input, StreamPatch { encryption_key: Edit::Set(key), ..StreamPatch::default() }).await?;
    Ok(HandlerOutput::Empty)
}

pub(crate) async fn stop(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    change(gateway, call, input, StreamPatch { encryption_key: Edit::Clear, ..StreamPatch::default() }).await?;
    Ok(HandlerOutput::Empty)
}
