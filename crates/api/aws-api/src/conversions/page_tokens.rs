//! Creates and reads the page tokens of listings.
//!
//! Holds: a listing continues only with a token of the same operation and the same stream that is not too old.

use thalweg_aws_protocol::ApiError;
use thalweg_aws_protocol::token::{BadToken, Listing, PageToken};
use thalweg_types::StreamId;

use crate::Gateway;
use crate::call::Call;

/// Opens the page token of a request.
pub(crate) fn opened(gateway: &Gateway, call: &Call, listing: Listing, text: &str) -> Result<PageToken, ApiError> {
    let token = PageToken::open(&gateway.token_key()?, listing, text).map_err(BadToken::as_page)?;
    token.check_age(call.now)?;
    Ok(token)
}

/// As [`opened`], for a listing of parts of this stream.
pub(crate) fn opened_of(
    gateway: &Gateway,
    call: &Call,
    (listing, stream): (Listing, StreamId),
    text: &str,
) -> Result<PageToken, ApiError> {
    let token = opened(gateway, call, listing, text)?;
    if token.stream == Some(stream) { Ok(token) } else { Err(BadToken.as_page()) }
}

/// The token for the page after `last`; `None` if that was the last page.
pub(crate) fn next(
    gateway: &Gateway,
    call: &Call,
    listing: (Listing, Option<StreamId>),
    last: Option<String>,
    detail: Vec<u8>,
) -> Result<Option<String>, ApiError> {
    let Some(after) = last else { return Ok(None) };
    let token = PageToken { listing: listing.0, stream: listing.1, after, detail, issued: call.now };
    Ok(Some(token.seal(&gateway.token_key()?)))
}
