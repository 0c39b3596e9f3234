//! The parts of which pages are made. Pure.
//!
//! [`layout`] is the frame of a page, and [`parts`] what recurs in it. [`text`] and [`data`] show what users have
//! written, [`units`] numbers and times. [`command`] makes lines to copy, [`strip`] draws the hash space,
//! and [`traffic`] shows what is written to it. [`health`] shows how a reader is, [`chart`] draws a history, and
//! [`excerpt`] has the data of records in lists.

pub(crate) mod attributes;
pub(crate) mod chart;
pub(crate) mod command;
pub(crate) mod data;
pub(crate) mod excerpt;
pub(crate) mod health;
pub(crate) mod layout;
pub(crate) mod parts;
pub(crate) mod strip;
pub(crate) mod text;
pub(crate) mod traffic;
pub(crate) mod units;
