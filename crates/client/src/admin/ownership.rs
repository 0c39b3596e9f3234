//! Ownership: whether the cluster is the one that may run jobs and write to its backup and tiering locations.

use thalweg_proto::v1;
pub use thalweg_proto::v1::{OwnershipDescription, OwnershipState, TakeOverResponse};

use crate::Client;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::{stub, version};

/// Calls about ownership. Made by [`Client::ownership`].
#[derive(Clone, Debug)]
pub struct Ownership {
    client: Client,
}

impl Client {
    /// Calls about ownership.
    pub fn ownership(&self) -> Ownership {
        Ownership { client: self.clone() }
    }
}

impl Ownership {
    /// The state of the cluster. `None` if the node has an earlier version.
    pub async fn describe(&self) -> Result<Option<OwnershipDescription>, CallError> {
        let call = |line: CallChannel| async move {
            version::or_default(stub::ownership(line).describe_ownership(v1::DescribeOwnershipRequest {}).await)
        };
        Ok(self.client.call(Idempotency::Idempotent, call).await?.ownership)
    }

    /// Makes the cluster the owner, even if another cluster is still running.
    pub async fn take_over(&self) -> Result<TakeOverResponse, CallError> {
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::ownership(line).take_over(v1::TakeOverRequest {}).await, "takeovers")
        };
        self.client.call(Idempotency::IdempotentAndSlow, call).await
    }
}
