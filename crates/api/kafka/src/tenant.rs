//! What the connections of a node share, and one tenant's view of it.
//!
//! A tenant is an access key or a role, or the address of a client that has neither.
//!
//! Holds: a request waits for the shares in the order of the fields of [`Shares`], so requests never wait for each other
//! in a circle.

use std::time::Duration;

use thalweg_memory::{Budget, Purpose, Share};
use tokio::time::sleep;

use crate::connection::cpu_turns;
use crate::read::FetchMemory;
use crate::wire::unpacking::Caution;

/// The memory of all members of groups, with their subscriptions and assignments.
const MEMBER_BYTES_MAX: usize = 24 * 1024 * 1024;
/// The groups that have members.
pub(crate) const GROUPS_MAX: usize = 16_000;
/// How long a client may stall while another tenant needs its memory, and while any request does.
const CROWDING_STALL_MAX: Duration = Duration::from_secs(2);
const STALL_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Shares {
    /// Empty for the shares of the whole node.
    pub(crate) tenant: String,
    /// The frames of requests.
    pub(crate) requests: Share,
    /// Decoded requests, and their answers without the records.
    pub(crate) messages: Share,
    pub(crate) records: Share,
    pub(crate) fetches: FetchMemory,
    pub(crate) cpu: Share,
    /// Common to all tenants.
    pub(crate) unpacking: Caution,
    /// What connections remember of producers and partitions.
    pub(crate) positions: Share,
    pub(crate) members: Share,
    pub(crate) groups: Share,
}

impl Shares {
    pub(crate) fn new(budget: &Budget) -> Shares {
        let requests = budget.share(Purpose::Requests).clone();
        Shares {
            tenant: String::new(),
            messages: budget.pool("kafka_messages", 2 * requests.limit_bytes()),
            records: budget.share(Purpose::PlainRecords).clone(),
            fetches: FetchMemory::new(budget.share(Purpose::Answers)),
            cpu: cpu_turns(),
            unpacking: Caution::default(),
            positions: budget.pool("kafka_positions", requests.limit_bytes()),
            members: budget.pool("kafka_members", MEMBER_BYTES_MAX),
            groups: budget.pool("kafka_groups", GROUPS_MAX),
            requests,
        }
    }

    pub(crate) fn for_tenant(&self, tenant: &str) -> Shares {
        Shares {
            tenant: tenant.to_owned(),
            requests: self.requests.for_tenant(tenant),
            messages: self.messages.for_tenant(tenant),
            records: self.records.for_tenant(tenant),
            fetches: self.fetches.for_tenant(tenant),
            cpu: self.cpu.for_tenant(tenant),
            unpacking: self.unpacking.clone(),
            positions: self.positions.for_tenant(tenant),
            members: self.members.for_tenant(tenant),
            groups: self.groups.for_tenant(tenant),
        }
    }
}

/// Awaits one step of a transfer. Returns `None` if the client stalls while requests wait for the share that it holds.
pub(crate) async fn unless_stalled<T>(held: Option<&Share>, step: impl Future<Output = T>) -> Option<T> {
    let Some(share) = held else { return Some(step.await) };
    let stalled = async {
        sleep(STALL_MAX).await;
        share.wanted().await;
        share.note_held_back();
    };
    tokio::select! {
        biased;
        output = step => Some(output),
        () = share.crowding_out_after(CROWDING_STALL_MAX) => None,
        () = stalled => None,
    }
}
