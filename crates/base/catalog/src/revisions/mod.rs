//! Revisions of a catalog: their encoding, and how the changes between two of them travel.
//!
//! [`changed`] finds the difference between two maps that share entries. [`changes`] uses it for whole
//! catalogs, and [`summary`] to keep totals and a digest without a walk over all entries. [`encoding`] is the
//! stored form.

pub(crate) mod changed;
pub(crate) mod changes;
pub(crate) mod encoding;
pub(crate) mod summary;
