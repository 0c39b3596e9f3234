//! The exit codes of the errors that only this program has: those of backups, imports, video and nodes.
//!
//! [`thalweg_cli::exit`] has the codes themselves, and the errors of the client.

use std::process::ExitCode;

use thalweg_backup::{BackupError, ManifestError, StoreError};
use thalweg_cli::exit::{Diagnosis, of_call, of_read, report_with};
pub(crate) use thalweg_cli::exit::{Exit, Failure, while_changing};
use thalweg_import::ImportError;
use thalweg_server::StartError;
use thalweg_server::dev::DevError;
use thalweg_video::VideoError;

/// Prints an error with its next step; returns the exit code.
pub(crate) fn report(error: &anyhow::Error) -> ExitCode {
    report_with(error, of_cause)
}

fn of_cause(cause: &(dyn std::error::Error + 'static)) -> Option<Diagnosis> {
    if let Some(DevError::Start(StartError::Listen { .. })) = cause.downcast_ref::<DevError>() {
        return Some(Diagnosis { exit: Exit::Generic, next: Some("`thalweg dev --port 0` picks a free port") });
    }
    if let Some(error) = cause.downcast_ref::<ImportError>() {
        return Some(of_import(error));
    }
    match cause.downcast_ref::<VideoError>() {
        Some(VideoError::Read(error)) => Some(of_read(error)),
        _ => cause.downcast_ref::<BackupError>().map(of_backup),
    }
}

/// These errors contain their remedies.
fn of_import(error: &ImportError) -> Diagnosis {
    let exit = match error {
        ImportError::Call(error) => return of_call(error),
        ImportError::Read(error) => return of_read(error),
        ImportError::Busy(_) => return Diagnosis { exit: Exit::Conflict, next: Some("repeat the command to resume") },
        ImportError::Usage(_) => Exit::Usage,
        ImportError::NoImport(_) => Exit::NotFound,
        ImportError::Source { .. } if error.is_exception("ResourceNotFoundException") => Exit::NotFound,
        ImportError::Conflict { .. } => Exit::Conflict,
        ImportError::SourceUnavailable(_) => Exit::Unavailable,
        ImportError::Source { .. } | ImportError::Loss { .. } | ImportError::Diverged { .. } => Exit::Generic,
    };
    Diagnosis { exit, next: None }
}

fn of_backup(error: &BackupError) -> Diagnosis {
    let (exit, next) = match error {
        BackupError::Call(error) => return of_call(error),
        BackupError::Read(error) => return of_read(error),
        BackupError::Store(StoreError::NoCredentials { .. }) => (Exit::Usage, None),
        BackupError::Store(StoreError::NoFolder { .. }) => (Exit::NotFound, None),
        BackupError::Table(_) | BackupError::NotOwner => (Exit::Conflict, None),
        BackupError::Store(_) => (Exit::Generic, None),
        BackupError::Manifest(
            ManifestError::None
            | ManifestError::Unknown { .. }
            | ManifestError::NoStream { .. }
            | ManifestError::NeverTogether
            | ManifestError::NowhereStream { .. },
        ) => (Exit::NotFound, None),
        BackupError::Manifest(ManifestError::Ambiguous { .. } | ManifestError::OnlyPartial { .. }) => (
            Exit::Usage,
            Some(
                "`thalweg backup ls PLACE` lists the backups; `thalweg backup restore PLACE ID` restores a specific \
                 one",
            ),
        ),
        BackupError::Manifest(ManifestError::Newest { .. }) => {
            (Exit::Generic, Some("`thalweg backup ls` lists the backups that can be read"))
        }
        BackupError::Manifest(_) | BackupError::Damaged { .. } => {
            (Exit::Generic, Some("`thalweg backup verify` lists everything that is damaged or missing"))
        }
    };
    Diagnosis { exit, next }
}
