//! The protocol in which Amazon Data Firehose calls HTTP endpoints. Log collectors and databases speak it.
//!
//! Holds: a request has the same id whenever it is repeated, so that a receiver that remembers ids takes its records once.
//! No error has the access key, or more of the address than its host.

use base64_simd::STANDARD;
use serde::Deserialize;
use thalweg_client::UserRecord;
use thalweg_egress::{Api, CallLimits, Caller, CallerError, Outgoing, Request, SentSecrets};
use thalweg_sink::compute;

use crate::definition::RequestOptions;
use crate::naming::Naming;
use crate::sending::ledger::{Fate, RequestLimits, Response};
use crate::sending::{REQUEST_TIMEOUT, not_understood, successful};

const REQUEST_LIMITS: RequestLimits = RequestLimits { records: 10_000, bytes: 4 * 1024 * 1024 };
/// The protocol limits the reply.
const CALL_LIMITS: CallLimits = CallLimits { timeout: REQUEST_TIMEOUT, reply_bytes: 1024 * 1024 };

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
    caller: Caller,
    /// Shown to the service as it is.
    access_key: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    request_id: String,
}

impl HttpEndpoint {
    pub(crate) fn new(outgoing: &Outgoing, url: &str, access_key: Option<String>) -> Result<HttpEndpoint, CallerError> {
        let secrets = SentSecrets::new(url, None, access_key.as_deref());
        Ok(HttpEndpoint { caller: Caller::new(outgoing, url.to_owned(), CALL_LIMITS, secrets)?, access_key })
    }

    /// The indexes of the records of each request.
    pub(crate) fn requests(records: &[UserRecord]) -> Vec<Vec<usize>> {
        REQUEST_LIMITS.divide(records.iter().map(|record| record.data.len()))
    }

    /// Sends the records that follow each other in their plan from the index `first` on.
    pub(crate) async fn post(&self, naming: &Naming, first: usize, records: &[&UserRecord]) -> Response {
        let id = request_id(naming.number, first, records.len());
        let result = self.caller.post(self.request(&id, naming, records).await).await;
        let confirms = |body: &[u8]| serde_json::from_slice::<Answer>(body).is_ok_and(|answer| answer.request_id == id);
        Response::Whole(match successful(Api::Firehose, &self.caller, result) {
            Ok(reply) if reply.is_cut => not_understood(&self.caller, &reply, "longer than 1 MiB"),
            Ok(reply) if confirms(&reply.body) => Fate::Taken,
            Ok(reply) => not_understood(&self.caller, &reply, "not a valid Firehose HTTP endpoint response"),
            Err(fate) => fate,
        })
    }

    async fn request(&self, id: &str, naming: &Naming, records: &[&UserRecord]) -> Request {
        let options = &naming.names.request;
        let mut body = body(id, naming.time.0, records).into_bytes();
        if options.gzip {
            body = compute(move || thalweg_formats::gzip(&body)).await;
        }
        Request::new("application/json", body.into())
            .header("X-Amz-Firehose-Protocol-Version", "1.0")
            .header("X-Amz-Firehose-Request-Id", id)
            .header("X-Amz-Firehose-Source-Arn", &options.source_arn(&naming.delivery))
            .optional_header("X-Amz-Firehose-Common-Attributes", options.attributes_header().as_deref())
            .optional_header("X-Amz-Firehose-Access-Key", self.access_key.as_deref())
            .optional_header("Content-Encoding", options.gzip.then_some("gzip"))
    }
}

/// The same for the same records, and another one for others.
pub(crate) fn request_id(number: u64, first: usize, count: usize) -> String {
    let parts = (number >> 32, (number >> 16) & 0xffff, number & 0xffff, count & 0xffff);
    format!("{:08x}-{:04x}-{:04x}-{:04x}-{first:012x}", parts.0, parts.1, parts.2, parts.3)
}

fn body(id: &str, time_ms: u64, records: &[&UserRecord]) -> String {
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_attributes_fit_into_a_header(attributes in prop::collection::btree_map("(?s).{1,4}", "(?s).{0,4}", 1..4)) {
            let options = RequestOptions { attributes: attributes.clone(), ..RequestOptions::default() };
            let header = options.attributes_header().unwrap();
            prop_assert!(header.bytes().all(|byte| matches!(byte, b' '..=b'~')));
            let read: BTreeMap<String, BTreeMap<String, String>> = serde_json::from_str(&header).unwrap();
            prop_assert_eq!(&read["commonAttributes"], &attributes);
        }
    }
}
