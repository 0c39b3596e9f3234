//! Refuses clients whose connection lacks what the settings demand, in the protocol that they speak.

use axum::extract::Request;
use axum::response::Response;
use thalweg_proto::errors::Reason;

use super::ClientTls;
use crate::ports::wrong_port::refuse;

/// What a connection lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lacking {
    /// It is not encrypted.
    Tls,
    /// The client has shown no valid certificate of the authority.
    Certificate,
}

impl ClientTls {
    /// What a connection lacks, if this setting demands more than it has.
    pub(super) fn lacking(self, has_tls: bool, has_certificate: bool) -> Option<Lacking> {
        match self {
            ClientTls::Optional | ClientTls::AsCluster => None,
            _ if !has_tls => Some(Lacking::Tls),
            ClientTls::Certificate if !has_certificate => Some(Lacking::Certificate),
            _ => None,
        }
    }
}

impl Lacking {
    /// The reason for a client of Kafka.
    pub(crate) fn for_kafka(self) -> &'static str {
        match self {
            Lacking::Tls => "this port accepts only TLS connections: set `security.protocol` to SSL or SASL_SSL",
            Lacking::Certificate => {
                "this port accepts only clients with a valid certificate signed by the cluster's certificate authority"
            }
        }
    }

    /// The answer to each request of the connection.
    pub(crate) fn refuse(self, request: Request) -> Response {
        let why = match self {
            Lacking::Tls => {
                "this port accepts only TLS connections: use https:// and trust the cluster's certificate authority \
                 (--tls-authority, AWS_CA_BUNDLE)"
            }
            Lacking::Certificate => {
                "this port accepts only clients with a valid certificate signed by the cluster's certificate \
                 authority: specify the certificate and its private key (--tls-certificate, --tls-key)"
            }
        };
        refuse(request, Reason::Unauthenticated, why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_refused_for_what_it_lacks() {
        use ClientTls::{Certificate, Optional, Required};
        for (demand, plain, with_tls, with_certificate) in [
            (Optional, None, None, None),
            (Required, Some(Lacking::Tls), None, None),
            (Certificate, Some(Lacking::Tls), Some(Lacking::Certificate), None),
        ] {
            let lacking = [(false, false), (true, false), (true, true)].map(|(tls, shown)| demand.lacking(tls, shown));
            assert_eq!(lacking, [plain, with_tls, with_certificate], "{demand:?}");
        }
    }
}
