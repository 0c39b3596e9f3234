//! The protocol in which Amazon Data Firehose calls HTTP endpoints. Log collectors and databases speak it.
//!
//! Holds: a request has the same id whenever it is repeated, so that a receiver that remembers ids takes its records once.

use base64_simd::STANDARD;
use serde::Deserialize;
use thalweg_client::UserRecord;
use thalweg_types::visible;

use crate::failed::{Cause, Failed};
use crate::naming::Naming;

/// Most records and bytes of one request.
const RECORDS_MAX: usize = 10_000;
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// Most characters of an answer that operators see.
const SHOWN_CHARS_MAX: usize = 300;

/// A service that takes records.
#[derive(Debug)]
pub(crate) struct HttpEndpoint {
    pub(crate) client: reqwest::Client,
    pub(crate) url: String,
    /// Shown to the service as it is.
    pub(crate) access_key: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    request_id: String,
}

/// Why a request was not taken.
enum Refusal {
    /// The same request may be taken later.
    Later(String),
    /// It is too large, or a record in it is wrong.
    Content(String),
}

impl HttpEndpoint {
    /// Sends records. Returns those that the service refuses for good. If it takes none of them, that may be the fault of
    /// the settings, so they count as refused only if it must `give_up`.
    pub(crate) async fn send(
        &self,
        naming: &Naming,
        records: Vec<UserRecord>,
        give_up: bool,
    ) -> Result<Vec<Failed>, String> {
        let (mut failed, mut has_taken, mut first) = (Vec::new(), give_up, 0);
        // The last part is the next one, so that the halves of a refused part follow in order.
        let mut parts: Vec<&[UserRecord]> = divided(&records);
        parts.reverse();
        while let Some(part) = parts.pop() {
            let id = request_id(naming.number, first, part.len());
            match self.post(&id, naming, part).await {
                Ok(()) => (has_taken, first) = (true, first + part.len()),
                Err(Refusal::Later(why)) => return Err(why),
                Err(Refusal::Content(_)) if part.len() > 1 => {
                    let (one, other) = part.split_at(part.len() / 2);
                    parts.extend([other, one]);
                }
                Err(Refusal::Content(why)) if !has_taken => return Err(why),
                Err(Refusal::Content(message)) => {
                    failed.extend(part.first().map(|record| Failed {
                        record: record.clone(),
                        cause: Cause::Refused,
                        message,
                    }));
                    first += 1;
                }
            }
        }
        Ok(failed)
    }

    async fn post(&self, id: &str, naming: &Naming, records: &[UserRecord]) -> Result<(), Refusal> {
        let request = self
            .client
            .post(&self.url)
            .header("Content-Type", "application/json")
            .header("X-Amz-Firehose-Protocol-Version", "1.0")
            .header("X-Amz-Firehose-Request-Id", id)
            .header("X-Amz-Firehose-Source-Arn", format!("arn:thalweg:deliver:::{}", naming.delivery));
        let request = match &self.access_key {
            Some(key) => request.header("X-Amz-Firehose-Access-Key", key),
            None => request,
        };
        let later = |error: reqwest::Error| Refusal::Later(told(&error));
        let answer = request.body(body(id, naming.time.0, records)).send().await.map_err(later)?;
        let status = answer.status();
        let text = answer.text().await.map_err(later)?;
        let said = || format!("{} answers {status}: {}", self.url, shown(&text));
        match status.as_u16() {
            200 => match serde_json::from_str::<Answer>(&text) {
                Ok(answer) if answer.request_id == id => Ok(()),
                _ => Err(Refusal::Later(format!("{}, which is not the answer of this protocol", said()))),
            },
            400 | 413 | 415 | 422 => Err(Refusal::Content(said())),
            _ => Err(Refusal::Later(said())),
        }
    }
}

/// The records of each request.
fn divided(records: &[UserRecord]) -> Vec<&[UserRecord]> {
    let (mut parts, mut from, mut bytes) = (Vec::new(), 0, 0);
    for (place, record) in records.iter().enumerate() {
        if place > from && (place - from == RECORDS_MAX || bytes + record.data.len() > BYTES_MAX) {
            parts.push(&records[from..place]);
            (from, bytes) = (place, 0);
        }
        bytes += record.data.len();
    }
    parts.extend((from < records.len()).then(|| &records[from..]));
    parts
}

/// The same for the same records, and another one for others.
fn request_id(number: u64, first: usize, count: usize) -> String {
    let parts = (number >> 32, (number >> 16) & 0xffff, number & 0xffff, count & 0xffff);
    format!("{:08x}-{:04x}-{:04x}-{:04x}-{first:012x}", parts.0, parts.1, parts.2, parts.3)
}

fn body(id: &str, time_ms: u64, records: &[UserRecord]) -> String {
    let bytes: usize = records.iter().map(|record| record.data.len() * 4 / 3 + 16).sum();
    let mut body = String::with_capacity(bytes + 100);
    body.push_str(&format!(r#"{{"requestId":"{id}","timestamp":{time_ms},"records":["#));
    for (place, record) in records.iter().enumerate() {
        body.push_str(if place == 0 { r#"{"data":""# } else { r#",{"data":""# });
        STANDARD.encode_append(&record.data, &mut body);
        body.push_str(r#""}"#);
    }
    body.push_str("]}");
    body
}

/// An error of the HTTP client with its cause, which the library leaves out.
pub(crate) fn told(error: &reqwest::Error) -> String {
    let sources = std::iter::successors(std::error::Error::source(error), |&inner| inner.source());
    sources.fold(error.to_string(), |text, source| {
        let source = source.to_string();
        if text.contains(&source) { text } else { format!("{text}: {source}") }
    })
}

pub(crate) fn shown(text: &str) -> String {
    let end = text.char_indices().nth(SHOWN_CHARS_MAX).map_or(text.len(), |(end, _)| end);
    visible(text[..end].trim()).to_string()
}
