//! Reads requests without `X-Amz-Target`: the signature names their service, and a form their operation.

use ::http::request::Parts;
use percent_encoding::percent_decode;

pub(crate) fn header<'p>(parts: &'p Parts, name: &str) -> Option<&'p str> {
    parts.headers.get(name)?.to_str().ok()
}

/// The service in the scope of the signature, whether that is valid or not.
pub(crate) fn signed_service(parts: &Parts) -> Option<String> {
    let presigned = || field(parts.uri.query()?.as_bytes(), "X-Amz-Credential");
    let credential = header(parts, "authorization").map(str::to_owned).or_else(presigned)?;
    credential.split_once("/aws4_request")?.0.rsplit('/').next().map(str::to_owned)
}

/// Whether the body is a form.
pub(crate) fn is_form(parts: &Parts) -> bool {
    header(parts, "content-type").is_some_and(|kind| kind.starts_with("application/x-www-form-urlencoded"))
}

/// The first value of a name in a form.
pub(crate) fn field(form: &[u8], name: &str) -> Option<String> {
    fields(form).find(|(found, _)| found == name).map(|(_, value)| value)
}

/// The names and values of a form.
pub(crate) fn fields(body: &[u8]) -> impl Iterator<Item = (String, String)> {
    let text = |bytes: &[u8]| {
        let spaced: Vec<u8> = bytes.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        percent_decode(&spaced).decode_utf8_lossy().into_owned()
    };
    body.split(|byte| *byte == b'&').filter_map(move |field| {
        let sign = field.iter().position(|byte| *byte == b'=')?;
        Some((text(&field[..sign]), text(&field[sign + 1..])))
    })
}
