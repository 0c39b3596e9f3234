//! The context of a request: everything that a handler needs besides the request's members.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use thalweg_access::{Caller, Peer, tenant_name};
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_memory::Share;
use thalweg_types::{StreamName, StreamNameError, UnixMillis};

use crate::Regions;
use crate::invocation::Invocation;

/// A request that is being handled.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// The name of the operation that is requested.
    pub(crate) operation: Cow<'static, str>,
    /// The account of the resources in the request: 12 digits.
    pub(crate) account: Arc<str>,
    /// The region that the answer names.
    pub(crate) region: String,
    /// The streams that the request can name.
    pub(crate) scope: RegionScope,
    /// The access key that signed the request, if signatures are checked.
    pub(crate) principal: Option<String>,
    /// The other end of the connection, if the server provides it.
    pub(crate) peer: Option<Peer>,
    /// When the request arrived.
    pub(crate) now: UnixMillis,
    /// What the request is about, for the audit log.
    pub(crate) subject: OnceLock<String>,
    /// The job that the request is about, if the subject does not name it.
    pub(crate) about: OnceLock<String>,
    /// Set for a put whose retries the cluster can recognize.
    pub(crate) invocation: Option<Invocation>,
}

/// Which streams a request can name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum RegionScope {
    /// All of them, from any region.
    #[default]
    All,
    /// Those of the cluster's own region, which have plain names.
    Own,
    /// Those of another region, whose names end with it.
    Other(String),
}

impl RegionScope {
    pub(crate) fn new(regions: Regions, own: &str, region: &str) -> RegionScope {
        match regions {
            Regions::Shared => RegionScope::All,
            Regions::Separate if region == own => RegionScope::Own,
            Regions::Separate => RegionScope::Other(region.to_owned()),
        }
    }

    /// The catalog's name for the stream that a client calls `name`.
    pub(crate) fn name(&self, name: &str) -> Result<StreamName, StreamNameError> {
        match self {
            RegionScope::All | RegionScope::Own => name.parse(),
            RegionScope::Other(region) => format!("{name}@{region}").parse(),
        }
    }

    /// Whether a stream is in this scope.
    pub(crate) fn has(&self, name: &StreamName) -> bool {
        match self {
            _ if name.is_internal() => false,
            RegionScope::All => true,
            RegionScope::Own => name.region().is_none(),
            RegionScope::Other(region) => name.region() == Some(region.as_str()),
        }
    }
}

impl Call {
    /// A request has no caller only if this node accepts unsigned requests.
    pub(crate) fn caller(&self) -> Option<Caller> {
        Some(Caller::new(self.principal.as_deref()?, self.peer))
    }

    /// The view of a shared pool for the caller's access key, or for its address.
    pub(crate) fn share_of(&self, pool: &Share) -> Share {
        tenant_name(self.principal.as_deref(), self.peer).map_or_else(|| pool.clone(), |name| pool.for_tenant(&name))
    }

    /// Ends a dry run here: returns the error that means that the request would have succeeded.
    pub(crate) fn end_dry_run(&self, dry_run: bool) -> Result<(), ApiError> {
        if !dry_run {
            return Ok(());
        }
        let text = "Request would have succeeded, but DryRun flag is set.";
        Err(ApiError::new(ErrorKind::DryRunOperation, text))
    }
}
