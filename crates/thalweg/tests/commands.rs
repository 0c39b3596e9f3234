//! The commands as processes, one module a subject.

mod backups;
mod command_line;
mod dead_letters;
mod json_output;
mod queues;
mod released;
#[cfg(not(feature = "sql"))]
mod sql_hand_over;
mod tables;
mod triggers;
mod typed_and_saved;
mod with_cluster;
mod working;
