//! Functions: where each runs, whether it has runtimes, and which jobs call it.

use std::time::Duration;

use futures::future::join_all;
use maud::{Html, html};
use thalweg_client::UnixMillis;
use thalweg_client::functions::{Function, FunctionDescription};

use crate::answer::{Answer, PageError};
use crate::query::Link;
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone, fact};
use crate::view::{text, units};
use crate::visit::Visit;

/// Each costs a call.
const FUNCTIONS_SHOWN: usize = 25;
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn link(name: &str) -> Html {
    html! { a href=(Link::to("function").with("name", name)) { (text::line(name)) } }
}

async fn describe(visit: &Visit, name: &str) -> Result<FunctionDescription, PageError> {
    let late = |_| PageError::unavailable("the node that hosts this function's inbox is not responding");
    Ok(tokio::time::timeout(DESCRIBE_TIMEOUT, visit.client.functions().describe(name)).await.map_err(late)??)
}

struct State {
    tone: Tone,
    word: &'static str,
    /// Empty if it needs no attention.
    reason: String,
}

fn state(function: &Function, described: &FunctionDescription) -> State {
    let fine = |tone, word| State { tone, word, reason: String::new() };
    match described {
        _ if !described.start_error.is_empty() => {
            State { tone: Tone::Bad, word: "cannot start", reason: described.start_error.clone() }
        }
        FunctionDescription { running_invocations: 1.., .. } => fine(Tone::Good, "running"),
        FunctionDescription { idle_runtimes: 1.., .. } => fine(Tone::Good, "ready"),
        // The cluster knows nothing of an address that it does not call.
        _ if !function.url.is_empty() => fine(Tone::Plain, "idle"),
        _ => {
            let reason =
                format!("no runtime is connected: start one with `thalweg function run {} -- PROGRAM`", function.name);
            State { tone: Tone::Warn, word: "no runtime", reason }
        }
    }
}

fn callers(function: &Function) -> Html {
    html! {
        @if function.used_by.is_empty() { span.faint { "no job" } }
        @for (kind, name) in function.used_by.iter().filter_map(|job| job.split_once(':')) {
            @let page = if kind == "trigger" { "trigger" } else { "delivery" };
            span.item { (page) " " a href=(Link::to(page).with("name", name)) { (text::line(name)) } } " "
        }
    }
}

pub(super) async fn list(visit: &Visit) -> Result<Answer, PageError> {
    let mut all = visit.client.functions().list().await?;
    let has_any = !all.is_empty();
    all.retain(|function| parts::passes_name_filter(&visit.query, &function.name));
    let (shown, pager) = parts::paged(&all, FUNCTIONS_SHOWN, &visit.query, "functions");
    let rows: Vec<_> = shown.iter().map(|function| row(visit, function)).collect();
    let rows = join_all(rows).await;
    let headings = ["Function", "State", "#Idle runtimes", "#Running", "#Waiting", "Called by", "Reason"];
    let content = html! {
        @if has_any {
            (parts::name_filter(&visit.query, "functions"))
            @if rows.is_empty() { p { "No function matches this name." } }
            @else { (parts::table("Functions", &headings, html! { @for row in &rows { (row) } })) }
            (pager)
            (parts::commands(&[visit.command("function ls")]))
        } @else {
            div.card.empty { strong { "There are no functions yet" } "A function is a Lambda handler that triggers and deliveries call by name." }
            (parts::commands(&[visit.command("function create").argument("mail")]))
        }
    };
    Ok(Frame::new("functions", "Functions").refreshed(5).around(visit, content))
}

async fn row(visit: &Visit, function: &Function) -> Html {
    let described = describe(visit, &function.name).await;
    let State { tone, word, reason } = match &described {
        Ok(described) => state(function, described),
        Err(error) => State { tone: Tone::Warn, word: "unknown", reason: error.text.clone() },
    };
    html! {
        tr {
            th.clip.short scope="row" { (link(&function.name)) }
            td.state { (tone.label(word)) }
            @if let Ok(described) = described {
                td.n data-label="idle runtimes" { @if function.url.is_empty() { (described.idle_runtimes) } }
                td.n data-label="running" { (described.running_invocations) }
                td.n data-label="waiting" { (described.waiting_invocations) }
            } @else { td colspan="3" {} }
            td.wrap data-label="called by" { (callers(function)) }
            td.wrap { @if !reason.is_empty() { (text::message(&reason)) } }
        }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.required::<String>("name")?;
    let described = describe(visit, &name).await?;
    let function = described.function.clone().unwrap_or_default();
    let State { tone, word, reason } = state(&function, &described);
    let content = html! {
        h2 { span.faint { "Function " } (tone.label(word)) }
        dl.figures {
            @if function.url.is_empty() { (parts::figure("Idle runtimes", described.idle_runtimes)) }
            (parts::figure("Invocations running", described.running_invocations))
            (parts::figure("Invocations waiting", described.waiting_invocations))
        }
        @if !reason.is_empty() { (tone.note(text::message(&reason))) }
        div.columns {
            section {
                h2 { "Settings" }
                dl.facts {
                    (fact("Called by", callers(&function)))
                    @if function.url.is_empty() {
                        (fact("Runs", "in runtimes that connect to the cluster"))
                        (fact("Secret for runtimes", if function.has_secret { "set" } else { "none" }))
                    } @else {
                        (fact("Runs at", html! { code { (text::line(&function.url)) } }))
                        (fact("Concurrency", function.concurrency()))
                    }
                    (fact("Timeout", units::duration(function.timeout_ms())))
                    (fact("Inbox on", format!("node {}", described.node_id)))
                    (fact("Changed", units::instant(UnixMillis(function.changed_ms))))
                }
            }
            (parts::commands(&[visit.command("function describe").argument(&name)]))
        }
    };
    Ok(Frame::new("functions", &name).refreshed(5).around(visit, content))
}
