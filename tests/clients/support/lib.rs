//! Runs programs in other languages against a cluster, and checks what they report.
//!
//! ```text
//!   thalweg dev ◄── the program, which finds it by its environment variables
//!       ▲                │ last line of its output
//!       └── native ──── Report: everything it wrote and read, every error it got
//!           client
//! ```
//! The programs check nothing themselves: they report what they wrote and read, and [`report::check`]
//! compares that with what the native client reads. So a test fails if the program does nothing, or if
//! the server answers one of the two clients wrongly.

mod balancer;
mod dev_cluster;
mod kcl;
mod program;
pub mod report;

pub use balancer::Balancer;
pub use dev_cluster::{CREDENTIALS, DevCluster};
pub use kcl::{KCL, KCL_PATIENCE, KclWorkers};
pub use program::{Program, Running, Server, cache, has_tools, installed};
pub use report::Report;
