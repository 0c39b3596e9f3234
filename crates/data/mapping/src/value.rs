//! The types that schemas declare, and how their values are written as JSON.

pub(crate) mod logical;
pub(crate) mod spelling;
pub(crate) mod time;
pub(crate) mod types;
