//! The decisions of an import. Pure: time is an argument.

pub(crate) mod comparison;
pub(crate) mod forecast;
pub(crate) mod layout;
pub(crate) mod leases;
pub(crate) mod lineage;
pub(crate) mod pace;
pub(crate) mod position;
pub(crate) mod record;
