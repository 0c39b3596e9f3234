//! Calls the webhook or the function of a trigger.
//!
//! Holds: only hosts that [`Outgoing`] allows are called. The time of a call and the bytes of its response are bounded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::Secret;
use thalweg_client::UserRecord;
use thalweg_egress::{Outgoing, Refused, SentSecrets, upload};
use thalweg_input::duration;
use thalweg_lambda::{ADMISSION_WAIT, Dispatcher, emulator};
use thalweg_lanes::Answer;
use thalweg_memory::Loan;
use thalweg_types::Clock;

use crate::answer::{BODY_BYTES_MAX, Response, meaning_of_outcome};
use crate::definition::{Definition, Protocol};
use crate::event::Origin;
use crate::signature::Signer;

/// Why a node cannot call a receiver.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiverError {
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("the webhook has no secret: give it one with `thalweg trigger change --new-secret`")]
    NoSecret,
    #[error("cannot make an HTTP client: {0}")]
    Client(#[from] reqwest::Error),
}

pub(crate) enum Receiver {
    Address(Address),
    /// A function with a name.
    Named {
        name: String,
        functions: Dispatcher,
        timeout: Duration,
        origin: Origin,
    },
}

impl Receiver {
    pub(crate) fn new(
        (definition, secret): (&Definition, Option<&Secret>),
        origin: Origin,
        (outgoing, functions): (&Outgoing, &Dispatcher),
        clock: Arc<dyn Clock>,
    ) -> Result<Receiver, ReceiverError> {
        let timeout = Duration::from_millis(definition.timeout_ms);
        match definition.function.clone() {
            Some(name) => Ok(Receiver::Named { name, functions: functions.clone(), timeout, origin }),
            None => Address::new((definition, secret), origin, outgoing, clock).map(Receiver::Address),
        }
    }

    /// Takes the data out of the records, so that only the body of the call needs `loan`.
    pub(crate) async fn call(&self, records: &mut [UserRecord], loan: Loan) -> Answer {
        let mut body = self.body(&Vec::from_iter(&*records));
        body.shrink_to_fit();
        records.iter_mut().for_each(|record| record.data = Bytes::new());
        loan.resize(body.len());
        let records = Vec::from_iter(&*records);
        match self {
            Receiver::Address(address) => {
                let answer = loan.sending(body.into(), |body| address.call(&records, body)).await;
                answer.unwrap_or_else(|recalled| Answer::Later { reason: recalled.to_string(), pause: Duration::ZERO })
            }
            Receiver::Named { name, functions, timeout, .. } => {
                let mut invoked = std::pin::pin!(functions.invoke(name, body.into(), Some(*timeout)));
                // After this time an inbox counts the event, so the call goes on without the loan.
                let early = loan.during(tokio::time::timeout(ADMISSION_WAIT, &mut invoked)).await;
                drop(loan);
                let outcome = if let Ok(Ok(outcome)) = early { outcome } else { invoked.await };
                meaning_of_outcome(outcome, &records)
            }
        }
    }

    fn body(&self, records: &[&UserRecord]) -> Vec<u8> {
        match self {
            Receiver::Address(Address { signer: Some(_), origin, .. }) => origin.webhook_body(records),
            Receiver::Address(Address { origin, .. }) | Receiver::Named { origin, .. } => origin.lambda_event(records),
        }
    }
}

/// A receiver that this node calls by HTTP.
pub(crate) struct Address {
    client: reqwest::Client,
    protocol: Protocol,
    url: String,
    timeout: Duration,
    /// `None` for a function.
    signer: Option<Signer>,
    secrets: SentSecrets,
    origin: Origin,
    clock: Arc<dyn Clock>,
}

impl Address {
    fn new(
        (definition, secret): (&Definition, Option<&Secret>),
        origin: Origin,
        outgoing: &Outgoing,
        clock: Arc<dyn Clock>,
    ) -> Result<Address, ReceiverError> {
        let (protocol, url) = (definition.protocol, definition.call_url());
        outgoing.check(&url)?;
        let signer = secret.and_then(|secret| Signer::new(secret.reveal()).ok());
        if protocol == Protocol::Webhook && signer.is_none() {
            return Err(ReceiverError::NoSecret);
        }
        let timeout = Duration::from_millis(definition.timeout_ms);
        let secrets =
            SentSecrets::new(&definition.url, None, secret.map(|secret| secret.reveal().trim_start_matches("whsec_")));
        Ok(Address {
            client: outgoing.http_client(&url, timeout)?,
            protocol,
            url,
            timeout,
            signer,
            secrets,
            origin,
            clock,
        })
    }

    async fn call(&self, records: &[&UserRecord], body: Bytes) -> Answer {
        match self.exchange(records, body).await {
            Ok(response) => response.meaning(self.protocol, records),
            Err(error) if error.is_timeout() && !error.is_connect() => {
                Answer::Failed(format!("the receiver has not answered within {}", duration::format(self.timeout)))
            }
            Err(error) => {
                let cause = emulator::cause_of(error);
                Answer::Later { reason: format!("cannot reach the receiver: {cause}"), pause: Duration::ZERO }
            }
        }
    }

    fn request(&self, records: &[&UserRecord], body: &[u8]) -> reqwest::RequestBuilder {
        let request = self.client.post(&self.url).header("Content-Type", "application/json");
        let request = request.header("User-Agent", concat!("thalweg/", env!("CARGO_PKG_VERSION")));
        let Some(signer) = &self.signer else {
            return request.header("X-Amz-Invocation-Type", "RequestResponse").header("X-Amz-Log-Type", "None");
        };
        let id = self.origin.call_id(records);
        let seconds = self.clock.now().secs();
        let request = request.header("webhook-signature", signer.sign(&id, seconds, body));
        request.header("webhook-id", id).header("webhook-timestamp", seconds)
    }

    async fn exchange(&self, records: &[&UserRecord], body: Bytes) -> reqwest::Result<Response> {
        let mut answer = upload(self.request(records, &body), body).await?;
        let mut response = Response {
            status: answer.status().as_u16(),
            retry_after_secs: answer.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok()),
            has_function_error: answer.headers().contains_key("x-amz-function-error"),
            body: Vec::new(),
            secrets: self.secrets.clone(),
        };
        while response.body.len() <= BODY_BYTES_MAX
            && let Some(chunk) = answer.chunk().await?
        {
            response.body.extend_from_slice(&chunk);
        }
        Ok(response)
    }
}
