//! The trust rule of a role: which OIDC tokens may be exchanged for its sessions.
//!
//! Holds: no rule trusts every token of an issuer, because anybody can get a token from a public issuer.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::access::{check_patterns, check_text};

/// Most claims that one rule names.
const CLAIMS_MAX: usize = 16;
/// The claims that a rule has fields for.
const OWN_FIELDS: [(&str, &str); 3] = [("iss", "issuer"), ("aud", "audience"), ("sub", "subjects")];

/// The tokens that a role trusts. In a pattern, `*` stands for any text and `?` for one character.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRule {
    /// The token's `iss`, or [`TrustRule::KUBERNETES`].
    pub issuer: String,
    /// A value that the token's `aud` must contain.
    pub audience: String,
    /// Patterns of which the token's `sub` must match one. If there is none, only the claims decide.
    pub subjects: BTreeSet<String>,
    /// Further claims that the token must have, each with patterns of which it must match one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, BTreeSet<String>>,
}

impl TrustRule {
    /// Stands for the issuer of the Kubernetes cluster in which the nodes run.
    pub const KUBERNETES: &str = "kubernetes";

    /// Checks the rule. The error gives the cause and the remedy.
    pub fn check(&self) -> Result<(), String> {
        let is_url = ["https://", "http://"].iter().any(|scheme| self.issuer.starts_with(scheme));
        if !is_url && self.issuer != TrustRule::KUBERNETES {
            return Err("the issuer must be the URL in the `iss` claim of the tokens, or `kubernetes`".to_owned());
        }
        check_text("issuer", &self.issuer)?;
        if self.audience.is_empty() || self.audience.contains('*') {
            return Err(
                "a role needs an exact audience, or it would accept tokens that are meant for other services: \
                        give the value of the tokens' `aud` claim"
                    .to_owned(),
            );
        }
        check_text("audience", &self.audience)?;
        if !self.subjects.is_empty() {
            check_patterns("subject", &self.subjects)?;
        }
        self.check_claims()?;
        if !narrows(&self.subjects) && !self.claims.values().any(narrows) {
            return Err("the role would trust every subject of its issuer: give a subject other than `*`, or a claim \
                        that selects the subjects"
                .to_owned());
        }
        Ok(())
    }

    fn check_claims(&self) -> Result<(), String> {
        if self.claims.len() > CLAIMS_MAX {
            return Err(format!("{} claims exceed the maximum of {CLAIMS_MAX}", self.claims.len()));
        }
        if let Some((claim, field)) = OWN_FIELDS.iter().find(|(claim, _)| self.claims.contains_key(*claim)) {
            return Err(format!("give the claim `{claim}` as the role's {field}"));
        }
        self.claims.iter().try_for_each(|(name, patterns)| {
            check_text("claim name", name).and_then(|()| check_patterns("claim", patterns))
        })
    }
}

/// Whether there are patterns, and none consists only of wildcards.
fn narrows(patterns: &BTreeSet<String>) -> bool {
    !patterns.is_empty() && patterns.iter().all(|pattern| !pattern.trim_matches(['*', '?']).is_empty())
}
