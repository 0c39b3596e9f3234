//! What a page knows of its request.

use std::sync::Arc;

use thalweg_access::{Auth, Caller};
use thalweg_client::readers::{ReaderCondition, ReaderHealth, ReaderKind, ReaderState};
use thalweg_client::{Client, Image};
use thalweg_types::{StreamName, UnixMillis};

use crate::ConsoleMode;
use crate::answer::PageError;
use crate::query::Query;
use crate::serve::Console;
use crate::view::command::Command;
use crate::viewers::Viewer;

/// One request of a viewer.
#[derive(Clone)]
pub(crate) struct Visit {
    pub(crate) console: Console,
    pub(crate) viewer: Viewer,
    /// Calls the cluster as the viewer.
    pub(crate) client: Client,
    /// The fields of the address, or of the form.
    pub(crate) query: Query,
    pub(crate) now: UnixMillis,
    /// What the viewer's commands need as `--endpoint`, if not the default.
    pub(crate) endpoint: Option<String>,
}

impl Visit {
    /// Whether the key may use an action. This only hides buttons: the API decides.
    pub(crate) fn may(&self, action: &str, stream: Option<&StreamName>) -> bool {
        let access = &self.console.parts().access;
        let Some(key) = self.viewer.key.clone().filter(|_| access.auth() == Auth::Required) else { return true };
        let caller = Caller::new(&key, Some(self.viewer.peer));
        access.authorize(&caller, &[&[action]], &access.resources(stream, None)).is_ok()
    }

    /// Whether a stream has video, as far as this node knows and the key may know. This only chooses the tabs.
    pub(crate) fn is_video(&self, name: &StreamName) -> bool {
        let catalog = self.console.parts().catalog.borrow().clone();
        catalog.stream(name).is_some_and(|stream| stream.settings.video.is_some())
            && self.may("DescribeStreamSummary", Some(name))
    }

    pub(crate) fn makes_changes(&self) -> bool {
        self.console.parts().mode == ConsoleMode::Full
    }

    /// A stream with its shards. The client keeps images, so the key is first asked for a right that it has now.
    pub(crate) async fn image(&self, stream: &StreamName) -> Result<Arc<Image>, PageError> {
        let id = self.client.streams().describe(stream).await?.id;
        Ok(self.client.routing(stream).known_of(Some(id), self.client.request_timeout()).await?)
    }

    /// How a reader is. If that cannot be measured, its state is unknown, and it has no name and no counts.
    pub(crate) async fn health(&self, kind: ReaderKind, stream: &StreamName, name: &str) -> ReaderHealth {
        let unknown = |reason| {
            let conditions = vec![ReaderCondition { state: ReaderState::Unknown.into(), reason }];
            ReaderHealth { conditions, ..ReaderHealth::default() }
        };
        match self.client.readers().of_kind(kind).of_stream(Some(stream)).named(name).health().await {
            Ok(mut report) => report.readers.pop().unwrap_or_else(|| unknown("no measurement is available".to_owned())),
            Err(error) => unknown(error.to_string()),
        }
    }

    /// A command for this cluster.
    pub(crate) fn command(&self, words: &'static str) -> Command {
        Command::new(words).flag_if("endpoint", self.endpoint.as_ref())
    }
}
