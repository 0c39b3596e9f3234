//! The records that were found, the newest first, with what was read for them and the ways on.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use thalweg_client::{Image, ShardId};

use super::partition::Chosen;
use super::{SHARDS_MAX, Start};
use crate::browse::scan::{Found, Row};
use crate::browse::{Direction, Place};
use crate::pages::record;
use crate::query::Link;
use crate::view::parts::{self, Tone};
use crate::view::{text, traffic, units};
use crate::visit::Visit;

/// The fields of the address that say where the list begins.
const POSITION: [&str; 7] = ["at", "offset", "zone", "before", "after", "follow", "since"];

const SUGGESTIONS_MAX: usize = 5;
/// How a dead letter begins.
const LETTER_START: &[u8] = br#"{"dead_letter":"#;

pub(super) struct Listing<'i> {
    pub(super) image: &'i Image,
    pub(super) start: Start,
    /// What was found in either direction, if that was read.
    pub(super) newer: Option<Found>,
    pub(super) older: Option<Found>,
    pub(super) is_search: bool,
    /// The condition as which the text is understood, or why it is none although it looks like one.
    pub(super) condition: Option<String>,
    pub(super) mistake: Option<String>,
    /// The shards that were read: some of `candidates` many, after the first `skipped`.
    pub(super) shards: Vec<ShardId>,
    pub(super) skipped: usize,
    pub(super) candidates: usize,
    /// While the list follows the stream: how far back the next refresh reads.
    pub(super) follow_since: Option<u64>,
    /// Keys that the viewer may have meant.
    pub(super) similar_keys: BTreeSet<String>,
    pub(super) partition: Option<Chosen>,
}

impl Listing<'_> {
    fn is_topic(&self) -> bool {
        self.image.stream().settings.partitions.is_some()
    }

    fn headings(&self) -> Vec<&'static str> {
        let position: &[&str] = if self.is_topic() { &["#Shard", "#Partition", "#Offset"] } else { &["#Shard"] };
        [&["Arrived"][..], position, &["Partition key", "#Size", "Data"]].concat()
    }

    fn found(&self) -> impl Iterator<Item = &Found> {
        self.newer.iter().chain(&self.older)
    }

    /// The shards whose newest records may be missing.
    pub(super) fn stale(&self) -> BTreeSet<ShardId> {
        self.found().flat_map(|found| &found.stale).copied().collect()
    }

    /// The shards that could not be read, by their errors.
    fn failures(&self) -> BTreeMap<&str, BTreeSet<ShardId>> {
        let mut failures = BTreeMap::<_, BTreeSet<_>>::new();
        for (shard, error) in self.found().flat_map(|found| &found.failed) {
            failures.entry(error.text.as_str()).or_default().insert(*shard);
        }
        failures
    }

    fn named(&self, shards: &BTreeSet<ShardId>) -> Html {
        let list = parts::shard_list(&self.image.stream().name, &Vec::from_iter(shards.iter().copied()));
        html! { @if shards.len() == 1 { "shard " } @else { "shards " } (list) }
    }

    /// Where the list goes on in a direction.
    fn next(&self, direction: Direction) -> Option<Place> {
        let (ahead, behind) =
            if direction == Direction::Newer { (&self.newer, &self.older) } else { (&self.older, &self.newer) };
        match (ahead, self.start) {
            (Some(found), _) => found.reached,
            (None, Start::From(_, Place::START | Place::END) | Start::Around(_)) => None,
            (None, Start::From(_, from)) => {
                Some(behind.as_ref().and_then(|found| found.rows.first()).map_or(from, |first| first.place))
            }
        }
    }

    pub(super) fn render(&self, visit: &Visit) -> Html {
        let partition = self.partition.as_ref();
        let newest = visit
            .query
            .link("records")
            .without(&POSITION)
            .with_some("partition", partition.map(|it| it.first.partition));
        let (newer, older) = (
            self.newer.iter().flat_map(|found| found.rows.iter().rev()),
            self.older.iter().flat_map(|found| &found.rows),
        );
        let count: usize = self.found().map(|found| found.rows.len()).sum();
        let stale = self.stale();
        let rows = html! {
            @for row in newer { (self.row(visit, row)) }
            @if let Start::Around(time) = self.start { tr.moment { td colspan=(self.headings().len()) { "↑ later\u{2003}" (units::instant(time)) "\u{2003}earlier ↓" } } }
            @for row in older { (self.row(visit, row)) }
        };
        let ways_on = html! {
            @if let Some(place) = self.next(Direction::Newer) { a.button href=(newest.clone().with("after", place)) { @if self.is_search { "Search newer" } @else { "Newer" } } }
            @if let Some(place) = self.next(Direction::Older) { a.button href=(newest.clone().with("before", place)) { @if self.is_search { "Search older" } @else { "Older" } } }
        };
        html! {
            div.heading {
                p #summary { (self.summary(count)) }
                p.buttons {
                    @if self.found().flat_map(|found| &found.rows).any(|row| row.excerpt.starts_with(LETTER_START)) {
                        a.button href=(Link::of_stream("letters", &self.image.stream().name)) { "View as dead letters" }
                    }
                    (ways_on)
                    @if self.start != Start::NEWEST { a.button href=(newest) { "Newest" } }
                    @if self.follow_since.is_some() { a.button.primary href=(newest) { "Stop following" } }
                    @else { a.button.scripted href=(newest.clone().with("follow", "on")) { "Follow" } }
                }
            }
            @if self.candidates > SHARDS_MAX { (self.other_shards(visit)) }
            @if let Some(note) = partition.and_then(Chosen::note) { (Tone::Plain.note(note)) }
            @if let Some(mistake) = &self.mistake {
                (Tone::Warn.note(html! { strong { "This was searched as plain text, not as a condition. " } (text::message(mistake)) }))
            }
            @for (error, shards) in self.failures() {
                (Tone::Bad.note(html! { "Records of " (self.named(&shards)) " are missing here. " (text::message(error)) }))
            }
            @if !stale.is_empty() {
                (Tone::Warn.note(html! { "The newest records of " (self.named(&stale)) " may be missing here. The reachable replicas have no leader or are still catching up. " a href="cluster" { "See the cluster" } }))
            }
            @if !self.similar_keys.is_empty() { (self.suggestions(visit)) }
            @else if count == 0 && self.follow_since.is_none() { (self.hints(visit)) }
            @if count > 0 || self.follow_since.is_some() {
                div #records data-since=[self.follow_since] { (parts::table("Records", &self.headings(), rows)) }
                p.pager { (ways_on) }
            }
        }
    }

    fn row(&self, visit: &Visit, row: &Row) -> Html {
        let name = &self.image.stream().name;
        let link = record::link(name, row.number, row.packed).with_some("packed", visit.query.get("packed"));
        html! {
            tr id=(format!("r{}", row.place.sortable())) {
                th scope="row" { a href=(link) { (units::exact_instant(row.place.time())) } }
                td.n { (row.number.shard().0) }
                @if self.is_topic() {
                    td.n { @if let Some(at) = row.partition_offset { (at.partition) } }
                    td.n { @if let Some(at) = row.partition_offset { (at.offset) } }
                }
                td.clip.short { (traffic::key_link(name, &row.key)) }
                td.n { (units::bytes(row.data_bytes as u64)) }
                td.excerpt { (row.excerpt.unfolding_from(&link, visit.query.get("text"))) }
            }
        }
    }

    /// What was found, and what was read for it.
    fn summary(&self, count: usize) -> Html {
        if self.follow_since.is_some() {
            return html! { strong { "Following." } " New records appear at the top. On a busy stream, only some of them are shown." };
        }
        let read: u64 = self.found().map(|found| found.read_bytes).sum();
        let left: Option<u64> = self.found().map(|found| found.bytes_left).sum();
        let (from, until) = (self.next(Direction::Older), self.next(Direction::Newer));
        let is_certain = self.found().all(|found| found.failed.is_empty() && found.stale.is_empty());
        html! {
            strong { (units::count(count, "record")) @if self.is_search { " found" } @if let Some(condition) = &self.condition { " where " code { (text::line(condition)) } } @if self.is_search && (from.is_some() || until.is_some()) { ", and there may be more" } "." }
            " Read " (units::bytes(read))
            @if let Some(left) = left.filter(|left| *left > 0 && self.is_search) { " of about " (units::bytes(read + left)) }
            @match self.shards[..] {
                [only] => { " in shard " (only.0) }
                _ => { " in " (units::count(self.shards.len(), "shard")) }
            }
            @if from.is_none() && until.is_none() { @if is_certain { ", with nothing left to read" } "." } @else {
                ", between " @if let Some(from) = from { (units::instant(from.time())) } @else { "the oldest record" }
                " and " @if let Some(until) = until { (units::instant(until.time())) } @else { "now" } "."
            }
        }
    }

    fn other_shards(&self, visit: &Visit) -> Html {
        let (here, end) = (visit.query.link("records").without(&["before", "after"]), self.skipped + self.shards.len());
        Tone::Plain.note(html! {
            "A page reads at most " (SHARDS_MAX) " shards. Showing shards " (self.skipped + 1) " to " (end) " of " (units::number(self.candidates as u64)) ". A search by partition key reads only that key’s shards. "
            @if self.skipped > 0 { a href=(here.clone().with("skip", self.skipped.saturating_sub(SHARDS_MAX))) { "Previous shards" } " " }
            @if end < self.candidates { a href=(here.with("skip", end)) { "Next shards" } }
        })
    }

    fn suggestions(&self, visit: &Visit) -> Html {
        let here = visit.query.link("records").without(&["text", "skip", "everywhere"]);
        Tone::Plain.note(html! {
            "Did you mean the partition key "
            @for (place, key) in self.similar_keys.iter().take(SUGGESTIONS_MAX).enumerate() {
                @if place > 0 { " or " }
                a.key href=(here.clone().with("key", key)) { (text::line(key)) }
            }
            "?"
        })
    }

    /// Why there may be records although none was found.
    fn hints(&self, visit: &Visit) -> Html {
        let here: Link = visit.query.link("records").without(&["before", "after", "skip"]);
        let is_read_whole = self.found().all(|found| found.reached.is_none());
        html! {
            @if !is_read_whole { (Tone::Plain.note("The search stopped early so that it does not slow down writers. Continue the search to read more.")) }
            @if self.condition.as_ref().is_some_and(|condition| is_read_whole || condition.contains("data.")) { (Tone::Plain.note(html! { "A comparison never matches a record that lacks the field. Refer to a nested field by its full path, such as " code { "customer.id" } ". Write field names without the " code { "data." } " prefix." })) }
            @if let Some(key) = visit.query.exact("key") {
                (Tone::Plain.note(html! {
                    p { "No record here has exactly the partition key “" code { (text::line(key)) } "”. " a href=(here.clone().without(&["key"]).with("text", key)) { "Search for it as text" } "." }
                    @if self.candidates < self.image.shards().count() && !visit.query.has("shard") && self.partition.is_none() {
                        p { "Only the shards that this partition key hashes to were read. A producer can choose a different shard with an explicit hash key. " a href=(here.with("everywhere", "on")) { "Search all shards" } "." }
                    }
                }))
            }
        }
    }
}
