//! Notices about data that a setting describes as encrypted, but that is not.

use std::time::Duration;

use maud::{Html, html};
use thalweg_client::internal::encryption_notices;
use thalweg_client::{EncryptionState, StreamDescription, StreamName};

use crate::view::parts::Tone;
use crate::view::text;
use crate::visit::Visit;

const NOTICES_SHOWN: usize = 10;
/// A page must not wait for lease tables that have no leader.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The label beside a stream's name; nothing for a plain stream.
pub(super) fn label(stream: &StreamDescription) -> Html {
    let state = stream.encryption.state;
    let tone = if state == EncryptionState::MarkedOnly { Tone::Warn } else { Tone::Plain };
    html! { @if state != EncryptionState::Plain { " " (tone.label(&state.to_string())) } }
}

/// The notices about the jobs of one stream, or about all jobs and lease tables.
pub(super) async fn notices(visit: &Visit, stream: Option<&StreamName>) -> Html {
    let Ok(Ok(mut notices)) = tokio::time::timeout(TIMEOUT, encryption_notices(&visit.client)).await else {
        return html! { p.faint { "The encryption settings of jobs and lease tables could not be checked." } };
    };
    notices.retain(|notice| stream.is_none() || notice.stream.as_ref() == stream);
    html! {
        @for notice in notices.iter().take(NOTICES_SHOWN) { (Tone::Plain.note(html! { (text::message(&notice.text)) "." })) }
        @if notices.len() > NOTICES_SHOWN { p.caption { code { "thalweg admin encryption status" } " shows all " (notices.len()) " notices." } }
    }
}
