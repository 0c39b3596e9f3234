//! Browser support (CORS): answers preflight requests, and lets any origin read the answers.

use ::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN,
};
use ::http::request::Parts;
use ::http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use axum::body::Body;

/// Two days, in seconds.
const MAX_AGE: HeaderValue = HeaderValue::from_static("172800");

/// The answer to a preflight request, if this is one. It allows what is asked for, except what only gRPC needs, and
/// nothing to a page that is `refused` anyway. `method` is the one that the path takes.
pub(crate) fn preflight(parts: &Parts, method: &str, refused: bool) -> Option<Response<Body>> {
    if parts.method != Method::OPTIONS || !parts.headers.contains_key(ORIGIN) {
        return None;
    }
    let mut response = Response::new(Body::empty());
    if refused || !is_for_kinesis(parts, method) {
        *response.status_mut() = StatusCode::FORBIDDEN;
        return Some(response);
    }
    let mut echo = |asked: HeaderName, allowed: HeaderName| {
        if let Some(value) = parts.headers.get(asked) {
            response.headers_mut().insert(allowed, value.clone());
        }
    };
    echo(ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_ALLOW_HEADERS);
    echo(ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_ALLOW_METHODS);
    response.headers_mut().insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE);
    Some(response)
}

/// Whether a request of the API may be like this: it has this method, and no headers of gRPC.
fn is_for_kinesis(parts: &Parts, method: &str) -> bool {
    let asked = |name: HeaderName| parts.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let is_of_grpc = |name: &str| {
        let name = name.trim().to_ascii_lowercase();
        name == "te" || name.starts_with("grpc-") || name.starts_with("x-grpc-")
    };
    let headers = asked(ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
    asked(ACCESS_CONTROL_REQUEST_METHOD).is_none_or(|asked| asked == method) && !headers.split(',').any(is_of_grpc)
}

#[cfg(test)]
mod tests {
    use ::http::Request;

    use super::*;

    fn status(method: &str, headers: &str, refused: bool) -> StatusCode {
        let request = Request::options("/").header(ORIGIN, "https://app.example");
        let request = request.header(ACCESS_CONTROL_REQUEST_METHOD, method);
        let request = request.header(ACCESS_CONTROL_REQUEST_HEADERS, headers).body(()).unwrap();
        preflight(&request.into_parts().0, "POST", refused).unwrap().status()
    }

    #[test]
    fn a_preflight_allows_what_a_kinesis_request_needs_and_nothing_else() {
        assert_eq!(status("POST", "content-type,x-amz-target,authorization", false), StatusCode::OK);
        assert_eq!(status("POST", "content-type,x-amz-target", true), StatusCode::FORBIDDEN);
        assert_eq!(status("DELETE", "content-type", false), StatusCode::FORBIDDEN);
        for of_grpc in ["content-type,x-grpc-web", "content-type, Grpc-Timeout", "te"] {
            assert_eq!(status("POST", of_grpc, false), StatusCode::FORBIDDEN, "{of_grpc}");
        }
    }
}
