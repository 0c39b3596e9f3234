//! The state that all fronts of a node share for access control, and its settings.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_catalog::{Catalog, Demand};
use thalweg_quotas::{Meter, Meters};
use thalweg_types::Clock;
use tokio::sync::watch;

use crate::audit::AuditLog;
use crate::failed_signatures::FailedSignatures;
use crate::last_use::LastUses;
use crate::oidc::Oidc;
use crate::policies::Policies;
use crate::replay::UsedTokens;
use crate::{AuditedCall, Peer};

/// Whether requests have to be signed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Auth {
    /// Every request must carry a valid signature of a known key.
    Required,
    /// Unsigned requests are accepted; a signature that is present must be valid.
    Optional,
    /// Signatures are read only for their region. For development.
    #[default]
    Off,
}

impl Auth {
    /// What counts on a node with this setting. `off` is the default, and so may be an oversight: it does not open a
    /// cluster that requires access keys.
    #[must_use]
    pub fn within(self, catalog: &Catalog) -> Auth {
        match self {
            Auth::Off if catalog.demands().contains(Demand::AccessKey) => Auth::Required,
            own => own,
        }
    }
}

/// Settings of access control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessConfig {
    /// Whether requests have to be signed.
    pub auth: Auth,
    /// The account of all keys and resources, as policies name it: 12 digits.
    pub account: String,
    /// The region in the ARN of a stream whose name has none.
    pub region: String,
}

/// Access control on one node. Its fronts share one, so that the bounds on the audit log and on guessing secrets hold
/// for the node as a whole.
pub struct Access {
    pub(crate) config: AccessConfig,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) policies: Policies,
    pub(crate) last_uses: LastUses,
    pub(crate) oidc: Oidc,
    audit: AuditLog,
    failed_signatures: FailedSignatures,
    used_tokens: UsedTokens,
    meters: Arc<Meters>,
}

impl Access {
    /// Decides by the keys and policies in the newest `catalog`.
    pub fn new(config: AccessConfig, catalog: watch::Receiver<Arc<Catalog>>, clock: Arc<dyn Clock>) -> Arc<Access> {
        Access::with_oidc(config, catalog, clock, Oidc::default())
    }

    /// As [`Access::new`], and also exchanges the tokens of these issuers.
    pub fn with_oidc(
        config: AccessConfig,
        catalog: watch::Receiver<Arc<Catalog>>,
        clock: Arc<dyn Clock>,
        oidc: Oidc,
    ) -> Arc<Access> {
        let (policies, audit, failed_signatures, used_tokens) = Default::default();
        Arc::new(Access {
            meters: Meters::new(catalog.clone()),
            config,
            catalog,
            clock,
            policies,
            last_uses: LastUses::default(),
            oidc,
            audit,
            failed_signatures,
            used_tokens,
        })
    }

    /// The catalog by which this node decides now.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone()
    }

    /// Counts the traffic of a caller with this access key or session, or of an anonymous one, against the quotas.
    pub fn meter(&self, key: Option<&str>) -> Meter {
        Meter::new(&self.meters, key.map(crate::key_of_signer))
    }

    /// The state of all quotas on this node.
    pub fn meters(&self) -> &Arc<Meters> {
        &self.meters
    }

    /// The setting `auth` of this node.
    pub fn configured_auth(&self) -> Auth {
        self.config.auth
    }

    /// Whether requests have to be signed, by the setting and by what the cluster demands.
    pub fn auth(&self) -> Auth {
        self.config.auth.within(&self.catalog.borrow())
    }

    /// Remembers the token of a call that changes the cluster. Returns whether it is used for the first time.
    pub fn is_first_use(&self, token: &str) -> bool {
        self.used_tokens.is_first_use(token, self.clock.now())
    }

    /// Returns when a caller whose signature with this key failed may be answered.
    pub async fn after_failed_signature(&self, peer: Option<Peer>, key: &str) {
        self.failed_signatures.slow_down(peer.map(|peer| peer.ip.to_canonical()), key).await;
    }

    /// Writes a call to the audit log: `Err` has the reason for which it was refused or failed.
    pub fn audit(&self, call: &AuditedCall<'_>, outcome: Result<(), &str>) {
        self.audit_about(call, None, outcome);
    }

    /// As [`Access::audit`], for a call about something other than a stream, such as `delivery archive`.
    pub fn audit_about(&self, call: &AuditedCall<'_>, about: Option<&str>, outcome: Result<(), &str>) {
        self.audit.note(call, about, outcome);
    }
}
