//! Decides what a delivery can take over from a table that already has rows. Pure.
//!
//! A successor writes under its predecessor's writer name. So the table's positions keep out the records that the predecessor
//! wrote, even those of a commit that was still in flight when it was deleted.

use std::collections::BTreeSet;

use thalweg_proto::errors::{Reason, WireError};
use thalweg_sink::{KnownWriter, Survey};
use thalweg_types::visible;

/// The name and the creation time of the delivery that first used this writer.
pub fn first_user(writer: &str) -> Option<(&str, u64)> {
    let (delivery, created_ms) = writer.rsplit_once('.')?;
    Some((delivery, created_ms.parse().ok()?))
}

/// The same for a writer that has positions.
fn origin(writer: &KnownWriter) -> Option<(&str, u64)> {
    first_user(&writer.name).filter(|_| !writer.positions.is_empty())
}

/// The metadata key of an error that rejects a predecessor.
pub const META_PREDECESSOR: &str = "predecessor";
/// Its value if a delivery still uses the predecessor's positions.
pub const PREDECESSOR_IN_USE: &str = "in-use";

fn rejection(kind: &str, text: String) -> WireError {
    WireError::new(Reason::InvalidArgument, text).with(META_PREDECESSOR, kind)
}

/// The option that continues from the newest delivery that the table knows, preferably from a deleted one.
fn suggestion(survey: &Survey, in_use: &BTreeSet<String>) -> Option<String> {
    let known = survey.writers.iter().filter_map(|writer| Some((in_use.contains(&writer.name), origin(writer)?)));
    let (exists, (name, _)) = known.max_by_key(|(exists, (_, created_ms))| (!exists, *created_ms))?;
    Some(format!(
        "--continue-from {}{}",
        visible(name),
        if exists { " (once no delivery uses those positions)" } else { "" }
    ))
}

/// A warning if a deleted delivery that is newer than the chosen predecessor has written to the table.
pub(crate) fn outdated(survey: &Survey, chosen: &KnownWriter, in_use: &BTreeSet<String>) -> Option<String> {
    let deleted = survey.writers.iter().filter(|writer| !in_use.contains(&writer.name)).filter_map(origin);
    let (newest, created_ms) = deleted.max_by_key(|(_, created_ms)| *created_ms)?;
    (created_ms > origin(chosen)?.1).then(|| {
        format!(
            "the table also has positions of the newer delivery `{}`: if that read the same stream, continue from it \
             instead, or its records are written again",
            visible(newest)
        )
    })
}

/// The writer of the newest delivery with this name; `None` if the table is new, so that there is nothing to skip. `in_use`
/// are the writers of the deliveries that still exist.
pub(crate) fn find<'s>(
    survey: &'s Survey,
    delivery: &str,
    in_use: &BTreeSet<String>,
) -> Result<Option<&'s KnownWriter>, WireError> {
    let named = survey.writers.iter().filter(|writer| origin(writer).is_some_and(|(name, _)| name == delivery));
    let newest = named.max_by_key(|writer| origin(writer)).filter(|writer| survey.has_rows || !writer.is_detached);
    let delivery = visible(delivery);
    match newest {
        Some(writer) if in_use.contains(&writer.name) => Err(rejection(
            PREDECESSOR_IN_USE,
            format!(
                "a delivery still uses the positions of `{delivery}`: delete that delivery first, or let `apply --prune` \
                 replace it"
            ),
        )),
        None if survey.has_rows => Err(rejection(
            "unknown",
            format!(
                "the table has rows, but no positions of a delivery named `{delivery}`: use {} instead",
                suggestion(survey, in_use).unwrap_or_else(|| "--from TIME".to_owned())
            ),
        )),
        newest => Ok(newest),
    }
}

/// A warning if a delivery may duplicate the rows of the table. `own` is its writer, unless it is about to be created.
pub(crate) fn warning(survey: &Survey, own: Option<&str>, in_use: &BTreeSet<String>) -> Option<String> {
    let known = survey.writers.iter().find(|writer| Some(writer.name.as_str()) == own && origin(writer).is_some());
    let remedy = match (known, suggestion(survey, in_use)) {
        _ if !survey.has_rows => return None,
        (Some(known), _) if !known.is_detached => return None,
        (Some(_), _) => "If the table is a complete copy of the previous table, run `thalweg deliver seek` with \
                         --only-missing --keep-positions"
            .to_owned(),
        (None, Some(option)) => format!("To skip what another delivery wrote, create this one with {option}"),
        (None, None) => "To avoid that, start at a later time".to_owned(),
    };
    Some(format!(
        "the table already has rows, but no positions of this delivery, so records that it already contains are written \
         again. {remedy}"
    ))
}

#[cfg(test)]
mod tests {
    use thalweg_sink::positions::{Last, Offset, Position};
    use thalweg_types::ShardId;

    use super::*;

    fn survey(has_rows: bool, is_detached: bool, names: &[&str]) -> Survey {
        let positions =
            [(ShardId(0), Position { epoch: 0, last: Last::Legacy { offset: Offset(1), written_secs: 0 } })];
        let writer = |name: &&str| KnownWriter { name: (*name).to_owned(), positions: positions.into(), is_detached };
        Survey { has_rows, writers: names.iter().map(writer).collect() }
    }

    #[test]
    fn the_predecessor_is_the_newest_deleted_delivery_of_exactly_that_name() {
        let survey = survey(true, false, &["a.10", "a.9", "a.b.11"]);
        assert_eq!(find(&survey, "a", &BTreeSet::new()).unwrap().unwrap().name, "a.10");
        assert!(find(&survey, "a", &["a.10".to_owned()].into()).unwrap_err().message.contains("still uses"));
        assert!(find(&survey, "b", &BTreeSet::new()).unwrap_err().message.contains("--continue-from a.b "));
    }

    #[test]
    fn a_table_that_was_recreated_empty_gets_all_records() {
        let survey = survey(false, true, &["a.1"]);
        assert_eq!(find(&survey, "a", &BTreeSet::new()).unwrap(), None);
        assert_eq!(warning(&survey, Some("a.1"), &BTreeSet::new()), None);
    }
}
