//! The front identifies a client by SASL, and checks its rights. The client proves the secret of an access key or of a
//! role's session, or presents a token that a role trusts.
//!
//! Holds: each request is judged by the catalog of the moment, so a connection ends with its key. A connection may log in
//! again (KIP-368), but only as the same key or role. PLAIN and OAUTHBEARER send a secret, so they are refused on a
//! connection that is neither encrypted nor within the machine.

mod bearer;
mod credential;
mod scram;

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use thalweg_access::{AssumeRole, AuditedCall, Auth, Caller, OneOf, expired, expiry_of, secrets_of};
use thalweg_types::{StreamName, visible};

use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::first_bits;
use crate::wire::text;
use bearer::Bearer;
pub(crate) use credential::Credential;

const MECHANISMS: [(&str, Mechanism); 4] = [
    ("SCRAM-SHA-256", Mechanism::Scram(scram::Hash::Sha256)),
    ("SCRAM-SHA-512", Mechanism::Scram(scram::Hash::Sha512)),
    ("PLAIN", Mechanism::Plain),
    ("OAUTHBEARER", Mechanism::Bearer),
];
/// The action of a login in the audit log.
const LOGIN: &str = "kafka:SaslAuthenticate";
const NO_LOGIN: &str = "this cluster requires an access key: log in with SASL (SCRAM-SHA-256, or PLAIN over TLS), \
                        using the access key ID as the user name and its secret as the password";

#[derive(Clone, Copy)]
enum Mechanism {
    Plain,
    Bearer,
    Scram(scram::Hash),
}

/// How far a connection has come with its login.
pub(crate) struct Login {
    step: Step,
    /// The last successful login.
    credential: Option<Arc<Credential>>,
    /// After version 0 of the handshake, tokens come without a header.
    is_bare: bool,
    /// What the connection lacks that the cluster demands.
    lacking: Option<&'static str>,
}

enum Step {
    /// No login is in progress.
    Idle,
    Chosen(Mechanism),
    Challenged(scram::Challenge),
    Failed,
}

impl Login {
    pub(crate) fn new(lacking: Option<&'static str>) -> Login {
        Login { step: Step::Idle, credential: None, is_bare: false, lacking }
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.step, Step::Failed)
    }

    pub(crate) fn expects_bare_token(&self) -> bool {
        self.is_bare && matches!(self.step, Step::Chosen(_) | Step::Challenged(_))
    }

    pub(crate) fn expects_proof(&self) -> bool {
        matches!(self.step, Step::Challenged(_))
    }

    /// The id of the access key or of the session.
    pub(crate) fn signer(&self) -> Option<&str> {
        self.credential.as_ref().map(|credential| credential.caller.signer())
    }
}

impl Session {
    pub(crate) fn handshake(&mut self, request: &SaslHandshakeRequest) -> SaslHandshakeResponse {
        let mechanism = MECHANISMS.iter().find(|(name, _)| *name == request.mechanism.as_str());
        let outcome = match (&self.login.step, mechanism) {
            (Step::Idle, Some((_, mechanism))) => Ok(Step::Chosen(*mechanism)),
            (Step::Idle, None) => {
                Err(Code::UnsupportedMechanism.because("use SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or OAUTHBEARER"))
            }
            _ => Err(Code::IllegalSaslState.because("the previous SASL login on this connection is incomplete")),
        };
        let answer = SaslHandshakeResponse::default().with_error_code(self.code(&outcome));
        (self.login.step, self.login.is_bare) = (outcome.unwrap_or(Step::Failed), self.version == 0);
        answer.with_mechanisms(MECHANISMS.map(|(name, _)| text(name)).into())
    }

    /// Clients treat every error code as final. So after a temporary failure the connection ends, and they try again.
    pub(crate) async fn authenticate(
        &mut self,
        request: &SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, String> {
        let outcome = match self.take_token(&request.auth_bytes).await {
            Err(failure) if failure.code.is_transient() => return Err(failure.text),
            outcome => outcome,
        };
        let (code, why) = self.code_and_text(&outcome);
        let answer = SaslAuthenticateResponse::default().with_error_code(code).with_error_message(why);
        Ok(answer.with_auth_bytes(outcome.unwrap_or_default().into()).with_session_lifetime_ms(self.lifetime_ms()))
    }

    /// The time within which the client has to log in again, or 0 if it does not have to.
    fn lifetime_ms(&self) -> i64 {
        let is_reported = self.version >= 1 && matches!(self.login.step, Step::Idle);
        let end = self.login.credential.as_ref().and_then(|credential| credential.session_ends).filter(|_| is_reported);
        end.map_or(0, |end| end.0.saturating_sub(self.front.parts.node.clock.now().0).max(1).cast_signed())
    }

    /// The frame that answers a token without a header. A refusal can only close the connection.
    pub(crate) async fn bare_token(&mut self, token: &[u8]) -> Bytes {
        let outcome = self.take_token(token).await;
        self.code(&outcome);
        let mut frame = Vec::new();
        if let Ok(answer) = outcome {
            frame.put_u32(answer.len() as u32);
            frame.put_slice(answer.as_bytes());
        }
        frame.into()
    }

    async fn take_token(&mut self, token: &[u8]) -> Result<String> {
        let token = String::from_utf8_lossy(token);
        let step = std::mem::replace(&mut self.login.step, Step::Failed);
        let outcome = match (self.login.lacking, step) {
            (Some(lacking), _) => Err(Refused::of(lacking)),
            (None, Step::Chosen(Mechanism::Plain | Mechanism::Bearer))
                if self.front.parts.access.auth() == Auth::Off =>
            {
                self.login.step = Step::Idle;
                return Ok(String::new());
            }
            (None, Step::Chosen(Mechanism::Plain)) => self.plain(&token).and_then(|it| self.accept_secret(it)),
            (None, Step::Chosen(Mechanism::Bearer)) => match Bearer::parse(&token) {
                Some(bearer) => {
                    let credential = self.assume_role(bearer).await?;
                    self.accept(credential).map(|()| String::new())
                }
                None => Err(Refused::of("the SASL OAUTHBEARER message is malformed")),
            },
            (None, Step::Chosen(Mechanism::Scram(hash))) => self.challenge(hash, &token),
            (None, Step::Challenged(challenge)) => {
                let proof = self.prove(&challenge.key, |secret| challenge.verify(&token, secret));
                proof.and_then(|proof| self.accept_secret(proof))
            }
            (None, _) => Err(Refused::of("send SaslHandshake first")),
        };
        match outcome {
            Ok(answer) => Ok(answer),
            Err(Refused { key, why }) => {
                self.audit_login(Err(&why));
                self.front.parts.access.after_failed_signature(Some(self.peer), &key).await;
                Err(Code::LoginFailed.because(why))
            }
        }
    }

    fn challenge(&mut self, hash: scram::Hash, token: &str) -> Result<String, Refused> {
        let challenge = scram::Challenge::new(hash, token, self.front.draw());
        let challenge = challenge.ok_or_else(|| Refused::of("the first SCRAM message is malformed"))?;
        let answer = challenge.text().to_owned();
        self.login.step = Step::Challenged(challenge);
        Ok(answer)
    }

    /// The exchange writes its own line to the audit log, and delays repeated refusals.
    async fn assume_role(&self, bearer: Bearer<'_>) -> Result<Credential> {
        let peer = Some(self.peer);
        let exchange = AssumeRole { token: bearer.token, role: bearer.role, peer, action: LOGIN, duration: None };
        match self.front.parts.access.assume_role(exchange).await {
            Ok(session) => Ok(Credential::new(Caller::new(&session.key, peer), &session.secret, Some(session.expires))),
            Err(refusal) if refusal.is_retriable() => Err(Code::TimedOut.because(refusal.to_string())),
            Err(refusal) => Err(Code::LoginFailed.because(refusal.to_string())),
        }
    }

    fn accept_secret(&mut self, proof: Proof) -> Result<String, Refused> {
        self.accept(proof.credential)?;
        self.audit_login(Ok(()));
        Ok(proof.answer)
    }

    /// Completes a login.
    fn accept(&mut self, credential: Credential) -> Result<(), Refused> {
        let key = &credential.caller.key;
        if let Some(first) = self.login.credential.as_ref().map(|it| &it.caller.key).filter(|first| *first != key) {
            let why = format!("this connection belongs to `{first}`: open a new one to log in as `{key}`");
            return Err(Refused { key: key.clone(), why });
        }
        self.front.parts.access.note_use(credential.caller.signer());
        self.login.credential = Some(Arc::new(credential));
        self.login.step = Step::Idle;
        Ok(())
    }

    fn plain(&self, token: &str) -> Result<Proof, Refused> {
        if !self.peer.secure && !self.peer.ip.to_canonical().is_loopback() {
            return Err(Refused::of(
                "the client sent its secret with PLAIN over an unencrypted connection: use SASL_SSL, or SCRAM-SHA-256",
            ));
        }
        let [_, key, given] = token.split('\0').collect::<Vec<_>>()[..] else {
            return Err(Refused::of("the SASL PLAIN message is malformed"));
        };
        // Hashes are compared, so that the time does not tell how much of the secret is right.
        let is_right = |secret: &str| (first_bits(secret.as_bytes()) == first_bits(given.as_bytes())).then(String::new);
        self.prove(key, is_right)
    }

    /// The login with the secret of `key` for which `verify` returns an answer.
    fn prove(&self, key: &str, verify: impl Fn(&str) -> Option<String>) -> Result<Proof, Refused> {
        let catalog = self.catalog();
        let now = self.front.parts.node.clock.now();
        for secret in secrets_of(&catalog, key, now) {
            if let Some(answer) = verify(&secret) {
                let credential = Credential::new(Caller::new(key, Some(self.peer)), &secret, expiry_of(&catalog, key));
                return Ok(Proof { credential, answer });
            }
        }
        let shown = visible(thalweg_access::cut_for_log(key));
        let why = match expired(&catalog, key, now) {
            Some(expired) => expired.to_string(),
            None => format!(
                "access key `{shown}` does not exist, or the secret is wrong: see `thalweg admin access-key ls`"
            ),
        };
        Err(Refused { key: key.to_owned(), why })
    }

    /// Fails if the login is no longer valid for this request or, without one, for an idle connection.
    pub(crate) fn check_login(&self, request: Option<ApiKey>) -> Result<(), String> {
        let Some(credential) = &self.login.credential else { return Ok(()) };
        let now = self.front.parts.node.clock.now();
        match request {
            None | Some(ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => {
                credential.check_renewable(&self.catalog(), now)
            }
            Some(_) => credential.check(&self.catalog(), now),
        }
    }

    /// The caller whose rights count; `None` if it may do everything. The error says why it may do nothing.
    pub(crate) fn caller(&self) -> Result<Option<&Caller>, &'static str> {
        match (self.login.lacking, self.front.parts.access.auth(), &self.login.credential) {
            (Some(lacking), ..) => Err(lacking),
            (None, Auth::Required, None) => Err(NO_LOGIN),
            (None, Auth::Off, _) | (None, Auth::Optional, None) => Ok(None),
            (None, _, Some(credential)) => Ok(Some(&credential.caller)),
        }
    }

    /// The login of that caller, with which the members of groups end.
    pub(crate) fn owner(&self) -> Option<Arc<Credential>> {
        self.login.credential.clone().filter(|_| self.front.parts.access.auth() != Auth::Off)
    }

    /// Why the caller may not perform one action of each group on a stream. Without a stream, any login will do.
    pub(crate) fn denial(&self, actions: &[OneOf], stream: Option<&StreamName>) -> Option<String> {
        let access = &self.front.parts.access;
        match self.caller() {
            Err(why) => Some(why.to_owned()),
            Ok(caller) => {
                let on = stream.zip(caller).map(|(stream, caller)| (access.resources(Some(stream), None), caller))?;
                access.authorize(on.1, actions, &on.0).err().map(|denied| denied.to_string())
            }
        }
    }

    /// Fails with `code` if there is a [denial](Session::denial), and writes that to the audit log.
    pub(crate) fn permit(&self, code: Code, actions: &[OneOf], stream: Option<&StreamName>) -> Result<()> {
        let Some(why) = self.denial(actions, stream) else { return Ok(()) };
        self.audit(stream, Err(&why));
        Err(code.because(why))
    }

    fn audit_login(&self, outcome: Result<(), &str>) {
        let call = AuditedCall { key: self.login.signer(), peer: Some(self.peer), action: LOGIN, stream: None };
        self.front.parts.access.audit(&call, outcome);
    }

    pub(crate) fn audit(&self, stream: Option<&StreamName>, outcome: Result<(), &str>) {
        let (action, stream) = (&format!("kafka:{}", self.api_name()), stream.map(StreamName::as_str));
        self.front
            .parts
            .access
            .audit(&AuditedCall { key: self.login.signer(), peer: Some(self.peer), action, stream }, outcome);
    }
}

/// A secret that the client has proved, with the server's last message.
struct Proof {
    credential: Credential,
    answer: String,
}

/// A login that has failed.
struct Refused {
    /// The key that it has claimed; empty if it has not come so far.
    key: String,
    why: String,
}

impl Refused {
    fn of(why: &str) -> Refused {
        Refused { key: String::new(), why: why.to_owned() }
    }
}
