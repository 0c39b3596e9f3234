//! The permit of a call to the record service. It is asked for each message, so a key that is deleted or a policy that
//! changes also ends what a long call does.

use std::sync::Arc;

use thalweg_access::{Access, AuditedCall, Caller, OneOf, READ_RECORDS};
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{Permit, RecordUse};
use thalweg_types::StreamId;
use tokio::sync::watch;

/// Decides by the access key of one call.
pub(super) struct RecordPermit {
    caller: Caller,
    access: Arc<Access>,
    image: watch::Receiver<Arc<ClusterImage>>,
}

impl RecordPermit {
    pub(super) fn new(caller: Caller, access: Arc<Access>, image: watch::Receiver<Arc<ClusterImage>>) -> RecordPermit {
        RecordPermit { caller, access, image }
    }
}

const APPEND: &[OneOf] = &[&["PutRecords"]];
const SUBSCRIBE: &[OneOf] = &[&["SubscribeToShard"]];

impl Permit for RecordPermit {
    fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError> {
        let catalog = self.image.borrow().catalog.clone();
        if catalog.access_key(&self.caller.key).is_none() {
            let text = format!("the access key `{}` was deleted", self.caller.key);
            return Err(WireError::new(Reason::Unauthenticated, text));
        }
        let Some(stream) = catalog.stream_by_id(stream) else {
            return Err(WireError::new(
                Reason::StreamNotFound,
                "no stream has this id: it was deleted, or is very new",
            ));
        };
        let (actions, consumer) = match record_use {
            RecordUse::Append => (APPEND, None),
            RecordUse::Read => (READ_RECORDS, None),
            RecordUse::Subscribe(subscriber) => (SUBSCRIBE, Some(consumer_of(subscriber))),
        };
        let resources = self.access.resources(Some(&stream.name), consumer);
        self.access.authorize(&self.caller, actions, &resources).map_err(|refusal| {
            let (key, name) = (Some(&*self.caller.key), stream.name.to_string());
            let call = AuditedCall { key, peer: self.caller.peer, action: actions[0][0], stream: Some(&name) };
            self.access.audit(&call, Err(&refusal.to_string()));
            super::refused(refusal)
        })
    }
}

/// The consumer in the name of a subscriber. Kinesis fronts call a subscriber `STREAM-ID/CONSUMER:SECOND`.
fn consumer_of(subscriber: &str) -> &str {
    let named = subscriber.split_once('/').map_or(subscriber, |(_, named)| named);
    named.rsplit_once(':').map_or(named, |(consumer, _)| consumer)
}
