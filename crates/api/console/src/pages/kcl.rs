//! An application of the KCL: how far its checkpoints are behind, and which of its workers holds which lease.

use maud::{Html, html};
use serde_json::{Value, json};
use thalweg_access::ADMINISTER;
use thalweg_client::history::HistoryOf;
use thalweg_client::readers::ReaderKind;
use thalweg_client::tables::{Operation, TableError};
use thalweg_client::{SequenceNumber, UnixMillis};

use super::charts;
use crate::answer::{Answer, PageError};
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::{health, text, units};
use crate::visit::Visit;

const LEASES_SHOWN: usize = 100;

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let (stream, name) = (visit.query.stream()?, visit.query.exact("name").unwrap_or_default());
    let application = visit.client.kcl_applications(&stream).await?.into_iter().find(|found| found.name == name);
    let gone =
        || PageError::not_found(format!("no KCL application `{name}` has leases or recent metrics for `{stream}`"));
    let application = application.ok_or_else(gone)?;
    let health = visit.health(ReaderKind::Kcl, &stream, name).await;
    let content = html! {
        div.heading { h2 { span.faint { "KCL application " } (text::line(name)) " " (health::label(&health)) } }
        dl.figures {
            (parts::figure("Behind", units::duration(health.millis_behind)))
            (parts::figure("Waiting", health::waiting(&health)))
            @if let Some(left) = health.millis_to_loss { (parts::figure("Oldest expires in", units::duration(left))) }
            (parts::figure("Records processed", units::number(application.records)))
            (parts::figure("Failures", units::number(application.failures)))
        }
        (health::section(&health))
        (charts::section(visit, "kcl", HistoryOf::Reader(&stream, ReaderKind::Kcl, name)).await)
        section { h2 { "Leases" } (leases(visit, name).await.unwrap_or_else(|error| parts::missing(&error))) }
        (parts::commands(&[visit.command("group describe").argument(name).switch("kcl").flag("stream", &stream)]))
    };
    Ok(Frame::of_reader(&stream, name).refreshed(10).around(visit, content))
}

/// The table has the name of its application, unless that has chosen another.
async fn leases(visit: &Visit, table: &str) -> Result<Html, PageError> {
    if !visit.may(ADMINISTER, None) {
        return Err(PageError::forbidden("viewing leases requires an admin access key"));
    }
    let scan = json!({ "TableName": table, "Limit": LEASES_SHOWN });
    let page = match visit.client.tables().call_json(Operation::Scan, &scan).await {
        Err(TableError::Refused(_)) => {
            return Ok(html! { p.faint { "This cluster has no lease table with this name." } });
        }
        Err(TableError::Failed(error)) => return Err(error.into()),
        Ok(page) => page,
    };
    let rows = html! { @for item in page["Items"].as_array().into_iter().flatten().filter(|item| item.get("checkpoint").is_some()) { (row(item)) } };
    Ok(html! {
        (parts::table("Leases", &["Lease", "Held by", "Checkpoint"], rows))
        @if page.get("LastEvaluatedKey").is_some() { p.caption { "Only the first leases are shown. " code { "thalweg table describe" } " shows all of them." } }
    })
}

fn row(item: &Value) -> Html {
    let field = |name: &str| item[name]["S"].as_str().unwrap_or_default();
    html! {
        tr {
            th.clip scope="row" { (text::line(field("leaseKey"))) }
            td.clip { @if field("leaseOwner").is_empty() { (Tone::Warn.label("no worker")) } (text::line(field("leaseOwner"))) }
            td.clip {
                @match field("checkpoint").parse::<SequenceNumber>() {
                    Ok(number) => { "at a record from " (units::instant(UnixMillis(number.record_secs() * 1_000))) }
                    Err(_) => { (text::line(field("checkpoint"))) }
                }
            }
        }
    }
}
