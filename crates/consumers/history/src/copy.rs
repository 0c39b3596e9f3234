//! Copies the history from the other voters when this node starts or becomes a voter, so that a rolling restart keeps it.
//!
//! Holds: it asks for one subject at a time, and gives up after [`FAILURES_MAX`] failures. What it has not copied is a gap.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::Catalog;
use thalweg_client::history::HistoryOf;
use thalweg_health::{kind_of, name_of};

use crate::History;
use crate::store::Subject;

const FAILURES_MAX: u32 = 30;
const RETRY_AFTER: Duration = Duration::from_secs(2);

impl History {
    /// Runs until the node ends.
    pub async fn copy_from_voters(self: Arc<Self>) {
        let mut catalogs = self.node.catalog.clone();
        let mut was_voter = false;
        loop {
            let catalog = catalogs.borrow_and_update().clone();
            let is_voter = catalog.controller_voters().contains(&self.id);
            if is_voter && !was_voter {
                self.copy().await;
            }
            was_voter = is_voter;
            if catalogs.changed().await.is_err() {
                return;
            }
        }
    }

    async fn copy(&self) {
        // The first image of a node that starts may be old.
        tokio::time::sleep(RETRY_AFTER).await;
        let catalog = self.node.catalog.borrow().clone();
        if catalog.controller_voters().len() == 1 {
            return;
        }
        let mut failures = 0;
        for subject in self.subjects(&catalog).await {
            let Some(of) = question(&catalog, &subject) else { continue };
            while failures < FAILURES_MAX {
                if let Ok(history) = self.node.client.history(of).await {
                    self.store.lock().fill(&subject, &history.series, self.node.clock.now());
                    break;
                }
                failures += 1;
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Those of the catalog, and the readers that only the nodes know.
    async fn subjects(&self, catalog: &Catalog) -> BTreeSet<Subject> {
        let samples = self.sample_all(catalog).await;
        let readers = samples.iter().flat_map(|(_, sample)| &sample.readers);
        let mut all: BTreeSet<_> =
            readers.filter_map(|one| Subject::named(catalog, &one.stream_name, one.kind(), &one.name)).collect();
        all.extend(catalog.nodes().map(|node| Subject::Node(node.id)));
        for stream in catalog.streams().filter(|stream| !stream.name.is_internal()) {
            all.insert(Subject::Stream(stream.id));
            all.extend(
                stream
                    .groups
                    .values()
                    .map(|group| Subject::Reader(stream.id, kind_of(group), name_of(group).to_owned())),
            );
        }
        all
    }
}

fn question<'a>(catalog: &'a Catalog, subject: &'a Subject) -> Option<HistoryOf<'a>> {
    Some(match subject {
        Subject::Node(node) => HistoryOf::Node(*node),
        Subject::Stream(stream) => HistoryOf::Stream(&catalog.stream_by_id(*stream)?.name),
        Subject::Schedule(name) => HistoryOf::Schedule(name),
        Subject::Reader(stream, kind, name) => HistoryOf::Reader(&catalog.stream_by_id(*stream)?.name, *kind, name),
    })
}
