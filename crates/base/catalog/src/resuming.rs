//! What keeps a paused job from working, above all after a restore: a backup has no secrets. Pure.
//!
//! Holds: only facts in the catalog count. A destination that is down is no obstacle, because the job retries.

use crate::{Catalog, Demand, Job, JobKind, JobResource};

impl Catalog {
    /// Why the job of this name cannot be resumed, with the remedy.
    pub fn obstacle_to_resuming(&self, name: &str, job: &Job) -> Option<String> {
        let resources = self.resources_with(str::to_owned);
        let used: Vec<&JobResource> = job.uses(&resources).collect();
        masked_address(job, &used)
            .or_else(|| missing_webhook_secret(name, job))
            .or_else(|| used.iter().find_map(|resource| self.missing_secret_of(resource)))
            .or_else(|| self.missing_resource(job))
    }

    fn missing_secret_of(&self, resource: &JobResource) -> Option<String> {
        let name = resource.name();
        match resource {
            JobResource::Place { place, .. } if place.lacks_secret => Some(format!(
                "its connection `{name}` was restored from a backup, and backups contain no secrets: set the secret \
                 again with `thalweg connection put {name}`, and then resume"
            )),
            // Without access keys, a function that has no secret accepts every runtime.
            JobResource::Function { function, .. }
                if function.lacks_secret && self.demands().contains(Demand::AccessKey) =>
            {
                Some(format!(
                    "its function `{name}` rejects all runtimes, because it was restored from a backup, and backups \
                     contain no secrets: run `thalweg function change {name} --new-secret`, configure the runtimes \
                     with the new secret, and then resume"
                ))
            }
            _ => None,
        }
    }

    fn missing_resource(&self, job: &Job) -> Option<String> {
        if job.kind == JobKind::Queue {
            return None;
        }
        let settings = job.settings();
        let named = |field: &str| settings.pointer(field)?.as_str().filter(|name| !name.is_empty());
        let missing = |what: &str, name: &str| {
            format!(
                "its {what} `{name}` does not exist: restore it or create it with `thalweg {what} create`, and then resume"
            )
        };
        let mut places =
            ["/place", "/errors_place", "/rows/storage_place", "/mapping/registry"].into_iter().filter_map(named);
        if let Some(name) = places.find(|name| self.place(name).is_none()) {
            return Some(missing("connection", name));
        }
        named("/function").filter(|name| self.function(name).is_none()).map(|name| missing("function", name))
    }
}

/// With a masked address the calls of a job would fail, and it would dead-letter its records.
fn masked_address(job: &Job, used: &[&JobResource]) -> Option<String> {
    let of_resource = |used: &&JobResource| {
        Some(format!("the address {} of its {} `{}`", used.masked_address()?, used.noun(), used.name()))
    };
    let own = job.masked_address().map(|address| format!("its address {address}"));
    let masked = own.or_else(|| used.iter().find_map(of_resource))?;
    Some(format!(
        "{masked} was restored from a backup, and backups contain no secrets: set the complete address again, and then \
         resume"
    ))
}

/// The nodes send no unsigned call.
fn missing_webhook_secret(name: &str, job: &Job) -> Option<String> {
    let is_webhook = job.kind == JobKind::Trigger && job.settings()["protocol"] == "webhook";
    (is_webhook && job.secret.is_none()).then(|| {
        format!(
            "it has no signing secret, because backups contain no secrets: run `thalweg trigger change {name} \
             --secret-file FILE` (or --new-secret), repeating any --header options, and then resume"
        )
    })
}
