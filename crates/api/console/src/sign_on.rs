//! Single sign-on: sends the browser to the issuer, and logs it in when it returns.
//!
//! Holds: a code is redeemed only for the browser whose cookie matches the returned `state`, so another site cannot log
//! a visitor in. The login leads only to pages of the console.

use http::header::{LOCATION, SET_COOKIE};
use http::request::Parts;
use thalweg_access::{Peer, SignOn, SignOnAttempt, TokenRefusal, cut_for_log};

use crate::answer::{Answer, PageError};
use crate::query::{Link, Query};
use crate::serve::Console;
use crate::{guards, pages, session};

/// The page that begins a login, and the one to which the issuer redirects.
pub(crate) const START: &str = "sso";
pub(crate) const CALLBACK: &str = "sso-callback";
const COOKIE: &str = "thalweg_sso";
/// How long a user may take at the issuer.
const ATTEMPT_S: u64 = 15 * 60;
/// Browsers drop a cookie of more than 4 KiB, and encoding it twice can make a link five times as long.
const NEXT_BYTES_MAX: usize = 700;
const NOT_BEGUN: &str = "This login was not started in this browser, or has timed out. Log in again.";

impl Console {
    /// The link that begins a login, if single sign-on is configured. It leads to the host to which the browser will
    /// return, because the cookie must be set there.
    pub(crate) fn sign_on_link(&self, next: Option<&str>, role: Option<&str>) -> Option<String> {
        self.parts().access.oidc().sign_on()?;
        let folder = self.parts().sign_on_origin.as_ref().map(|origin| format!("{origin}/console/"));
        let link = Link::to(START).with_some("next", next).with_some("role", role);
        Some(format!("{}{link}", folder.unwrap_or_default()))
    }

    pub(crate) async fn begin_sign_on(&self, request: &Parts, query: &Query) -> Result<Answer, PageError> {
        let sign_on = self.sign_on(request)?;
        let seed = format!("{:032x}{:032x}", (self.parts().random)(), (self.parts().random)());
        let attempt = SignOnAttempt { seed: &seed, redirect_uri: &self.redirect_uri(request), role: query.get("role") };
        let url = match sign_on.authorization_url(attempt).await {
            Ok(url) => url,
            Err(refusal) => return Ok(self.login_page(request, query, Some(&refusal.to_string()))),
        };
        let next = query.get("next").filter(|next| next.len() <= NEXT_BYTES_MAX).unwrap_or_default();
        let fields = [("seed", attempt.seed), ("role", attempt.role.unwrap_or_default()), ("next", next)];
        let kept = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let cookie = session::cookie(COOKIE, &kept, ATTEMPT_S, guards::has_tls(request));
        Ok(Answer::new(http::StatusCode::SEE_OTHER, "text/plain", "").with(LOCATION, &url).with(SET_COOKIE, &cookie))
    }

    pub(crate) async fn complete_sign_on(&self, request: &Parts, query: &Query) -> Result<Answer, PageError> {
        let sign_on = self.sign_on(request)?;
        let kept = Query::parse(session::cookie_values(&request.headers, COOKIE).next().unwrap_or_default().as_bytes());
        let refuse = |why: &str| self.login_page(request, &kept, Some(why));
        let redirect_uri = self.redirect_uri(request);
        let attempt =
            kept.get("seed").map(|seed| SignOnAttempt { seed, redirect_uri: &redirect_uri, role: kept.get("role") });
        let Some(attempt) = attempt.filter(|attempt| query.get("state") == Some(attempt.state().as_str())) else {
            return Ok(refuse(NOT_BEGUN));
        };
        let Some(code) = query.get("code") else {
            let why = query.get("error_description").or(query.get("error")).unwrap_or("it returned no code");
            return Ok(refuse(&format!("The issuer refused the login: {}", cut_for_log(why))));
        };
        let peer = request.extensions.get::<Peer>().copied();
        let next = kept.get("next");
        let answer = match sign_on.complete(&self.parts().access, attempt, code, peer).await {
            Ok(session) => self.with_session(request, Some(&session.key), &pages::link_of(next.unwrap_or_default())),
            Err(TokenRefusal::SeveralRoles(roles)) => {
                pages::login::choice(&roles, |role| self.sign_on_link(next, Some(role)))
            }
            Err(refusal) => refuse(&refusal.to_string()),
        };
        Ok(answer.and(SET_COOKIE, &session::cookie(COOKIE, "", 0, guards::has_tls(request))))
    }

    fn sign_on(&self, request: &Parts) -> Result<&SignOn, PageError> {
        if !guards::is_private(request) {
            return Err(PageError::forbidden(pages::login::NEEDS_TLS));
        }
        let missing =
            || PageError::not_found("single sign-on is not configured: set `console_sso_issuer` on all nodes");
        self.parts().access.oidc().sign_on().ok_or_else(missing)
    }

    fn redirect_uri(&self, request: &Parts) -> String {
        let scheme = if guards::has_tls(request) { "https" } else { "http" };
        let requested = || format!("{scheme}://{}", guards::authority(request));
        format!("{}/console/{CALLBACK}", self.parts().sign_on_origin.clone().unwrap_or_else(requested))
    }
}
