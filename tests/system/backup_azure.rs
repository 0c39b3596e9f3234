//! Azure acknowledges a copy before it has finished. A small server on loopback stands for a container that does so.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use thalweg_backup::tiered::{TierStore, TieredObject};
use thalweg_backup::{Location, S3Access};
use thalweg_egress::bucket::AzureAccount;
use thalweg_types::{ShardId, StreamId};

/// The statuses that a copy still goes through, the last one first, and the requests and statuses so far.
type Container = Arc<Mutex<(Vec<&'static str>, Vec<&'static str>)>>;

async fn answer(State(container): State<Container>, request: Request) -> Response {
    let (statuses, seen) = &mut *container.lock().unwrap();
    let status = match *request.method() {
        Method::HEAD => statuses.pop().unwrap(),
        Method::DELETE => "source deleted",
        _ => "pending",
    };
    seen.push(status);
    let code = if request.method() == Method::HEAD { StatusCode::OK } else { StatusCode::ACCEPTED };
    let headers = [("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT"), ("x-ms-copy-status", status)];
    (code, headers, "x").into_response()
}

#[tokio::test]
async fn the_source_of_a_move_is_deleted_only_after_its_copy_has_succeeded() {
    for (end, expected) in [
        ("success", &["pending", "pending", "success", "source deleted"][..]),
        ("failed", &["pending", "pending", "failed"]),
    ] {
        let container: Container = Arc::new(Mutex::new((vec![end, "pending"], Vec::new())));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/account", listener.local_addr().unwrap());
        let router = Router::new().fallback(answer).with_state(container.clone());
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        let azure = Some(AzureAccount { name: "account".to_owned(), secret: "c2VjcmV0".to_owned(), url });
        let store =
            "az://logs/x".parse::<Location>().unwrap().open(&S3Access { azure, ..S3Access::default() }).unwrap();

        let object: TieredObject =
            format!("{:014}-{:014}-1-1-0-1-0-1-{}.records", 9, 2, "0f".repeat(32)).parse().unwrap();
        let moved = TierStore::new(store, "cluster").disown((StreamId(1), ShardId(0)), &object).await;
        assert_eq!((moved.is_ok(), &container.lock().unwrap().1[..]), (end == "success", expected));
    }
}
