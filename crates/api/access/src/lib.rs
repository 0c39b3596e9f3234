//! Access control: the steps that every front takes with a call, whatever its protocol.
//!
//! ```text
//!   call ──► identify ─────────► authorize ──────────► perform ──► audit
//!            keys, call_token    rule, policy          (the front)  changes and refusals
//!            replay, failed_signatures
//! ```
//! A front reads the credentials of its protocol, and says which actions a call needs on which [`Resources`].
//! [`Access::authorize`] decides. Read in this order: [`Access`], [`authorize`], [`rule`], [`policy`]. [`named`] decides
//! about single functions and places, [`worker_groups`] about Kafka groups without topics, [`lists`] about the entries of
//! lists, and [`open_calls`] when a call has to end.
//! [`oidc`] exchanges the tokens of OpenID Connect issuers for sessions of roles.
//!
//! Holds: the Kinesis API, the Firehose API and gRPC reach the rule only through [`Access::authorize`], so they decide
//! alike. A decision uses only this node's catalog, and calls no other node.

mod access;
mod audit;
mod authorize;
mod call_counts;
mod call_token;
mod caller;
mod failed_signatures;
mod group_share;
mod keys;
mod last_use;
mod lists;
mod named;
mod oidc;
mod open_calls;
mod own_rights;
mod policies;
mod policy;
mod replay;
mod rule;
mod session;
mod tables;
mod tenant;
mod voucher;
mod worker_groups;

pub use access::{Access, AccessConfig, Auth};
pub use audit::{AuditedCall, cut_for_log, request_id};
pub use authorize::{Denial, NotAuthorized, OneOf, Resources};
pub use call_counts::{CallCounts, ErrorCount};
pub use call_token::key_of_token;
pub use caller::{Caller, Peer, caller_name, is_from_page};
pub use keys::{expired, expiry_of, secrets_of};
pub use last_use::is_key_in_use;
pub use lists::KNOWS_STREAM;
pub use named::{FIREHOSE_PREFIX, NamedUse};
pub use oidc::{
    AssumeRole, AssumedRole, Fetching, Issuer, IssuerClient, IssuerSettings, Location, Oidc, SignOn, SignOnAttempt,
    SignOnSettings, TokenRefusal, is_protected_url, issuer_of,
};
pub use open_calls::{Revoked, Validity};
pub use policy::{BadPolicy, Policy};
pub use rule::{ADMINISTER, INVOKE_FUNCTION, LIST_FUNCTIONS, READ_RECORDS, RUN_FUNCTION, USE_PLACE};
pub use session::{SESSION_LIFETIME, SessionCredentials, issue_session, key_of_signer};
pub use tables::{TablePolicy, TableResource};
pub use tenant::{TenantConnection, tenant_name};
pub use thalweg_quotas::{Flow, Meter, Throttle};
pub use voucher::{vouch_for, vouched_peer};
