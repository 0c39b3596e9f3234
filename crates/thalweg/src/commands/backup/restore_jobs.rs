//! The part of `thalweg backup restore` that restores jobs and what they use, or names them.
//!
//! Holds: each job of a restored stream is named, with what an operator has to do until it works. Without `--with-jobs`,
//! standard output has only streams and tables.

use serde_json::{Value, json};
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, BackupError, StreamInBackup, jobs, manifest};
use thalweg_client::backup::{JobKind, JobResource, SavedJob};
use thalweg_client::{Client, Reason, StreamName};
use thalweg_types::visible;

use crate::cli::Format;
use crate::exit::{Exit, Failure};
use crate::output::{Listing, tell};

/// The jobs of the streams that are restored, and the places, functions and schemas.
#[derive(Default)]
pub(super) struct Jobs {
    /// By the name of the restored stream.
    of_streams: Vec<(StreamName, Vec<SavedJob>)>,
    resources: Vec<JobResource>,
    /// Those that the cluster had before.
    existing: Vec<JobResource>,
}

/// What has become of a job or a resource.
struct Row {
    kind: &'static str,
    name: String,
    result: &'static str,
    to_do: Vec<String>,
}

impl Jobs {
    /// Reads the jobs of these streams. `renamed` is the new name of a single stream.
    pub(super) async fn read(
        store: &Store,
        backup: &Backup,
        streams: &[(&Backup, &StreamInBackup)],
        renamed: Option<&StreamName>,
    ) -> Result<Jobs, BackupError> {
        let mut all = Jobs::default();
        for (_, stream) in streams.iter().filter(|(backup, _)| !backup.jobs.is_empty()) {
            match manifest::read_jobs(store, stream).await {
                // The restore of the stream reports the damage.
                Err(BackupError::Manifest(_)) => {}
                read => all.of_streams.push((renamed.unwrap_or(&stream.name).clone(), read?)),
            }
        }
        all.of_streams.retain(|(_, jobs)| !jobs.is_empty());
        all.resources = backup.resources.clone();
        Ok(all)
    }

    pub(super) fn drop_unused_resources(&mut self) {
        self.resources = jobs::used_by(&self.resources, self.of_streams.iter().flat_map(|(_, jobs)| jobs));
    }

    pub(super) fn of(&self, stream: &StreamName) -> &[SavedJob] {
        self.of_streams.iter().find(|(name, _)| name == stream).map_or(&[], |(_, jobs)| jobs)
    }

    /// Leaves the jobs of a stream to the command that completes its restore.
    pub(super) fn postpone(&mut self, stream: &StreamName) {
        self.of_streams.retain(|(name, _)| name != stream);
    }

    fn is_empty(&self) -> bool {
        self.of_streams.is_empty() && self.resources.is_empty()
    }

    /// Names what a restore without `--with-jobs` leaves out, except for the resources that the cluster already has.
    pub(super) async fn tell_left_out(&mut self, client: &Client) {
        // If the cluster cannot list its resources, all are named.
        if !self.resources.is_empty()
            && let Ok(Some(existing)) = client.backups().job_resources(false).await
        {
            self.resources.retain(|saved| !existing.iter().any(|known| is_namesake(known, saved)));
        }
        for (stream, jobs) in &self.of_streams {
            jobs.iter()
                .for_each(|job| tell(&format!("not restored: {} `{}` of stream {stream}", noun(job), name(job))));
        }
        self.resources
            .iter()
            .for_each(|used| tell(&format!("not restored: {} `{}`", spoken(used.noun()), used.name())));
        if !self.is_empty() {
            tell(
                "create them again, or use --with-jobs to restore them paused and at their saved positions; \
                 --with-jobs requires that you first delete any stream that has already been restored",
            );
        }
    }

    /// Comes before the streams, so that nothing is made in a cluster that cannot restore jobs.
    pub(super) async fn restore_resources(&mut self, client: &Client) -> anyhow::Result<()> {
        if !self.is_empty() {
            self.existing = client.backups().job_resources(false).await?.unwrap_or_default();
            client.backups().restore_job_resources(&self.resources).await?;
        }
        Ok(())
    }

    /// Prints what the cluster has of the jobs now, and what is left to do. Fails if it lacks one.
    pub(super) async fn report(&self, client: &Client, restored: &[StreamName], format: Format) -> anyhow::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let mut rows: Vec<Row> = self.resources.iter().map(|resource| self.resource_row(resource)).collect();
        for (stream, jobs) in &self.of_streams {
            let present = client.backups().jobs(stream, false).await?.unwrap_or_default();
            for saved in jobs {
                let present = present.iter().find(|present| present.group.name == saved.group.name);
                rows.push(job_row(client, saved, present, (stream, restored.contains(stream))).await);
            }
        }
        let mut listing = Listing::new(&["KIND", "NAME", "RESULT"]);
        for Row { kind, name, result, to_do } in &rows {
            let cells = vec![spoken(kind).to_owned(), name.clone(), (*result).to_owned()];
            listing.push(cells, json!({ "kind": kind, "name": name, "result": result, "to_do": to_do }));
        }
        listing.print(format)?;
        for Row { kind, name, to_do, .. } in &rows {
            to_do
                .iter()
                .for_each(|step| tell(&format!("manual step for {} `{name}`: {}", spoken(kind), visible(step))));
        }
        match rows.iter().filter(|row| row.result == MISSING).count() {
            0 => Ok(()),
            count => Err(Failure::new(Exit::Conflict, format!("{count} jobs were not restored")).into()),
        }
    }

    fn resource_row(&self, saved: &JobResource) -> Row {
        let existing = self.existing.iter().find(|known| is_namesake(known, saved));
        // An earlier attempt of this restore may have made it.
        let lacks_secret =
            (saved.had_secret() || saved.lacks_secret()) && existing.is_none_or(|known| !known.had_secret());
        let lacks_address = existing.is_none() && saved.masked_address().is_some();
        let lacks = [(lacks_secret, "its secret"), (lacks_address, "the masked part (***) of its address")];
        let lacks: Vec<&str> = lacks.into_iter().filter_map(|(is_lacking, what)| is_lacking.then_some(what)).collect();
        let command = put_command(existing.unwrap_or(saved), lacks_secret).filter(|_| !lacks.is_empty());
        Row {
            kind: saved.noun(),
            name: saved.name().to_owned(),
            result: if existing.is_some() { "exists" } else { "restored" },
            to_do: command.map(|command| format!("set {}: {command}", lacks.join(" and "))).into_iter().collect(),
        }
    }
}

/// Names each paused job of a cluster that has taken over, with what is left to do until it works.
pub(crate) async fn tell_what_jobs_need(client: &Client) -> anyhow::Result<()> {
    let resources = client.backups().job_resources(false).await?.unwrap_or_default();
    let mut all = Vec::new();
    for stream in client.streams().list().await? {
        let jobs = client.backups().jobs(&stream.name, false).await?.unwrap_or_default();
        all.extend(jobs.into_iter().filter(|saved| saved.group.job.as_ref().is_some_and(|job| job.is_paused)));
    }
    for used in jobs::used_by(&resources, all.iter()) {
        if let Some(command) =
            put_command(&used, used.lacks_secret()).filter(|_| used.lacks_secret() || used.masked_address().is_some())
        {
            tell(&format!(
                "manual step for {} `{}`: set the secrets that backups do not store: {}",
                spoken(used.noun()),
                used.name(),
                visible(&command)
            ));
        }
    }
    for saved in &all {
        let Some(job) = &saved.group.job else { continue };
        let mut to_do = secrets_to_set(job.kind, name(saved), &job.settings(), job.masked_address(), saved.had_secret);
        to_do.push(format!("after the original job has stopped, run: thalweg {} resume {}", job.kind, name(saved)));
        to_do
            .iter()
            .for_each(|step| tell(&format!("manual step for {} `{}`: {}", noun(saved), name(saved), visible(step))));
    }
    Ok(())
}

const MISSING: &str = "missing";

/// A value as one word of a shell command.
pub(super) fn quoted(value: &str) -> String {
    format!("'{}'", value.replace('\'', r"'\''"))
}

/// The command that replaces a place or a function, and keeps its other settings.
pub(super) fn put_command(resource: &JobResource, with_secret: bool) -> Option<String> {
    let flag = |flag: &str, value: &Option<String>| {
        value.as_ref().map(|value| format!(" --{flag} {}", quoted(value))).unwrap_or_default()
    };
    match resource {
        JobResource::Place { place, .. } => {
            let flags = [
                flag("url", &place.endpoint),
                flag("region", &place.region),
                flag("key-id", &place.key_id),
                flag("role", &place.role),
                flag("profile", &place.profile),
                if place.no_checksums { " --no-checksums" } else { "" }.to_owned(),
            ];
            let input = if with_secret { " < SECRET_FILE" } else { "" };
            Some(format!("thalweg connection put {}{}{input}", place.name, flags.concat()))
        }
        JobResource::Function { function, .. } => {
            let rest = match function.url {
                Some(_) => format!("{} --concurrency {}", flag("url", &function.url), function.concurrency),
                None => " --new-secret".to_owned(),
            };
            Some(format!("thalweg function put {} --call-timeout {}ms{rest}", function.name, function.timeout_ms))
        }
        JobResource::Schema(_) => None,
    }
}

fn is_namesake(one: &JobResource, other: &JobResource) -> bool {
    (one.noun(), one.name()) == (other.noun(), other.name())
}

fn name(saved: &SavedJob) -> &str {
    saved.group.job_name().unwrap_or_default()
}

/// What text for people calls this kind. JSON keeps the former name of a connection.
fn spoken(kind: &str) -> &str {
    if kind == "place" { "connection" } else { kind }
}

fn noun(saved: &SavedJob) -> &'static str {
    saved.group.job.as_ref().map_or("job", |job| job.kind.noun())
}

async fn job_row(
    client: &Client,
    saved: &SavedJob,
    present: Option<&SavedJob>,
    (stream, is_restored_now): (&StreamName, bool),
) -> Row {
    let name = name(saved);
    let row = |result, to_do| Row { kind: noun(saved), name: name.to_owned(), result, to_do };
    let Some(job) = present.and_then(|present| present.group.job.as_ref()) else {
        let why = match is_restored_now {
            true => "another stream has a job with this name, or the restore began without --with-jobs",
            false => "a job can only be restored together with its stream",
        };
        return row(MISSING, vec![format!("{why}: create the job again, or delete {stream} and restore it again")]);
    };
    if !job.is_paused {
        return row("exists", Vec::new());
    }
    let has_secret = present.is_some_and(|present| present.had_secret);
    let mut to_do = secrets_to_set(job.kind, name, &job.settings(), job.masked_address(), has_secret);
    if let Some(letters) = jobs::dead_letters(saved)
        && client.streams().describe(&letters).await.is_err_and(|error| error.reason() == Some(Reason::StreamNotFound))
    {
        to_do.push(format!("restore its dead-letter stream, or create it: thalweg stream create {letters}"));
    }
    to_do.push(match saved.group.job.as_ref().is_some_and(|job| job.is_paused) {
        true => {
            format!("it was already paused when the backup was made; to start it: thalweg {} resume {name}", job.kind)
        }
        false => format!("after the original job has stopped, run: thalweg {} resume {name}", job.kind),
    });
    row("paused", to_do)
}

/// The steps that give a job what a backup has left out.
fn secrets_to_set(
    kind: JobKind,
    name: &str,
    settings: &Value,
    masked: Option<String>,
    has_secret: bool,
) -> Vec<String> {
    let set_address =
        |masked| format!("set the masked part (***) of {masked}: {}", address_command(kind, name, settings));
    let mut to_do: Vec<String> = masked.map(set_address).into_iter().collect();
    if settings["protocol"] == "webhook" && !has_secret {
        to_do.push(format!(
            "set its secret: thalweg trigger change {name} --secret-file FILE (or --new-secret), and repeat each \
             original --header"
        ));
    }
    to_do
}

fn address_command(kind: JobKind, name: &str, settings: &Value) -> String {
    match kind {
        JobKind::Deliver if settings["aws"].is_object() => "UpdateDestination of the Firehose API".to_owned(),
        JobKind::Deliver => format!("thalweg deliver change {name} --to URL"),
        _ if settings["protocol"] == "function" => format!("thalweg trigger change {name} --function URL"),
        _ => format!("thalweg trigger change {name} --url URL"),
    }
}
