//! Finds the tenant whose share of the node's memory a call and its connection use.

use std::sync::Arc;

use axum::extract::Request;
use thalweg_access::{Auth, TenantConnection, tenant_name};
use thalweg_proto::credentials::NODE_KEY;

use super::{GrpcAccess, named_key};
use crate::ports::connection_memory::Connection;

impl GrpcAccess {
    /// Assigns the connection of an identified caller to its tenant. Nodes have none, because a front has already counted
    /// what it does for a client.
    pub(super) fn assign_tenant(&self, request: &Request, signer: Option<&str>) -> Option<Arc<str>> {
        let connection = request.extensions().get::<Arc<Connection>>()?;
        let headers = request.headers();
        let is_node = match signer {
            Some(signer) => signer == NODE_KEY,
            // Without access control, the token has not been verified yet.
            None => {
                named_key(headers).as_deref() == Some(NODE_KEY) && self.signer(request.uri().path(), headers).is_ok()
            }
        };
        if is_node {
            connection.release();
            return None;
        }
        let tenant = tenant_name(signer, request.extensions().get().copied())?;
        if signer.is_some() || self.auth() != Auth::Required {
            connection.assign_to(&tenant);
        }
        Some(tenant)
    }
}
