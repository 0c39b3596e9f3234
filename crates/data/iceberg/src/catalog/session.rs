//! Sends requests to a catalog with a bearer token, which is given or comes from the client credentials of OAuth2.
//!
//! Holds: secret and token go only to the scheme, host and port of the connection, and are masked in each reply.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use thalweg_egress::{CallLimits, Caller, NoReply, Outgoing, Reply, Request, SentSecrets, origin};
use thalweg_sink::{Login, SinkError};

use super::escaped;
use crate::metadata::METADATA_BYTES_MAX;
use crate::{Result, failed};

const LIMITS: CallLimits = CallLimits { timeout: Duration::from_secs(30), reply_bytes: METADATA_BYTES_MAX };
/// The scope of the specification, and the one that Apache Polaris demands instead.
const SCOPES: [&str; 2] = ["catalog", "PRINCIPAL_ROLE:ALL"];

pub(super) struct Session {
    caller: Caller,
    client: Option<Client>,
    token: Mutex<Option<String>>,
}

/// A client of OAuth2.
struct Client {
    connection: String,
    tokens: Caller,
    /// The request for a token, without its scope.
    form: String,
}

impl Session {
    pub(super) fn new(url: String, login: Option<Login>, outgoing: &Outgoing) -> Result<Session> {
        let caller = Caller::new(outgoing, url.clone(), LIMITS, SentSecrets::default()).map_err(failed)?;
        let mut session = Session { caller, client: None, token: Mutex::default() };
        let Some(Login { name, url: login_url, user, secret }) = login else { return Ok(session) };
        if origin(&login_url) != origin(&url) {
            return Err(failed(format!(
                "the connection `{name}` is not for this catalog: use one with `--url {}`",
                origin(&url)
            )));
        }
        match (user, secret) {
            (Some(id), Some(secret)) => {
                let names_endpoint = login_url.ends_with("/token") || login_url.ends_with("/tokens");
                let endpoint = if names_endpoint { login_url } else { format!("{url}/v1/oauth/tokens") };
                let form = format!(
                    "grant_type=client_credentials&client_id={}&client_secret={}",
                    escaped(&id),
                    escaped(&secret)
                );
                let secrets = SentSecrets::default().and([escaped(&secret), secret]);
                let tokens = Caller::new(outgoing, endpoint, LIMITS, secrets).map_err(failed)?;
                session.client = Some(Client { connection: name, tokens, form });
            }
            (Some(_), None) => {
                return Err(failed(format!("the connection `{name}` has a client ID but no secret: add the secret")));
            }
            (None, token) => session.token = Mutex::new(token),
        }
        Ok(session)
    }

    /// `POST` with a body, otherwise `GET`. A token that has expired is renewed.
    pub(super) async fn call(&self, path: &str, body: Option<&Value>) -> Result<Reply> {
        let token = self.token.lock().clone();
        let Some(client) = &self.client else { return self.send(path, body, token).await };
        if token.is_some() {
            let reply = self.send(path, body, token).await?;
            if !matches!(reply.status, 401 | 403 | 419) {
                return Ok(reply);
            }
        }
        let token = client.token().await?;
        *self.token.lock() = Some(token.clone());
        self.send(path, body, Some(token)).await
    }

    async fn send(&self, path: &str, body: Option<&Value>, token: Option<String>) -> Result<Reply> {
        let bearer = token.as_ref().map(|token| format!("Bearer {token}"));
        let content = Bytes::from(body.map(Value::to_string).unwrap_or_default());
        let request = Request::new("application/json", content).optional_header("Authorization", bearer.as_deref());
        let sent = if body.is_some() {
            self.caller.post_to(path, request).await
        } else {
            self.caller.get(path, request).await
        };
        let reply = sent.map_err(|error| unanswered(&self.caller, &error))?;
        Ok(Reply { secrets: SentSecrets::default().and(token), ..reply })
    }
}

impl Client {
    async fn token(&self) -> Result<String> {
        let mut reason = String::new();
        for scope in SCOPES {
            let form = format!("{}&scope={}", self.form, escaped(scope));
            let request = Request::new("application/x-www-form-urlencoded", form.into());
            let reply = self.tokens.post(request).await.map_err(|error| unanswered(&self.tokens, &error))?;
            let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
            reason = match (reply.status, body["access_token"].as_str()) {
                (200..300, Some(token)) => return Ok(token.to_owned()),
                (200..300, None) => "the catalog's response has no `access_token`".to_owned(),
                _ => reply.told_of("the catalog"),
            };
            if body["error"] != "invalid_scope" {
                break;
            }
        }
        Err(failed(format!(
            "cannot get a token: {reason}: check the client ID and secret of the connection `{}`",
            self.connection
        )))
    }
}

fn unanswered(caller: &Caller, error: &NoReply) -> SinkError {
    failed(error.told_of(&format!("the catalog at {}", caller.origin())))
}
