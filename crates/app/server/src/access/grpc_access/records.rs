//! The permit of a call with an access key. It is asked for each message, so a key that is deleted or a policy that
//! changes also ends what a long call does.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_access::{
    ADMINISTER, Access, AuditedCall, Caller, NamedUse, NotAuthorized, OneOf, READ_RECORDS, Validity, expiry_of,
};
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{Permit, RecordUse, Shown};
use thalweg_types::{StreamId, StreamName, UnixMillis};
use tokio::sync::watch;

use super::authorize;
use super::required::RequiredPermission;

/// Decides by the access key of one call.
pub(super) struct RecordPermit {
    caller: Caller,
    validity: Validity,
    /// The action of the call, which lists and functions are judged by.
    action: &'static str,
    access: Arc<Access>,
    image: watch::Receiver<Arc<ClusterImage>>,
    relied_on: ReliedOn,
}

/// The permissions to read that a service has asked for during a call. The call ends when it loses one of them.
#[derive(Clone, Default)]
pub(super) struct ReliedOn(Arc<Mutex<Vec<RequiredPermission>>>);

impl ReliedOn {
    /// The lock is held during the check, so that a change of the catalog is seen either by it or by the next one.
    fn add(
        &self,
        permission: RequiredPermission,
        check: impl FnOnce(&RequiredPermission) -> Result<(), NotAuthorized>,
    ) -> Result<(), NotAuthorized> {
        let mut all = self.0.lock();
        check(&permission)?;
        if !all.contains(&permission) {
            all.push(permission);
        }
        Ok(())
    }

    pub(super) fn all(&self) -> Vec<RequiredPermission> {
        self.0.lock().clone()
    }
}

impl RecordPermit {
    pub(super) fn new(caller: Caller, access: Arc<Access>, image: watch::Receiver<Arc<ClusterImage>>) -> RecordPermit {
        RecordPermit {
            validity: access.validity(&caller),
            caller,
            action: "",
            access,
            image,
            relied_on: ReliedOn::default(),
        }
    }

    /// The permit of a call that needs these actions.
    pub(super) fn doing(self, actions: &[OneOf]) -> RecordPermit {
        RecordPermit { action: actions.first().map_or("", |group| group[0]), ..self }
    }

    pub(super) fn relied_on(&self) -> ReliedOn {
        self.relied_on.clone()
    }

    fn check_credentials(&self) -> Result<(), WireError> {
        let valid = self.access.check_validity(&self.validity);
        valid.map_err(|revoked| WireError::new(super::open_call::reason_of(&revoked), revoked.to_string()))
    }

    /// Logs a refusal in the audit log.
    fn authorize(&self, stream: &StreamName, permission: &RequiredPermission) -> Result<(), NotAuthorized> {
        authorize::check(&self.access, &self.caller, permission, Some(stream)).inspect_err(|refusal| {
            let (key, action, stream) =
                (Some(self.caller.signer()), permission.actions[0][0], permission.stream.as_deref());
            self.access.audit(&AuditedCall { key, peer: self.caller.peer, action, stream }, Err(&refusal.to_string()));
        })
    }
}

const APPEND: &[OneOf] = &[&["PutRecords"]];
const SUBSCRIBE: &[OneOf] = &[&["SubscribeToShard"]];

fn permission(stream: &StreamName, record_use: RecordUse<'_>) -> RequiredPermission {
    let (actions, consumer) = match record_use {
        RecordUse::Append => (APPEND, None),
        RecordUse::Read => (READ_RECORDS, None),
        RecordUse::Subscribe(subscriber) => (SUBSCRIBE, Some(consumer_of(subscriber).to_owned())),
    };
    RequiredPermission { consumer, ..RequiredPermission::of_stream(actions.to_vec(), stream.to_string()) }
}

impl Permit for RecordPermit {
    fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError> {
        self.check_credentials()?;
        let Some(stream) = self.image.borrow().catalog.stream_by_id(stream).cloned() else {
            return Err(WireError::new(
                Reason::StreamNotFound,
                "no stream has this id: the stream was deleted, or this node does not know about it yet",
            ));
        };
        // A caller that has named only an ID does not learn the name of another team's stream.
        let is_known = |name: &StreamName| self.access.lists_stream(&self.caller, "ListStreams", name);
        let refusal = |why: NotAuthorized| super::refused(NotAuthorized { stream: why.stream.filter(is_known), ..why });
        let permission = permission(&stream.name, record_use);
        match record_use {
            // Each request of a writer is checked, and is refused by itself.
            RecordUse::Append => self.authorize(&stream.name, &permission),
            _ => self.relied_on.add(permission, |permission| self.authorize(&stream.name, permission)),
        }
        .map_err(refusal)
    }

    fn check_name(&self, name: &StreamName, record_use: RecordUse<'_>) -> Result<(), WireError> {
        self.check_credentials()?;
        self.authorize(name, &permission(name, record_use)).map_err(super::refused)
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
        let permission = RequiredPermission { group: Some(name.to_owned()), ..RequiredPermission::default() };
        self.relied_on.add(permission, |_| self.access.authorize_group(&self.caller, name)).map_err(|refusal| {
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
