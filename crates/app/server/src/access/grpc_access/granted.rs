//! Confines the calls that a front makes for a request to the [`Grant`] of that request.
//!
//! Holds: a refusal here is a mistake of the front, which has used a name that it has not authorized.

use std::sync::Arc;

use thalweg_access::{ADMINISTER, INVOKE_FUNCTION};
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::grant::{Grant, Granted};
use thalweg_proto::permit::{Permit, RecordUse, Shown};
use thalweg_types::{StreamId, StreamName};
use tokio::sync::watch;

use super::required::RequiredPermission;

/// Decides by the grant of one call.
pub(super) struct GrantPermit {
    pub(super) grant: Grant,
    pub(super) image: watch::Receiver<Arc<ClusterImage>>,
}

impl GrantPermit {
    /// Checks the resources in the message of a call. `stream` is the one that it names, or that of its job.
    pub(super) fn check_call(
        &self,
        method: &str,
        required: &RequiredPermission,
        stream: Option<&StreamName>,
    ) -> Result<(), WireError> {
        required.named.iter().try_for_each(|used| self.demand(used.granted()))?;
        match stream {
            _ if method.starts_with("/thalweg.v1.TableService/") => {
                self.demand(Granted::Stream(&StreamName::of_lease_tables()))
            }
            Some(stream) if required.actions.iter().all(|group| group[0] != ADMINISTER) => {
                self.demand(Granted::Stream(stream))
            }
            None if required.is_barrier || !required.named.is_empty() => Ok(()),
            _ => required.actions.iter().try_for_each(|group| self.demand(Granted::Action(group[0]))),
        }
    }

    fn demand(&self, resource: Granted<'_>) -> Result<(), WireError> {
        if self.grant.has(resource) {
            return Ok(());
        }
        let text = format!("the request would use `{resource}`, but was not authorized for it; try again");
        Err(WireError::new(Reason::PermissionDenied, text))
    }
}

impl Permit for GrantPermit {
    fn check(&self, stream: StreamId, _: RecordUse<'_>) -> Result<(), WireError> {
        // This node has no replica of a stream that it does not know, and the service says so.
        let known = self.image.borrow().catalog.stream_by_id(stream).cloned();
        known.map_or(Ok(()), |stream| self.demand(Granted::Stream(&stream.name)))
    }

    fn check_function(&self, name: &str) -> Result<(), WireError> {
        self.demand(Granted::Named(INVOKE_FUNCTION, name))
    }

    /// The front knows the caller, and chooses the entries of its lists.
    fn covers(&self, shown: Shown<'_>) -> bool {
        shown != Shown::AnyRecords
    }
}
