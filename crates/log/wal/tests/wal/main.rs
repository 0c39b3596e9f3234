//! The guarantees of the log, tested on a simulated disk, and one suite for all disks.
//!
//! `support` creates logs and records. Every other module tests one kind of guarantee.

mod crashes;
mod cuts;
mod damage;
mod disk_suite;
mod failures;
mod kept;
mod recycling;
mod round_trip;
mod support;
