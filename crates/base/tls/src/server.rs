//! Configurations for the ports of a node.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use rustls::server::NoClientAuth;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;

use crate::{ClientVerifier, TlsMaterial, provider};

/// For clients: TLS 1.2 and 1.3, HTTP/2 before HTTP/1.1.
pub fn for_clients(credentials: &TlsMaterial) -> Result<ServerConfig, String> {
    config(credentials, Arc::new(NoClientAuth))
}

/// As [`for_clients`], for clients that show a certificate. The verifier judges it after the handshake.
pub fn for_clients_with_certificates(credentials: &TlsMaterial) -> Result<(ServerConfig, ClientVerifier), String> {
    let authority =
        credentials.authority.clone().ok_or("a certificate authority is required to verify client certificates")?;
    let verifier = ClientVerifier::for_clients(authority)?;
    Ok((config(credentials, Arc::new(verifier.clone()))?, verifier))
}

/// For other nodes: they must show a certificate of the authority that contains `node_name`.
pub fn for_nodes(credentials: &TlsMaterial, node_name: &ServerName<'static>) -> Result<ServerConfig, String> {
    let authority =
        credentials.authority.clone().ok_or("a certificate authority is required to authenticate other nodes")?;
    config(credentials, Arc::new(ClientVerifier::for_nodes(authority, node_name.clone())?))
}

fn config(credentials: &TlsMaterial, verifier: Arc<dyn ClientCertVerifier>) -> Result<ServerConfig, String> {
    let identity = credentials.identity.clone().ok_or("a certificate is needed to serve TLS")?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}
