//! The front identifies a client by SASL, with the id and the secret of an access key, and checks the rights of that key.
//!
//! Holds: each request is judged by the catalog of the moment, so a connection ends with its key. PLAIN sends the secret, so
//! it is refused on a connection that is neither encrypted nor within the machine.

mod scram;

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use thalweg_access::{AuditedCall, Auth, Caller, OneOf, secrets_of};
use thalweg_types::{StreamName, visible};

use crate::connection::Session;
use crate::failure::{Code, Result};
use crate::first_bits;
use crate::wire::text;

const MECHANISMS: [(&str, Mechanism); 3] = [
    ("SCRAM-SHA-256", Mechanism::Scram(scram::Hash::Sha256)),
    ("SCRAM-SHA-512", Mechanism::Scram(scram::Hash::Sha512)),
    ("PLAIN", Mechanism::Plain),
];
const NO_LOGIN: &str = "this cluster requires an access key: log in with SASL (SCRAM-SHA-256, or PLAIN over TLS), \
                        using the access key ID as the user name and its secret as the password";

#[derive(Clone, Copy)]
enum Mechanism {
    Plain,
    Scram(scram::Hash),
}

/// How far a connection has come with its login.
pub(crate) struct Login {
    step: Step,
    /// After version 0 of the handshake, tokens come without a header.
    is_bare: bool,
    /// What the connection lacks that the cluster demands.
    lacking: Option<&'static str>,
}

enum Step {
    Anonymous,
    Chosen(Mechanism),
    Challenged(scram::Challenge),
    /// `secret` is a hash of the one that it has proved.
    Known {
        key: String,
        secret: u128,
    },
    Failed,
}

impl Login {
    pub(crate) fn new(lacking: Option<&'static str>) -> Login {
        Login { step: Step::Anonymous, is_bare: false, lacking }
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.step, Step::Failed)
    }

    pub(crate) fn expects_bare_token(&self) -> bool {
        self.is_bare && matches!(self.step, Step::Chosen(_) | Step::Challenged(_))
    }

    pub(crate) fn key(&self) -> Option<&str> {
        if let Step::Known { key, .. } = &self.step { Some(key) } else { None }
    }
}

impl Session {
    pub(crate) fn handshake(&mut self, request: &SaslHandshakeRequest) -> SaslHandshakeResponse {
        let mechanism = MECHANISMS.iter().find(|(name, _)| *name == request.mechanism.as_str());
        let outcome = match (&self.login.step, mechanism) {
            (Step::Anonymous, Some((_, mechanism))) => Ok(Step::Chosen(*mechanism)),
            (Step::Anonymous, None) => {
                Err(Code::UnsupportedMechanism.because("use SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN"))
            }
            _ => Err(Code::IllegalSaslState.because("only one SASL handshake is allowed per connection")),
        };
        let answer = SaslHandshakeResponse::default().with_error_code(self.code(&outcome));
        (self.login.step, self.login.is_bare) = (outcome.unwrap_or(Step::Failed), self.version == 0);
        answer.with_mechanisms(MECHANISMS.map(|(name, _)| text(name)).into())
    }

    pub(crate) async fn authenticate(&mut self, request: &SaslAuthenticateRequest) -> SaslAuthenticateResponse {
        let outcome = self.take_token(&request.auth_bytes).await;
        let (code, why) = self.code_and_text(&outcome);
        let answer = SaslAuthenticateResponse::default().with_error_code(code).with_error_message(why);
        answer.with_auth_bytes(outcome.unwrap_or_default().into())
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
            (None, Step::Chosen(Mechanism::Plain)) => self.plain(&token).map(|step| (step, String::new())),
            (None, Step::Chosen(Mechanism::Scram(hash))) => scram::Challenge::new(hash, &token, self.front.draw())
                .map(|challenge| (challenge.text().to_owned(), challenge))
                .map(|(text, challenge)| (Step::Challenged(challenge), text))
                .ok_or_else(|| Refused::of("the first SCRAM message is malformed")),
            (None, Step::Challenged(challenge)) => {
                self.prove(&challenge.key, |secret| challenge.verify(&token, secret))
            }
            (None, _) => Err(Refused::of("send SaslHandshake first")),
        };
        match outcome {
            Ok((step, answer)) => {
                self.login.step = step;
                Ok(answer)
            }
            Err(Refused { key, why }) => {
                self.audit(None, Err(&why));
                self.front.parts.access.after_failed_signature(Some(self.peer), &key).await;
                Err(Code::LoginFailed.because(why))
            }
        }
    }

    fn plain(&self, token: &str) -> Result<Step, Refused> {
        if self.front.parts.access.auth() == Auth::Off {
            return Ok(Step::Anonymous);
        }
        if !self.peer.secure && !self.peer.ip.to_canonical().is_loopback() {
            return Err(Refused::of(
                "the client sent its secret with PLAIN over an unencrypted connection: use SASL_SSL, or SCRAM-SHA-256",
            ));
        }
        let [_, key, given] = token.split('\0').collect::<Vec<_>>()[..] else {
            return Err(Refused::of("the SASL PLAIN message is malformed"));
        };
        // Hashes are compared, so that the time does not tell how much of the secret is right.
        let is_right = |secret: &str| (first_bits(secret.as_bytes()) == first_bits(given.as_bytes())).then_some(());
        self.prove(key, is_right).map(|(step, ())| step)
    }

    /// The login with the secret of `key` that passes `verify`.
    fn prove<T>(&self, key: &str, verify: impl Fn(&str) -> Option<T>) -> Result<(Step, T), Refused> {
        let catalog = self.catalog();
        let secrets = secrets_of(&catalog, key, self.front.parts.node.clock.now());
        let known = |secret: &str| Step::Known { key: key.to_owned(), secret: first_bits(secret.as_bytes()) };
        secrets.iter().find_map(|secret| verify(secret).map(|answer| (known(secret), answer))).ok_or_else(|| {
            let shown = visible(thalweg_access::cut_for_log(key));
            let why = format!(
                "access key `{shown}` does not exist, or the secret is wrong: see `thalweg admin access-key ls`"
            );
            Refused { key: key.to_owned(), why }
        })
    }

    /// Fails if the key of the login was deleted, or its secret replaced.
    pub(crate) fn check_login(&self) -> Result<(), String> {
        let Step::Known { key, secret } = &self.login.step else { return Ok(()) };
        let catalog = self.catalog();
        let secrets = secrets_of(&catalog, key, self.front.parts.node.clock.now());
        let is_valid = secrets.iter().any(|known| first_bits(known.as_bytes()) == *secret);
        if is_valid { Ok(()) } else { Err(format!("access key `{key}` was deleted or replaced")) }
    }

    /// The caller whose rights count; `None` if it may do everything. The error says why it may do nothing.
    pub(crate) fn caller(&self) -> Result<Option<Caller>, &'static str> {
        match (self.login.lacking, self.front.parts.access.auth(), self.login.key()) {
            (Some(lacking), ..) => Err(lacking),
            (None, Auth::Required, None) => Err(NO_LOGIN),
            (None, Auth::Off, _) | (None, Auth::Optional, None) => Ok(None),
            (None, _, Some(key)) => Ok(Some(Caller::new(key, Some(self.peer)))),
        }
    }

    /// Why the caller may not perform one action of each group on a stream. Without a stream, any login will do.
    pub(crate) fn denial(&self, actions: &[OneOf], stream: Option<&StreamName>) -> Option<String> {
        let access = &self.front.parts.access;
        match self.caller() {
            Err(why) => Some(why.to_owned()),
            Ok(caller) => {
                let on = stream.zip(caller).map(|(stream, caller)| (access.resources(Some(stream), None), caller))?;
                access.authorize(&on.1, actions, &on.0).err().map(|denied| denied.to_string())
            }
        }
    }

    /// Fails with `code` if there is a [denial](Session::denial), and writes that to the audit log.
    pub(crate) fn permit(&self, code: Code, actions: &[OneOf], stream: Option<&StreamName>) -> Result<()> {
        let Some(why) = self.denial(actions, stream) else { return Ok(()) };
        self.audit(stream, Err(&why));
        Err(code.because(why))
    }

    pub(crate) fn audit(&self, stream: Option<&StreamName>, outcome: Result<(), &str>) {
        let (action, stream) = (&format!("kafka:{}", self.api_name()), stream.map(StreamName::as_str));
        self.front
            .parts
            .access
            .audit(&AuditedCall { key: self.login.key(), peer: Some(self.peer), action, stream }, outcome);
    }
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
