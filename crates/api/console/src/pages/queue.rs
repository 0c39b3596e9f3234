//! A queue: its counts, why records wait, and its dead letters.

use maud::{Html, html};
use thalweg_client::history::HistoryOf;
use thalweg_client::queues::QueueDescription;
use thalweg_client::readers::ReaderKind;
use thalweg_client::{ShardId, StreamName, UnixMillis};

use super::{charts, reader, record};
use crate::answer::{Answer, PageError};
use crate::changes::{self, Action, Job};
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone, fact};
use crate::view::{health, text, units};
use crate::visit::Visit;

const LETTERS_SHOWN: u32 = 50;

fn dead_letters(described: &QueueDescription) -> u64 {
    described.counts.map_or(0, |counts| counts.visible_dead_letters + counts.in_flight_dead_letters)
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.required::<String>("name")?;
    let described = visit.client.queues().describe(&name).await?;
    let (queue, counts) = (described.queue.clone().unwrap_or_default(), described.counts.unwrap_or_default());
    let (stream, settings, dead) =
        (reader::stream_of_job(&queue.stream_name)?, queue.settings.unwrap_or_default(), dead_letters(&described));
    let health = visit.health(ReaderKind::Queue, &stream, &name).await;
    let waiting = units::waiting(counts.visible, counts.has_more_visible);
    let behind = health.millis_behind;
    let troubled: Vec<_> =
        described.full_shards.iter().chain(&described.unknown_shards).map(|shard| ShardId(*shard)).collect();
    let content = html! {
        div.heading { h2 { span.faint { "Queue " } (text::line(&name)) " " (health::label(&health)) } p.buttons { (changes::pause_button(visit, Job::Queue, Some(&stream), &name, queue.paused)) } }
        dl.figures {
            (parts::figure("Visible", &waiting))
            (parts::figure("In flight", units::number(counts.in_flight)))
            (parts::figure("Dead letters", units::number(dead)))
            (parts::figure("Oldest visible", if behind > 0 { units::duration(behind) } else { "none".to_owned() }))
            @if let Some(left) = health.millis_to_loss { (parts::figure("Oldest expires in", units::duration(left))) }
        }
        (health::section(&health))
        @if !troubled.is_empty() { (Tone::Warn.note(html! { "Shards that are full or cannot be read: " (parts::shard_list(&stream, &troubled)) "." })) }
        (charts::section(visit, "queue", HistoryOf::Reader(&stream, ReaderKind::Queue, &name)).await)
        @if dead > 0 {
            section {
                div.heading { h2 { "Dead letters" } p.buttons { (changes::button(visit, Action::Restore, Some(&stream), |link| link.with("name", &name))) } }
                (letters(visit, &stream, &name).await.unwrap_or_else(|error| parts::missing(&error)))
                @if dead > LETTERS_SHOWN.into() { p.caption { (LETTERS_SHOWN) " of " (units::number(dead)) "." } }
            }
        }
        div.columns {
            section {
                h2 { "Settings" }
                dl.facts {
                    (reader::creator(&queue.created_by))
                    (fact("Visibility timeout", units::duration(settings.visibility_ms())))
                    (fact("Dead-lettered", if settings.max_receives() == 0 { "never".to_owned() } else { format!("after {}", units::count(settings.max_receives(), "receive")) }))
                }
            }
            (parts::commands(&["queue describe", "queue dead-letters"].map(|words| visit.command(words).argument(&name))))
        }
    };
    Ok(Frame::of_reader(&stream, &name).refreshed(10).around(visit, content))
}

async fn letters(visit: &Visit, stream: &StreamName, queue: &str) -> Result<Html, PageError> {
    let letters = visit.client.queues().peek_dead_letters(queue, LETTERS_SHOWN).await?;
    let rows = html! {
        @for (letter, number) in letters.iter().filter_map(|letter| Some((letter, letter.sequence_number.parse().ok()?))) {
            tr {
                th scope="row" { a href=(record::link(stream, number, None)) { (units::exact_instant(UnixMillis(letter.arrived_ms))) } }
                td.n data-label="receives" { (letter.receive_count) }
                td.wrap { @if letter.reason.is_empty() { span.faint { "not recorded" } } (text::line(&letter.reason)) }
            }
        }
    };
    Ok(parts::table("Dead letters", &["Arrived", "#Receives", "Reason"], rows))
}
