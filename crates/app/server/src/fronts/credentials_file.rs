//! Reports when `outgoing_credentials_file` becomes unusable.

use thalweg_controller::Topic;

use super::{Front, FrontParts};
use crate::reread;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(file) = parts.calling.outside.keys.credentials_file.clone() else { return Front::default() };
    let problems = parts.core.controller().problems();
    let path = file.path().to_owned();
    let describe = |why: &String| {
        format!(
            "cannot use `outgoing_credentials_file`: {why}. The node keeps its previous credentials; restore the \
             file before they expire or the node restarts"
        )
    };
    let report = move |why: &Option<String>| problems.set(Topic::CredentialsFile, why.as_ref().map(describe));
    Front::default().task(async move { reread::follow(&path, move |_| file.refusal(), report).await })
}
