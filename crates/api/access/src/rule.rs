//! What an access key may do: one rule for all APIs. Pure.
//!
//! ```text
//!   a policy of the consumer or of the stream denies it  ──► denied
//!   the key itself allows it, or such a policy does      ──► allowed
//!   otherwise                                            ──► denied
//! ```
//! An action is the name of a Kinesis operation, or of a change that only the gRPC API has. Holds: administering the
//! cluster is allowed only by its exact name, so that no pattern and no key of an earlier version includes it.
//! Places belong to the whole cluster, so no right for a single stream includes [`USE_PLACE`]: neither a policy nor a
//! key that is limited to streams and does not name the action. The same holds for [`INVOKE_FUNCTION`].

use std::sync::Arc;

use thalweg_catalog::AccessKey;
use thalweg_proto::credentials::is_derived;
pub use thalweg_proto::permit::ADMINISTER;
use thalweg_types::StreamName;

use crate::OneOf;
use crate::policy::{Policy, PolicyContext, PolicyDecision, matches};

/// The action of choosing where the nodes send the records of a stream, with the credentials of the cluster.
pub const USE_PLACE: &str = "UsePlace";

/// The action of sending events to a function, at once or by a trigger or a delivery.
pub const INVOKE_FUNCTION: &str = "InvokeFunction";

/// The action of taking the invocations of a function, with their records.
pub const RUN_FUNCTION: &str = "RunFunction";

/// The action of listing and describing functions.
pub const LIST_FUNCTIONS: &str = "ListFunctions";

/// The action of changing the commitment to a minimum throughput, which applies to the streams of all teams.
pub(crate) const UPDATE_ACCOUNT: &str = "UpdateAccountSettings";

/// Whether an action uses something of the whole cluster, also when a call is about one stream.
fn reaches_beyond_its_stream(action: &str) -> bool {
    [USE_PLACE, INVOKE_FUNCTION].contains(&action)
}

/// The actions that reading the records of a stream needs, one of each group.
pub const READ_RECORDS: &[OneOf] = &[&["GetShardIterator"], &["GetRecords"]];

/// The actions that a caller needs in addition to this one.
pub(crate) fn prerequisites(action: &str) -> &'static [OneOf] {
    // A caller that chooses the destination of records can read them there.
    if action == USE_PLACE { READ_RECORDS } else { &[] }
}

/// The policy of one resource.
pub(crate) struct AttachedPolicy<'a> {
    /// The ARNs that its statements may name: the resource, and what belongs to it.
    pub(crate) resources: [Option<&'a str>; 2],
    /// `None` if the text cannot be parsed: it was not put through the Kinesis front, and counts as a denial.
    pub(crate) policy: Option<Arc<Policy>>,
}

/// What the rule says about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccessDecision<'a> {
    Allowed,
    /// The policy of this resource denies the request.
    DeniedByPolicy(Option<&'a str>),
    /// Neither the key nor any policy allows the request.
    NotAllowed,
}

/// Decides about a request. `key` is the caller's access key as the catalog has it, and `stream` the name of the stream
/// that the request is about, whether it exists or not.
pub(crate) fn decide<'a>(
    key: Option<&AccessKey>,
    request: &PolicyContext<'_>,
    stream: Option<&StreamName>,
    policies: &[AttachedPolicy<'a>],
) -> AccessDecision<'a> {
    // Nodes have judged the request of their own caller, and the operator can correct every policy.
    if is_derived(request.access_key) {
        return AccessDecision::Allowed;
    }
    let mut allowed = key.is_some_and(|key| key_allows(key, request.action, stream));
    for attached in policies {
        let context = PolicyContext { resources: attached.resources, ..*request };
        match attached.policy.as_ref().map_or(PolicyDecision::Denied, |policy| policy.evaluate(&context)) {
            PolicyDecision::Denied => return AccessDecision::DeniedByPolicy(attached.resources[0]),
            // A key that may use a stream may also write its policy.
            PolicyDecision::Allowed => allowed |= !reaches_beyond_its_stream(request.action),
            PolicyDecision::Silent => {}
        }
    }
    if allowed { AccessDecision::Allowed } else { AccessDecision::NotAllowed }
}

/// Whether the key itself allows the action, without a policy.
fn key_allows(key: &AccessKey, action: &str, stream: Option<&StreamName>) -> bool {
    if action == ADMINISTER {
        return administers(key);
    }
    if action == UPDATE_ACCOUNT && key.excludes_account && !has_name(key, "") && !administers(key) {
        return key.allowed.iter().flatten().any(|allowed| allowed.eq_ignore_ascii_case(action));
    }
    let reaches_beyond_its_stream = reaches_beyond_its_stream(action);
    let names_action = names_action(key, action);
    match (&key.streams, stream) {
        (None, _) => names_action.unwrap_or(true),
        // Such an action may be about all streams, as ListStreams is.
        (Some(_), None) => names_action.unwrap_or(false),
        (Some(_), Some(stream)) => names_action.unwrap_or(!reaches_beyond_its_stream) && has_stream(key, stream),
    }
}

/// Whether the actions of a key include this one; `None` if the key has no list of actions.
pub(crate) fn names_action(key: &AccessKey, action: &str) -> Option<bool> {
    // The names are checked apart from this.
    let is_for_some_names = key.named_rights().any(|(named, _)| named == action);
    let action = action.to_ascii_lowercase();
    let fits = |pattern: &String| matches(&pattern.to_ascii_lowercase(), &action);
    key.allowed.as_ref().map(|patterns| is_for_some_names || patterns.iter().any(fits))
}

pub(crate) fn administers(key: &AccessKey) -> bool {
    key.allowed.as_ref().is_some_and(|allowed| allowed.contains(ADMINISTER))
}

/// Whether a stream is among those of a key. The stream of the lease tables has the items of all applications, so only
/// its exact name stands for it. Administrators reach those items anyway.
pub(crate) fn has_stream(key: &AccessKey, stream: &StreamName) -> bool {
    let name = stream.to_string();
    match &key.streams {
        Some(names) if stream.is_internal() && !administers(key) => names.contains(&name),
        _ => has_name(key, &name),
    }
}

/// Whether a name matches the patterns to which a key is limited, if it is.
pub(crate) fn has_name(key: &AccessKey, name: &str) -> bool {
    key.streams.as_ref().is_none_or(|patterns| patterns.iter().any(|pattern| matches(pattern, name)))
}

/// Whether the name of a consumer group or a queue matches the patterns to which a key is limited, if it is.
pub(crate) fn has_group(key: &AccessKey, name: &str) -> bool {
    key.groups.as_ref().is_none_or(|patterns| patterns.iter().any(|pattern| matches(pattern, name)))
}
