//! The letters in a dead-letter stream that were not put back, with their reasons.

use std::time::Duration;

use maud::{Html, html};
use thalweg_client::{DeadLetter, SequenceNumber, StreamName};
use tokio::time::timeout;

use super::record;
use crate::answer::{Answer, PageError};
use crate::changes::{self, Action};
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::{excerpt, text, traffic, units};
use crate::visit::Visit;

const LETTERS_SHOWN: usize = 50;
/// Letters that were put back are read too, and may be many.
const READING_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.stream()?;
    let _permit = visit.console.reading().begin_search(&visit.viewer)?;
    let (mut waiting, mut rows) = (visit.client.dead_letters(&name).waiting().await?, Vec::new());
    let reading = async {
        while rows.len() < LETTERS_SHOWN {
            let Some((number, letter)) = waiting.next().await.transpose()? else { return Ok(true) };
            rows.push(row(&name, number, &letter));
        }
        Ok::<_, PageError>(false)
    };
    let is_whole = timeout(READING_TIMEOUT, reading).await.unwrap_or(Ok(false))?;
    let content = html! {
        div.heading { h2 { "Dead letters" } @if !rows.is_empty() { p.buttons { (changes::button(visit, Action::PutBack, Some(&name), |link| link)) } } }
        @if rows.is_empty() && is_whole { p { "No dead letters are waiting." } }
        @if !rows.is_empty() { (parts::table("Dead letters", &["Arrived", "Stream", "Dead-lettered by", "Partition key", "#Attempts", "Reason", "Data"], html! { @for row in &rows { (row) } })) }
        @if !is_whole { (Tone::Plain.note("Only the oldest dead letters are shown, and there may be more. The commands below read all of them.")) }
        (parts::commands(&["dead-letters ls", "dead-letters count"].map(|words| visit.command(words).argument(&name))))
    };
    Ok(Frame::of_stream(&name, "", "Dead letters").around(visit, content))
}

fn row(stream: &StreamName, number: SequenceNumber, letter: &DeadLetter) -> Html {
    html! {
        tr {
            th scope="row" { a href=(record::link(stream, number, None)) { (units::exact_instant(letter.record.arrived)) } }
            td.clip.short { (text::line(&letter.stream.to_string())) }
            td.clip.short { (text::line(&letter.group)) }
            td.clip.short { (traffic::key_link(&letter.stream, &letter.record.partition_key)) }
            td.n data-label="attempts" { (letter.attempts) }
            td.wrap { span.faint { (letter.cause_name().replace('_', " ")) ": " } (text::line(&letter.reason)) }
            td.excerpt {
                @if letter.record.attributes.view().marks().is_tombstone { span.faint { "tombstone" } }
                @else { (excerpt::unfolding(&letter.record.data, letter.record.data.len() as u64)) }
            }
        }
    }
}
