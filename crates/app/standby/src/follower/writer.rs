//! Decides whether a backup was written by the source, or by a second cluster with the source's id. Pure.
//!
//! Scheduled backups carry a stamp that changes when the source moves or takes its location over. A copy gets a new stamp
//! in the same way, so a new stamp alone proves nothing.
//!
//! Holds: the standby never deletes a stream because of a backup whose writer differs from that of the last one.

use thalweg_backup::Backup;
use thalweg_catalog::SourceWriter;
use thalweg_types::StreamName;

/// The decision about a backup.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The source wrote it, or a successor that has all its streams.
    Source,
    /// An operator made it by hand, and it lacks this stream. It is from a copy, unless the source's schedule has ended.
    ManualWithout(StreamName),
    /// A second cluster wrote it. The text gives the evidence.
    SecondWriter(String),
}

/// `lacking` is a stream that the standby has and the backup does not.
pub(super) fn origin(known: Option<SourceWriter>, backup: &Backup, lacking: Option<&StreamName>) -> Origin {
    let id = &backup.id;
    match (known, backup.writer, lacking) {
        (None, _, _) => Origin::Source,
        (Some(known), Some(writer), _) if writer == known.current => Origin::Source,
        (Some(known), Some(writer), _) if Some(writer) == known.former => {
            Origin::SecondWriter(format!("backup {id} is from a cluster that has been replaced by another one"))
        }
        (Some(_), None, _) if backup.schedule_secs.is_some() => {
            Origin::SecondWriter(format!("backup {id} is from a cluster that runs an earlier version than the source"))
        }
        (Some(_), _, None) => Origin::Source,
        (Some(_), None, Some(stream)) => Origin::ManualWithout(stream.clone()),
        (Some(_), Some(_), Some(stream)) => {
            Origin::SecondWriter(format!("backup {id} is the first from a new owner, and lacks the stream {stream}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_known_writer_may_delete_a_stream() {
        let (known, orders) = (SourceWriter { current: 2, former: Some(1) }, "orders".parse::<StreamName>().unwrap());
        let is_source = |writer, schedule_secs, lacks: bool| {
            let backup = Backup { writer, schedule_secs, ..Backup::default() };
            origin(Some(known), &backup, lacks.then_some(&orders)) == Origin::Source
        };
        assert!(is_source(Some(2), Some(30), true), "the source has deleted it");
        assert!(is_source(Some(3), Some(30), false), "the source has moved");
        assert!(is_source(None, None, false), "a last backup by hand");
        assert!(!is_source(Some(3), Some(30), true), "a copy in which it was deleted");
        assert!(!is_source(None, None, true), "a backup of that copy by hand");
        assert!(!is_source(Some(1), Some(30), false), "two writers take turns");
        assert!(!is_source(None, Some(30), false), "a copy that ignores the tokens");
    }
}
