//! The contract as clients see it: the errors for wrong requests, and that no value is lost between a
//! body and its values.

mod bodies;
mod conform;
mod constraints;
mod hostile;
pub(crate) mod model;
mod round_trip;
mod state_texts;
mod types;
pub(crate) mod values;
