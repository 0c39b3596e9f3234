//! Readiness on the public port, at the paths and in the forms that set-ups for LocalStack ask for.
//!
//! Holds: the answers need no access key, so they say nothing but whether the node is ready. The admin port says why not.

use axum::Router;
use axum::routing::get;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use serde_json::{Value, json};

use super::{Front, FrontParts};
use crate::dev::DevLink;

const SERVICES: [&str; 7] = ["cloudwatch", "dynamodb", "firehose", "kinesis", "kinesisvideo", "lambda", "sts"];

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let Some(http) = parts.http else { return Front::default() };
    let answer = |body: fn(bool) -> Value| {
        let checks = parts.core.checks().clone();
        let dev = http.dev.cloned();
        get(move || async move {
            let is_ready = checks.ready().is_ok() && dev.as_ref().is_none_or(DevLink::is_set_up);
            let status = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            // Scripts search for `"kinesis": "running"`, with the space.
            (
                status,
                [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")],
                format!("{:#}\n", body(is_ready)),
            )
        })
    };
    let routes = Router::new()
        .route("/health", answer(services))
        .route("/_localstack/health", answer(services))
        .route("/_localstack/init", answer(stages))
        .route("/_localstack/init/ready", answer(|is_ready| json!({ "completed": is_ready, "scripts": [] })));
    Front::default().http(routes)
}

fn services(is_ready: bool) -> Value {
    let (state, set_up) = if is_ready { ("running", "initialized") } else { ("starting", "initializing") };
    let services: Value = SERVICES.into_iter().map(|name| (name, state)).collect();
    json!({ "edition": "thalweg", "features": { "initScripts": set_up }, "services": services })
}

fn stages(is_ready: bool) -> Value {
    json!({ "completed": { "BOOT": true, "START": true, "READY": is_ready, "SHUTDOWN": false }, "scripts": [] })
}
