//! Asks the server for TLS, as strictly as the connection says.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use thalweg_sink::compute;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::address::TlsMode;

/// The message `SSLRequest`.
const REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

pub(super) async fn negotiate(
    mut tcp: TcpStream,
    host: &str,
    mode: TlsMode,
) -> io::Result<Either<TcpStream, TlsStream<TcpStream>>> {
    if mode == TlsMode::Disable {
        return Ok(Either::Left(tcp));
    }
    tcp.write_all(&REQUEST).await?;
    match tcp.read_u8().await? {
        b'S' => {}
        b'N' if mode == TlsMode::Prefer => return Ok(Either::Left(tcp)),
        b'N' => return Err(io::Error::other("the server has no TLS, but the connection's `sslmode` requires it")),
        _ => return Err(io::Error::other("the server does not speak the PostgreSQL protocol: check the port")),
    }
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::new(compute(move || config(mode)).await));
    connector.connect(name, tcp).await.map(Either::Right).map_err(with_remedy)
}

fn with_remedy(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => io::Error::other(format!(
            "{error}: the certificate must name this host, and the nodes must trust its issuer (SSL_CERT_FILE)"
        )),
        _ => error,
    }
}

#[expect(deprecated, reason = "ring lacks post-quantum algorithms, but the node needs it for other cryptography")]
fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Reads the authorities anew, so that a new one needs no restart.
fn config(mode: TlsMode) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("ring has the default versions");
    if mode != TlsMode::VerifyFull {
        return builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer)).with_no_client_auth();
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    builder.with_root_certificates(roots).with_no_client_auth()
}

/// `prefer` and `require` only encrypt. A signature by an unverified key proves nothing, so it is not checked either.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
