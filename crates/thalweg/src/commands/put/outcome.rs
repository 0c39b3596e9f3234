//! The result of `put`: its exit code and message, from the reason why it stopped and the outcomes of its records.

use thalweg_client::ProduceError;

use crate::exit::{Exit, Failure};

use super::notes::Failures;
use super::report::Tally;
use super::source::InputPlace;

/// Why no more records were sent.
pub(super) enum StopReason {
    /// The input is complete.
    Complete,
    /// This one cannot be a record.
    BadRecord(InputPlace, anyhow::Error),
    /// Reading or sending failed.
    Failed(anyhow::Error),
    /// Printing the positions of written records failed.
    Unprinted,
    /// A signal interrupted the command.
    Interrupted,
}

/// The error that the command ends with. It holds how many records were written, refused and unknown.
pub(super) fn conclude(end: StopReason, last: Option<&InputPlace>, bad: Failures, tally: Tally) -> anyhow::Result<()> {
    let Tally { written, refused, late, unknown, failures, unprinted } = tally;
    let mut sums = format!("{written} records written, {refused} refused, {unknown} unknown");
    if late > 0 {
        sums += &format!(", {late} not written in time");
    }
    if bad.count > 0 {
        sums += &format!(", {} skipped", bad.count);
    }
    let after = last.map_or_else(String::new, |place| format!(" after {place}"));
    let only_one = written + refused + late + unknown + bad.count == 1;
    let first = failures.first.or(bad.first);
    match end {
        StopReason::Interrupted => Err(Failure::new(Exit::Interrupted, format!("interrupted{after}: {sums}")).into()),
        StopReason::BadRecord(place, cause) => {
            Err(cause.context(format!("stopped at {place} ({sums}; --keep-going skips such records)")))
        }
        StopReason::Failed(cause) if last.is_none() => Err(cause),
        StopReason::Failed(cause) => {
            // `Closed` only says that an earlier record failed and closed the producer. Report that
            // failure instead.
            let is_consequence = matches!(cause.downcast_ref(), Some(ProduceError::Closed));
            let cause = first.filter(|_| is_consequence).map_or(cause, |(_, first)| first);
            Err(cause.context(format!("stopped{after} ({sums})")))
        }
        StopReason::Unprinted => {
            let cause =
                unprinted.map_or_else(|| anyhow::anyhow!("the task that prints the results has stopped"), Into::into);
            Err(cause.context(format!("cannot print positions of written records; stopped{after} ({sums})")))
        }
        StopReason::Complete => match (first, unprinted) {
            (Some((_, cause)), _) if only_one => Err(cause),
            (Some((place, cause)), _) => {
                Err(cause.context(format!("not every record was written ({sums}); the first failure is at {place}")))
            }
            (None, Some(error)) => {
                Err(anyhow::Error::from(error).context(format!("cannot print positions of written records ({sums})")))
            }
            (None, None) => Ok(()),
        },
    }
}
