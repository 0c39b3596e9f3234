//! Scheduled queries: what each computes, and how far it is.

use maud::{Html, html};
use thalweg_access::ADMINISTER;
use thalweg_client::StreamName;
use thalweg_client::history::HistoryOf;
use thalweg_client::readers::{HealthReport, ReaderKind};
use thalweg_schedules::{Schedule, Schedules, Stored};

use super::{charts, readers};
use crate::answer::{Answer, PageError};
use crate::changes::{self, Job};
use crate::query::Link;
use crate::view::data::Form;
use crate::view::layout::Frame;
use crate::view::parts::{self, fact};
use crate::view::{health, text, units};
use crate::visit::Visit;

const SCHEDULES_SHOWN: usize = 50;

pub(super) async fn list(visit: &Visit) -> Result<Answer, PageError> {
    // The API would answer with an empty list.
    if !visit.may(ADMINISTER, None) {
        return Err(PageError::forbidden("viewing schedules requires an admin access key"));
    }
    let HealthReport { readers: mut all, problems, .. } =
        visit.client.readers().of_kind(ReaderKind::Schedule).health().await?;
    let has_any = !all.is_empty();
    all.retain(|schedule| parts::passes_name_filter(&visit.query, &schedule.name));
    all.sort_by(|one, other| one.name.cmp(&other.name));
    let (shown, pager) = parts::paged(&all, SCHEDULES_SHOWN, &visit.query, "schedules");
    let rows = html! {
        @for one in shown {
            tr {
                th.clip.short scope="row" { a href=(Link::to("schedule").with("name", &one.name)) { (text::line(&one.name)) } }
                td.state { (health::label(one)) }
                td.clip.short data-label="reads" { (streams(one.read_streams.iter().map(String::as_str))) }
                td.clip.short data-label="writes to" { (streams([one.stream_name.as_str()])) }
                td.n data-label="behind" { (units::duration(one.millis_behind)) }
                td.n data-label="windows done" { (units::number(one.records_done)) }
                td.wrap { (health::remarks(one)) }
            }
        }
    };
    let example = visit.command("sql schedule create").argument("totals").argument("SELECT count(*) AS n FROM orders");
    let content = html! {
        (readers::notes(&problems))
        @if has_any {
            (parts::name_filter(&visit.query, "schedules"))
            @if shown.is_empty() { p { "No schedule matches this name." } }
            @else { (parts::table("Schedules", &["Schedule", "State", "Reads", "Writes to", "#Behind", "#Windows done", "Reason"], rows)) }
            (pager)
            (parts::commands(&[visit.command("sql schedule ls")]))
        } @else if problems.is_empty() {
            div.card.empty { strong { "There are no schedules yet" } "A schedule runs a query for each time window, and writes the rows to a stream." }
            (parts::commands(&[example.flag("into", "totals").flag("every", "1m"), visit.command("sql worker")]))
        }
    };
    Ok(Frame::new("schedules", "Schedules").refreshed(10).around(visit, content))
}

fn streams<'n>(names: impl IntoIterator<Item = &'n str>) -> Html {
    html! {
        @for name in names.into_iter().filter(|name| !name.is_empty()) {
            span.item { a href=(Link::to("stream").with("stream", name)) { (text::line(name)) } } " "
        }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.required::<String>("name")?;
    let Stored { schedule, progress, is_paused, .. } = <Schedules>::of(&visit.client).get(&name).await?;
    let Schedule { query, into, timing, tables, created, .. } = schedule;
    let (health, charts) = tokio::join!(
        visit.health(ReaderKind::Schedule, &into, &name),
        charts::section(visit, "schedule", HistoryOf::Schedule(&name))
    );
    let exact = thalweg_input::duration::format_millis;
    let content = html! {
        div.heading {
            h2 { span.faint { "Schedule " } (health::label(&health)) }
            p.buttons { a.button href=(Link::of_stream("records", &into)) { "Results" } (changes::pause_button(visit, Job::Schedule, None, &name, is_paused)) }
        }
        (Form::Text.show(query.as_bytes()))
        dl.figures {
            (parts::figure("Behind", units::duration(visit.now.0.saturating_sub(timing.due(progress.end).0))))
            (parts::figure("Windows done", units::number(progress.windows)))
            (parts::figure("Rows written", units::number(progress.rows)))
            @if progress.unfit_rows > 0 { (parts::figure("Input rows with schema mismatches", units::number(progress.unfit_rows))) }
        }
        (health::section(&health))
        (charts)
        div.columns {
            section {
                h2 { "Settings" }
                dl.facts {
                    (fact("Reads", streams(tables.keys().map(StreamName::as_str))))
                    (fact("Writes to", streams([into.as_str()])))
                    (fact("Windows", format!("of {}, every {}", exact(timing.over_ms), exact(timing.every_ms))))
                    @if let Some(by) = &timing.by { (fact("Event time column", html! { code { (text::line(by)) } ", with a delay of " (exact(timing.delay_ms)) })) }
                    (fact("Next window ends", units::instant(progress.end)))
                    @if let Some(owner) = progress.owner.filter(|owner| owner.until > visit.now) { (fact("Worker", text::line(&owner.name))) }
                    (fact("Created", units::instant(created)))
                }
            }
            (parts::commands(&[visit.command("sql schedule describe").argument(&name), visit.command("sql worker")]))
        }
    };
    Ok(Frame::new("schedules", &name).refreshed(10).around(visit, content))
}
