//! Disks, moves of replicas and their controls, for the commands and the console. Only administrators may call these.

use std::time::Duration;

pub use thalweg_catalog::placement::VOTERS_MIN;
use thalweg_proto::v1::DescribeBalancingRequest;
pub use thalweg_proto::v1::{DescribeBalancingResponse as Balancing, NodeDisk, ReplicaMove, UpdateBalancingRequest};

use crate::transport::retry::Idempotency;
use crate::transport::{stub, version};
use crate::{CallError, Client};

/// How long a view that merely adds these facts waits for them.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(2);

/// What the controller's leader observes.
pub async fn describe(client: &Client) -> Result<Balancing, CallError> {
    let call = |line| async move {
        let answer = stub::cluster(line).describe_balancing(DescribeBalancingRequest {}).await;
        version::or_not_upgraded(answer, "reports on balancing")
    };
    client.call(Idempotency::Idempotent, call).await
}

/// As [`describe`], but empty if the controller does not answer soon, or runs an earlier version.
pub async fn describe_if_available(client: &Client) -> Balancing {
    tokio::time::timeout(OPTIONAL_TIMEOUT, describe(client)).await.ok().and_then(Result::ok).unwrap_or_default()
}

/// Pauses or resumes balancing, or sets the catch-up rate.
pub async fn update(client: &Client, request: UpdateBalancingRequest) -> Result<(), CallError> {
    let call = |line| async move {
        version::or_not_upgraded(stub::cluster(line).update_balancing(request).await, "changes of balancing")
    };
    client.call(Idempotency::Idempotent, call).await.map(drop)
}

/// The used share of a disk, from 0 to 1.
pub fn used_share(disk: &NodeDisk) -> f64 {
    disk.total_bytes.saturating_sub(disk.free_bytes) as f64 / disk.total_bytes.max(1) as f64
}
