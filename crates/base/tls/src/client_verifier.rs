//! Judges the certificates that clients and other nodes show.
//!
//! A node that dials another one must show a certificate of the cluster during the handshake. A client may show any
//! certificate, which is judged after the handshake: TLS has no words for a refusal, so the client would see a broken
//! connection, and try again. A node refuses the requests of the connection instead, and says why. The handshake still
//! proves that the client has the certificate's key.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::provider;

/// Judges certificates by an authority.
#[derive(Clone, Debug)]
pub struct ClientVerifier {
    signed: Arc<dyn ClientCertVerifier>,
    handshake: HandshakeRule,
}

/// Which certificates pass the handshake.
#[derive(Clone, Debug)]
enum HandshakeRule {
    /// Any certificate, or none.
    Any,
    /// A certificate of the authority that contains this name.
    Named(ServerName<'static>),
}

impl ClientVerifier {
    /// For a port of clients.
    pub(crate) fn for_clients(authority: Arc<RootCertStore>) -> Result<ClientVerifier, String> {
        ClientVerifier::new(authority, HandshakeRule::Any)
    }

    /// For a port that only accepts nodes.
    pub(crate) fn for_nodes(
        authority: Arc<RootCertStore>,
        node_name: ServerName<'static>,
    ) -> Result<ClientVerifier, String> {
        ClientVerifier::new(authority, HandshakeRule::Named(node_name))
    }

    fn new(authority: Arc<RootCertStore>, handshake: HandshakeRule) -> Result<ClientVerifier, String> {
        let signed = WebPkiClientVerifier::builder_with_provider(authority, provider()).build();
        Ok(ClientVerifier { signed: signed.map_err(|error| error.to_string())?, handshake })
    }

    /// Whether the chain that a client has shown is valid, and signed by the authority.
    pub fn accepts(&self, shown: &[CertificateDer<'_>]) -> bool {
        let Some((end_entity, intermediates)) = shown.split_first() else { return false };
        self.signed.verify_client_cert(end_entity, intermediates, UnixTime::now()).is_ok()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        matches!(self.handshake, HandshakeRule::Named(_))
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.signed.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let HandshakeRule::Named(name) = &self.handshake else { return Ok(ClientCertVerified::assertion()) };
        let verified = self.signed.verify_client_cert(end_entity, intermediates, now)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}
