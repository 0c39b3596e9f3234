//! A consumer group, a delivery or a trigger: how far it is behind, why, and which member holds which shard.

use maud::{Html, html};
use thalweg_client::history::HistoryOf;
use thalweg_client::readers::{ReaderHealth, ReaderKind, ReaderState};
use thalweg_client::traffic::{KeysOf, StreamTraffic};
use thalweg_client::triggers::RETRIES_ENDLESS;
use thalweg_client::{GroupShard, GroupShardState, KafkaClient, KafkaGroup, MemberState, Reason, ShardId, StreamName};

use super::{charts, functions, record};
use crate::answer::{Answer, PageError};
use crate::browse::Place;
use crate::changes::{self, Action, Job};
use crate::query::Link;
use crate::readers::Progress;
use crate::readers::causes::{Cause, causes};
use crate::view::layout::Frame;
use crate::view::parts::{self, Tone, fact};
use crate::view::{health, text, traffic, units};
use crate::visit::Visit;

const ROWS_SHOWN: usize = 50;

/// What differs between the kinds of readers.
struct Subject {
    kind: ReaderKind,
    name: String,
    stream: StreamName,
    progress: Progress,
    health: ReaderHealth,
    facts: Html,
    buttons: Html,
}

pub(super) async fn group(visit: &Visit) -> Result<Answer, PageError> {
    let (stream, name) = (visit.query.stream()?, visit.query.group()?);
    let described = visit.client.groups().describe_with_partitions(&stream, &name).await;
    let health = visit.health(ReaderKind::Group, &stream, &name).await;
    let (described, kafka) = match described {
        Err(error) if error.reason() == Some(Reason::GroupNotFound) && health.is_kafka => {
            return Ok(never_committed(visit, &stream, &health));
        }
        described => described?,
    };
    let facts = html! {
        @if described.group.is_kafka { (fact("Protocol", "Kafka")) }
        (fact("Created", units::instant(described.group.created_at)))
        @if let Some(filter) = &described.group.filter { (fact("Filter", html! { code { (text::line(filter)) } })) }
    };
    let buttons = changes::button(visit, Action::Seek, Some(&stream), |link| link.with("name", &name));
    let progress = Progress::of_group(described, kafka);
    Ok(render(visit, Subject { kind: ReaderKind::Group, health, name, stream, progress, facts, buttons }).await)
}

/// A Kafka group whose commits have all been refused, so that it was never created.
fn never_committed(visit: &Visit, stream: &StreamName, health: &ReaderHealth) -> Answer {
    let content = html! {
        div.heading { h2 { span.faint { "Kafka group " } (text::line(&health.name)) " " (health::label(health)) } }
        (health::section(health))
        p { "The group has no saved offsets. When its consumers restart, they begin where " code { "auto.offset.reset" } " tells them to." }
    };
    Frame::of_reader(stream, &health.name).refreshed(10).around(visit, content)
}

pub(super) async fn delivery(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.required::<String>("name")?;
    let described = visit.client.deliveries().describe(&name).await?;
    let delivery = described.delivery.clone().unwrap_or_default();
    let (stream, settings) = (stream_of_job(&delivery.stream_name)?, delivery.settings.unwrap_or_default());
    let facts = html! {
        (fact("Writes to", html! { code { (text::line(&settings.to)) } }))
        (creator(&delivery.created_by))
        (fact("Format", format!("{}, compression {}", settings.format, settings.compression)))
        (fact("Writes", format!("every {}, or at {}", units::duration(settings.every_ms()), units::bytes(settings.size_bytes()))))
        @if !settings.errors.is_empty() { (fact("Error output", html! { code { (text::line(&settings.errors)) } })) }
        @if !settings.function.is_empty() { (fact("Function", functions::link(&settings.function))) }
    };
    let health = visit.health(ReaderKind::Delivery, &stream, &name).await;
    let buttons = html! {
        a.button.primary[health.records_refused > health.records_retried] href=(Link::to("refused").with("name", &name)) { "Refused records" }
        (changes::button(visit, Action::RetryDelivery, Some(&stream), |link| link.with("name", &name)))
        (changes::pause_button(visit, Job::Delivery, Some(&stream), &name, delivery.paused))
    };
    Ok(render(
        visit,
        Subject { kind: ReaderKind::Delivery, health, name, stream, progress: described.into(), facts, buttons },
    )
    .await)
}

pub(super) async fn trigger(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.required::<String>("name")?;
    let described = visit.client.triggers().describe(&name).await?;
    let trigger = described.trigger.clone().unwrap_or_default();
    let (stream, settings) = (stream_of_job(&trigger.stream_name)?, trigger.settings.unwrap_or_default());
    let retries = settings.retries.filter(|retries| *retries != RETRIES_ENDLESS);
    let facts = html! {
        (fact("Calls", html! { @if settings.function.is_empty() { code { (text::line(&settings.url)) } } @else { (functions::link(&settings.function)) } }))
        (creator(&trigger.created_by))
        (fact("Batches", format!("up to {}", units::count(settings.batch_size(), "record"))))
        (fact("Retries", retries.map_or_else(|| "unlimited".to_owned(), |retries| retries.to_string())))
        @for filter in settings.filters.iter().chain([&settings.sql_filter]).filter(|filter| !filter.is_empty()) { (fact("Filter", html! { code { (text::line(filter)) } })) }
    };
    let letters = settings.dead_letters.parse::<StreamName>().ok();
    let health = visit.health(ReaderKind::Trigger, &stream, &name).await;
    let has_letters = health.conditions.iter().any(|condition| condition.state() == ReaderState::DeadLetters);
    let buttons = html! {
        @if let Some(letters) = letters { a.button.primary[has_letters] href=(Link::of_stream("letters", &letters)) { "Dead letters" @if has_letters { " are waiting" } } }
        (changes::pause_button(visit, Job::Trigger, Some(&stream), &name, trigger.paused))
    };
    Ok(render(
        visit,
        Subject { kind: ReaderKind::Trigger, health, name, stream, progress: described.into(), facts, buttons },
    )
    .await)
}

/// The access key that has created a job, if that is known.
pub(super) fn creator(key: &str) -> Html {
    html! { @if !key.is_empty() { (fact("Created by", html! { code { (text::line(key)) } })) } }
}

pub(super) fn stream_of_job(name: &str) -> Result<StreamName, PageError> {
    name.parse().map_err(PageError::unavailable)
}

async fn render(visit: &Visit, mut subject: Subject) -> Answer {
    subject.progress.gathers_ms = subject.progress.gathers_ms.max(subject.health.batch_wait_ms);
    let Subject { kind, name, stream, progress, health, facts, buttons } = &subject;
    let lag = progress.lag();
    // A group may lag without being late: by shards that its workers have paused, or by records from before its creation.
    let is_explained = *kind == ReaderKind::Group
        && !health.name.is_empty()
        && health.conditions.iter().all(|condition| condition.state() == ReaderState::Paused);
    let causes = if is_explained { Vec::new() } else { causes(progress) };
    // A hot shard explains nothing if most shards are late.
    let late: Vec<_> = progress.shards.iter().filter(|shard| progress.is_late_by(shard.millis_behind)).collect();
    let worst =
        late.iter().max_by_key(|shard| shard.millis_behind).filter(|_| late.len() <= progress.shards.len().div_ceil(2));
    let measured = match worst.filter(|_| visit.may("ListShards", Some(stream))) {
        Some(worst) => traffic::fetch(visit, stream, KeysOf::Shard(worst.shard)).await.ok(),
        None => None,
    };
    let command = match *kind {
        ReaderKind::Group => visit.command("group describe").flag("stream", stream),
        ReaderKind::Delivery => visit.command("deliver describe"),
        _ => visit.command("trigger describe"),
    };
    let content = html! {
        div.heading { h2 { span.faint { (text::message(if progress.kafka.is_some() { "Kafka group" } else { kind.name() })) " " } (text::line(name)) " " (health::label(health)) } p.buttons { (buttons) } }
        dl.figures {
            (parts::figure("Behind", units::duration(lag.millis_behind)))
            (parts::figure("Records waiting", if health.name.is_empty() { units::waiting(lag.records, true) } else { health::waiting(health) }))
            (parts::figure("Oldest expires in", lag.millis_to_loss.map_or_else(|| "–".to_owned(), units::duration)))
        }
        (health::section(health))
        @if !causes.is_empty() {
            section #why {
                h2 { "Why records are waiting" }
                @for cause in &causes { (Tone::Warn.note(sentences(visit, &subject, cause))) }
                @if let Some((measured, worst)) = measured.as_ref().zip(worst) { (if_hot(visit, measured, worst.shard)) }
            }
        }
        (charts::section(visit, kind.name(), HistoryOf::Reader(stream, *kind, name)).await)
        @if let Some(kafka) = &progress.kafka { (kafka_clients(&kafka.clients)) (partitions(kafka)) } @else { (members(&subject)) }
        (shards(visit, &subject))
        div.columns { section { h2 { "Settings" } dl.facts { (facts) } } (parts::commands(&[command.argument(name)])) }
    };
    Frame::of_reader(stream, name).refreshed(10).around(visit, content)
}

fn if_hot(visit: &Visit, measured: &StreamTraffic, shard: ShardId) -> Html {
    let hot = measured.shards.iter().find(|hot| hot.shard == shard && hot.heat.is_some());
    hot.map(|hot| traffic::verdict(visit, measured, hot)).unwrap_or_default()
}

fn sentences(visit: &Visit, Subject { kind, name, stream, progress, .. }: &Subject, cause: &Cause<'_>) -> Html {
    let list = |shards: &[ShardId]| html! { @if shards.len() == 1 { "shard " } @else { "shards " } (parts::shard_list(stream, shards)) };
    html! {
        @match cause {
            Cause::Paused => {
                p { strong { "It is paused." } " To resume it, run:" }
                (visit.command(if *kind == ReaderKind::Trigger { "trigger resume" } else { "deliver resume" }).argument(name))
            }
            Cause::Problem { node, text: problem } => { strong { (text::line(node)) } ": " (text::message(problem)) }
            Cause::NoLeader(shards) => { strong { "No leader is responding for " (list(shards)) "." } " See the " a href="cluster" { "cluster" } "." }
            Cause::NoCoordinator => { strong { "Its members are unknown." } " The controller’s leader, which tracks them, is not responding. See the " a href="cluster" { "cluster" } "." }
            Cause::NoMember if progress.kafka.is_some() => {
                strong { "No Kafka client is a member." } " Start a consumer with " code { "group.id=" (text::line(name)) } ". It resumes from the committed offsets. A consumer that assigns its partitions manually is not a member, so its activity appears only under “Last success”."
            }
            Cause::NoMember => { strong { "No worker is connected." } " Start the program that reads as this group. It resumes where the group stopped." }
            Cause::Disconnected(member) => {
                strong { "The worker " (text::line(&member.name)) " is disconnected." } " It keeps " (list(&member.shards)) " for a short time in case it reconnects. After that, the other workers take over."
            }
            Cause::Unacknowledged { member, shard } => {
                strong { (text::line(&member.name)) " has held records for " (units::duration(member.oldest_unacked_ms)) " without acknowledging them." }
                " Its handler is stuck, failing or slow; check the worker’s log. The oldest unacknowledged record is in " (list(&[shard.shard])) ". "
                a href=(next_record(visit, stream, shard).with_some("group", (!progress.is_job).then_some(name))) { "See that record" } "."
            }
            Cause::Free(shards) => { strong { "No member reads " (list(shards)) " yet." } " A shard is assigned within seconds after its previous owner has finished processing its records." }
            Cause::Slow(shards) => {
                strong { "It has not caught up in " (list(shards)) "." } " If the lag shown below is falling, it is catching up. "
                @if progress.is_job { "Otherwise the receiver is too slow for the stream." }
                @else if let Some(kafka) = &progress.kafka {
                    "Otherwise check that the consumers commit, and make them faster"
                    @if kafka.clients.iter().any(|client| client.partitions.len() > 1) { " or start more: some read several partitions" } "."
                }
                @else if progress.members.iter().any(|member| member.shards.len() > 1) { "Otherwise start more workers: some read several shards." }
                @else { "Otherwise make the handler faster, or split these shards: additional workers would be idle." }
            }
            Cause::WaitsForParents(shards) => { strong { "The records of " (list(shards)) " are waiting for the parent shards to finish," } " which keeps the records of each partition key in order." }
        }
    }
}

/// The oldest record that is not done. Before the first acknowledgement only its age is known.
fn next_record(visit: &Visit, stream: &StreamName, shard: &GroupShard) -> Link {
    let by_age = || {
        let just_before = Place::at(visit.now.minus_ms(shard.millis_behind + 1_000));
        Link::of_stream("records", stream).with("shard", shard.shard.0).with("after", just_before)
    };
    shard.position.map_or_else(by_age, |done| record::link_after(stream, done))
}

fn members(Subject { stream, progress, .. }: &Subject) -> Html {
    let mut members: Vec<_> = progress.members.iter().collect();
    members.sort_by_key(|member| std::cmp::Reverse(member.oldest_unacked_ms));
    let rows = html! {
        @for member in members.iter().take(ROWS_SHOWN) {
            tr {
                th.clip.short scope="row" { (text::line(&member.name)) }
                td {
                    @match member.state {
                        MemberState::Working => { "connected" }
                        MemberState::Disconnected => { (Tone::Warn.label("disconnected")) }
                        MemberState::Left | MemberState::Unspecified => { span.faint { "left" } }
                    }
                }
                td { @if member.shards.is_empty() { span.faint { "none" } } (parts::shard_list(stream, &member.shards)) }
                td.n { @if member.oldest_unacked_ms > 0 { (units::duration(member.oldest_unacked_ms)) } }
                td { code { (text::line(&member.node_address)) } }
            }
        }
    };
    let title = if progress.is_job { "Nodes" } else { "Workers" };
    html! {
        @if !members.is_empty() {
            section {
                h2 { (title) }
                (parts::table(title, &["Name", "State", "Holds shards", "#Oldest unacknowledged", "Node"], rows))
                @if members.len() > ROWS_SHOWN { p.caption { "The " (ROWS_SHOWN) " slowest of " (members.len()) "." } }
            }
        }
    }
}

fn kafka_clients(clients: &[KafkaClient]) -> Html {
    let rows = html! {
        @for client in clients.iter().take(ROWS_SHOWN) {
            tr {
                th.clip.short scope="row" { (text::line(&client.member)) }
                td { code { (text::line(&client.host)) } }
                td.wrap { @if client.partitions.is_empty() { span.faint { "none" } } (client.partition_ranges()) }
            }
        }
    };
    html! {
        @if !clients.is_empty() {
            section {
                h2 { "Members" }
                (parts::table("Members", &["Name", "Host", "Partitions"], rows))
                @if clients.len() > ROWS_SHOWN { p.caption { "The first " (ROWS_SHOWN) " of " (clients.len()) "." } }
            }
        }
    }
}

fn partitions(kafka: &KafkaGroup) -> Html {
    let rows = html! {
        @for partition in kafka.furthest_behind(ROWS_SHOWN) {
            tr {
                th scope="row" { (partition.partition) }
                td.clip.short { @if let Some(member) = &partition.member { (text::line(member)) } @else { span.faint { "none" } } }
                td.n { @if let Some(offset) = partition.committed_offset { (offset) } @else { span.faint { "none" } } }
                td.n { (partition.end_offset) }
                td.n { (units::number(partition.records_behind)) }
            }
        }
    };
    let headings = ["Partition", "Read by", "#Committed offset", "#End offset", "#Records waiting"];
    html! {
        section #partitions {
            h2 { "Partitions" }
            (parts::table("Partitions", &headings, rows))
            @if kafka.partitions.len() > ROWS_SHOWN { p.caption { "The " (ROWS_SHOWN) " of " (kafka.partitions.len()) " with the most records waiting." } }
            @if kafka.unknown_partitions > 0 { p.caption { "Partitions not shown, because a leader did not report them: " (kafka.unknown_partitions) "." } }
            @if kafka.uncommitted_partitions() > 0 {
                p.caption { "If a partition has no committed offset, all of its records are counted as waiting. If the consumers skip them on purpose (" code { "auto.offset.reset=latest" } "), move the group to the latest record." }
            }
        }
    }
}

fn shards(visit: &Visit, Subject { kind, stream, progress, .. }: &Subject) -> Html {
    let mut shards: Vec<_> = progress.shards.iter().filter(|shard| shard.state != GroupShardState::Finished).collect();
    shards.sort_by_key(|shard| (std::cmp::Reverse(shard.millis_behind), shard.shard));
    let (shown, pager) = parts::paged(&shards, ROWS_SHOWN, &visit.query, kind.name());
    let rows = html! {
        @for shard in shown {
            tr {
                th scope="row" { a href=(parts::shard_link(stream, shard.shard)) { "Shard " (shard.shard.0) } }
                td.clip.short {
                    @match shard.state {
                        GroupShardState::Reading if shard.member.is_empty() => { "its members" }
                        GroupShardState::Reading => { (text::line(&shard.member)) }
                        GroupShardState::WaitsForParents => { "waiting for " (parts::shard_list(stream, &shard.waits_for)) }
                        GroupShardState::Free => { span.faint { "none" } }
                        _ => { (Tone::Warn.label("unknown")) }
                    }
                }
                td.n { (units::duration(shard.millis_behind)) }
                td.n { (units::waiting(shard.records_behind, shard.has_more_records)) }
                td.n { (units::bytes(shard.bytes_behind)) }
                td.n { (shard.millis_to_loss.map(units::duration).unwrap_or_default()) }
                td { @if shard.records_behind > 0 { a href=(next_record(visit, stream, shard)) { "Next record" } } }
            }
        }
    };
    let headings = ["Shard", "Read by", "#Behind", "#Records waiting", "#Size", "#Oldest expires in", "View"];
    html! { section { h2 { "Shards" } (parts::table("Shards", &headings, rows)) (pager) } }
}
