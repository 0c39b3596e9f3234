//! Runs one task for each shard that can be copied, and repeats the source's reshards in between.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_types::{ShardId, UnixMillis};
use tokio::task::JoinSet;

use crate::retries::{OUTAGE_MAX, Retries};
use crate::rules::lineage::{self, Broken, Pair, Plan, ShardState, States};
use crate::rules::position::{MARGIN_MS, Position, horizon};
use crate::shard_copy::ShardCopy;
use crate::source::Listing;
use crate::state::Flag;
use crate::target::index_after;
use crate::{Import, ImportError};

/// How often both sides are checked for reshards and other changes.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// Collects the shards that end at about the same time, because AWS limits the calls of a survey.
const SURVEY_DELAY: Duration = Duration::from_millis(200);

/// How long a copy runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyUntil {
    /// Until it has copied what the source had at its start.
    CaughtUp,
    /// Until the import is finished.
    Finished,
}

/// Why a copy has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyEnd {
    /// It has copied what the source had at its start.
    CaughtUp,
    /// The import was finished meanwhile.
    Finished,
}

/// Both sides at about one moment.
pub(crate) struct Survey {
    pub(crate) source: Listing,
    pub(crate) states: States,
    pub(crate) plan: Plan,
}

#[derive(PartialEq, Eq)]
enum Round {
    /// Shards were closed or paired, so the next round has more to do.
    Changed,
    Unchanged,
    Ended(CopyEnd),
}

#[derive(Default)]
struct Tasks {
    set: JoinSet<(ShardId, Result<(), ImportError>)>,
    running: BTreeSet<ShardId>,
    ended: BTreeSet<ShardId>,
}

impl Import {
    /// Copies the source. Dropping the future stops the copy, and a later one continues without a gap or a duplicate.
    pub async fn copy(self: &Arc<Self>, until: CopyUntil) -> Result<CopyEnd, ImportError> {
        if self.state.is_finished().await? {
            return Err(ImportError::finished(&self.parts.stream));
        }
        self.parts.progress.begin("copying");
        let outcome = self.supervise(until).await;
        // Once the import is finished, a task fails because it may not append, or because it finds a producer's record.
        match outcome {
            Err(_) if self.state.is_finished().await.unwrap_or(false) => Ok(CopyEnd::Finished),
            outcome => outcome,
        }
    }

    async fn supervise(self: &Arc<Self>, until: CopyUntil) -> Result<CopyEnd, ImportError> {
        let mut tasks = Tasks::default();
        let mut retries = Retries::new(&self.parts.progress, OUTAGE_MAX);
        loop {
            let patience = match self.round(&mut tasks, until).await {
                Ok(Round::Ended(end)) => return Ok(end),
                Ok(round) => {
                    retries.reset();
                    if round == Round::Unchanged { SURVEY_INTERVAL } else { Duration::ZERO }
                }
                Err(error) => retries.pause_if_transient(error).await.map(|()| Duration::ZERO)?,
            };
            self.collect(&mut tasks, patience).await?;
        }
    }

    /// Waits up to `patience` for a task to end, and collects all that have ended.
    async fn collect(&self, tasks: &mut Tasks, mut patience: Duration) -> Result<(), ImportError> {
        if tasks.set.is_empty() {
            tokio::time::sleep(patience).await;
        }
        while let Ok(Some(ended)) = tokio::time::timeout(patience, tasks.set.join_next()).await {
            let (shard, outcome) = ended.unwrap_or_else(|failed| std::panic::resume_unwind(failed.into_panic()));
            tasks.running.remove(&shard);
            tasks.ended.insert(shard);
            if let Err(error) = outcome {
                return Err(self.explained(error).await);
            }
            patience = patience.min(SURVEY_DELAY);
        }
        Ok(())
    }

    /// A recreated source or a deleted shard first appears as the failure of some call.
    async fn explained(&self, error: ImportError) -> ImportError {
        if error.is_transient() || matches!(error, ImportError::SourceUnavailable(_)) {
            return error;
        }
        match self.survey().await {
            Ok(survey) => survey.plan.expired.first().map_or(error, |shard| ImportError::expired(*shard)),
            Err(cause) if cause.is_transient() => error,
            Err(cause) => cause,
        }
    }

    async fn round(self: &Arc<Self>, tasks: &mut Tasks, until: CopyUntil) -> Result<Round, ImportError> {
        if self.state.is_finished().await? {
            return Ok(Round::Ended(CopyEnd::Finished));
        }
        let survey = self.survey().await?;
        for shard in &survey.plan.expired {
            self.lose(*shard, ImportError::expired(*shard)).await?;
            self.state.mark(&self.header, *shard, Flag::Done).await?;
        }
        for state in survey.states.values().filter(|state| !state.is_done) {
            let Some(listed) = survey.source.shards.get(&state.pair.source) else { continue };
            let follows = until == CopyUntil::Finished || !listed.is_open;
            if (follows || !tasks.ended.contains(&listed.id)) && tasks.running.insert(listed.id) {
                let import = self.clone();
                let state = state.clone();
                tasks.set.spawn(async move { (state.pair.source, ShardCopy::new(&import, state).run(follows).await) });
            }
        }
        let Plan { reshards, pairs, expired, awaits_children } = &survey.plan;
        for pair in pairs {
            self.add_child(pair, &survey).await?;
        }
        for reshard in reshards {
            self.target().reshard(*reshard).await?;
        }
        if !(pairs.is_empty() && reshards.is_empty() && expired.is_empty()) {
            return Ok(Round::Changed);
        }
        let is_read = |state: &ShardState| state.is_done || tasks.ended.contains(&state.pair.source);
        if tasks.set.is_empty() && *awaits_children {
            return Err(ImportError::Busy("the source does not list the children of a closed shard".to_owned()));
        }
        if until == CopyUntil::CaughtUp && tasks.set.is_empty() && survey.states.values().all(is_read) {
            return Ok(Round::Ended(CopyEnd::CaughtUp));
        }
        Ok(Round::Unchanged)
    }

    /// Fails if the source is another stream, or if someone else has changed the target's shards.
    pub(crate) async fn survey(&self) -> Result<Survey, ImportError> {
        let stream = &self.parts.stream;
        let source = self.parts.source.list().await?;
        self.check_source().await?;
        let target = self.target().list().await?;
        self.target().check().await?;
        let states = self.state.shards(&self.header).await?;
        let plan = lineage::plan(&source.shards, &target, &states).map_err(|broken| match broken {
            Broken::Foreign(shard) => ImportError::foreign_reshard(stream, shard),
            Broken::Lineage(shard) => ImportError::diverged(
                stream,
                format!("the children of the source's {shard} expired before they were copied: increase its retention"),
            ),
        })?;
        Ok(Survey { source, states, plan })
    }

    /// Fails if the target shard has a record after its position that the import has not written.
    pub(crate) async fn check_rest(&self, state: &ShardState) -> Result<(), ImportError> {
        let target = self.target();
        let last = state.position.last.clone();
        let rest = index_after(last.as_ref())..target.end(state.pair.target).await?;
        target.scan(state.pair.target, rest, last).await.map(drop)
    }

    async fn add_child(&self, pair: &Pair, survey: &Survey) -> Result<(), ImportError> {
        let parents = || pair.parents.iter().map(|parent| &survey.states[parent]);
        // The target's parents are closed now, so this check is final.
        for parent in parents() {
            self.check_rest(parent).await?;
        }
        let inherited = parents().map(|parent| parent.position.read_until).max().unwrap_or_default();
        let created = survey.source.created.get(&pair.source).map_or(inherited, |it| self.parts.clock.now().min(*it));
        // What was about to expire when the import began is not part of the history.
        let history = UnixMillis(horizon(self.header.began, self.header.retention_hours).0 + MARGIN_MS);
        let retention_hours = parents().map(|parent| parent.position.retention_hours).max().unwrap_or_default();
        let position = Position::new(created.max(history), retention_hours);
        self.state.add(&self.header, pair, &position).await
    }

    /// Returns the error, unless the user accepts losses. Then the shard is marked, so that every comparison reports it.
    pub(crate) async fn lose(&self, shard: ShardId, loss: ImportError) -> Result<(), ImportError> {
        match &loss {
            ImportError::Loss { cause, .. } if self.parts.options.accepts_loss => {
                self.state.mark(&self.header, shard, Flag::Gap).await?;
                self.parts.progress.warn(&format!("{cause}; continuing because of --accept-loss"));
                Ok(())
            }
            _ => Err(loss),
        }
    }
}
