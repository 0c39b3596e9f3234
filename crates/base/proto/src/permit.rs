//! What the caller of a service may do with the resources that only the service knows.
//!
//! The front of a node knows the caller, and the service knows the stream of each message. So the front adds a
//! [`CallerPermit`] to the extensions of a request, and the service asks it before it serves a message. Without a
//! permit no record and no function may be used. A list asks it for each of its entries.

use std::fmt;
use std::sync::Arc;

use thalweg_catalog::Stream;
use thalweg_types::{StreamId, StreamName, UnixMillis};

use crate::errors::{Reason, WireError};

/// The action that stands for everything about nodes, access keys, events and the account's limits. No pattern includes it.
pub const ADMINISTER: &str = "AdministerCluster";

/// Stands for the problem of a job, which may quote a record, if the caller may not read its stream.
pub const PROBLEM_HIDDEN: &str =
    "its last attempt failed; to see the error, use an access key that is allowed to read the stream";

/// What a message does with the records of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordUse<'a> {
    /// Appends records.
    Append,
    /// Reads records.
    Read,
    /// Follows a shard under the name of a subscriber.
    Subscribe(&'a str),
}

/// Something that an answer may show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown<'a> {
    /// A stream, or one of its jobs.
    Stream(StreamId),
    /// What another action than that of the call would show of a stream, or of the cluster.
    Action(&'a str, Option<StreamId>),
    /// A function.
    Function(&'a str),
    /// An application of the KCL, which has the name of its lease table.
    Application(&'a str),
    /// The access key, the role or the address of a client.
    Client(&'a str),
    /// Records whose stream is unknown.
    AnyRecords,
}

/// Decides about one caller.
pub trait Permit: Send + Sync + 'static {
    /// Returns the reason if the caller may not do this with the stream, as of now.
    fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError>;

    /// The same for a name that has not been looked up, so that a refusal does not reveal whether the stream exists.
    fn check_name(&self, _name: &StreamName, _record_use: RecordUse<'_>) -> Result<(), WireError> {
        Ok(())
    }

    /// Returns the reason if the caller may not perform the action of its call with this function.
    fn check_function(&self, name: &str) -> Result<(), WireError>;

    /// Returns the reason if the caller may not use a consumer group of this name. Only access keys have such a limit.
    fn check_group(&self, _name: &str) -> Result<(), WireError> {
        Ok(())
    }

    /// When the caller's credentials expire, if they do.
    fn expiry(&self) -> Option<UnixMillis> {
        None
    }

    /// Whether the answer to the call may show this.
    fn covers(&self, shown: Shown<'_>) -> bool;
}

/// The permit of a request's caller.
#[derive(Clone, Default)]
pub struct CallerPermit(Allowed);

#[derive(Clone, Default)]
enum Allowed {
    #[default]
    Nothing,
    Everything,
    ByRules(Arc<dyn Permit>),
}

impl CallerPermit {
    /// A permit that decides by these rules.
    pub fn new(permit: impl Permit) -> CallerPermit {
        CallerPermit(Allowed::ByRules(Arc::new(permit)))
    }

    /// For callers of a node that checks no access keys, and for other nodes.
    pub fn everything() -> CallerPermit {
        CallerPermit(Allowed::Everything)
    }

    /// The permit of a request.
    pub fn of<T>(request: &tonic::Request<T>) -> CallerPermit {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Returns the reason if the caller may not do this with the stream, as of now.
    pub fn check(&self, stream: StreamId, record_use: RecordUse<'_>) -> Result<(), WireError> {
        self.ask(|permit| permit.check(stream, record_use))
    }

    /// Looks up a stream for a caller who may use it like this. For any other caller, the refusal is the same whether
    /// or not the stream exists.
    pub async fn find<S: AsRef<Stream>>(
        &self,
        name: &StreamName,
        record_use: RecordUse<'_>,
        lookup: impl Future<Output = Result<S, WireError>>,
    ) -> Result<S, WireError> {
        self.check_name(name, record_use)?;
        let found = lookup.await?;
        self.check(found.as_ref().id, record_use).map(|()| found)
    }

    /// The first step of [`find`](Self::find).
    pub fn check_name(&self, name: &StreamName, record_use: RecordUse<'_>) -> Result<(), WireError> {
        self.ask(|permit| permit.check_name(name, record_use))
    }

    /// Returns the reason if the caller may not perform the action of its call with this function.
    pub fn check_function(&self, name: &str) -> Result<(), WireError> {
        self.ask(|permit| permit.check_function(name))
    }

    /// Returns the reason if the caller may not use a consumer group of this name.
    pub fn check_group(&self, name: &str) -> Result<(), WireError> {
        self.ask(|permit| permit.check_group(name))
    }

    /// When the caller's credentials expire, if they do.
    pub fn expiry(&self) -> Option<UnixMillis> {
        if let Allowed::ByRules(permit) = &self.0 { permit.expiry() } else { None }
    }

    /// Whether the answer may show this. The port has authorized the call as a whole, and rules only narrow that.
    pub fn covers(&self, shown: Shown<'_>) -> bool {
        match &self.0 {
            Allowed::ByRules(permit) => permit.covers(shown),
            Allowed::Everything | Allowed::Nothing => true,
        }
    }

    fn ask(&self, check: impl FnOnce(&dyn Permit) -> Result<(), WireError>) -> Result<(), WireError> {
        match &self.0 {
            Allowed::Everything => Ok(()),
            Allowed::ByRules(permit) => check(&**permit),
            Allowed::Nothing => Err(WireError::new(Reason::PermissionDenied, "the node has not authorized this call")),
        }
    }
}

impl fmt::Debug for CallerPermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Allowed::Nothing => "CallerPermit(nothing)",
            Allowed::Everything => "CallerPermit(everything)",
            Allowed::ByRules(_) => "CallerPermit(by rules)",
        })
    }
}
