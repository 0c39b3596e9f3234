//! Single sign-on for browsers: OpenID Connect's authorization code flow, with PKCE (RFC 7636).
//!
//! The state, the nonce and the code verifier are all derived from one random seed, which the browser keeps in a cookie.
//! Holds: nodes store nothing, so any node completes an attempt, but only for the browser that began it.

use std::path::PathBuf;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use serde_json::Value;
use thalweg_types::trim_invisible;
use tokio::sync::Semaphore;

use super::issuer::{Issuer, Location};
use super::token::Claims;
use super::{AssumedRole, TokenRefusal};
use crate::{Access, Peer};

/// The most codes that a node redeems at the same time.
const REDEMPTIONS_MAX: usize = 16;

/// How the console is registered at the issuer.
#[derive(Clone, Debug)]
pub struct SignOnSettings {
    /// The client id, which is also the audience of the ID tokens.
    pub client_id: String,
    /// The file with the client secret; `None` for a public client. It is read for each login.
    pub secret_file: Option<PathBuf>,
    /// The scopes to request. `openid` is always requested.
    pub scopes: Vec<String>,
}

/// Single sign-on at one issuer.
pub struct SignOn {
    issuer: Arc<Issuer>,
    settings: SignOnSettings,
    redemptions: Semaphore,
}

/// One browser's attempt to log in.
#[derive(Clone, Copy)]
pub struct SignOnAttempt<'a> {
    /// A random value that only this browser has.
    pub seed: &'a str,
    /// The page to which the issuer sends the browser back.
    pub redirect_uri: &'a str,
    /// The role; `None` for the only one that trusts the user.
    pub role: Option<&'a str>,
}

impl SignOnAttempt<'_> {
    /// The parameter `state` with which the browser must return.
    pub fn state(&self) -> String {
        self.derived("state")
    }

    fn derived(&self, purpose: &str) -> String {
        hashed(&format!("{purpose} {}", self.seed))
    }
}

impl SignOn {
    /// Logs users in at `issuer`.
    pub fn new(issuer: Arc<Issuer>, settings: SignOnSettings) -> SignOn {
        SignOn { issuer, settings, redemptions: Semaphore::new(REDEMPTIONS_MAX) }
    }

    /// The issuer's login page for this attempt.
    pub async fn authorization_url(&self, attempt: SignOnAttempt<'_>) -> Result<String, TokenRefusal> {
        let discovery = self.issuer.discovery().await?;
        let endpoint = discovery.authorization_endpoint.as_ref().ok_or_else(|| lacking("authorization_endpoint"))?;
        let others = self.settings.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        let scopes: Vec<&str> = ["openid"].into_iter().chain(others).collect();
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", attempt.redirect_uri),
            ("scope", &scopes.join(" ")),
            ("state", &attempt.state()),
            ("nonce", &attempt.derived("nonce")),
            ("code_challenge", &hashed(&attempt.derived("verifier"))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' }))
    }

    /// Redeems the code with which the browser has returned for a session. The caller has compared the state.
    pub async fn complete(
        &self,
        access: &Access,
        attempt: SignOnAttempt<'_>,
        code: &str,
        peer: Option<Peer>,
    ) -> Result<AssumedRole, TokenRefusal> {
        let outcome = async {
            let token = self.redeem(attempt, code).await?;
            let (issuer, claims) = access.oidc.verify(&token, access.clock.now()).await?;
            self.check(attempt, &claims)?;
            access.session_for(issuer, &claims, attempt.role, None)
        };
        let outcome = outcome.await;
        // The console lets the user choose among several roles, so that is not a refusal.
        if !matches!(outcome, Err(TokenRefusal::SeveralRoles(_))) {
            access.record_exchange("ConsoleLogin", peer, attempt.role, &outcome).await;
        }
        outcome
    }

    /// The ID token for a code.
    async fn redeem(&self, attempt: SignOnAttempt<'_>, code: &str) -> Result<String, TokenRefusal> {
        let busy = |_| TokenRefusal::Unavailable("too many logins are in progress".to_owned());
        let _redeeming = self.redemptions.try_acquire().map_err(busy)?;
        let discovery = self.issuer.discovery().await?;
        let endpoint = discovery.token_endpoint.as_ref().ok_or_else(|| lacking("token_endpoint"))?;
        let secret = self.client_secret().await?;
        let verifier = attempt.derived("verifier");
        let id = self.settings.client_id.as_str();
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", attempt.redirect_uri),
            ("code_verifier", verifier.as_str()),
        ];
        let methods = discovery.token_endpoint_auth_methods_supported.as_ref();
        let takes_basic = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        let authorization = secret.as_ref().filter(|_| takes_basic).map(|secret| basic_authorization(id, secret));
        if authorization.is_none() {
            fields.push(("client_id", id));
            fields.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
        }
        let answer = self.issuer.client.post(endpoint, form(&fields), authorization, secret.clone()).await;
        let answer: Value = serde_json::from_str(&answer.map_err(TokenRefusal::SignOn)?).unwrap_or_default();
        let token = answer["id_token"].as_str().map(str::to_owned);
        token
            .ok_or_else(|| TokenRefusal::SignOn("the issuer returned no ID token: allow the scope `openid`".to_owned()))
    }

    async fn client_secret(&self) -> Result<Option<String>, TokenRefusal> {
        let Some(file) = self.settings.secret_file.clone() else { return Ok(None) };
        let text = self.issuer.client.get(&Location::File(file)).await.map_err(TokenRefusal::SignOn)?;
        Ok(Some(trim_invisible(&text).to_owned()))
    }

    /// Checks that an ID token was issued for this attempt.
    fn check(&self, attempt: SignOnAttempt<'_>, claims: &Claims) -> Result<(), TokenRefusal> {
        let id = &self.settings.client_id;
        let checks = [
            ("iss", claims.required_text("iss")? == self.issuer.url()),
            ("aud", claims.values("aud").contains(id)),
            ("azp", claims.values("azp").iter().all(|party| party == id)),
            ("nonce", claims.required_text("nonce")? == attempt.derived("nonce")),
        ];
        match checks.iter().find(|(_, passes)| !passes) {
            Some((name, _)) => Err(TokenRefusal::SignOn(format!("the ID token's `{name}` does not match this login"))),
            None => Ok(()),
        }
    }
}

fn lacking(field: &str) -> TokenRefusal {
    TokenRefusal::SignOn(format!("the issuer's discovery document has no `{field}`: check `console_sso_issuer`"))
}

fn hashed(text: &str) -> String {
    base64_simd::URL_SAFE_NO_PAD.encode_to_string(digest(&SHA256, text.as_bytes()))
}

fn form(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

/// OAuth encodes both parts before it joins them (RFC 6749, section 2.3.1).
fn basic_authorization(id: &str, secret: &str) -> String {
    let parts = [id, secret].map(|part| form_urlencoded::byte_serialize(part.as_bytes()).collect::<String>());
    format!("Basic {}", base64_simd::STANDARD.encode_to_string(parts.join(":")))
}
