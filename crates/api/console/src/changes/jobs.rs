//! Pausing and resuming deliveries, triggers, queues and schedules.

use maud::{Html, html};
use thalweg_client::StreamName;
use thalweg_schedules::Schedules;

use super::readers::without_inputs;
use super::{Action, Draft, Plan, button, fields};
use crate::answer::PageError;
use crate::query::Link;
use crate::visit::Visit;

/// The readers that can be paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    Delivery,
    Trigger,
    Queue,
    Schedule,
}

/// The button that pauses a job, or resumes a paused one.
pub(crate) fn pause_button(visit: &Visit, job: Job, stream: Option<&StreamName>, name: &str, is_paused: bool) -> Html {
    button(visit, if is_paused { Action::Resume(job) } else { Action::Pause(job) }, stream, |link| {
        link.with("name", name)
    })
}

pub(super) fn pause(visit: &Visit, job: Job, pauses: bool) -> Result<Draft, PageError> {
    let name = visit.query.required::<String>("name")?;
    let (noun, pause, resume, work) = match job {
        Job::Delivery => ("delivery", "deliver pause", "deliver resume", "writing"),
        Job::Trigger => ("trigger", "trigger pause", "trigger resume", "calling its receiver"),
        Job::Queue => ("queue", "queue pause", "queue resume", "handing out records"),
        Job::Schedule => ("schedule", "sql schedule pause", "sql schedule resume", "computing windows"),
    };
    let effect = html! {
        @if pauses { "The " (noun) " stops " (work) " and keeps its position. New records remain in the stream, but " strong { "they still expire" } "." }
        @else { "The " (noun) " resumes " (work) " from where it stopped." }
    };
    let title = format!("{} the {noun} `{name}`", if pauses { "pause" } else { "resume" });
    let command = visit.command(if pauses { pause } else { resume }).argument(&name);
    let back = Link::to(noun).with("name", &name);
    let next = back.clone();
    let client = visit.client.clone();
    let run = async move {
        match job {
            Job::Delivery => drop(client.deliveries().pause(&name, pauses).await?),
            Job::Trigger => drop(client.triggers().pause(&name, pauses).await?),
            Job::Queue => drop(client.queues().pause(&name, pauses).await?),
            Job::Schedule => drop(<Schedules>::of(&client).set_paused(&name, pauses).await?),
        }
        Ok(next)
    };
    Ok(without_inputs(title, Plan::new(effect, command, fields(visit), run), back))
}
