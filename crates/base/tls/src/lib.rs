//! TLS of nodes and clients.
//!
//! ```text
//!   PEM files ──► TlsMaterial ──► Reloaded<T>: rustls configurations, made anew when the files change
//!                                    ├─ server::…   for the ports of a node
//!                                    └─ dial        for connections to nodes
//!   directory: an authority and its certificates in files, for clusters without an authority of their own;
//!              issue signs them
//! ```
//! **Nodes recognise each other** by a certificate of a common authority that contains the cluster's node name
//! ([`NODE_NAME`] by default). Addresses do not matter, because pods and machines change them. A client's
//! certificate lacks the node name, so it opens no connection to a peer port.
//!
//! Holds: files that cannot be used never replace the last ones that could.

mod client_verifier;
mod credentials;
pub mod dial;
pub mod directory;
mod facts;
mod failure;
pub mod issue;
pub mod private_file;
mod reloaded;
pub mod rotation;
pub mod server;

pub use client_verifier::ClientVerifier;
pub use credentials::{FileError, TlsFiles, TlsMaterial};
pub use facts::{CertificateFacts, Usage};
pub use failure::{HandshakeError, HandshakeFault};
pub use reloaded::{Check, Refresh, Reloaded, UnusableFiles};

/// The DNS name that the certificate of every node contains, unless the cluster has another one.
pub const NODE_NAME: &str = "thalweg-node";

/// The cryptography of all configurations.
#[expect(deprecated, reason = "ring lacks post-quantum algorithms, but the node needs it for other cryptography")]
fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    std::sync::Arc::new(rustls::crypto::ring::default_provider())
}
