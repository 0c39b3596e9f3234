//! Tries settings on a sample of the stream: which objects they would write, or what their table lacks. Writes nothing.

use std::time::Duration;

use thalweg_catalog::Stream;
use thalweg_client::Position;
use thalweg_memory::Loan;
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{MappingSettings, PreviewDeliveryRequest, PreviewDeliveryResponse};
use thalweg_sink::compute;
use thalweg_types::secrets::masked_address;
use tokio::time::timeout;

use super::{DeliveryApi, invalid};
use crate::compacted;
use crate::contents::Contents;
use crate::definition::{Destination, Parsed};
use crate::error::CommitError;
use crate::naming::Naming;
use crate::read::{Reader, Until};
use crate::retry::listing;
use crate::retry::owners::Owners;
use crate::table::Table;
use crate::target::Target;

/// Records from which a preview is made: of how long ago, from how many shards, and how many bytes of each.
const PREVIEWED_MS: u64 = 600_000;
const PREVIEWED_SHARDS: usize = 4;
const PREVIEWED_BYTES: u64 = 256 * 1024;
/// The memory that a sample reserves at first.
const SAMPLE_MEMORY_BYTES: usize = 4 * 1024 * 1024;
/// Most reasons in a preview.
const PROBLEMS_MAX: usize = 10;
/// A sample has the records of the shortest of these times in which there are enough.
const SAMPLE_AGES_MS: [u64; 6] = [5_000, 60_000, 600_000, 3_600_000, 86_400_000, u64::MAX];
const SAMPLE_RECORDS: u64 = 100;
/// Shards in which a sample is looked for.
const SAMPLE_SHARDS: usize = 32;
/// Less than a command waits.
const CHECK_TIMEOUT: Duration = Duration::from_secs(7);

/// How long the sample for a table may take, because the schema registry may hang.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(8);
const ERRORS_TIMEOUT: Duration = Duration::from_secs(1);

/// The warning for a load into a table that has rows.
pub const STALE_ROWS: &str = "a load reads only the newest record of each key, so a table that is behind can keep outdated \
    rows, for example those of deleted keys whose tombstones have expired: unless the table is up to date, empty it and \
    run `thalweg deliver seek --to oldest` without --only-missing";
const NOTHING_TO_CONTINUE: &str = "--continue-from has no effect, because the table is missing or has no positions: if \
                                   --to is wrong, create the delivery again, because a change of its table does not take \
                                   over positions";

/// A warning if the error output has records under the name of the predecessor.
async fn inherited_records(parsed: &Parsed, target: &Target, predecessor: &str) -> Option<String> {
    let names = listing::newest_names(
        &**target.errors.as_ref()?,
        parsed.errors.as_ref()?.template(),
        &Owners::only(predecessor),
    )
    .await;
    (!names.ok()?.is_empty()).then(|| {
        format!(
            "the error output has records that `{}` refused: `thalweg deliver retry` on its successor writes them",
            thalweg_types::visible(predecessor)
        )
    })
}

impl DeliveryApi {
    pub(super) async fn preview(&self, request: PreviewDeliveryRequest) -> Result<PreviewDeliveryResponse, WireError> {
        let (definition, name) = (self.definition(request.settings).await?, stream_name(&request.stream_name)?);
        let definition = definition.for_plan(self.catalog.borrow().feature_level());
        let stream = self.jobs.stream(&name).await?;
        let parsed = definition.parse(&request.name).map_err(|error| invalid(error.to_string()))?;
        let target = self.target(&parsed)?;
        let Some(table) = target.table() else {
            let previewed = self.preview_objects(request.name, parsed, &target, &stream).await;
            return previewed.map_err(|error| WireError::new(Reason::Unavailable, error.to_string()));
        };
        self.jobs.must_not_be_held()?;
        let (mut checked, survey) = tokio::join!(
            self.check_table(&parsed, &target, &table, &stream),
            timeout(CHECK_TIMEOUT, table.sink.survey()),
        );
        let is_new_table = matches!(&survey, Ok(Ok(survey)) if survey.writers.is_empty());
        let existing_rows = match survey {
            Ok(Ok(survey)) => {
                let (warning, inherits_rows) = self.existing_rows(&request.name, &request.continue_from, &survey)?;
                if inherits_rows && stream.settings.kafka.is_compacted() && !definition.rows.key.is_empty() {
                    checked.problems.push(STALE_ROWS.to_owned());
                }
                warning.unwrap_or_default()
            }
            Ok(Err(_)) | Err(_) => PreviewDeliveryResponse::ROWS_UNKNOWN.to_owned(),
        };
        if !request.continue_from.is_empty() && !is_new_table {
            let inherited = timeout(ERRORS_TIMEOUT, inherited_records(&parsed, &target, &request.continue_from)).await;
            checked.warnings.extend(inherited.ok().flatten());
        } else if !request.continue_from.is_empty() {
            checked.warnings.push(NOTHING_TO_CONTINUE.to_owned());
        }
        Ok(PreviewDeliveryResponse { objects: vec![masked_address(&definition.to)], existing_rows, ..checked })
    }

    async fn sample_loan(&self) -> Loan {
        self.memory.borrower().borrow(SAMPLE_MEMORY_BYTES).await
    }

    async fn preview_objects(
        &self,
        delivery: String,
        parsed: Parsed,
        target: &Target,
        stream: &Stream,
    ) -> Result<PreviewDeliveryResponse, CommitError> {
        let (reader, now) = (Reader { client: &self.client, stream }, self.clock.now());
        let loan = self.sample_loan().await;
        let mut contents = target.contents(&parsed).inspecting_times().within(loan);
        for position in [Position::AtTime(now.minus_ms(PREVIEWED_MS)), Position::TrimHorizon] {
            for shard in stream.visible_shards().filter(|shard| shard.is_open()).take(PREVIEWED_SHARDS) {
                let read =
                    reader.read(shard.id, position, Until::Full(contents.bytes() + PREVIEWED_BYTES), contents).await;
                contents = read?.0;
            }
            if contents.records() > 0 {
                break;
            }
        }
        let naming =
            Naming { names: parsed.names, delivery, version: 1, number: now.0, time: contents.oldest().unwrap_or(now) };
        let mut problems = contents.suspicions();
        let warnings = contents.misread_times();
        let objects = match parsed.destination {
            Destination::Endpoint { url } => vec![masked_address(&url)],
            Destination::Search { url, .. } => {
                vec![format!("{}/{}", masked_address(&url), naming.names.index(naming.time))]
            }
            _ => {
                let (objects, failed, _) = contents.into_objects(&naming);
                // With a mapping, the list also has warnings that do not concern the error output.
                let label = if parsed.definition.mapping == MappingSettings::default() {
                    ""
                } else {
                    "a record would be refused: "
                };
                problems.extend(failed.into_iter().map(|failed| format!("{label}{}", failed.message)));
                objects.into_iter().map(|object| object.name).collect()
            }
        };
        // A preview does not call the function, which may repair the records.
        problems.retain(|_| parsed.definition.function.is_empty());
        problems.dedup();
        problems.truncate(PROBLEMS_MAX);
        Ok(PreviewDeliveryResponse { objects, problems, warnings, existing_rows: String::new() })
    }

    /// What the table lacks for the newest records.
    async fn check_table(
        &self,
        parsed: &Parsed,
        target: &Target,
        table: &Table<'_>,
        stream: &Stream,
    ) -> PreviewDeliveryResponse {
        let mut problems = Vec::new();
        let sample = match timeout(SAMPLE_TIMEOUT, self.sample(parsed, target, stream)).await {
            Ok(sample) => sample.map_err(|error| error.to_string()),
            Err(_) => Err(format!("they could not be read and decoded within {SAMPLE_TIMEOUT:?}")),
        };
        let sample = sample.unwrap_or_else(|reason| {
            problems.push(format!("the records were not checked: {reason}"));
            Contents::new(parsed)
        });
        let (suspicions, sample) = compute(move || (sample.suspicions(), sample)).await;
        problems.extend(suspicions);
        let warnings = sample.misread_times();
        let loan = sample.loan();
        match timeout(CHECK_TIMEOUT, loan.during(table.check(sample))).await {
            Ok(Ok(found)) => problems.extend(found),
            Ok(Err(_)) => {
                problems.push("the table was not checked: it is slow, and the node is short of memory".to_owned())
            }
            Err(_) => problems.push(format!("the table was not checked: it did not respond within {CHECK_TIMEOUT:?}")),
        }
        PreviewDeliveryResponse { problems, warnings, ..PreviewDeliveryResponse::default() }
    }

    async fn sample(&self, parsed: &Parsed, target: &Target, stream: &Stream) -> Result<Contents, CommitError> {
        let mut contents = Contents::new(parsed);
        // A preview does not call the function, which may make other rows.
        if !parsed.definition.function.is_empty() {
            return Ok(contents);
        }
        let reader = Reader { client: &self.client, stream };
        let shards: Vec<_> = stream.visible_shards().map(|shard| shard.id).collect();
        let bytes_max = PREVIEWED_BYTES * PREVIEWED_SHARDS as u64;
        let loan = self.sample_loan().await;
        for age_ms in SAMPLE_AGES_MS {
            let position = Position::AtTime(self.clock.now().minus_ms(age_ms));
            contents = target.contents(parsed).inspecting_times().within(loan.clone());
            for shard in shards.iter().rev().take(SAMPLE_SHARDS) {
                let until = Until::Full(bytes_max.min(contents.bytes() + PREVIEWED_BYTES));
                contents = reader.read(*shard, position, until, contents).await?.0;
            }
            if contents.kept() >= SAMPLE_RECORDS {
                break;
            }
        }
        if contents.records() == 0 && stream.settings.kafka.is_compacted() {
            for shard in shards.iter().rev().take(SAMPLE_SHARDS) {
                if contents.records() < SAMPLE_RECORDS && !contents.is_full(bytes_max) {
                    contents = compacted::sample(&self.client, stream, *shard, contents).await?;
                }
            }
        }
        Ok(contents)
    }
}
