//! Gives the records of dead letters to the trigger that gave them up, and to no other reader.
//!
//! A dead-letter stream has one position in each shard. So a letter that has to go on waiting is written again, behind the
//! others.
//!
//! Holds: the position passes a letter only when its record was taken or has expired, or its new letter is durable.

use std::collections::BTreeMap;

use thalweg_catalog::JobKind;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{SequenceNumber, ShardId};

use super::{DeadLetter, DeadLetterError, DeadLetters, PUT_BACK_GROUP, PutBack};
use crate::triggers::Trigger;
use crate::{CallError, GroupStart};

/// Most letters that are called before the position is saved.
const STEP_LETTERS: u64 = 100;
/// Most bytes of a record that fit into a request.
const CALLED_BYTES_MAX: usize = 4_000_000;

impl DeadLetters {
    /// Calls the receiver of a trigger with the record of each of its waiting letters, one after the other. Those that fail
    /// again and those of other readers go on waiting. Ends with an error if the receiver is down.
    pub async fn put_back_for_trigger(&self, name: &str) -> Result<PutBack, DeadLetterError> {
        let trigger = self.client.triggers().describe(name).await?.trigger.unwrap_or_default();
        if trigger.settings.as_ref().is_none_or(|settings| settings.dead_letters != self.stream.as_str()) {
            let text = format!("the trigger `{name}` does not write its dead letters to `{}`", self.stream);
            return Err(CallError::Refused(WireError::new(Reason::InvalidArgument, text)).into());
        }
        self.client.groups().create(&self.stream, PUT_BACK_GROUP, GroupStart::TrimHorizon).await?;
        let mut positions = BTreeMap::new();
        let called = self.call_all(&trigger, &mut positions).await;
        self.save(positions).await?;
        called
    }

    async fn call_all(
        &self,
        trigger: &Trigger,
        unsaved: &mut BTreeMap<ShardId, SequenceNumber>,
    ) -> Result<PutBack, DeadLetterError> {
        let mut waiting = self.waiting().await?;
        let mut report = PutBack::default();
        for count in 1_u64.. {
            let Some((number, letter)) = waiting.next().await.transpose()? else { break };
            if let Some(kept) = self.call(trigger, letter, &mut report).await? {
                self.write(vec![kept]).await.map_err(CallError::Refused)?;
            }
            unsaved.insert(number.shard(), number);
            if count % STEP_LETTERS == 0 {
                self.save(std::mem::take(unsaved)).await?;
            }
        }
        Ok(PutBack { others: waiting.others(), ..report })
    }

    /// Returns the letter if it goes on waiting.
    async fn call(
        &self,
        trigger: &Trigger,
        letter: DeadLetter,
        report: &mut PutBack,
    ) -> Result<Option<DeadLetter>, DeadLetterError> {
        if letter.group != JobKind::Trigger.group_name(&trigger.name) || letter.stream.as_str() != trigger.stream_name {
            return Ok(Some(letter));
        }
        let Some(record) = self.record_of(letter.clone()).await? else {
            report.expired += 1;
            return Ok(None);
        };
        let reason = if record.data.len() + record.attributes.counted_bytes() > CALLED_BYTES_MAX {
            "a record larger than 4 MB can only be put back into a stream".to_owned()
        } else {
            let call = self.client.triggers().call(&trigger.name, record).await?;
            if call.is_down {
                return Err(DeadLetterError::ReceiverDown { taken: report.records, reason: call.failure });
            }
            call.failure
        };
        if reason.is_empty() {
            report.records += 1;
            return Ok(None);
        }
        report.failed += 1;
        Ok(Some(DeadLetter { reason, attempts: letter.attempts.saturating_add(1), ..letter }))
    }
}
