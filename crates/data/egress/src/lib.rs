//! Storage and services outside the cluster: how they are reached, and which of them a node may call.
//!
//! ```text
//!   S3Access ──► bucket::open ──► objects
//!                   ▲
//!   Outgoing ───────┘   which hosts a node may call; commands that people type may call any
//! ```
//! Holds: credentials come only from the caller, so no metadata service of a cloud is asked.

pub mod aws;
pub mod bucket;
mod caller;
mod echoes;
mod error;
pub mod folder;
pub mod kms;
mod meaning;
mod outgoing;
mod upload;

pub use bucket::{AzureAccount, BucketName, CredentialsFile, KeySource, Profile, S3Access, StorageApi};
pub use caller::{CallLimits, Caller, CallerError, NoReply, Reply, Request, origin};
pub use echoes::SentSecrets;
pub use error::{NoAnswer, PlaceError};
pub use meaning::{Api, CallOutcome, Meaning};
pub use outgoing::{HostRule, HostRuleError, Outgoing, Proxy, Refused, service_url};
pub use upload::upload;
