//! Refuses a certificate that the other nodes would not accept.
//!
//! A node shows the same certificate to those who connect to it and to the nodes that it connects to. Tools that make
//! certificates for servers often allow only the first. The nodes would then never find each other, and blame the network.

use std::path::PathBuf;

use rustls::pki_types::ServerName;
use thalweg_tls::{TlsMaterial, Usage};

use super::{NodeTls, TlsSettings};
use crate::config::addresses;

/// What other nodes demand of the certificate.
pub(super) struct Rule {
    certificate: PathBuf,
    /// `None` if nodes do not show certificates to each other.
    node_name: Option<ServerName<'static>>,
    /// Whether the node cannot work without it. Otherwise the fault is only logged.
    is_strict: bool,
}

impl Rule {
    pub(super) fn of(settings: &TlsSettings, node_name: Option<ServerName<'static>>, has_others: bool) -> Rule {
        let is_strict = has_others && settings.nodes == NodeTls::Required;
        Rule { certificate: settings.certificate.clone(), node_name, is_strict }
    }

    /// Checks the certificate of this node.
    pub(super) fn check(&self, credentials: &TlsMaterial) -> Result<(), String> {
        let own = credentials.certificates.iter().find(|(file, _)| *file == "certificate");
        let missing = own.map(|(_, facts)| &facts.missing_usages[..]).unwrap_or_default();
        let fault = self.node_name.as_ref().and_then(|name| fault(missing, credentials.has_name(name), name));
        let Some(fault) = fault else { return Ok(()) };
        let text = format!("other nodes will reject the TLS certificate in {}: {fault}", self.certificate.display());
        if self.is_strict {
            return Err(text);
        }
        tracing::warn!("{text}");
        Ok(())
    }
}

/// Checks that clients which connect to `host:port` find that host in the certificate.
pub(super) fn check_host(files: &TlsMaterial, address: &str) -> Result<(), String> {
    let host = addresses::host(address);
    match ServerName::try_from(host) {
        Ok(name) if !files.has_name(&name) => Err(format!("the certificate lacks the node's advertised host `{host}`")),
        _ => Ok(()),
    }
}

/// What is wrong with a certificate, and the remedy.
fn fault(missing: &[Usage], has_name: bool, name: &ServerName<'_>) -> Option<String> {
    if !missing.is_empty() {
        let missing: Vec<String> = missing.iter().map(|usage| format!("`{usage}`")).collect();
        return Some(format!(
            "it lacks the extended key usage {}; issue it for `server auth` and `client auth` (cert-manager: `usages: \
             [server auth, client auth]` in the Certificate)",
            missing.join(" and ")
        ));
    }
    let name = name.to_str();
    (!has_name).then(|| {
        format!("it lacks the DNS name `{name}`, by which nodes recognise each other; issue it with this name too")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fault_of_a_certificate_is_named_with_the_remedy() {
        let name = ServerName::try_from("thalweg-node").unwrap();
        assert_eq!(fault(&[], true, &name), None);
        let usage = fault(&[Usage::ClientAuth], true, &name).unwrap();
        assert!(usage.starts_with("it lacks the extended key usage `client auth`; issue it for"), "{usage}");
        assert!(fault(&[], false, &name).unwrap().starts_with("it lacks the DNS name `thalweg-node`"));
    }
}
