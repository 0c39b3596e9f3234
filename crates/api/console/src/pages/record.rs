//! One record: as JSON, text or bytes, and as a download.

use maud::html;
use thalweg_client::{HashRange, Position, SequenceNumber, StreamName, UserRecord};

use crate::answer::{Answer, PageError};
use crate::browse::{Place, Source, is_from_stale_replica};
use crate::changes::{self, Action};
use crate::query::Link;
use crate::view::data::Form;
use crate::view::layout::Frame;
use crate::view::parts::{self, fact};
use crate::view::{attributes, excerpt, traffic, units};
use crate::visit::Visit;

/// The page of a record, or of the one with this number inside it.
pub(crate) fn link(stream: &StreamName, number: SequenceNumber, packed: Option<u32>) -> Link {
    Link::of_stream("record", stream).with("number", number).with_some("inner", packed)
}

/// The page of the record that a group has to handle next.
pub(super) fn link_after(stream: &StreamName, done: SequenceNumber) -> Link {
    Link::of_stream("record", stream).with("after", done)
}

async fn find(visit: &Visit, name: &StreamName) -> Result<UserRecord, PageError> {
    let (number, position) = match visit.query.parsed::<SequenceNumber>("after")? {
        Some(done) => (done, Position::After(done)),
        None => visit.query.required("number").map(|number| (number, Position::At(number)))?,
    };
    let stream = visit.client.streams().describe(name).await?;
    let (page, _) = (visit, &stream).page(number.shard(), position, 1).await?;
    if is_from_stale_replica(&page) {
        return Err(PageError::unavailable(
            "the reachable replicas have no leader or are still catching up; try again",
        ));
    }
    let first = page
        .records
        .into_iter()
        .next()
        .filter(|first| position != Position::At(number) || first.sequence_number == number);
    let found = match visit.query.parsed::<u32>("inner")? {
        None => first,
        inner => first.and_then(|first| {
            first.unpack(&HashRange::FULL).records.into_iter().find(|record| record.sub_sequence_number == inner)
        }),
    };
    found.ok_or_else(|| PageError::not_found(format!("stream `{name}` has no such record; it may have expired")))
}

pub(super) async fn download(visit: &Visit) -> Result<Answer, PageError> {
    let record = find(visit, &visit.query.stream()?).await?;
    Ok(Answer::download(
        &format!("record-{}.bin", record.sequence_number),
        visit.console.reading().download(&visit.viewer, record.data)?,
    ))
}

pub(super) async fn page(visit: &Visit) -> Result<Answer, PageError> {
    let name = visit.query.stream()?;
    let record = find(visit, &name).await?;
    let (number, forms) = (record.sequence_number, Form::all_of(&record.data));
    let form = forms.iter().copied().find(|form| visit.query.get("as") == Some(form.name())).unwrap_or(forms[0]);
    let in_shard = Link::of_stream("records", &name).with("shard", record.shard.0);
    let just_after = Place::at(thalweg_types::UnixMillis(record.arrived.0 + 1));
    let content = html! {
        div.heading {
            h2 { "Record" }
            p.buttons {
                a.button href=(in_shard.with("before", just_after)) { "Show in shard" }
                a.button href=(visit.query.link(super::DOWNLOAD)) { "Download" }
                @if let Some(group) = visit.query.exact("group") {
                    (changes::button(visit, Action::Seek, Some(&name), |link| link.with("name", group).with("after", number)))
                }
            }
        }
        dl.facts.card {
            (fact("Partition key", traffic::key_link(&name, &record.partition_key)))
            (fact("Arrived", units::exact_instant(record.arrived)))
            (fact("Shard", html! { a href=(parts::shard_link(&name, record.shard)) { (record.shard.0) } }))
            @if let Some(at) = record.partition_offset {
                (fact("Partition", html! { a href=(Link::of_stream("records", &name).with("partition", at.partition)) { (at.partition) } }))
                (fact("Offset", at.offset))
            }
            (fact("Sequence number", html! { code { (number) } }))
            @if let Some(inner) = record.sub_sequence_number { (fact("KPL sub-sequence number", inner)) }
            @if let Some(key) = record.explicit_hash_key { (fact("Explicit hash key", html! { code { (key) } })) }
            (fact("Size", units::count(record.data.len(), "byte")))
            (attributes::facts(record.attributes.view()))
        }
        (attributes::headers(record.attributes.view()))
        nav.switch aria-label="Data format" {
            @for other in forms {
                a href=(visit.query.link("record").without(&["done"]).with("as", other.name())) aria-current=[(*other == form).then_some("page")] { (other.name()) }
            }
        }
        @if record.attributes.view().marks().is_tombstone { (excerpt::tombstone_note()) } @else { (form.show(&record.data)) }
        @if record.data.len() > form.bytes_max() { p.caption { "Showing the first " (units::bytes(form.bytes_max() as u64)) ". Download the record to see all of it." } }
        (parts::commands(&[visit.command("tail").argument(&name).flag("limit", 1).flag("from", number).flag("shard", record.shard.0)]))
    };
    Ok(Frame::of_stream(&name, "records", "Record").around(visit, content))
}
