//! The step *authorize* for gRPC calls: by the caller's access key, or by the grant that a front shows.

use axum::extract::Request;
use thalweg_access::{Access, Caller, NotAuthorized, Peer};
use thalweg_proto::convert::stream_name;
use thalweg_proto::credentials::NODE_KEY;
use thalweg_proto::errors::{META_FOR_WRITERS, Reason, WireError};
use thalweg_proto::grant::Grant;
use thalweg_proto::permit::CallerPermit;
use thalweg_types::StreamName;

use super::audit_note::AuditNote;
use super::granted::GrantPermit;
use super::open_call::CallEnd;
use super::records::{RecordPermit, ReliedOn};
use super::required::RequiredPermission;
use super::{Authorized, GrpcAccess, jobs, message, methods, refused};

impl GrpcAccess {
    /// Judges a call by its access key.
    pub(super) async fn authorize(&self, key: String, request: Request) -> Result<Authorized, WireError> {
        let caller = Caller::new(&key, request.extensions().get::<Peer>().copied());
        let (required, mut request) = required_by(request).await?;
        let found = self.stream_of(&required).await;
        // A service asks the permit about further streams, such as that for the dead letters of a trigger.
        let permit =
            RecordPermit::new(caller.clone(), self.access.clone(), self.image.clone()).doing(&required.actions);
        // It begins before the check, so that it misses no change of the catalog.
        let end = self.end_of(request.uri().path(), &caller, &required, permit.relied_on());
        let stream = found.as_ref().ok().and_then(|name| valid(name.as_deref()));
        check(&self.access, &caller, &required, stream.as_ref()).map_err(|why| refusal_of(&required, why))?;
        if let Some((id, patch)) = required.key_patch.as_deref() {
            let denied = |why: String| WireError::new(Reason::PermissionDenied, why);
            self.access.authorize_key_patch(&caller, id, patch).map_err(denied)?;
        }
        request.extensions_mut().insert(CallerPermit::new(permit));
        Ok(Authorized { request, key: Some(key), stream: found?, end })
    }

    /// Judges the call of a front by the grant of the request for which the front makes it.
    pub(super) async fn confine(&self, grant: Grant, request: Request) -> Result<Authorized, WireError> {
        let (required, mut request) = required_by(request).await?;
        let stream = self.stream_of(&required).await?;
        let permit = GrantPermit { grant, image: self.image.clone() };
        permit.check_call(request.uri().path(), &required, valid(stream.as_deref()).as_ref())?;
        request.extensions_mut().insert(CallerPermit::new(permit));
        Ok(Authorized { request, key: Some(NODE_KEY.to_owned()), stream, end: None })
    }

    /// The stream that a call names, or that of its job.
    async fn stream_of(&self, required: &RequiredPermission) -> Result<Option<String>, WireError> {
        match &required.job {
            None => Ok(required.stream.clone()),
            Some((kind, name)) => jobs::wait_for_stream_of(self.image.clone(), (*kind, name)).await.map(Some),
        }
    }

    fn end_of(
        &self,
        method: &str,
        caller: &Caller,
        required: &RequiredPermission,
        relied_on: ReliedOn,
    ) -> Option<CallEnd> {
        let (access, known, required) = (self.access.clone(), caller.clone(), required.clone());
        let check_all = move || {
            relied_on.all().iter().chain([&required]).try_for_each(|required| check_again(&access, &known, required))
        };
        CallEnd::of(method, self.access.revoked(caller, check_all))
    }
}

/// While a call is open, the name of its job may pass to a job of another stream.
fn check_again(access: &Access, caller: &Caller, required: &RequiredPermission) -> Result<(), NotAuthorized> {
    let catalog = access.catalog();
    let stream = match (&required.job, &required.stream) {
        (Some((kind, name)), _) => catalog.find_job(*kind, name).map(|(stream, _)| stream),
        (None, Some(name)) => valid(Some(name)).and_then(|name| catalog.stream(&name)),
        (None, None) => return check(access, caller, required, None),
    };
    // The service reports what was deleted.
    stream.map_or(Ok(()), |stream| check(access, caller, required, Some(&stream.name)))
}

/// The readers and the producers of a client share one watch of a stream's routing, so its refusal has a text for each.
fn refusal_of(required: &RequiredPermission, why: NotAuthorized) -> WireError {
    if required.actions != [methods::ROUTING] {
        return refused(why);
    }
    let for_writers = NotAuthorized { action: "PutRecords".to_owned(), ..why.clone() };
    refused(why).with(META_FOR_WRITERS, for_writers.to_string())
}

/// A stream without a valid name does not exist, and the service says what is wrong with the name.
fn valid(name: Option<&str>) -> Option<StreamName> {
    stream_name(name?).ok()
}

/// The permission that a call needs before its service sees it, and the request as it was.
async fn required_by(request: Request) -> Result<(RequiredPermission, Request), WireError> {
    let method = request.uri().path().to_owned();
    if methods::needs_no_action(&method) || methods::is_about_records(&method) {
        return Ok((RequiredPermission::default(), request));
    }
    let (message, request) = match methods::has_fixed_permission(&method) {
        true => (Default::default(), request),
        false => message::peek(request).await?,
    };
    let unknown = || WireError::new(Reason::InvalidArgument, format!("there is no method {method}"));
    let required = methods::required_permission(&method, &message)?.ok_or_else(unknown)?;
    AuditNote::fill(&request, &message, &required);
    Ok((required, request))
}

pub(super) fn check(
    access: &Access,
    caller: &Caller,
    required: &RequiredPermission,
    stream: Option<&StreamName>,
) -> Result<(), NotAuthorized> {
    let authorized =
        access.authorize(caller, &required.actions, &access.resources(stream, required.consumer.as_deref()));
    // A caller that has named only a job does not learn which stream of another team it reads.
    let is_known = |stream: &StreamName| required.job.is_none() || access.lists_stream(caller, "ListStreams", stream);
    authorized.map_err(|refusal| NotAuthorized { stream: refusal.stream.filter(is_known), ..refusal })?;
    required.group.iter().try_for_each(|group| access.authorize_group(caller, group))?;
    required.named.iter().try_for_each(|used| access.authorize_named(caller, used))
}
