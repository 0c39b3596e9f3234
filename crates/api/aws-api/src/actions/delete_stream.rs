//! DeleteStream.

use std::sync::Arc;

use thalweg_aws_protocol::{ApiError, ErrorKind, Struct};
use thalweg_catalog::Stream;
use thalweg_client::Refusal;

use super::{channels, queues};
use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: &Struct) -> Result<HandlerOutput, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    check_unused(call, &stream)?;
    let streams = gateway.client().streams().incarnation(stream.id);
    let deleted = match input.flag("EnforceConsumerDeletion") {
        true => streams.delete_with_consumers(&stream.name).await,
        false => streams.delete(&stream.name).await,
    };
    deleted.map(|()| HandlerOutput::Empty).map_err(|error| match error.refusal() {
        Some(Refusal::StreamHasConsumers { stream, .. }) => {
            let text = format!(
                "Stream {stream} under account {} has consumers. Deregister them first, or set \
                 EnforceConsumerDeletion.",
                call.account
            );
            ApiError::new(ErrorKind::ResourceInUse, text)
        }
        _ => failure::of_call(call, &error),
    })
}

/// Refuses to delete a stream that has a channel or a queue.
pub(crate) fn check_unused(call: &Call, stream: &Arc<Stream>) -> Result<(), ApiError> {
    if let Some(found) = channels::find::of_stream(stream).next() {
        let (stream, account, channel) = (stream.name.local(), &call.account, found.channel.name());
        let text = format!("Stream {stream} under account {account} has the channel {channel}. Delete it first.");
        return Err(ApiError::new(ErrorKind::ResourceInUse, text));
    }
    queues::check_none(call, stream)
}
