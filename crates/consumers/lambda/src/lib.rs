//! Lambda functions by name. The cluster has no code of them: it calls an address, or runtimes ask it for invocations.
//!
//! ```text
//!   trigger, delivery, Invoke ──► any node ──► the node with the function's inbox ──► emulator (HTTP)
//!                                                       ▲
//!   runtime ──► Runtime API ──► any node ───────────────┤
//!   runtime ──► Runtime API ──► relay ──► any node ─────┘
//! ```
//! Holds: an inbox is only in memory. An invocation ends with an answer, an error of the function, the certainty that it has
//! not started, or the statement that its outcome is unknown. The caller decides whether to repeat it.
//!
//! Read in this order: [`dispatcher`], [`inbox`], [`emulator`], [`runtime_api`], [`node_api`], [`relay`], [`service`].

mod dispatcher;
pub mod emulator;
mod inbox;
mod node_api;
mod payload;
mod relay;
mod runtime_api;
mod service;

pub use dispatcher::{ADMISSION_WAIT, Account, Dispatcher, DispatcherParts};
pub use node_api::{ConnectionEnd, runtime_routes};
pub use payload::{EVENT_BYTES_MAX, error_text};
pub use relay::Relay;
pub use service::{FunctionApi, check_settings, function_service};
