//! What recurs on the pages: tables, figures, labels, lists in pages.

use maud::{Html, ToHtml, html};
use thalweg_client::{ShardId, StreamName};

use super::command::Command;
use super::{text, units};
use crate::answer::PageError;
use crate::query::{Link, Query};

/// Most items that a sentence lists.
const LISTED_MAX: usize = 8;

/// How good or bad something is. It is always said in words too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Good,
    Plain,
    Warn,
    Bad,
}

impl Tone {
    fn class(self) -> &'static str {
        ["good", "plain", "warn", "bad"][self as usize]
    }

    pub(crate) fn label(self, words: &str) -> Html {
        html! { span.label.(self.class()) { (words) } }
    }

    pub(crate) fn note(self, content: impl ToHtml) -> Html {
        html! { div.note.(self.class()) { (content) } }
    }
}

/// Why a part of a page is missing.
pub(crate) fn missing(error: &PageError) -> Html {
    if error.is_denial() { Tone::Plain } else { Tone::Warn }.note(text::message(&error.text))
}

/// A table. A heading that begins with `#` stands over numbers.
pub(crate) fn table(name: &str, headings: &[&str], rows: Html) -> Html {
    html! {
        div.table role="region" aria-label=(name) tabindex="0" {
            table {
                thead { tr { @for heading in headings { th.n[heading.starts_with('#')] scope="col" { (heading.trim_start_matches('#')) } } } }
                tbody { (rows) }
            }
        }
    }
}

/// One number that stands out, in a `dl.figures`.
pub(crate) fn figure(name: &str, value: impl ToHtml) -> Html {
    html! { div { dt { (name) } dd { (value) } } }
}

/// One line of a `dl.facts`.
pub(crate) fn fact(name: &str, value: impl ToHtml) -> Html {
    html! { dt { (name) } dd { (value) } }
}

/// A part from 0 to 1, as a bar and a number.
pub(crate) fn bar(part: f64) -> Html {
    html! { span.bar { svg aria-hidden="true" { rect width=(format!("{:.1}%", part * 100.0)) height="100%" {} } (units::percent(part)) } }
}

pub(crate) fn commands(commands: &[Command]) -> Html {
    html! { section { h2 { "On the command line" } @for command in commands { (command) } } }
}

pub(crate) fn shard_link(stream: &StreamName, shard: ShardId) -> Link {
    Link::of_stream("shard", stream).with("shard", shard.0)
}

/// The first numbers of some shards, as links.
pub(crate) fn shard_list(stream: &StreamName, shards: &[ShardId]) -> Html {
    html! {
        @for (place, shard) in shards.iter().take(LISTED_MAX).enumerate() {
            @if place > 0 { ", " }
            a href=(shard_link(stream, *shard)) { (shard.0) }
        }
        @if shards.len() > LISTED_MAX { " and " (units::number((shards.len() - LISTED_MAX) as u64)) " more" }
    }
}

/// The fields of a link, for a form that leads there.
pub(crate) fn hidden_fields(link: &Link) -> Html {
    html! { @for (name, value) in link.fields() { input type="hidden" name=(name) value=(value); } }
}

/// The part of a long list that the field `skip` asks for, and links to the parts beside it.
pub(crate) fn paged<'a, T>(all: &'a [T], size: usize, query: &Query, page: &'static str) -> (&'a [T], Html) {
    let start = query.parsed("skip").ok().flatten().filter(|skip| *skip < all.len()).unwrap_or(0);
    let (end, here) = (all.len().min(start + size), query.link(page).without(&["done"]));
    let links = html! {
        @if all.len() > size {
            p.pager {
                @if start > 0 { a.button href=(here.clone().with("skip", start.saturating_sub(size))) { "Previous" } }
                @if end < all.len() { a.button href=(here.with("skip", end)) { "Next" } }
                span.faint { (units::number(start as u64 + 1)) " to " (units::number(end as u64)) " of " (units::number(all.len() as u64)) }
            }
        }
    };
    (&all[start..end], links)
}

/// A form that filters a list by the field `name`.
pub(crate) fn name_filter(query: &Query, page: &'static str) -> Html {
    html! {
        form.inline action=(Link::to(page)) role="search" {
            (hidden_fields(&query.link(page).without(&["name", "skip", "done"])))
            input type="search" name="name" value=[query.get("name")] aria-label="Filter by name" placeholder="Filter by name";
            button { "Filter" }
        }
    }
}

/// Whether a name passes that filter.
pub(crate) fn passes_name_filter(query: &Query, name: &str) -> bool {
    query.get("name").is_none_or(|part| name.to_lowercase().contains(&part.to_lowercase()))
}
