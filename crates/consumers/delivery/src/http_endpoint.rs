//! The protocol in which Amazon Data Firehose calls HTTP endpoints. Log collectors and databases speak it.
//!
//! Holds: a request has the same id whenever it is repeated, so that a receiver that remembers ids takes its records once.
//! No error has the access key, or more of the address than its host.

use std::collections::BTreeMap;

use base64_simd::STANDARD;
use reqwest::header::HeaderValue;
use reqwest::{Response, Url};
use serde::{Deserialize, Serialize};
use thalweg_client::UserRecord;
use thalweg_egress::SentSecrets;
use thalweg_types::visible;

use crate::compute::compute;
use crate::failed::{Cause, Failed};
use crate::naming::Naming;

/// Most records and bytes of one request.
const RECORDS_MAX: usize = 10_000;
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// Most characters of an answer that operators see.
const SHOWN_CHARS_MAX: usize = 300;
/// Most bytes of an answer, as the protocol says.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;

/// What requests have beside their records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestOptions {
    /// The ARN of the delivery stream; empty for other deliveries.
    pub source_arn: String,
    /// The same for all records.
    pub attributes: BTreeMap<String, String>,
    /// Whether the body is compressed.
    pub gzip: bool,
}

impl RequestOptions {
    /// Receivers take region, account and name from the ARN, so every delivery has one of this form.
    fn source_arn(&self, delivery: &str) -> String {
        match self.source_arn.as_str() {
            "" => format!("arn:aws:firehose:us-east-1:000000000000:deliverystream/{delivery}"),
            given => given.to_owned(),
        }
    }

    /// The attributes as JSON in printable ASCII, which passes every proxy; `None` if there are none.
    fn attributes_header(&self) -> Option<String> {
        let json = serde_json::json!({"commonAttributes": self.attributes}).to_string();
        let escaped = json.encode_utf16().map(|unit| match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        });
        (!self.attributes.is_empty()).then(|| escaped.collect())
    }
}

/// A service that takes records.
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
                    failed.extend(part.first().map(|record| Failed::new(record.clone(), Cause::Refused, message)));
                    first += 1;
                }
            }
        }
        Ok(failed)
    }

    async fn post(&self, id: &str, naming: &Naming, records: &[UserRecord]) -> Result<(), Refusal> {
        let options = &naming.names.request;
        let mut request = self
            .client
            .post(&self.url)
            .header("Content-Type", "application/json")
            .header("X-Amz-Firehose-Protocol-Version", "1.0")
            .header("X-Amz-Firehose-Request-Id", id)
            .header("X-Amz-Firehose-Source-Arn", options.source_arn(&naming.delivery));
        if let Some(attributes) = options.attributes_header() {
            request = request.header("X-Amz-Firehose-Common-Attributes", attributes);
        }
        if let Some(key) = &self.access_key {
            let unfit = "the access key has a line break or another control character: give it again without";
            let mut key = HeaderValue::from_bytes(key.as_bytes()).map_err(|_| Refusal::Later(unfit.to_owned()))?;
            key.set_sensitive(true);
            request = request.header("X-Amz-Firehose-Access-Key", key);
        }
        let mut body = body(id, naming.time.0, records).into_bytes();
        if options.gzip {
            body = compute(move || thalweg_formats::gzip(&body)).await;
            request = request.header("Content-Encoding", "gzip");
        }
        let answer =
            thalweg_egress::upload(request, body.into()).await.map_err(|error| Refusal::Later(told(&error)))?;
        let status = answer.status();
        let (text, is_whole) = read_answer(answer, ANSWER_BYTES_MAX).await.map_err(Refusal::Later)?;
        let masked = || SentSecrets::new(&self.url, None, self.access_key.as_deref()).mask(&text);
        let said = || format!("{} answers {status}: {}", origin(&self.url), shown(&masked()));
        match status.as_u16() {
            200 if !is_whole => Err(Refusal::Later(format!("{}, which is longer than 1 MiB", said()))),
            200 => match serde_json::from_str::<Answer>(&text) {
                Ok(answer) if answer.request_id == id => Ok(()),
                _ => Err(Refusal::Later(format!("{}, which is not the answer of this protocol", said()))),
            },
            400 | 413 | 415 | 422 => Err(Refusal::Content(said())),
            _ => Err(Refusal::Later(said())),
        }
    }
}

/// Reads at most so many bytes of an answer. Returns whether that is all of it too.
pub(crate) async fn read_answer(mut answer: Response, bytes_max: usize) -> Result<(String, bool), String> {
    let mut body = Vec::new();
    while body.len() <= bytes_max {
        let Some(chunk) = answer.chunk().await.map_err(|error| told(&error))? else { break };
        body.extend_from_slice(&chunk);
    }
    let is_whole = body.len() <= bytes_max;
    body.truncate(bytes_max);
    Ok((String::from_utf8_lossy(&body).into_owned(), is_whole))
}

/// Scheme, host and port of an address. Services have their tokens in any other part.
pub(crate) fn origin(url: &str) -> String {
    Url::parse(url).map_or_else(|_| "the service".to_owned(), |url| url.origin().ascii_serialization())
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
pub(crate) fn request_id(number: u64, first: usize, count: usize) -> String {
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

/// An error of the HTTP client with its cause, which the library leaves out, and with only the host of its address.
pub(crate) fn told(error: &reqwest::Error) -> String {
    let sources = std::iter::successors(std::error::Error::source(error), |&inner| inner.source());
    let text = match error.url() {
        Some(url) => error.to_string().replace(url.as_str(), &origin(url.as_str())),
        None => error.to_string(),
    };
    sources.fold(text, |text, source| {
        let source = source.to_string();
        if text.contains(&source) { text } else { format!("{text}: {source}") }
    })
}

pub(crate) fn shown(text: &str) -> String {
    let end = text.char_indices().nth(SHOWN_CHARS_MAX).map_or(text.len(), |(end, _)| end);
    visible(text[..end].trim()).to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_attributes_fit_into_a_header(attributes in prop::collection::btree_map("(?s).{1,4}", "(?s).{0,4}", 1..4)) {
            let options = RequestOptions { attributes: attributes.clone(), ..RequestOptions::default() };
            let header = options.attributes_header().unwrap();
            prop_assert!(header.is_ascii() && HeaderValue::from_str(&header).is_ok());
            let read: BTreeMap<String, BTreeMap<String, String>> = serde_json::from_str(&header).unwrap();
            prop_assert_eq!(&read["commonAttributes"], &attributes);
        }
    }
}
