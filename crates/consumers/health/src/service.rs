//! The ReaderService: the health of readers for operators, and the facts of this node's shards for other nodes.
//!
//! Holds: neither the readers nor the token of a page name a stream whose readers the caller may not see.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{join, join_all, ready};
use thalweg_catalog::{Catalog, ConsumerGroup, Stream};
use thalweg_node_handles::catalog_with;
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::reader_service_server::{ReaderService, ReaderServiceServer};
use thalweg_proto::v1::{
    ListEncryptionNoticesRequest, ListEncryptionNoticesResponse, ListReadersRequest, ListReadersResponse,
    MeasureReadersRequest, MeasureReadersResponse, ReaderKind,
};
use tonic::{Request, Response, Status};

use crate::Health;
use crate::assess::{Observation, assess};
use crate::kcl;
use crate::measure::Readers;
use crate::observe::{PendingSurvey, kind_of, name_of};
use crate::refused_commits::add_refusals;

/// Streams of one page. They are measured at the same time.
const PAGE_STREAMS: usize = 32;
/// A page ends early with the stream at which it reaches this many groups, so that it fits into one message.
const PAGE_GROUPS: usize = 2_000;
/// How much of a stream is read to count the waiting records of one reader, and of each reader in a list.
const COUNTED_BYTES_NAMED: usize = 4 * 1024 * 1024;
const COUNTED_BYTES_LISTED: usize = 256 * 1024;
/// Later pages reuse the checkpoints that the first page has read.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(5);

/// The public service for the health of readers.
pub fn reader_service(health: Arc<Health>) -> ReaderServiceServer<Health> {
    ReaderServiceServer::from_arc(health)
}

/// A key needs one of these actions to see how readers of this kind are.
pub fn actions_to_see(kind: ReaderKind) -> &'static [&'static str] {
    match kind {
        ReaderKind::Group | ReaderKind::Kcl => &["ListGroups", "DescribeGroup"],
        ReaderKind::Delivery => &["ListDeliveries", "DescribeDelivery"],
        ReaderKind::Trigger => &["ListTriggers", "DescribeTrigger"],
        ReaderKind::Queue => &["ListQueues", "DescribeQueue"],
        ReaderKind::Schedule | ReaderKind::Unspecified => &["AdministerCluster"],
    }
}

/// The readers that a caller asks for and may see.
struct Selection {
    request: ListReadersRequest,
    permit: CallerPermit,
}

impl Selection {
    fn has_name(&self, name: &str) -> bool {
        self.request.name.is_empty() || self.request.name == name
    }

    fn has_stream(&self, name: &str) -> bool {
        self.request.stream_name.is_empty() || self.request.stream_name == name
    }

    fn has_kind(&self, kind: ReaderKind, stream: Option<&Stream>) -> bool {
        let actions = actions_to_see(kind);
        [ReaderKind::Unspecified, kind].contains(&self.request.kind())
            && actions.iter().any(|action| self.permit.covers(Shown::Action(action, stream.map(|stream| stream.id))))
    }

    fn may_have_readers(&self, stream: &Stream) -> bool {
        let is_selected = |group| self.has_name(name_of(group)) && self.has_kind(kind_of(group), Some(stream));
        stream.serves()
            && !stream.name.is_internal()
            && self.has_stream(stream.name.as_str())
            && (stream.groups.values().any(is_selected)
                || self.has_kind(ReaderKind::Kcl, Some(stream))
                || self.may_have_kafka_groups(stream))
    }

    /// The catalog lacks the groups that have never been able to commit.
    fn may_have_kafka_groups(&self, stream: &Stream) -> bool {
        stream.settings.partitions.is_some() && self.has_kind(ReaderKind::Group, Some(stream))
    }
}

/// The streams of one page, and the token of the next page.
fn page<'c>(streams: impl Iterator<Item = &'c Arc<Stream>>) -> (Vec<&'c Arc<Stream>>, String) {
    let mut page = Vec::new();
    let mut groups = 0;
    for stream in streams {
        page.push(stream);
        groups += stream.groups.len();
        if page.len() == PAGE_STREAMS || groups >= PAGE_GROUPS {
            return (page, stream.name.to_string());
        }
    }
    (page, String::new())
}

impl Health {
    async fn list(&self, selection: Selection) -> Result<ListReadersResponse, WireError> {
        let catalog = self.node.catalog.borrow().clone();
        let is_selected = |stream: &&Arc<Stream>| selection.may_have_readers(stream);
        let (streams, next) = match selection.request.after.as_str() {
            "" => page(catalog.streams().filter(is_selected)),
            after => page(catalog.streams_after(&stream_name(after)?).filter(is_selected)),
        };
        let lists_kcl = selection.has_kind(ReaderKind::Kcl, None);
        let survey = match lists_kcl || streams.iter().any(|stream| selection.has_kind(ReaderKind::Kcl, Some(stream))) {
            true => self.survey(if selection.request.after.is_empty() { Duration::ZERO } else { SURVEY_AGE_MAX }),
            false => ready(Arc::default()).boxed().shared(),
        };
        let observing: Vec<_> =
            streams.iter().map(|stream| self.selected(&catalog, stream, &selection, survey.clone())).collect();
        let topics: Vec<_> = streams.iter().copied().filter(|stream| selection.may_have_kafka_groups(stream)).collect();
        let (seen, refused) = join(join_all(observing), self.refused_commits(&catalog, &topics)).await;
        let mut seen = seen.concat();
        let survey = survey.await;
        let mut problems = Vec::from_iter(survey.problem.clone());
        if next.is_empty() && lists_kcl && selection.request.stream_name.is_empty() {
            let is_shown = |name: &str| selection.has_name(name) && selection.permit.covers(Shown::Application(name));
            seen.extend(kcl::unmatched(&survey, self.node.clock.now()).into_iter().filter(|seen| is_shown(&seen.name)));
        }
        match refused {
            Ok(mut refused) => {
                refused.retain(|refused| selection.has_name(&refused.group));
                add_refusals(&mut seen, refused);
            }
            Err(problem) => problems.push(problem),
        }
        if next.is_empty() && selection.has_kind(ReaderKind::Schedule, None) {
            let is_selected = |seen: &Observation| selection.has_name(&seen.name) && selection.has_stream(&seen.stream);
            match self.schedules(&catalog).await {
                Ok(schedules) => seen.extend(schedules.into_iter().filter(is_selected)),
                Err(problem) => problems.push(problem),
            }
        }
        let now = self.node.clock.now();
        let mut readers = Vec::from_iter(seen.into_iter().map(|seen| assess(seen, now)));
        readers.retain(|reader| selection.request.with_warnings || !reader.state().is_warning());
        Ok(ListReadersResponse { readers, next, problems })
    }

    async fn selected(
        &self,
        catalog: &Catalog,
        stream: &Stream,
        selection: &Selection,
        survey: PendingSurvey,
    ) -> Vec<Observation> {
        let wanted = |kind, name: &str| selection.has_name(name) && selection.has_kind(kind, Some(stream));
        let counted_bytes = if selection.request.name.is_empty() { COUNTED_BYTES_LISTED } else { COUNTED_BYTES_NAMED };
        let seen = self.observe(catalog, stream, &wanted, &selection.permit, survey, counted_bytes).await;
        match selection.permit.covers(Shown::Action("GetRecords", Some(stream.id))) {
            true => seen,
            false => seen.into_iter().map(Observation::without_error_text).collect(),
        }
    }

    async fn measure_for_peer(&self, request: MeasureReadersRequest) -> Result<MeasureReadersResponse, WireError> {
        let name = stream_name(&request.stream_name)?;
        // Generations are revisions of the catalog.
        let newest = request.groups.iter().map(|group| group.generation).max().unwrap_or(0);
        let catalog = catalog_with(&self.node.catalog, |catalog| catalog.revision() >= newest).await;
        let stream = catalog.stream(&name).filter(|_| catalog.revision() >= newest);
        let stream = stream.ok_or_else(|| {
            WireError::new(Reason::Unavailable, "this node's cluster metadata is out of date, or lacks the stream")
        })?;
        let find = |name: &str| stream.groups.get(name).cloned().unwrap_or_else(|| ConsumerGroup::unregistered(name));
        let groups: Vec<_> = request.groups.iter().map(|group| find(&group.group)).collect();
        let readers = Readers { groups: &Vec::from_iter(&groups), applications: &request.applications };
        Ok(self.measure_led(stream, readers, request.counted_bytes as usize).await)
    }
}

#[tonic::async_trait]
impl ReaderService for Health {
    async fn list_readers(
        &self,
        request: Request<ListReadersRequest>,
    ) -> Result<Response<ListReadersResponse>, Status> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(self.list(Selection { request: request.into_inner(), permit }).await?))
    }

    async fn list_encryption_notices(
        &self,
        request: Request<ListEncryptionNoticesRequest>,
    ) -> Result<Response<ListEncryptionNoticesResponse>, Status> {
        let notices = self.encryption_notices(&CallerPermit::of(&request)).await;
        Ok(Response::new(ListEncryptionNoticesResponse { notices }))
    }

    async fn measure_readers(
        &self,
        request: Request<MeasureReadersRequest>,
    ) -> Result<Response<MeasureReadersResponse>, Status> {
        Ok(Response::new(self.measure_for_peer(request.into_inner()).await?))
    }
}
