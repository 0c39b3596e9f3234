//! The metrics about issuers of tokens, and about exchanges of their tokens.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_access::Access;

use super::encode::{Encoded, counters, gauges};

pub(crate) struct OidcMetrics(pub(crate) Arc<Access>);

impl std::fmt::Debug for OidcMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OidcMetrics")
    }
}

impl Collector for OidcMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let oidc = self.0.oidc();
        let issuers = oidc.issuers().iter().map(|issuer| ([("issuer", issuer.url())], i64::from(issuer.is_up())));
        let help = "1 if this node's last attempt to fetch the issuer's signing keys succeeded";
        gauges(&mut to, "issuer_up", help, None, issuers)?;
        let exchanges = oidc.exchanges().map(|(outcome, count)| ([("outcome", outcome)], count));
        let help = "Requests to exchange a token for a session, by outcome: accepted, refused or unavailable";
        counters(&mut to, "exchanges", help, exchanges)
    }
}
