//! The newest records in the error output of a delivery, with their reasons.
//!
//! The page does not refresh itself, because it lists a bucket.

use std::time::Duration;

use maud::{Html, html};
use thalweg_client::deliveries::RefusedRecord;
use thalweg_client::{StreamName, UnixMillis};

use super::{reader, readers, record};
use crate::answer::{Answer, PageError};
use crate::changes::{self, Action};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::{excerpt, parts, text, traffic, units};
use crate::visit::Visit;

const LISTING_TIMEOUT: Duration = Duration::from_secs(25);

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.required::<String>("name")?;
    let delivery = visit.client.deliveries().describe(&name).await?.delivery.unwrap_or_default();
    let stream = reader::stream_of_job(&delivery.stream_name)?;
    let _permit = visit.console.reading().begin_search(&visit.viewer)?;
    let refused = visit.client.with_request_timeout(LISTING_TIMEOUT).deliveries().refused(&name).await;
    let content = html! {
        div.heading {
            h2 { span.faint { "Refused records of " } a href=(Link::to("delivery").with("name", &name)) { (text::line(&name)) } }
            p.buttons { (changes::button(visit, Action::RetryDelivery, Some(&stream), |link| link.with("name", &name))) }
        }
        @match refused {
            Err(error) => { div #error { (parts::missing(&error.into())) } }
            Ok(refused) => {
                (readers::notes(&refused.problems))
                @if !refused.records.is_empty() {
                    (parts::table("Refused records", &["Arrived", "Partition key", "Reason", "Data"], html! { @for one in &refused.records { (row(&stream, one)) } }))
                    p.caption { @if refused.has_more { "Only some of the newest records are shown. The error output contains more. " } "Fix the cause, then retry them." }
                } @else if refused.problems.is_empty() {
                    div.card.empty { strong { "The error output is empty" } "A refused record appears here when the delivery next writes." }
                }
            }
        }
        (parts::commands(&["deliver describe", "deliver retry"].map(|words| visit.command(words).argument(&name))))
    };
    Ok(Frame::of_reader(&stream, &name).around(visit, content))
}

fn row(stream: &StreamName, refused: &RefusedRecord) -> Html {
    let arrived = units::exact_instant(UnixMillis(refused.arrived_ms));
    html! {
        tr {
            th scope="row" { @if let Ok(number) = refused.sequence_number.parse() { a href=(record::link(stream, number, None)) { (arrived) } } @else { (arrived) } }
            td.clip.short { @if !refused.partition_key.is_empty() { (traffic::key_link(stream, &refused.partition_key)) } }
            td.wrap.wide { (text::message(&refused.error_message)) div.caption { (text::line(&refused.error_code)) } }
            td.excerpt { (excerpt::unfolding(&refused.data, refused.data_bytes)) }
        }
    }
}
