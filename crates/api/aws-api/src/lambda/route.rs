//! Reads the operation and what it names from the method, the path and the query of a request. Pure.

use ::http::request::Parts;
use percent_encoding::percent_decode_str;
use thalweg_aws_protocol::ErrorKind;

use super::error::LambdaError;

/// The operations that a node has, under their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LambdaOperation {
    CreateEventSourceMapping,
    GetEventSourceMapping,
    ListEventSourceMappings,
    UpdateEventSourceMapping,
    DeleteEventSourceMapping,
    ListTags,
    TagResource,
    UntagResource,
    Invoke,
}

use LambdaOperation::*;

impl LambdaOperation {
    pub(super) const ALL: [LambdaOperation; 9] = [
        CreateEventSourceMapping,
        GetEventSourceMapping,
        ListEventSourceMappings,
        UpdateEventSourceMapping,
        DeleteEventSourceMapping,
        ListTags,
        TagResource,
        UntagResource,
        Invoke,
    ];

    pub(super) fn name(self) -> String {
        format!("{self:?}")
    }

    /// Whether it changes the cluster.
    pub(super) fn is_change(self) -> bool {
        !matches!(self, GetEventSourceMapping | ListEventSourceMappings | ListTags | Invoke)
    }
}

/// A request for one of them.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) operation: LambdaOperation,
    /// The UUID, the ARN or the function in the path.
    pub(super) subject: String,
    query: Vec<(String, String)>,
}

/// Whether a request is for Lambda: all its paths begin with a date.
pub(crate) fn is_asked(parts: &Parts) -> bool {
    let is_like = |(byte, shape): (&u8, &u8)| if *shape == b'0' { byte.is_ascii_digit() } else { byte == shape };
    let (path, shape) = (parts.uri.path().as_bytes(), b"/0000-00-00/");
    path.len() > shape.len() && path.iter().zip(shape).all(is_like) && !parts.headers.contains_key("x-amz-target")
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl Route {
    /// Refuses the other operations of Lambda.
    pub(super) fn of(parts: &Parts) -> Result<Route, LambdaError> {
        let segments: Vec<&str> = parts.uri.path().split('/').filter(|segment| !segment.is_empty()).skip(1).collect();
        let (operation, subject) = match (parts.method.as_str(), segments.as_slice()) {
            ("POST", ["event-source-mappings"]) => (CreateEventSourceMapping, ""),
            ("GET", ["event-source-mappings"]) => (ListEventSourceMappings, ""),
            ("GET", ["event-source-mappings", uuid]) => (GetEventSourceMapping, *uuid),
            ("PUT", ["event-source-mappings", uuid]) => (UpdateEventSourceMapping, *uuid),
            ("DELETE", ["event-source-mappings", uuid]) => (DeleteEventSourceMapping, *uuid),
            ("GET", ["tags", arn]) => (ListTags, *arn),
            ("POST", ["tags", arn]) => (TagResource, *arn),
            ("DELETE", ["tags", arn]) => (UntagResource, *arn),
            ("POST", ["functions", name, "invocations"]) => (Invoke, *name),
            (method, segments) => return Err(refused(method, segments)),
        };
        let pairs = parts.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
        let query = pairs.map(|(name, value)| (decoded(name), decoded(&value.replace('+', " ")))).collect();
        Ok(Route { operation, subject: decoded(subject), query })
    }

    /// The values of a parameter of the query.
    pub(super) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }
}

fn refused(method: &str, segments: &[&str]) -> LambdaError {
    let name = match (method, segments) {
        ("POST", ["functions"]) => "CreateFunction",
        ("GET", ["functions"]) => "ListFunctions",
        ("GET", ["functions", _]) => "GetFunction",
        ("DELETE", ["functions", _]) => "DeleteFunction",
        ("PUT", ["functions", _, "code"]) => "UpdateFunctionCode",
        ("GET", ["functions", _, "configuration"]) => "GetFunctionConfiguration",
        ("PUT", ["functions", _, "configuration"]) => "UpdateFunctionConfiguration",
        ("POST", ["functions", _, "policy"]) => "AddPermission",
        (_, ["functions", _, "versions" | "aliases", ..]) => "versions and aliases",
        (_, ["layers", ..]) => "layers",
        _ => "this Lambda operation",
    };
    let text = format!(
        "Thalweg does not support {name}: it implements event source mappings and Invoke, but does not store code or \
         run containers. Register the function with `thalweg function create NAME`, and run it with `thalweg \
         function run NAME -- COMMAND`."
    );
    LambdaError::new(ErrorKind::UnknownOperation, text)
}

#[cfg(test)]
mod tests {
    use ::http::Request;
    use proptest::prelude::*;

    use super::*;

    fn parts(method: &str, uri: &str) -> Parts {
        Request::builder().method(method).uri(uri).body(()).unwrap().into_parts().0
    }

    #[test]
    fn what_a_request_names_is_decoded() {
        let route = Route::of(&parts("DELETE", "/2017-03-31/tags/arn%3Aaws?tagKeys=a%20b&tagKeys=c+d%2B")).unwrap();
        assert_eq!((route.operation, route.subject.as_str()), (UntagResource, "arn:aws"));
        assert_eq!(route.values("tagKeys").collect::<Vec<_>>(), ["a b", "c d+"]);
        assert!(!is_asked(&parts("POST", "/")) && !is_asked(&parts("POST", "/service/Granite/operation/x")));
    }

    proptest! {
        #[test]
        fn any_path_is_a_route_or_is_refused_with_the_remedy(path in "(/(tags|functions|[a-z%0-9]{0,4})){1,4}") {
            let refused = Route::of(&parts("POST", &format!("/2015-03-31{path}"))).err();
            prop_assert!(refused.is_none_or(|error| error.message.contains("thalweg function run")));
        }
    }
}
