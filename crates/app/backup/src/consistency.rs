//! The rule that makes a backup consistent across streams: a restored position never stands for output that the backup
//! lacks. Pure.
//!
//! An application writes its output before it saves its position. A backup therefore observes the cluster in the opposite
//! order, which covers chains of any length without knowing which application writes where:
//!
//! ```text
//!   lease tables, groups, jobs ──► ends of the streams, by rising rank ──► records
//! ```
//! Holds: a backup that may break the rule has a [warning](Backup::position_warning).

use serde::{Deserialize, Serialize};
use thalweg_client::StreamDefinition;

use crate::{Backup, Stale};

/// The tag with which an operator states whether a stream holds positions: `true` or `false`.
const TAG: &str = "holds-positions";
/// Parts of the names that Kafka Connect, Debezium and MirrorMaker 2 give to their compacted topics of positions.
const NAME_PARTS: [&str; 2] = ["offset", "checkpoint"];

/// Whether the records of a stream are positions. They may stand for output in the streams of any higher rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Its tag or its name shows that it holds positions.
    Positions,
    /// It may hold positions or output, like any other compacted topic.
    Either,
    /// It holds only output.
    Output,
}

impl Rank {
    /// In rising order.
    pub const ALL: [Rank; 3] = [Rank::Positions, Rank::Either, Rank::Output];

    pub(crate) fn of(stream: &StreamDefinition) -> Rank {
        let name = stream.name.as_str().to_ascii_lowercase();
        match stream.settings.tags.get(TAG).map(String::as_str) {
            Some("true") => Rank::Positions,
            Some("false") => Rank::Output,
            _ if !stream.settings.kafka.is_compacted() => Rank::Output,
            _ if NAME_PARTS.iter().any(|part| name.contains(part)) => Rank::Positions,
            _ => Rank::Either,
        }
    }
}

/// What a backup promises about its positions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consistency {
    /// Set if the positions are those of an earlier backup, because a stream is stale: when that backup began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_since_ms: Option<u64>,
    /// Set if positions may stand for output that the backup lacks. The reason names no stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks_output: Option<Stale>,
}

impl Backup {
    /// Since when and why it may lack output that its positions stand for.
    pub fn lacks_output(&self) -> Option<Stale> {
        let Some(consistency) = &self.consistency else {
            let stale = self.stale_streams().map(|(_, stale)| stale.complete_until_ms);
            let why = "an earlier release has read the positions after the records".to_owned();
            return Some(Stale { complete_until_ms: stale.fold(self.created_ms, Ord::min), why });
        };
        consistency.lacks_output.clone()
    }

    /// What an operator must know about its positions before applications continue from them.
    pub fn position_warning(&self) -> Option<String> {
        if let Some(stale) = self.lacks_output() {
            return Some(rewind_warning(&stale));
        }
        Some(format!(
            "a stream is stale, so this backup keeps the positions of {}, and consumers will repeat their work since \
             then. Positions in a topic were kept only if it has the tag {TAG}=true, or is compacted and has \
             `offset` or `checkpoint` in its name; rewind any others yourself",
            time(self.consistency.as_ref()?.held_since_ms?)
        ))
    }
}

/// The warning for positions that may stand for missing output.
pub fn rewind_warning(Stale { complete_until_ms, why }: &Stale) -> String {
    format!(
        "consumers that continue from this backup may skip records whose output it lacks, because {why}. \
         After a restore, rewind each consumer that writes to a stream to a TIME before {}, minus its lag: \
         `thalweg group seek STREAM GROUP --to TIME`, and likewise `queue seek` and `trigger seek`. Reset \
         positions in lease tables and topics with the application's own tools",
        time(*complete_until_ms)
    )
}

fn time(ms: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_second((ms / 1000) as i64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compacted::compacted_test::topic;

    #[test]
    fn the_tag_overrides_what_the_name_and_the_policy_suggest() {
        let rank = |name: &str, policy: &str, tag: Option<&str>| {
            let mut stream = StreamDefinition { name: name.parse().unwrap(), ..topic(0..1).definition };
            stream.settings.kafka.values.insert("cleanup.policy".to_owned(), policy.to_owned());
            stream.settings.tags.extend(tag.map(|value| (TAG.to_owned(), value.to_owned())));
            Rank::of(&stream)
        };
        assert_eq!(rank("Connect-Offsets", "compact", None), Rank::Positions);
        assert_eq!(rank("customers", "compact", None), Rank::Either);
        assert_eq!(rank("carbon-offsets", "delete", None), Rank::Output);
        assert_eq!(rank("carbon-offsets", "compact", Some("false")), Rank::Output);
        assert_eq!(rank("progress", "delete", Some("true")), Rank::Positions);
    }

    #[test]
    fn a_backup_of_an_earlier_release_names_the_time_and_the_command_to_rewind() {
        let earlier = Backup { created_ms: 61_500, ..Backup::default() };
        let warning = earlier.position_warning().unwrap();
        assert!(warning.contains("1970-01-01T00:01:01Z") && warning.contains("group seek"), "{warning}");
        assert_eq!(Backup { consistency: Some(Consistency::default()), ..earlier }.position_warning(), None);
    }
}
