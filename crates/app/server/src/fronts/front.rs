//! What one front adds to a node.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::response::IntoResponse;
use futures::FutureExt;
use futures::future::BoxFuture;
use prometheus_client::collector::Collector;
use thalweg_jobs::Work;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tower::Service;

use crate::core::Drain;
use crate::metrics::Collectors;

/// The routes, metrics, tasks, kinds of jobs and drains of a front. It begins empty.
#[derive(Default)]
#[must_use]
pub(super) struct Front {
    /// Each adds one gRPC service. Two [`Routes`] cannot be merged, because both answer unknown methods.
    pub(super) services: Vec<Box<dyn FnOnce(Routes) -> Routes>>,
    pub(super) http: Router,
    pub(super) metrics: Collectors,
    pub(super) tasks: Vec<BoxFuture<'static, ()>>,
    pub(super) jobs: Vec<Arc<dyn Work>>,
    pub(super) drains: Vec<Drain>,
}

impl Front {
    /// Adds a gRPC service to the public port. Its methods also need their lines in the table of methods, or calls with
    /// an access key are refused.
    pub(super) fn service<S>(mut self, service: S) -> Front
    where
        S: Service<http::Request<Body>, Error = Infallible> + NamedService + Clone + Send + Sync + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.services.push(Box::new(move |routes| routes.add_service(service)));
        self
    }

    /// Adds routes for requests that are not gRPC. Their handlers authorize each request themselves. Only one front may
    /// have a fallback, and the Kinesis front has it.
    pub(super) fn http(self, routes: Router) -> Front {
        Front { http: self.http.merge(routes), ..self }
    }

    /// Adds metrics whose names begin with `thalweg_PREFIX_`, or with `thalweg_` alone.
    pub(super) fn metrics(mut self, prefix: Option<&'static str>, collector: impl Collector) -> Front {
        self.metrics.push((prefix, Box::new(collector)));
        self
    }

    /// Adds a task that runs until the node ends.
    pub(super) fn task(mut self, task: impl Future<Output = ()> + Send + 'static) -> Front {
        self.tasks.push(task.boxed());
        self
    }

    /// Adds a kind of job.
    pub(super) fn job(mut self, work: impl Work) -> Front {
        self.jobs.push(Arc::new(work));
        self
    }

    /// Adds work that an orderly shutdown awaits while the node still serves. It has to bound its own time.
    pub(super) fn drain<F>(mut self, drain: impl FnOnce() -> F + Send + Sync + 'static) -> Front
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.drains.push(Box::new(move || drain().boxed()));
        self
    }

    /// Both fronts as one.
    pub(super) fn and(mut self, other: Front) -> Front {
        let Front { services, http, metrics, tasks, jobs, drains } = other;
        self.services.extend(services);
        self.metrics.extend(metrics);
        self.tasks.extend(tasks);
        self.jobs.extend(jobs);
        self.drains.extend(drains);
        self.http(http)
    }
}
