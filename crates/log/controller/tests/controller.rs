//! Controllers of several nodes in this process, one module a subject.

mod catalog_updates;
mod events;
mod failures;
mod forming;
#[allow(dead_code, unreachable_pub, reason = "shared with other test programs")]
#[path = "../../../../chaos/sandbox/src/notice.rs"]
mod notice;
mod settings;
mod streams;
mod support;
