//! Calls the webhook or the function of a trigger.
//!
//! Holds: only hosts that [`Outgoing`] allows are called. The time of a call and the bytes of its response are bounded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::Secret;
use thalweg_client::UserRecord;
use thalweg_egress::{CallLimits, Caller, CallerError, Outgoing, Request, SentSecrets};
use thalweg_lambda::emulator::{Emulator, NotSent};
use thalweg_lambda::{ADMISSION_WAIT, Dispatcher};
use thalweg_lanes::Answer;
use thalweg_memory::Loan;
use thalweg_types::Clock;

use crate::answer::{BODY_BYTES_MAX, meaning_of_call, meaning_of_outcome};
use crate::credentials::Credentials;
use crate::definition::{Definition, Protocol};
use crate::event::Origin;
use crate::signature::Signer;

/// Why a node cannot call a receiver.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiverError {
    #[error(transparent)]
    Caller(#[from] CallerError),
    #[error("the webhook has no secret: create one with `thalweg trigger change --new-secret`")]
    NoSecret,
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
            Receiver::Address(Address { target: Target::Webhook(_), origin, .. }) => origin.webhook_body(records),
            Receiver::Address(Address { origin, .. }) | Receiver::Named { origin, .. } => origin.lambda_event(records),
        }
    }
}

/// A receiver that this node calls by HTTP.
pub(crate) struct Address {
    target: Target,
    origin: Origin,
}

enum Target {
    Webhook(Webhook),
    Function { emulator: Emulator, timeout: Duration },
}

struct Webhook {
    caller: Caller,
    signers: Vec<Signer>,
    headers: BTreeMap<String, String>,
    clock: Arc<dyn Clock>,
}

impl Address {
    fn new(
        (definition, secret): (&Definition, Option<&Secret>),
        origin: Origin,
        outgoing: &Outgoing,
        clock: Arc<dyn Clock>,
    ) -> Result<Address, ReceiverError> {
        let limits = CallLimits { timeout: Duration::from_millis(definition.timeout_ms), reply_bytes: BODY_BYTES_MAX };
        if definition.protocol == Protocol::Function {
            let emulator = Emulator::new(&definition.url, limits, outgoing)?;
            return Ok(Address { target: Target::Function { emulator, timeout: limits.timeout }, origin });
        }
        let credentials = Credentials::of(secret);
        let secrets = SentSecrets::new(&definition.url, None, None).and(credentials.tokens());
        let caller = Caller::new(outgoing, definition.url.clone(), limits, secrets)?;
        let signers: Vec<_> = credentials.secrets.iter().filter_map(|secret| Signer::new(secret).ok()).collect();
        if signers.is_empty() {
            return Err(ReceiverError::NoSecret);
        }
        Ok(Address {
            target: Target::Webhook(Webhook { caller, signers, headers: credentials.headers, clock }),
            origin,
        })
    }

    async fn call(&self, records: &[&UserRecord], body: Bytes) -> Answer {
        match &self.target {
            Target::Webhook(webhook) => {
                let request = webhook.request(&self.origin.call_id(records), body);
                meaning_of_call(Protocol::Webhook, &webhook.caller.post(request).await, records)
            }
            Target::Function { emulator, timeout } => match emulator.send(body, *timeout).await {
                Ok(replied) => meaning_of_call(Protocol::Function, &replied, records),
                Err(error @ NotSent::TooLarge(_)) => Answer::TooLarge(error.to_string()),
                Err(error @ NotSent::Down) => Answer::Later { reason: error.to_string(), pause: Duration::ZERO },
            },
        }
    }
}

impl Webhook {
    fn request(&self, id: &str, body: Bytes) -> Request {
        let seconds = self.clock.now().secs();
        let signature = Vec::from_iter(self.signers.iter().map(|signer| signer.sign(id, seconds, &body))).join(" ");
        self.headers
            .iter()
            .fold(Request::new("application/json", body), |request, (name, value)| request.header(name, value))
            .header("webhook-signature", &signature)
            .header("webhook-id", id)
            .header("webhook-timestamp", &seconds.to_string())
    }
}
