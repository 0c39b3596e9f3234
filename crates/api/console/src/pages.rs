//! The pages: one file for each, and the table of their names.
//!
//! Holds: all that a page shows follows from its address, so that people can send links to each other.

mod charts;
mod cluster;
mod encryption;
mod events;
mod functions;
mod kcl;
mod letters;
pub(crate) mod login;
mod queue;
mod quotas;
mod reader;
mod readers;
mod record;
mod records;
mod refused;
mod schedules;
mod shard;
mod shards;
mod stream;
mod streams;
mod video;

use futures::future::BoxFuture;

use crate::answer::{Answer, PageError};
use crate::changes;
use crate::query::{Link, Query};
use crate::visit::Visit;

/// The page whose answer is a whole record, and so too large to be kept.
pub(crate) const DOWNLOAD: &str = "download";

pub(crate) struct Page {
    /// The last part of its path.
    pub(crate) name: &'static str,
    pub(crate) render: fn(&Visit) -> BoxFuture<'_, Result<Answer, PageError>>,
}

macro_rules! pages {
    ($($name:expr => $render:path,)*) => { &[$(Page { name: $name, render: |visit| Box::pin($render(visit)) },)*] };
}

const PAGES: &[Page] = pages! {
    "" => streams::page,
    "stream" => stream::page,
    "shards" => shards::page,
    "shard" => shard::page,
    "records" => records::page,
    "record" => record::page,
    DOWNLOAD => record::download,
    "video" => video::page,
    "readers" => readers::page,
    "group" => reader::group,
    "delivery" => reader::delivery,
    "trigger" => reader::trigger,
    "queue" => queue::page,
    "kcl" => kcl::page,
    "letters" => letters::page,
    "refused" => refused::page,
    "functions" => functions::list,
    "function" => functions::page,
    "schedules" => schedules::list,
    "schedule" => schedules::page,
    "cluster" => cluster::page,
    "events" => events::page,
    "change" => changes::page,
};

pub(crate) fn find(name: &str) -> Option<&'static Page> {
    PAGES.iter().find(|page| page.name == name)
}

/// The link to a page of the console that a text spells; the first page if it spells none.
pub(crate) fn link_of(text: &str) -> Link {
    let (name, query) = text.split_once('?').unwrap_or((text, ""));
    let name = if name == "./" { "" } else { name };
    find(name).map_or(Link::to(""), |page| Query::parse(query.as_bytes()).link(page.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_to_no_other_site() {
        for own in ["./?name=a", "records?stream=orders&key=%2F%2Fa"] {
            assert_eq!(link_of(own).to_string(), own);
        }
        for other in ["//elsewhere.example", "https://elsewhere.example/stream?a=b", "../", "javascript:1", ""] {
            assert_eq!(link_of(other).to_string(), "./");
        }
    }
}
