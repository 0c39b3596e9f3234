//! `thalweg backup delete`, and `--keep-last` of `thalweg backup create`.

use clap::Args;
use serde_json::{Value, json};
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, BackupError, Deleted, Free, Location, Progress, prunable};
use thalweg_cli::confirm;
use thalweg_types::{Clock, SystemClock};

use super::{PLACE_HELP, StorageArgs, s3_access, watched};
use crate::cli::OutputArgs;
use crate::human;
use crate::output::{print_facts, tell};

/// Arguments of `thalweg backup delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    #[arg(value_name = "PLACE", help = PLACE_HELP)]
    place: Location,
    /// IDs of the backups to delete
    #[arg(value_name = "ID", required_unless_present_any = ["keep_last", "free_now"])]
    backups: Vec<String>,
    /// Delete all but the newest N backups, for each cluster and selection of streams
    #[arg(long, value_name = "N", value_parser = keep_last(), conflicts_with = "backups")]
    keep_last: Option<u32>,
    /// Free the space immediately instead of after 12 hours. This corrupts any backup that is being written to this
    /// location
    #[arg(long)]
    free_now: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    storage: StorageArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Without any backup there is nothing to restore, so at least one is kept.
pub(super) fn keep_last() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..)
}

pub(super) async fn run(args: DeleteArgs) -> anyhow::Result<()> {
    let store = args.place.open(&s3_access(args.storage.timeout)?).map_err(BackupError::from)?;
    let ids = match args.keep_last {
        Some(keep) => ids_of(&store, keep, None).await?,
        None => args.backups,
    };
    if !ids.is_empty() {
        let which = format!("delete {}", told(&ids));
        confirm::by_word(
            &which,
            &format!("This will {which} permanently. Type `delete` to confirm: "),
            "delete",
            args.yes,
        )?;
    }
    let free = if args.free_now { Free::Now } else { Free::Later };
    let deleted = delete(&store, &ids, free).await?;
    let facts = [
        ("Deleted", told(&deleted.backups)),
        ("Freed now", human::bytes(deleted.freed_bytes)),
        ("Freed later", human::bytes(deleted.waiting_bytes)),
    ];
    print_facts(args.output.format(), &facts, &described(&deleted))?;
    Ok(())
}

/// Deletes the backups that `created` makes superfluous.
pub(super) async fn keep_newest(store: &Store, created: &Backup, keep: u32) -> Result<Deleted, BackupError> {
    delete(store, &ids_of(store, keep, Some(created)).await?, Free::Later).await
}

async fn ids_of(store: &Store, keep: u32, of: Option<&Backup>) -> Result<Vec<String>, BackupError> {
    let found = prunable(store, keep as usize, of).await?;
    for id in &found.damaged {
        tell(&format!(
            "backup {id} is damaged, so it does not replace older backups; `thalweg backup verify` shows the damage"
        ));
    }
    Ok(found.ids)
}

async fn delete(store: &Store, ids: &[String], free: Free) -> Result<Deleted, BackupError> {
    let work = thalweg_backup::delete(store, ids, free, SystemClock.now());
    let deleted = watched(None, "deleting", &Progress::default(), work).await?;
    if let Some(why) = &deleted.unreadable {
        tell(&format!(
            "no space was freed, because an unreadable backup may still need the data: {why}; restore that backup's \
             file from a copy, or delete the backup"
        ));
    }
    Ok(deleted)
}

pub(super) fn told(ids: &[String]) -> String {
    match ids {
        [] => "no backup".to_owned(),
        [id] => format!("backup {id}"),
        ids => format!("{} backups: {}", ids.len(), ids.join(", ")),
    }
}

pub(super) fn described(deleted: &Deleted) -> Value {
    json!({
        "deleted": deleted.backups, "freed_bytes": deleted.freed_bytes, "waiting_bytes": deleted.waiting_bytes,
    })
}
