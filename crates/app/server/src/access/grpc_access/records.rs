//! The permit of a call with an access key. It is asked for each message, so a key that is deleted or a policy that
//! changes also ends what a long call does.

use std::sync::Arc;

use thalweg_access::{ADMINISTER, Access, AuditedCall, Caller, NamedUse, OneOf, READ_RECORDS, Validity, expiry_of};
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{Permit, RecordUse, Shown};
use thalweg_types::{StreamId, UnixMillis};
use tokio::sync::watch;

/// Decides by the access key of one call.
pub(super) struct RecordPermit {
    caller: Caller,
    validity: Validity,
    /// The action of the call, which lists and functions are judged by.
    action: &'static str,
    access: Arc<Access>,
    image: watch::Receiver<Arc<ClusterImage>>,
}

impl RecordPermit {
    pub(super) fn new(caller: Caller, access: Arc<Access>, image: watch::Receiver<Arc<ClusterImage>>) -> RecordPermit {
        RecordPermit { validity: access.validity(&caller), caller, action: "", access, image }
    }

    /// The permit of a call that needs these actions.
    pub(super) fn doing(self, actions: &[OneOf]) -> RecordPermit {
        RecordPermit { action: actions.first().map_or("", |group| group[0]), ..self }
    }
}

const APPEND: &[OneOf] = &[&["PutRecords"]];
const SUBSCRIBE: &[OneOf] = &[&["SubscribeToShard"]];

impl Permit for RecordPermit {
    fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError> {
        let catalog = self.image.borrow().catalog.clone();
        if let Err(revoked) = self.access.check_validity(&self.validity) {
            return Err(WireError::new(super::open_call::reason_of(&revoked), revoked.to_string()));
        }
        let Some(stream) = catalog.stream_by_id(stream) else {
            return Err(WireError::new(
                Reason::StreamNotFound,
                "no stream has this id: the stream was deleted, or this node does not know about it yet",
            ));
        };
        let (actions, consumer) = match record_use {
            RecordUse::Append => (APPEND, None),
            RecordUse::Read => (READ_RECORDS, None),
            RecordUse::Subscribe(subscriber) => (SUBSCRIBE, Some(consumer_of(subscriber))),
        };
        let resources = self.access.resources(Some(&stream.name), consumer);
        self.access.authorize(&self.caller, actions, &resources).map_err(|refusal| {
            let (key, name) = (Some(self.caller.signer()), stream.name.to_string());
            let call = AuditedCall { key, peer: self.caller.peer, action: actions[0][0], stream: Some(&name) };
            self.access.audit(&call, Err(&refusal.to_string()));
            super::refused(refusal)
        })
    }

    fn check_function(&self, name: &str) -> Result<(), WireError> {
        self.access.authorize_named(&self.caller, &NamedUse::new(self.action, name)).map_err(|refusal| {
            let call = AuditedCall {
                key: Some(self.caller.signer()),
                peer: self.caller.peer,
                action: self.action,
                stream: None,
            };
            self.access.audit(&call, Err(&refusal.to_string()));
            super::refused(refusal)
        })
    }

    fn check_group(&self, name: &str) -> Result<(), WireError> {
        self.access.authorize_group(&self.caller, name).map_err(|refusal| {
            let call =
                AuditedCall { key: Some(self.caller.signer()), peer: self.caller.peer, action: "Work", stream: None };
            self.access.audit_about(&call, Some(&format!("group {name}")), Err(&refusal.to_string()));
            super::refused(refusal)
        })
    }

    fn expiry(&self) -> Option<UnixMillis> {
        expiry_of(&self.image.borrow().catalog, self.caller.signer())
    }

    fn covers(&self, shown: Shown<'_>) -> bool {
        let RecordPermit { caller, action, access, image, .. } = self;
        match shown {
            Shown::Stream(id) => self.covers(Shown::Action(action, Some(id))),
            Shown::Action(action, None) => access.authorize(caller, &[&[action]], &Default::default()).is_ok(),
            Shown::Action(action, Some(id)) => {
                let stream = image.borrow().catalog.stream_by_id(id).cloned();
                stream.is_some_and(|stream| access.lists_stream(caller, action, &stream.name))
            }
            Shown::Function(name) => access.authorize_named(caller, &NamedUse::new(action, name)).is_ok(),
            Shown::Application(name) => access.lists_name(caller, name),
            Shown::Client(name) => name == caller.key || self.covers(Shown::Action(ADMINISTER, None)),
            Shown::AnyRecords => access.reads_all_streams(caller),
        }
    }
}

/// The consumer in the name of a subscriber. Kinesis fronts call a subscriber `STREAM-ID/CONSUMER:SECOND`.
fn consumer_of(subscriber: &str) -> &str {
    let named = subscriber.split_once('/').map_or(subscriber, |(_, named)| named);
    named.rsplit_once(':').map_or(named, |(consumer, _)| consumer)
}
