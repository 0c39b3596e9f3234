//! The tenant of a request: the name under which it uses the pools that all clients of a node share.

use std::sync::Arc;

use crate::{Peer, caller_name, key_of_signer};

/// The access key or role of a verified signer, or else the address of the caller.
pub fn tenant_name(signer: Option<&str>, peer: Option<Peer>) -> Option<Arc<str>> {
    caller_name(signer.map(key_of_signer), peer)
}

/// The connection of a request, as a front sees it. The port adds an `Arc<dyn TenantConnection>` to the extensions.
pub trait TenantConnection: Send + Sync {
    /// Accounts the connection to the tenant of a request that has passed authentication.
    fn assign_to(&self, tenant: &str);

    /// Whether the connection was last assigned to this tenant.
    fn belongs_to(&self, tenant: &str) -> bool;
}
