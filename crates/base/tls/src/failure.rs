//! Why a handshake failed, in words that name the cause and the remedy.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// A TLS connection that was not established. Nothing was sent on it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", text(.peer, .fault))]
pub struct HandshakeError {
    /// The node, as `host:port`.
    pub peer: String,
    /// The cause.
    pub fault: HandshakeFault,
}

/// The cause of a failed handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandshakeFault {
    /// The port does not speak TLS.
    Plain,
    /// The other side closed the connection during the handshake.
    Closed,
    /// No trusted authority signed the node's certificate.
    UnknownAuthority,
    /// The node's certificate has expired.
    Expired,
    /// The node's certificate is not valid yet.
    NotYetValid,
    /// The node's certificate is for other names.
    OtherName {
        /// The names that it contains.
        names: Vec<String>,
    },
    /// The node refuses the certificate of this side, or demands one.
    Refused(String),
    /// Anything else.
    Other(String),
}

impl HandshakeError {
    pub(crate) fn new(peer: &str, error: &io::Error) -> HandshakeError {
        let fault = match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            Some(error) => fault(error),
            None if error.kind() == io::ErrorKind::UnexpectedEof => HandshakeFault::Closed,
            None if error.kind() == io::ErrorKind::ConnectionReset => HandshakeFault::Closed,
            None => HandshakeFault::Other(error.to_string()),
        };
        HandshakeError { peer: peer.to_owned(), fault }
    }

    /// Whether another attempt fails in the same way, until the configuration of one side is changed.
    pub fn is_permanent(&self) -> bool {
        !matches!(self.fault, HandshakeFault::Closed | HandshakeFault::Other(_))
    }
}

fn fault(error: &Error) -> HandshakeFault {
    match error {
        Error::InvalidMessage(_) => HandshakeFault::Plain,
        Error::InvalidCertificate(error) => match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => HandshakeFault::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => HandshakeFault::NotYetValid,
            CertificateError::UnknownIssuer | CertificateError::BadSignature => HandshakeFault::UnknownAuthority,
            CertificateError::NotValidForName => HandshakeFault::OtherName { names: Vec::new() },
            CertificateError::NotValidForNameContext { presented, .. } => {
                HandshakeFault::OtherName { names: presented.iter().map(|name| plain_name(name)).collect() }
            }
            other => HandshakeFault::Other(other.to_string()),
        },
        Error::AlertReceived(alert) if is_about_certificate(*alert) => HandshakeFault::Refused(format!("{alert:?}")),
        other => HandshakeFault::Other(other.to_string()),
    }
}

fn is_about_certificate(alert: AlertDescription) -> bool {
    use AlertDescription as Alert;
    matches!(
        alert,
        Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRequired
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate
            | Alert::AccessDenied
    )
}

/// `DnsName("a")` and `IpAddress(10.0.0.1)` as `a` and `10.0.0.1`.
fn plain_name(name: &str) -> String {
    let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')')).unwrap_or(name);
    inner.trim_matches('"').to_owned()
}

fn text(peer: &str, fault: &HandshakeFault) -> String {
    match fault {
        HandshakeFault::Plain => format!(
            "{peer} does not speak TLS: use http://{peer}, or configure a certificate on that node (`tls.certificate`, \
             `tls.key`)"
        ),
        HandshakeFault::Closed => format!("{peer} closed the connection during the TLS handshake"),
        HandshakeFault::UnknownAuthority => format!(
            "the certificate of {peer} is signed by an authority that is not trusted here: specify the PEM file of \
             that certificate authority (`tls.authority`, --tls-authority)"
        ),
        HandshakeFault::Expired => {
            format!("the certificate of {peer} has expired: renew it, or correct the clock of this machine")
        }
        HandshakeFault::NotYetValid => {
            format!("the certificate of {peer} is not valid yet: correct the clock of this machine")
        }
        HandshakeFault::OtherName { names } if names.is_empty() => format!(
            "the certificate of {peer} does not match the host name: connect to a name that the certificate lists, or \
             reissue it with this host name"
        ),
        HandshakeFault::OtherName { names } => format!(
            "the certificate of {peer} is valid only for {}: connect to one of these names, or reissue the certificate \
             with this host name",
            names.join(", ")
        ),
        HandshakeFault::Refused(alert) => format!(
            "{peer} rejected the client certificate ({alert}): use a certificate signed by the cluster's certificate \
             authority (`tls.certificate` and `tls.key`, or --tls-certificate and --tls-key)"
        ),
        HandshakeFault::Other(why) => format!("the TLS handshake with {peer} failed: {why}"),
    }
}
