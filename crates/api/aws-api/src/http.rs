//! The HTTP layer of the service: the checks before a body is parsed, and the headers of every response.
//!
//! Holds: every response has the request ids. The memory for bodies is bounded by [`body`], that for
//! answers with records by [`answers`].

mod answers;
mod body;
mod cors;
pub(crate) mod envelope;
mod head;
mod html_page;
mod large;
pub(crate) mod query;
mod refusal;
pub(crate) mod request_ids;
mod respond;
mod web_origins;
mod welcome;

pub(crate) use answers::{AnswerMemory, CROWDING_MAX, PIECE_BYTES, PageSize, ReservedMemory, STALL_MAX};
pub(crate) use body::BodyMemory;
pub(crate) use cors::preflight;
pub(crate) use head::Head;
pub use html_page::HtmlPage;
pub(crate) use large::compute;
pub use refusal::{refusal, unavailable};
pub(crate) use respond::{Stamp, respond};
pub(crate) use web_origins::check as check_page;
pub(crate) use welcome::welcome;
