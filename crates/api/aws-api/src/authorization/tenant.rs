//! Finds the tenant whose share of the memory a request uses before its signature can be verified.
//!
//! A signature covers the body, so the body has to be received first. Holds: a request that only names an access key
//! takes no memory from the connections on which that key has been verified, and invented keys make no new tenants.

use std::sync::Arc;

use ::http::request::Parts;
use thalweg_access::{Auth, TenantConnection, key_of_signer, tenant_name};

use super::signature::named_key;
use crate::Gateway;

/// The tenant for the body of a request.
pub(crate) fn of_body(gateway: &Gateway, parts: &Parts) -> Option<Arc<str>> {
    let named = (gateway.access().auth() != Auth::Off).then(|| named_key(parts));
    let key = named.as_deref().map(key_of_signer).filter(|key| gateway.catalog().access_key(key).is_some());
    match key {
        Some(key) if connection(parts).is_some_and(|connection| connection.belongs_to(key)) => Some(key.into()),
        Some(key) => Some(format!("{key} (unverified)").into()),
        None => tenant_name(None, parts.extensions.get().copied()),
    }
}

/// Assigns the connection of a request to its tenant, once its signer is known.
pub(crate) fn assign_connection(gateway: &Gateway, parts: &Parts, signer: Option<&str>) {
    if (signer.is_some() || gateway.access().auth() != Auth::Required)
        && let Some(connection) = connection(parts)
        && let Some(tenant) = tenant_name(signer, parts.extensions.get().copied())
    {
        connection.assign_to(&tenant);
    }
}

fn connection(parts: &Parts) -> Option<&Arc<dyn TenantConnection>> {
    parts.extensions.get()
}
