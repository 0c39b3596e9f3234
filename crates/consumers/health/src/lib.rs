//! The health of all readers of streams: consumer groups, KCL applications, deliveries, triggers, queues and schedules.
//!
//! ```text
//!   leaders of shards ── measure ──┐
//!   KCL leases and reports ────────┼─► Observation ──► assess ──► ReaderHealth ──┬─► service: commands, console
//!   the table of schedules ────────┘                   (pure)                    └─► monitor: metrics, alerts
//! ```
//! Holds: only [`assess`] decides a state, and a reader that was not measured in all its shards is never called active.
//!
//! Read in this order: [`assess`], [`measure`], [`observe`], [`kcl`], [`refused_commits`], [`schedules`], [`service`], [`monitor`].
//! [`error_outputs`] makes up for the lost counts of deliveries.
//! [`cameras`] watches the sources of video streams, and [`encryption_notices`] finds data that only seems encrypted.

mod assess;
mod cameras;
mod encryption_notices;
mod error_outputs;
mod kcl;
#[cfg(test)]
mod lives_test;
mod measure;
mod monitor;
mod observe;
mod parts;
mod refused_commits;
mod schedules;
mod service;
mod unmapped;

pub use cameras::{Camera, CameraMonitor};
pub use error_outputs::{ErrorOutputs, LastRefusal};
pub use monitor::HealthMonitor;
pub use observe::{kind_of, name_of};
pub use parts::{Health, JobSettings, LedShards};
pub use service::{actions_to_see, reader_service};
