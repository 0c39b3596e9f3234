//! The part of `thalweg backup restore` that restores lease tables.

use serde_json::json;
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, BackupError, ManifestError, TableInBackup, manifest, tables};
use thalweg_client::Client;
use thalweg_types::visible;

use crate::cli::Format;
use crate::exit::{Exit, Failure};
use crate::output::{Listing, tell};

/// Restores one table of a backup, or of the newest backup that has it.
pub(super) async fn one(
    client: &Client,
    store: &Store,
    id: Option<&str>,
    name: &str,
    format: Format,
) -> anyhow::Result<()> {
    let has_it = |table: &TableInBackup| table.name == name;
    let missing = |place: String| Failure::new(Exit::NotFound, format!("{place} a table `{name}`"));
    let backup = match id {
        Some(id) => manifest::find(store, Some(id)).await?,
        None => {
            let mut listed = manifest::list(store).await?;
            listed.backups.retain(|backup| backup.tables.iter().any(has_it));
            if listed.backups.is_empty() && listed.unreadable.is_empty() {
                return Err(missing("no backup at this location contains".to_owned()).into());
            }
            if let Some(partial) = listed.backups.last().filter(|_| listed.backups.iter().all(Backup::is_partial)) {
                return Err(BackupError::from(ManifestError::OnlyPartial { id: partial.id.clone() }).into());
            }
            listed.backups.retain(|backup| !backup.is_partial());
            listed.newest(None).map_err(BackupError::from)?
        }
    };
    let table = backup.tables.iter().find(|table| has_it(table));
    let table = table.ok_or_else(|| missing(format!("backup {} does not contain", backup.id)))?;
    tell(&format!("restoring {name} from backup {}", backup.id));
    all(client, store, std::slice::from_ref(table), false, format).await
}

/// Restores all of these tables that are not damaged and do not exist, and fails if there are others.
pub(super) async fn all(
    client: &Client,
    store: &Store,
    wanted: &[TableInBackup],
    pauses_schedules: bool,
    format: Format,
) -> anyhow::Result<()> {
    if wanted.is_empty() {
        return Ok(());
    }
    let (mut listing, mut existing, mut damaged) = (Listing::new(&["TABLE", "RESULT", "ITEMS"]), 0, 0);
    for table in wanted {
        let (result, items) = match tables::restore(client, store, table, pauses_schedules).await {
            Ok(true) => {
                for schedule in tables::schedules(store, table).await? {
                    let name = visible(&schedule);
                    let state = match pauses_schedules {
                        true => format!("is paused until you run `thalweg sql schedule resume {name}`"),
                        false => "resumes when `thalweg sql worker` runs for this cluster".to_owned(),
                    };
                    tell(&format!("schedule `{name}` is restored, and {state}"));
                }
                ("restored", table.items)
            }
            Ok(false) => {
                existing += 1;
                ("exists", 0)
            }
            Err(error @ BackupError::Manifest(_)) => {
                damaged += 1;
                tell(&format!("table {}: {error}", table.name));
                ("damaged", 0)
            }
            Err(error) => return Err(error.into()),
        };
        let cells = vec![table.name.clone(), result.to_owned(), items.to_string()];
        listing.push(cells, json!({ "table": table.name, "result": result, "items": items }));
    }
    listing.print(format)?;
    let (exit, text) = match (damaged, existing) {
        (0, 0) => return Ok(()),
        (0, _) => (Exit::Conflict, format!("{existing} tables already exist and were not changed; {REPLACE}")),
        _ => (Exit::Generic, format!("{damaged} tables are damaged: restore them from another backup, with --table")),
    };
    Err(Failure::new(exit, text).into())
}

const REPLACE: &str = "to replace one, stop its workers, run `thalweg table delete NAME`, and restore it with --table";
