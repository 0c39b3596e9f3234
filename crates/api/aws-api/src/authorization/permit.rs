//! Authorizes the resources that a handler finds, and keeps the [`Grant`] of its request.
//!
//! Holds: a resource enters the grant only if the caller may use it, or if it belongs to a job that the caller may change.

use futures::FutureExt;
use futures::future::{BoxFuture, pending};
use thalweg_access::{NamedUse, NotAuthorized, Revoked};
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_client::deliveries::{DeliverySettings, RowSettings};
use thalweg_proto::grant::{Grant, Granted};
use thalweg_types::StreamName;

use crate::Gateway;
use crate::call::Call;

/// Resolves with the error that ends a request which waits or streams.
pub(crate) type Revocation = BoxFuture<'static, ApiError>;

fn denied(why: impl ToString) -> ApiError {
    ApiError::new(ErrorKind::AccessDenied, why.to_string())
}

/// Lets this request use a resource.
pub(crate) fn grant(resource: Granted<'_>) {
    if let Some(grant) = Grant::current() {
        grant.add(resource);
    }
}

/// Refuses a stream that was not authorized. The cluster cannot do that for what a handler reads from the catalog, or
/// hands to a producer that all requests share.
pub(crate) fn check_granted(stream: &StreamName) -> Result<(), ApiError> {
    match Grant::current().is_none_or(|grant| grant.has(Granted::Stream(stream))) {
        true => Ok(()),
        false => Err(denied(format!("The request was not authorized for stream {stream}; specify only one stream."))),
    }
}

/// Checks that the caller may perform an action of each group on a stream, or on the cluster.
pub(crate) fn permit(
    gateway: &Gateway,
    call: &Call,
    actions: &[&[&str]],
    stream: Option<&StreamName>,
) -> Result<(), ApiError> {
    if let Some(stream) = stream {
        call.subject.get_or_init(|| stream.to_string());
    }
    let Some(caller) = call.caller() else { return Ok(()) };
    gateway.access().authorize(&caller, actions, &gateway.access().resources(stream, None)).map_err(denied)?;
    match stream {
        Some(stream) => grant(Granted::Stream(stream)),
        None => actions.iter().for_each(|group| grant(Granted::Action(group[0]))),
    }
    Ok(())
}

/// Like [`permit`], for the stream of a `job` that the request names instead. The refusal names the stream only if a list
/// would show it to the caller.
pub(crate) fn permit_job(
    gateway: &Gateway,
    call: &Call,
    actions: &[&[&str]],
    stream: &StreamName,
    job: &str,
) -> Result<(), ApiError> {
    permit(gateway, call, actions, Some(stream)).map_err(|refusal| match call.caller() {
        Some(caller) if !is_listed(gateway, call, "ListStreams", stream) => denied(format!(
            "access key `{}` does not allow {} on {job}: use an access key that may access its stream",
            caller.key, call.operation
        )),
        _ => refusal,
    })
}

/// Checks that the caller may use a function or a place, for a stream or by itself.
pub(crate) fn permit_named(
    gateway: &Gateway,
    call: &Call,
    used: &NamedUse,
    stream: Option<&StreamName>,
) -> Result<(), ApiError> {
    permit(gateway, call, &[&[used.action]], stream)?;
    call.caller().map_or(Ok(()), |caller| gateway.access().authorize_named(&caller, used)).map_err(denied)?;
    grant(used.granted());
    Ok(())
}

/// Checks the places and the function that a delivery is to get. Those that are `kept` need no permission.
pub(crate) fn permit_uses(
    gateway: &Gateway,
    call: &Call,
    stream: &StreamName,
    uses: &[NamedUse],
    kept: &[NamedUse],
) -> Result<(), ApiError> {
    kept.iter().for_each(|used| grant(used.granted()));
    uses.iter().filter(|used| !kept.contains(used)).try_for_each(|used| permit_named(gateway, call, used, Some(stream)))
}

/// The places and the function in the stored definition of a delivery.
pub(crate) fn uses_of(definition: &serde_json::Value) -> Vec<NamedUse> {
    let text = |name: &str| definition[name].as_str().unwrap_or_default().to_owned();
    let settings = DeliverySettings {
        to: text("to"),
        place: text("place"),
        errors: text("errors"),
        errors_place: text("errors_place"),
        function: text("function"),
        rows: definition["rows"]["storage_place"]
            .as_str()
            .map(|place| RowSettings { storage_place: place.to_owned(), ..RowSettings::default() }),
        ..DeliverySettings::default()
    };
    NamedUse::of_delivery(&settings)
}

/// Whether the list that needs `action` shows a stream, or what belongs to it, to the caller.
pub(crate) fn is_listed(gateway: &Gateway, call: &Call, action: &str, stream: &StreamName) -> bool {
    call.scope.has(stream) && call.caller().is_none_or(|caller| gateway.access().lists_stream(&caller, action, stream))
}

/// Resolves when the caller's credentials are no longer valid, or when `check` fails after a change of the catalog.
pub(crate) fn revocation(
    gateway: &Gateway,
    call: &Call,
    check: impl Fn() -> Result<(), NotAuthorized> + Send + 'static,
) -> Revocation {
    match call.caller() {
        Some(caller) => gateway.access().revoked(&caller, check).map(ended).boxed(),
        None => pending().boxed(),
    }
}

/// The SDKs repeat a request that ends as unavailable, and sign it with their current credentials.
fn ended(revoked: Revoked) -> ApiError {
    let kind = if revoked.is_retriable() { ErrorKind::ServiceUnavailable } else { ErrorKind::AccessDenied };
    ApiError::new(kind, revoked.to_string())
}
