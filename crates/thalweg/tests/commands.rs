//! The commands as processes, one module a subject.

mod access_keys;
mod acknowledging;
mod applying;
mod backups;
mod backups_with_jobs;
mod command_line;
mod dead_letters;
mod guessing;
mod health;
mod importing;
mod json_output;
mod kcl;
mod manual;
#[allow(dead_code, unreachable_pub, reason = "shared with other test programs")]
#[path = "../../../chaos/sandbox/src/notice.rs"]
mod notice;
mod offsets;
mod queues;
mod quotas;
mod released;
mod rolled_back;
mod sizes;
#[cfg(not(feature = "sql"))]
mod sql_hand_over;
mod standby;
mod tables;
mod tiering;
mod topics;
mod triggers;
mod typed_and_saved;
mod video;
mod with_cluster;
mod working;
