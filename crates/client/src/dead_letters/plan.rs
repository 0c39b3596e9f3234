//! Which streams putting back would read and write, before it does.
//!
//! Every writer of a dead-letter stream can make up a letter, and the caller often has more rights than that writer.
//!
//! Holds: a stream that a letter names is read or written only if it has the letter's group or trigger, or the caller
//! trusts it by name. A plan covers only the letters that it has counted.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::JobKind;
use thalweg_proto::errors::Reason;
use thalweg_types::{SequenceNumber, ShardId, StreamName, visible};

use super::{DeadLetter, DeadLetterError, DeadLetters};
use crate::CallError;

/// Most pairs of stream and group in a plan. Each costs a call.
pub(super) const ORIGINS_MAX: usize = 1_000;
/// Longer than the name of any group, so a name that is cut here is no group's.
const GROUP_CHARS_MAX: usize = 300;

/// How letters are put back.
#[derive(Clone, Debug, Default)]
pub struct PutBackOptions {
    /// The stream for all records; by default, the one that each letter names.
    pub to: Option<StreamName>,
    /// Streams that are read and written although they lack the group or trigger of a letter.
    pub trusted: BTreeSet<StreamName>,
    /// Streams whose letters are passed over, and do not wait any more afterwards.
    pub skipped: BTreeSet<StreamName>,
}

/// What [`DeadLetters::put_back_planned`] will do. Made by [`DeadLetters::plan`].
#[derive(Clone, Debug, Default)]
pub struct PutBackPlan {
    pub(super) options: PutBackOptions,
    reads: BTreeMap<StreamName, u64>,
    writes: BTreeMap<StreamName, u64>,
    /// The first and the last letter that were counted in each shard.
    counted: BTreeMap<ShardId, (SequenceNumber, SequenceNumber)>,
}

/// A stream that letters name, and that is not known to have given up their records.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("dead letters claim to come from reader `{}` of stream `{stream}`, but {why}", visible(.group))]
#[non_exhaustive]
pub struct UnknownOrigin {
    /// The stream.
    pub stream: StreamName,
    /// The group that the letters name.
    pub group: String,
    why: &'static str,
}

impl PutBackPlan {
    /// The streams that are read because letters lack their data, each with the number of records.
    pub fn reads(&self) -> &BTreeMap<StreamName, u64> {
        &self.reads
    }

    /// The streams that are written, each with the number of records.
    pub fn writes(&self) -> &BTreeMap<StreamName, u64> {
        &self.writes
    }

    /// One line for each stream that is read or written, such as ``write 3 records to `orders` ``.
    pub fn steps(&self) -> Vec<String> {
        let records = |count: u64| format!("{count} record{}", if count == 1 { "" } else { "s" });
        let reads = self.reads.iter().map(|(stream, count)| format!("read {} from `{stream}`", records(*count)));
        let writes = self.writes.iter().map(|(stream, count)| format!("write {} to `{stream}`", records(*count)));
        reads.chain(writes).collect()
    }

    pub(super) fn covers(&self, number: SequenceNumber) -> bool {
        self.counted.get(&number.shard()).is_some_and(|(first, last)| (*first..=*last).contains(&number))
    }

    /// Counts a letter. Returns whether its origin has to be checked.
    fn count(&mut self, number: SequenceNumber, letter: &DeadLetter) -> bool {
        self.counted.entry(number.shard()).or_insert((number, number)).1 = number;
        let PutBackOptions { to, trusted, skipped } = &self.options;
        if skipped.contains(&letter.stream) {
            return false;
        }
        *self.writes.entry(to.as_ref().unwrap_or(&letter.stream).clone()).or_default() += 1;
        if !letter.has_data {
            *self.reads.entry(letter.stream.clone()).or_default() += 1;
        }
        (to.is_none() || !letter.has_data) && !trusted.contains(&letter.stream)
    }
}

impl DeadLetters {
    /// Reads the waiting letters, and checks the streams that they name. Nothing changes.
    pub async fn plan(&self, options: PutBackOptions) -> Result<PutBackPlan, DeadLetterError> {
        let mut plan = PutBackPlan { options, ..PutBackPlan::default() };
        let mut origins = BTreeSet::<(StreamName, String)>::new();
        let mut waiting = self.waiting().await?;
        while let Some((number, letter)) = waiting.next().await.transpose()? {
            if plan.count(number, &letter) {
                origins.insert((letter.stream, letter.group.chars().take(GROUP_CHARS_MAX).collect()));
            }
            if origins.len() > ORIGINS_MAX {
                return Err(DeadLetterError::TooManyOrigins);
            }
        }
        let mut unknown = Vec::new();
        for (stream, group) in origins {
            let doubt =
                self.doubt(&stream, &group).await.map_err(|error| DeadLetterError::Origin(stream.clone(), error))?;
            unknown.extend(doubt.map(|why| UnknownOrigin { stream, group, why }));
        }
        if unknown.is_empty() { Ok(plan) } else { Err(DeadLetterError::UnknownOrigins(unknown)) }
    }

    /// Why letters of this stream and group may be made up.
    async fn doubt(&self, stream: &StreamName, group: &str) -> Result<Option<&'static str>, CallError> {
        let trigger = group.strip_prefix(&JobKind::Trigger.group_name(""));
        let doubt =
            match trigger {
                Some(name) => self.doubt_of_trigger(stream, name).await,
                None => self.client.groups().list(stream).await.map(|groups| {
                    groups.iter().all(|known| known.name != group).then_some("the stream has no such group")
                }),
            };
        match (doubt.as_ref().err().and_then(CallError::reason), trigger) {
            (Some(Reason::PermissionDenied), Some(_)) => {
                Ok(Some("this access key lacks ListTriggers, which is required to verify their origin"))
            }
            (Some(Reason::PermissionDenied), None) => {
                Ok(Some("this access key lacks ListGroups, which is required to verify their origin"))
            }
            _ => doubt,
        }
    }

    async fn doubt_of_trigger(&self, stream: &StreamName, name: &str) -> Result<Option<&'static str>, CallError> {
        let triggers = self.client.triggers().list(Some(stream)).await?;
        let Some(trigger) = triggers.into_iter().find(|trigger| trigger.name == name) else {
            return Ok(Some("the stream has no such trigger"));
        };
        let writes_here = trigger.settings.is_some_and(|settings| settings.dead_letters == self.stream.to_string());
        Ok((!writes_here).then_some("that trigger does not use this dead-letter stream"))
    }
}
