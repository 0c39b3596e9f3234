//! A node's log as its callers see it: durability, reads, moves and faults.
//!
//! All tests call the writer and the mover themselves ([`thalweg_storage::Driver::Manual`]) and use a
//! simulated disk, except for those about threads or a real disk.

mod destroy;
mod exhaustion;
mod faults;
mod fence;
mod kept;
mod log;
mod model;
mod moving;
mod real;
mod refusal;
mod sealing;
mod settings;
mod support;
