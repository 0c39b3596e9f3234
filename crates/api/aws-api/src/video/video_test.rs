//! What the video API decides without a cluster.

use std::io;

use ::http::Request;
use futures::{StreamExt, stream};
use proptest::prelude::*;
use serde_json::json;
use thalweg_access::Auth;
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_client::ProduceError;
use thalweg_types::UnixMillis;
use thalweg_video::UploadError;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::ack::{ErrorId, Failure};
use super::*;
use crate::http::PIECE_BYTES;
use crate::{GatewayConfig, testing};

const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
const NAMED: &str = r#"{"StreamName":"orders"}"#;

fn gateway() -> Gateway {
    let mut catalog = json!(testing::catalog(None, None, json!("unlimited")));
    catalog["streams"]["orders"]["settings"]["video"] = json!({"version": 1});
    testing::gateway(serde_json::from_value(catalog).unwrap(), Auth::Required)
}

fn signed(path: &str, more: Option<(&str, &str)>, hash: BodyHash, body: impl Into<Body>) -> Request<Body> {
    let usual = [("host", "node"), ("x-amzn-stream-name", "orders"), ("x-amzn-fragment-timecode-type", "ABSOLUTE")];
    let mut headers: Vec<_> = usual.into_iter().chain(more).map(|(name, value)| (name, value.as_bytes())).collect();
    let now = UnixMillis(1_000_000);
    let signer = Signer { access_key: "someone", secret: "s", session_token: None, region: "us-east-1", now };
    let signature =
        signer.sign_for(SERVICE, &RequestParts { method: "POST", path, query: "", headers: &headers }, hash);
    headers.extend(signature.iter().map(|(name, value)| (*name, value.as_bytes())));
    headers
        .iter()
        .fold(Request::post(path), |request, (name, value)| request.header(*name, *value))
        .body(body.into())
        .unwrap()
}

fn unsigned(path: &str, word: Option<&str>, body: impl Into<Body>) -> Request<Body> {
    signed(path, word.map(|word| ("x-amz-content-sha256", word)), BodyHash::unsigned(word).unwrap(), body)
}

fn silent_upload() -> Request<Body> {
    unsigned("/putMedia", Some(UNSIGNED), Body::from_stream(stream::pending::<io::Result<Bytes>>()))
}

fn head(uri: &str, headers: &[(&str, &str)]) -> Parts {
    let request = headers.iter().fold(Request::post(uri), |request, (name, value)| request.header(*name, *value));
    request.body(()).unwrap().into_parts().0
}

async fn text(response: Response<Body>) -> String {
    String::from_utf8(axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn only_put_media_takes_a_body_that_is_not_signed() {
    for word in [None, Some(UNSIGNED), Some("STREAMING-AWS4-HMAC-SHA256-PAYLOAD")] {
        let answer = gateway().serve(unsigned("/putMedia", word, NAMED)).await;
        assert_eq!(text(answer).await, ack::error(ErrorId::InvalidData, None));
        for path in ["/describeStream", "/getMedia"] {
            assert_eq!(gateway().serve(unsigned(path, word, NAMED)).await.status(), 403, "{path} {word:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_whose_body_is_signed_cannot_be_changed() {
    let hash = BodyHash::of(b"true");
    let declared = format!("{hash:?}");
    for header in [("x-amz-content-sha256", declared.as_str()), ("content-length", "4")] {
        assert_eq!(gateway().serve(signed("/putMedia", Some(header), hash, "true")).await.status(), 200);
        assert_eq!(gateway().serve(signed("/putMedia", Some(header), hash, "fake")).await.status(), 403);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_may_declare_a_length_beyond_that_of_other_bodies() {
    let mut request = silent_upload();
    request.headers_mut().insert("content-length", (1_u64 << 32).into());
    assert_eq!(gateway().serve(request).await.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn the_word_for_an_unsigned_body_need_not_be_a_signed_header_and_cannot_be_added_later() {
    for (hash, status) in [(BodyHash::unsigned(Some(UNSIGNED)).unwrap(), 200), (BodyHash::of(b"true"), 403)] {
        let mut request = signed("/putMedia", None, hash, "fake");
        request.headers_mut().insert("x-amz-content-sha256", UNSIGNED.parse().unwrap());
        assert_eq!(gateway().serve(request).await.status(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_upload_is_told_so_and_ends() {
    assert_eq!(text(gateway().serve(silent_upload()).await).await, ack::IDLE.repeat(9));
}

#[tokio::test(start_paused = true)]
async fn trouble_of_the_node_makes_producers_send_again() {
    let stop = watch::Sender::new(None);
    let gateway = gateway().with_stop(stop.subscribe());
    let answer = gateway.serve(silent_upload()).await;
    assert_eq!(gateway.video_counts().uploads, 1);
    stop.send_replace(Some(thalweg_client::internal::CallsEnd::Stopping));
    assert_eq!(text(answer).await, ack::error(ErrorId::Archival, None));
    let counts = gateway.video_counts();
    assert_eq!((counts.uploads, counts.upload_errors().last()), (0, Some((5001, 1))));
    let unknown = ProduceError::StreamNotFound { stream: "orders".parse().unwrap() };
    for error in [UploadError::Memory { limit_bytes: 1 }, UploadError::Write(unknown)] {
        assert_eq!(Failure::from(error).id, ErrorId::Archival);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_refuses_uploads_and_readers_beyond_its_bounds() {
    let gateway = gateway();
    let take = || gateway.video().uploads.take("someone").or_else(|_| gateway.video().readers.take("someone")).ok();
    let _all = Vec::from_iter(std::iter::from_fn(take));
    for request in [silent_upload(), signed("/listFragments", None, BodyHash::of(NAMED.as_bytes()), NAMED)] {
        assert_eq!(gateway.serve(request).await.headers()["x-amzn-errortype"], "ConnectionLimitExceededException");
    }
    assert!(gateway.video().uploads.take("other").is_ok() && gateway.video().readers.take("other").is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_stalled_viewer_frees_what_it_holds_and_gets_no_orderly_end() {
    let (held, freed) = oneshot::channel::<()>();
    let since = Instant::now();
    let answer = outflow::spawn(read::MP4, thalweg_memory::Share::new(1), |mut out| async move {
        let _held = held;
        let video = vec![0; 3 * PIECE_BYTES];
        out.send(&[&video]).await.into()
    });
    freed.await.unwrap_err();
    assert_eq!(since.elapsed().as_secs(), 30);
    let pieces = answer.into_body().into_data_stream().map(|piece| piece.is_ok());
    assert_eq!(pieces.collect::<Vec<_>>().await, [true, false]);
}

#[test]
fn other_operations_are_refused_by_name_and_other_services_keep_their_paths() {
    for (path, name) in [("/getImages", "GetImages"), ("/v1/get-ice-server-config", "GetIceServerConfig")] {
        assert_eq!(Route::of(&head(path, &[])), Some(Route::Unsupported(name.to_owned())));
    }
    for path in ["/", "/reset", "/2015-03-31/functions/Edge/invocations"] {
        assert_eq!(Route::of(&head(path, &[])), None);
    }
    assert_eq!(Route::of(&head("/putMedia", &[("x-amz-target", "Kinesis_20131202.PutRecord")])), None);
}

#[test]
fn the_data_endpoint_is_the_setting_or_a_host_with_its_port() {
    let mut config = GatewayConfig { public_address: "node:1".to_owned(), ..GatewayConfig::default() };
    assert_eq!(control::data_endpoint(&config, &head("/", &[("host", "[::1]:2")])), "http://[::1]:2");
    assert_eq!(control::data_endpoint(&config, &head("/", &[("host", "[::1]")])), "http://node:1");
    config.video_endpoint = Some("https://video.example/".to_owned());
    assert_eq!(control::data_endpoint(&config, &head("/", &[("host", "node:2")])), "https://video.example");
}

proptest! {
    #[test]
    fn a_time_keeps_its_millisecond_in_every_form(millis in 0..250_000_000_000_000_u64) {
        let dated = jiff::Timestamp::from_millisecond(millis.cast_signed()).unwrap();
        for start in [input::seconds(UnixMillis(millis)).to_string(), dated.to_string()] {
            let headers = [("x-amzn-fragment-timecode-type", "RELATIVE"), ("x-amzn-producer-start-timestamp", &start)];
            prop_assert_eq!(put_media::origin(&head("/", &headers), UnixMillis(0)), Ok(UnixMillis(millis)));
        }
    }

    #[test]
    fn page_tokens_are_plain_base64(bytes in prop::collection::vec(any::<u8>(), 1..40)) {
        let sealed = base64_simd::URL_SAFE_NO_PAD.encode_to_string(&bytes);
        let plain = input::plain_base64(sealed.clone());
        prop_assert_eq!(&plain, &base64_simd::STANDARD.encode_to_string(&bytes));
        let request = Input { next_token: Some(plain), ..Input::default() };
        prop_assert_eq!(request.page_token(), Some(sealed));
    }
}
