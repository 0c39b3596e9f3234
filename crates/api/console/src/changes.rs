//! Changes of the cluster: each is planned, shown with its command, confirmed, and then made.
//!
//! ```text
//!   GET change?action=…  ──► plan ──► the form, what would happen, the command
//!   POST, with `confirm` ──► plan ──► run ──► redirect to the page that shows the result
//! ```
//! Holds: only a confirmed POST changes anything, and only with `console = "full"`. What is confirmed is what was shown:
//! a plan has times as instants, and names the incarnation of its stream where the API can check that.

mod jobs;
mod nodes;
mod readers;
mod streams;

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::StatusCode;
use maud::{Html, html};
use thalweg_access::{ADMINISTER, AuditedCall};
use thalweg_types::StreamName;

pub(crate) use self::jobs::{Job, pause_button};
use crate::answer::{Answer, PageError};
use crate::query::{Link, Query};
use crate::view::command::Command;
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone};
use crate::view::text;
use crate::visit::Visit;

/// How long one call of a change may take, and the whole change.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
const ONLY_READS: &str = "this console is read-only: run the command instead, or set `console = \"full\"` on the node";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Create,
    Delete,
    Pause(Job),
    Resume(Job),
    Split,
    Scale,
    Put,
    Seek,
    PutBack,
    Restore,
    RetryDelivery,
    Drain,
    CancelDrain,
}

/// What is fixed about an action.
struct Row {
    action: Action,
    /// In addresses.
    name: &'static str,
    /// On buttons.
    verb: &'static str,
    /// What a key needs for the button to appear.
    right: &'static str,
    /// Whether the console writes the line in the audit log, because the API writes none for calls about records or items of tables.
    is_about_records: bool,
    done: &'static str,
}

const fn row(action: Action, name: &'static str, verb: &'static str, right: &'static str, done: &'static str) -> Row {
    let is_about_records = matches!(
        action,
        Action::Put | Action::PutBack | Action::Restore | Action::Pause(Job::Schedule) | Action::Resume(Job::Schedule)
    );
    Row { action, name, verb, right, is_about_records, done }
}

const ACTIONS: [Row; 19] = [
    row(Action::Create, "create", "Create a stream", "CreateStream", "The stream was created."),
    row(Action::Delete, "delete", "Delete", "DeleteStream", "The stream was deleted."),
    row(Action::Pause(Job::Delivery), "pause-delivery", "Pause", "UpdateDelivery", "The delivery is paused."),
    row(Action::Resume(Job::Delivery), "resume-delivery", "Resume", "UpdateDelivery", "The delivery was resumed."),
    row(Action::Pause(Job::Trigger), "pause-trigger", "Pause", "UpdateTrigger", "The trigger is paused."),
    row(Action::Resume(Job::Trigger), "resume-trigger", "Resume", "UpdateTrigger", "The trigger was resumed."),
    row(Action::Pause(Job::Queue), "pause-queue", "Pause", "UpdateQueue", "The queue is paused."),
    row(Action::Resume(Job::Queue), "resume-queue", "Resume", "UpdateQueue", "The queue was resumed."),
    row(Action::Pause(Job::Schedule), "pause-schedule", "Pause", ADMINISTER, "The schedule is paused."),
    row(Action::Resume(Job::Schedule), "resume-schedule", "Resume", ADMINISTER, "The schedule was resumed."),
    row(Action::Split, "split", "Split", "SplitShard", "The shard was split."),
    row(Action::Scale, "scale", "Scale", "UpdateShardCount", "The stream is being scaled."),
    row(Action::Put, "put", "Put a record", "PutRecords", "The record was written."),
    row(Action::Seek, "seek", "Move position", "SeekGroup", "The group’s position was moved."),
    row(Action::PutBack, "put-back", "Put back", "SeekGroup", "The dead letters were put back."),
    row(Action::Restore, "restore", "Restore", "RestoreDeadLetterQueueRecords", "The dead letters were restored."),
    row(
        Action::RetryDelivery,
        "retry",
        "Retry errors",
        "UpdateDelivery",
        "The records in the error output were delivered.",
    ),
    row(Action::Drain, "drain", "Drain", ADMINISTER, "The node is draining."),
    row(Action::CancelDrain, "cancel-drain", "Cancel drain", ADMINISTER, "The node is in service again."),
];

fn named(query: &Query, field: &str) -> Option<&'static Row> {
    ACTIONS.iter().find(|row| query.get(field) == Some(row.name))
}

/// A change as far as the viewer has described it.
struct Draft {
    title: String,
    /// The fields that the viewer fills in, by name and as markup.
    inputs: Vec<(&'static str, Html)>,
    /// `None` while an input is missing.
    plan: Result<Option<Plan>, PageError>,
    back: Link,
}

/// A change that can be made.
struct Plan {
    effect: Html,
    command: Command,
    /// The fields from which the same plan follows.
    fields: Link,
    /// Makes the change, and returns the page that shows it.
    run: BoxFuture<'static, Result<Link, PageError>>,
}

impl Plan {
    fn new(
        effect: Html,
        command: Command,
        fields: Link,
        run: impl Future<Output = Result<Link, PageError>> + Send + 'static,
    ) -> Plan {
        Plan { effect, command, fields, run: run.boxed() }
    }
}

async fn draft(visit: &Visit) -> Result<(&'static Row, Draft), PageError> {
    let row = named(&visit.query, "action")
        .ok_or_else(|| PageError::not_found("the console does not support this action"))?;
    let visit = &Visit { client: visit.client.with_request_timeout(CALL_TIMEOUT), ..visit.clone() };
    let draft = match row.action {
        Action::Create => Ok(streams::create(visit).await),
        Action::Delete => streams::delete(visit).await,
        Action::Pause(job) => jobs::pause(visit, job, true),
        Action::Resume(job) => jobs::pause(visit, job, false),
        Action::Split => streams::split(visit).await,
        Action::Scale => streams::scale(visit).await,
        Action::Put => streams::put(visit).await,
        Action::Seek => readers::seek(visit).await,
        Action::PutBack => readers::put_back(visit).await,
        Action::Restore => readers::restore(visit).await,
        Action::RetryDelivery => readers::retry_delivery(visit),
        Action::Drain | Action::CancelDrain => nodes::drain(visit, row.action == Action::CancelDrain).await,
    };
    Ok((row, draft?))
}

/// The button that leads to a change, if the viewer's key may make it. `fields` adds what the change is about.
pub(crate) fn button(
    visit: &Visit,
    action: Action,
    stream: Option<&StreamName>,
    fields: impl FnOnce(Link) -> Link,
) -> Html {
    let row = ACTIONS.iter().find(|row| row.action == action).expect("each action has a row");
    let link = fields(Link::to("change").with("action", row.name).with_some("stream", stream));
    html! { @if visit.may(row.right, stream) { a.button.danger[action == Action::Delete] href=(link) { (row.verb) "…" } } }
}

/// What the page after a change says about it.
pub(crate) fn outcome(query: &Query) -> Option<&'static str> {
    named(query, "done").map(|row| row.done)
}

pub(crate) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let (row, draft) = draft(visit).await?;
    Ok(render(visit, row, &draft))
}

/// Takes a form: shows its plan, or makes the change if it is confirmed.
pub(crate) async fn submit(visit: &Visit) -> Result<Answer, PageError> {
    if !visit.makes_changes() {
        return Err(PageError::forbidden(ONLY_READS));
    }
    let (row, draft) = draft(visit).await?;
    let run = match draft.plan {
        Ok(Some(plan)) if visit.query.has("confirm") => plan.run,
        _ => return Ok(render(visit, row, &draft)),
    };
    // A change goes on, and is audited, also if the browser goes away.
    let made = tokio::spawn(make(visit.clone(), row, run)).await.map_err(PageError::unavailable)?;
    Ok(Answer::redirect(&made?.with("done", row.name)))
}

async fn make(visit: Visit, row: &Row, run: BoxFuture<'static, Result<Link, PageError>>) -> Result<Link, PageError> {
    let late = |_| {
        Err(PageError {
            perhaps_applied: true,
            ..PageError::unavailable("the request timed out; the equivalent command waits longer")
        })
    };
    let outcome = tokio::time::timeout(CHANGE_TIMEOUT, run).await.unwrap_or_else(late);
    if row.is_about_records {
        let action = match row.action {
            Action::PutBack => "PutBackDeadLetters",
            Action::Pause(Job::Schedule) => "PauseSchedule",
            Action::Resume(Job::Schedule) => "ResumeSchedule",
            _ => row.right,
        };
        let call = AuditedCall {
            key: visit.viewer.key.as_deref(),
            peer: Some(visit.viewer.peer),
            action,
            stream: visit.query.get("stream"),
        };
        visit.console.parts().access.audit_about(
            &call,
            visit.query.get("name"),
            outcome.as_ref().map(drop).map_err(|error| error.text.as_str()),
        );
    }
    outcome.map_err(|error| match error.perhaps_applied {
        true => PageError::new(
            StatusCode::BAD_GATEWAY,
            format!(
                "the outcome is unknown, so check whether the change was applied before you repeat it: {}",
                error.text
            ),
        ),
        false => error,
    })
}

fn render(visit: &Visit, row: &Row, Draft { title, inputs, plan, back }: &Draft) -> Answer {
    let shown: Vec<_> = inputs.iter().map(|(name, _)| *name).chain(["zone", "confirm"]).collect();
    let is_planned = matches!(plan, Ok(Some(_)));
    let content = html! {
        div.change {
            h2 { (text::message(title)) }
            @if !inputs.is_empty() {
                // With POST, the data of a record stays out of the browser's history.
                form.stacked action="change" method=(if visit.makes_changes() && row.action == Action::Put { "post" } else { "get" }) {
                    (parts::hidden_fields(&visit.query.link("change").without(&shown)))
                    input type="hidden" name="zone";
                    @for (_, input) in inputs { (input) }
                    p.buttons { button.primary[!is_planned] { "Preview" } @if !is_planned { a.button href=(back) { "Cancel" } } }
                }
            }
            @match plan {
                Err(error) => { div #error role="alert" { (Tone::Bad.note(text::message(&error.text))) } }
                Ok(None) => {}
                Ok(Some(plan)) => {
                    div #plan {
                        @let tone = if row.action == Action::Delete { Tone::Bad } else { Tone::Plain };
                        (tone.note(&plan.effect))
                        (plan.command)
                        @if visit.makes_changes() {
                            form action="change" method="post" {
                                (parts::hidden_fields(&plan.fields.clone().with("confirm", "yes")))
                                p.buttons { button.primary.danger[row.action == Action::Delete] { (row.verb) } a.button href=(back) { "Cancel" } }
                            }
                        } @else { p.faint { (text::message(ONLY_READS)) "." } }
                    }
                }
            }
        }
    };
    let frame = match (visit.query.stream(), row.action) {
        (Ok(stream), _) => Frame::of_stream(&stream, "", row.verb),
        (_, Action::Drain | Action::CancelDrain) => Frame::new("cluster", "Cluster"),
        (_, Action::Pause(Job::Schedule) | Action::Resume(Job::Schedule)) => Frame::new("schedules", "Schedules"),
        _ => Frame::new("", "Streams"),
    };
    frame.around(visit, content)
}

/// A field of one line, with its value from the address.
fn input(query: &Query, name: &'static str, label: &str, hint: &str) -> (&'static str, Html) {
    (
        name,
        html! { label { (label) input name=(name) value=[query.exact(name)] spellcheck="false" autocomplete="off"; small { (hint) } } },
    )
}

/// The fields of the viewer's request, as the base of a plan's.
fn fields(visit: &Visit) -> Link {
    visit.query.link("change").without(&["zone", "confirm"])
}
