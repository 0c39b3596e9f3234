//! StartStreamEncryption and StopStreamEncryption: they store and report the key, so that programs that
//! require encryption work. Data is not encrypted by Thalweg: use an encrypted disk.

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_client::{Edit, StreamPatch};

use super::update_stream::change;
use crate::Gateway;
use crate::call::Call;
use crate::output::HandlerOutput;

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
