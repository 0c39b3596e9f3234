//! OpenSearch and Elasticsearch, by their bulk API.
//!
//! Holds: the id of a document is the name of its delivery and the position of its record, so that a repeated request changes nothing.

use serde::Deserialize;
use serde_json::value::RawValue;
use thalweg_client::UserRecord;
use thalweg_egress::SentSecrets;

use crate::failed::{Cause, Failed};
use crate::http_endpoint::{origin, read_answer, shown, told};
use crate::naming::Naming;

/// Most bytes and documents of one request, unless one document is larger.
const BYTES_MAX: usize = 4 * 1024 * 1024;
const DOCUMENTS_MAX: usize = 5_000;
/// Most bytes of an answer, which has a reason for each refused document.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A search cluster.
pub(crate) struct Search {
    pub(crate) client: reqwest::Client,
    /// With its port and without a slash at the end.
    pub(crate) url: String,
    /// The name and password of a user.
    pub(crate) user: Option<(String, String)>,
}

#[derive(Deserialize)]
struct Answer<'a> {
    errors: bool,
    #[serde(borrow)]
    items: Vec<Item<'a>>,
}

#[derive(Deserialize)]
struct Item<'a> {
    #[serde(borrow)]
    index: Outcome<'a>,
}

#[derive(Deserialize)]
struct Outcome<'a> {
    status: u16,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
}

/// A record with its two lines of a request.
type Document = (UserRecord, String);

impl Search {
    /// Writes records, each into the index of its own time. Returns those that are refused.
    pub(crate) async fn send(&self, naming: &Naming, records: Vec<UserRecord>) -> Result<Vec<Failed>, String> {
        let (mut failed, mut documents, mut bytes) = (Vec::new(), Vec::new(), 0);
        for record in records {
            match lines(naming, &record) {
                Ok(lines) => {
                    bytes += lines.len();
                    documents.push((record, lines));
                }
                Err(message) => failed.push(Failed::new(record, Cause::Format, message)),
            }
            if bytes >= BYTES_MAX || documents.len() == DOCUMENTS_MAX {
                failed.extend(self.send_all(std::mem::take(&mut documents)).await?);
                bytes = 0;
            }
        }
        failed.extend(self.send_all(documents).await?);
        Ok(failed)
    }

    /// Halves a request for as long as the cluster finds it too large.
    async fn send_all(&self, documents: Vec<Document>) -> Result<Vec<Failed>, String> {
        let (mut failed, mut parts) = (Vec::new(), vec![documents]);
        let (user, password) = self.user.as_ref().map(|(user, password)| (user.as_str(), password.as_str())).unzip();
        let secrets = SentSecrets::new(&self.url, user, password);
        while let Some(mut part) = parts.pop().filter(|part| !part.is_empty()) {
            let (status, text) = self.post(&part).await?;
            let said = || format!("{} answers {status}: {}", origin(&self.url), shown(&secrets.mask(&text)));
            match status.as_u16() {
                200..=299 => failed.extend(refused(part, &text, &secrets).map_err(|why| why.unwrap_or_else(said))?),
                413 if part.len() > 1 => parts.extend([part.split_off(part.len() / 2), part]),
                413 => failed.extend(part.pop().map(|(record, _)| Failed::new(record, Cause::Refused, said()))),
                _ => return Err(said()),
            }
        }
        Ok(failed)
    }

    async fn post(&self, documents: &[Document]) -> Result<(reqwest::StatusCode, String), String> {
        let request = self.client.post(format!("{}/_bulk", self.url)).header("Content-Type", "application/x-ndjson");
        let request = match &self.user {
            Some((name, password)) => request.basic_auth(name, Some(password)),
            None => request,
        };
        let body: String = documents.iter().map(|(_, lines)| lines.as_str()).collect();
        let answer = thalweg_egress::upload(request, body.into()).await.map_err(|error| told(&error))?;
        Ok((answer.status(), read_answer(answer, ANSWER_BYTES_MAX).await?.0))
    }
}

/// The records that an answer refuses for good. Fails if all have to be sent again, with the reason if the answer is one of
/// the bulk API.
fn refused(documents: Vec<Document>, answer: &str, secrets: &SentSecrets) -> Result<Vec<Failed>, Option<String>> {
    let answer: Answer<'_> = serde_json::from_str(answer).map_err(|_| None)?;
    if !answer.errors {
        return Ok(Vec::new());
    }
    if answer.items.len() != documents.len() {
        return Err(None);
    }
    let mut failed = Vec::new();
    for ((record, _), Item { index: Outcome { status, error } }) in documents.into_iter().zip(answer.items) {
        let message = || error.map(|error| shown(&secrets.mask(error.get()))).unwrap_or_default();
        match status {
            200..=299 => {}
            // The user lacks a right, the index is missing or blocked, or the cluster is busy: no fault of the record.
            401 | 403 | 404 | 408 | 429 | 500.. => {
                return Err(Some(format!("the index answers {status}: {}", message())));
            }
            _ => failed.push(Failed::new(record, Cause::Refused, message())),
        }
    }
    Ok(failed)
}

/// The two lines of a record.
fn lines(naming: &Naming, record: &UserRecord) -> Result<String, String> {
    let text = std::str::from_utf8(&record.data).map_err(|_| "the record is no text".to_owned())?;
    let json: &RawValue = serde_json::from_str(text).map_err(|error| format!("the record is no JSON: {error}"))?;
    if !json.get().starts_with('{') {
        return Err("the record is no JSON object".to_owned());
    }
    let sub = record.sub_sequence_number.map(|sub| format!(".{sub}")).unwrap_or_default();
    // Two streams that were created in the same second may have the same sequence numbers.
    let id = format!("{}:{}{sub}", naming.delivery, record.sequence_number);
    let action = serde_json::json!({"index": {"_index": naming.names.index(record.arrived), "_id": id}});
    // JSON has line breaks only between its parts.
    Ok(format!("{action}\n{}\n", json.get().replace(['\n', '\r'], " ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::Definition;
    use crate::testing::{naming, record};

    fn outcome(status: u16) -> Result<usize, Option<String>> {
        let answer = format!(r#"{{"errors":true,"items":[{{"index":{{"status":{status},"error":"why"}}}}]}}"#);
        refused(vec![(record(1, 0, "{}").into(), String::new())], &answer, &SentSecrets::default())
            .map(|failed| failed.len())
    }

    #[test]
    fn a_blocked_or_missing_index_holds_the_position_and_a_wrong_document_does_not() {
        assert_eq!([201, 400, 409].map(outcome), [Ok(0), Ok(1), Ok(1)]);
        for status in [403, 404, 429, 503] {
            assert_eq!(outcome(status), Err(Some(format!("the index answers {status}: \"why\""))));
        }
    }

    #[test]
    fn a_record_that_has_waited_goes_to_the_index_of_its_own_day() {
        let to = "opensearch+http://search/orders-!{timestamp:yyyy-MM-dd}".to_owned();
        let naming = naming(&Definition { to, ..Definition::default() });
        let lines = lines(&naming, &record(1, 2 * 86_400_000, "{}").into()).unwrap();
        assert!(lines.contains(r#""_index":"orders-1970-01-03""#) && lines.contains(r#""_id":"archive:"#), "{lines}");
    }
}
