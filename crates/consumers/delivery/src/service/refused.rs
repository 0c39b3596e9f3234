//! Shows the error output of a delivery to a caller that may read its stream, and delivers it again.

use rand::Rng;
use thalweg_jobs::FoundJob;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::{ListRefusedRecordsResponse, RetryDeliveryResponse};
use thalweg_types::{ReaderCounts, Tally};

use super::{DeliveryApi, stored};
use crate::columns::ColumnStore;
use crate::definition::Parsed;
use crate::error::TargetError;
use crate::function::Transformer;
use crate::retry::owners::Owners;
use crate::retry::{Retried, Retry, Source, listing};
use crate::table::Attempt;
use crate::target::Target;

impl From<TargetError> for WireError {
    fn from(error: TargetError) -> WireError {
        WireError::new(Reason::Unavailable, error.to_string())
    }
}

impl DeliveryApi {
    /// The settings of a delivery, and its destination.
    pub(super) fn open(&self, found: &FoundJob) -> Result<(Parsed, Target), WireError> {
        self.jobs.must_not_be_held()?;
        let catalog = self.catalog.borrow().clone();
        let parsed = Parsed::of_job(&found.job, found.name(), catalog.feature_level())?;
        let target = Target::of(&parsed, &*catalog, &self.outside, None)?
            .with_columns_of(ColumnStore { catalog: self.catalog.clone(), change: self.change.clone() })
            .for_attempt(Attempt::new(&found.group, &parsed.definition, self.clock.now(), self.random.lock().random()));
        Ok((parsed, target))
    }

    async fn owners<'f>(&self, found: &'f FoundJob, target: &Target) -> Result<Owners<'f>, TargetError> {
        let catalog = self.catalog.borrow().clone();
        Owners::of(&found.group, &stored(&found.job), target, &catalog).await
    }

    pub(super) async fn refused(
        &self,
        name: &str,
        permit: &CallerPermit,
    ) -> Result<ListRefusedRecordsResponse, WireError> {
        let _turn = self.retries.lock().await;
        let found = self.jobs.find(name).await?;
        let (parsed, target) = self.open(&found)?;
        let (Some(errors), Some(output)) = (&target.errors, &parsed.errors) else {
            return Ok(ListRefusedRecordsResponse::default());
        };
        let source = Source { client: &self.client, stream: &found.stream, created_at: found.group.created_at };
        let only = (!permit.covers(Shown::AnyRecords)).then_some(&source);
        Ok(listing::newest(&**errors, output.template(), &self.owners(&found, &target).await?, only).await?)
    }

    pub(super) async fn retry(
        &self,
        name: &str,
        after: &str,
        permit: &CallerPermit,
    ) -> Result<RetryDeliveryResponse, WireError> {
        let memory = self.retries.lock().await;
        let found = self.jobs.find(name).await?;
        let (parsed, target) = self.open(&found)?;
        let function = Transformer::of(&parsed.definition, (name, &found.stream.name), &self.functions);
        let source = Source { client: &self.client, stream: &found.stream, created_at: found.group.created_at };
        // The creator of the delivery gets the records, whichever key asks for the retry.
        let is_of_team = found.may_be_of_limited_key(&self.catalog.borrow());
        let retry = Retry {
            owners: self.owners(&found, &target).await?,
            version: found.job.version,
            parsed: &parsed,
            function: function.as_ref(),
            target: &target,
            memory: &memory,
            only: (is_of_team || !permit.covers(Shown::AnyRecords)).then_some(&source),
            standing: match target.table() {
                Some(table) => Some((self.standing(name, &found, &table, permit).await?, &source)),
                None => None,
            },
        };
        let retried = retry.run(after).await;
        // A call that fails may have written some objects too.
        let noted = self.note_receipts(name, &parsed, &target).await;
        let retried = retried?;
        // Health compares this count with that of the refused records, so both must cover the same records.
        let counted = Tally::new(retried.resolved().saturating_sub(retried.uncounted), self.clock.now());
        self.jobs.add_counts(&found, &ReaderCounts { retried: counted, ..ReaderCounts::default() }).await;
        noted?;
        let Retried { records, refused, skipped_records, skipped_objects, superseded, waiting, next, .. } = retried;
        Ok(RetryDeliveryResponse {
            records,
            refused,
            skipped_records,
            skipped_objects,
            superseded,
            waiting,
            next: next.unwrap_or_default(),
        })
    }
}
