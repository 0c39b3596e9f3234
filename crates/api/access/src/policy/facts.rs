//! The facts about a request that conditions and policy variables can use.
//!
//! Keys that are not in [`KEYS`] are not evaluated. AWS's key `aws:RequestedRegion` is left out on
//! purpose, because the client chooses the region that it names.

use jiff::Timestamp;
use thalweg_types::UnixMillis;

use crate::Peer;

/// The request that a policy judges: its caller, operation, resources, origin and time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PolicyContext<'a> {
    /// The account of the caller.
    pub(crate) account: &'a str,
    /// The caller's access key.
    pub(crate) access_key: &'a str,
    /// Whether that key is a role, of which the caller has a session.
    pub(crate) is_role: bool,
    /// The action without its service: the name of an operation.
    pub(crate) action: &'a str,
    /// The ARNs of its resources: a stream, a consumer, or a stream and its consumer.
    pub(crate) resources: [Option<&'a str>; 2],
    /// The other end of the connection, if it is known.
    pub(crate) peer: Option<Peer>,
    /// When the request arrived.
    pub(crate) now: UnixMillis,
}

impl PolicyContext<'_> {
    /// The ARN of the caller, as a user or a role of its account.
    pub(super) fn principal(&self) -> String {
        let kind = if self.is_role { "role" } else { "user" };
        format!("arn:aws:iam::{}:{kind}/{}", self.account, self.access_key)
    }
}

/// The value of a key for one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fact {
    /// The request has this value.
    Known(String),
    /// The request does not have the key, which only temporary credentials have.
    Absent,
    /// This node does not know the value.
    Unknown,
}

/// A condition key that is evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    CurrentTime,
    EpochTime,
    SourceIp,
    SecureTransport,
    PrincipalArn,
    Account,
    PrincipalType,
    Username,
    ByService,
    OfSession,
}

/// The names in lower case: condition keys are case-insensitive.
const KEYS: &[(&str, Key)] = &[
    ("aws:currenttime", Key::CurrentTime),
    ("aws:epochtime", Key::EpochTime),
    ("aws:sourceip", Key::SourceIp),
    ("aws:securetransport", Key::SecureTransport),
    ("aws:principalarn", Key::PrincipalArn),
    ("aws:principalaccount", Key::Account),
    ("aws:resourceaccount", Key::Account),
    ("aws:principaltype", Key::PrincipalType),
    ("aws:username", Key::Username),
    ("aws:principalisawsservice", Key::ByService),
    ("aws:viaawsservice", Key::ByService),
    ("aws:multifactorauthpresent", Key::OfSession),
    ("aws:multifactorauthage", Key::OfSession),
    ("aws:tokenissuetime", Key::OfSession),
];

impl Key {
    /// The key with this name, if it is evaluated.
    pub(super) fn named(name: &str) -> Option<Key> {
        KEYS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, key)| *key)
    }

    /// The value of the key for a request.
    pub(super) fn of(self, context: &PolicyContext<'_>) -> Fact {
        let of_peer =
            |value: &dyn Fn(Peer) -> String| context.peer.map_or(Fact::Unknown, |peer| Fact::Known(value(peer)));
        match self {
            Key::CurrentTime => Fact::Known(iso(context.now)),
            Key::EpochTime => Fact::Known(context.now.secs().to_string()),
            Key::SourceIp => of_peer(&|peer| peer.ip.to_canonical().to_string()),
            Key::SecureTransport => of_peer(&|peer| peer.secure.to_string()),
            Key::PrincipalArn => Fact::Known(context.principal()),
            Key::Account => Fact::Known(context.account.to_owned()),
            Key::PrincipalType if context.is_role => Fact::Known("AssumedRole".to_owned()),
            Key::PrincipalType => Fact::Known("User".to_owned()),
            Key::Username => Fact::Known(context.access_key.to_owned()),
            Key::ByService => Fact::Known(false.to_string()),
            Key::OfSession if context.is_role => Fact::Unknown,
            Key::OfSession => Fact::Absent,
        }
    }
}

fn iso(time: UnixMillis) -> String {
    let time = i64::try_from(time.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}
