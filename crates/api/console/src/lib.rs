//! The console: web pages that a node renders, at `/console/` on its public port.
//!
//! ```text
//!   request ──► guards ──► session ──► a page ──► the client of this viewer ──► gRPC API of the cluster
//!               host,      which key   or a change
//!               origin                    └─► view: HTML
//! ```
//! Holds: the console has no rights of its own. It calls the cluster with the viewer's access key and address, so the API
//! authorizes and audits each call. A page changes nothing, and only [`view::text`] shows the text of users.
//!
//! | module | contains |
//! |---|---|
//! | [`serve`] | the way of a request; start here |
//! | [`guards`], [`session`], [`sign_on`], [`viewers`] | which requests are answered, and on whose behalf |
//! | [`pages`] | one file for each page |
//! | [`browse`] | finding records in the shards of a stream |
//! | [`readers`] | groups, jobs and KCL applications, and why one is late |
//! | [`video`] | what the player fetches, and clips |
//! | [`changes`] | what `console = "full"` allows |
//! | [`view`] | the parts of which pages are made |

mod answer;
mod assets;
mod browse;
mod changes;
mod guards;
mod pages;
mod query;
mod readers;
mod refreshes;
mod serve;
mod session;
mod sign_on;
mod video;
mod view;
mod viewers;
mod visit;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_access::Access;
use thalweg_catalog::Catalog;
use thalweg_client::Client;
use thalweg_memory::Share;
use thalweg_node_handles::ChangeCatalog;
use thalweg_types::Clock;
use tokio::sync::watch;

pub use serve::Console;

/// What the console of a node allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleMode {
    /// The node has no console.
    Off,
    /// It shows what the viewer's key may read.
    #[default]
    Read,
    /// It also makes the changes that the key may make.
    Full,
}

/// What a console is made from.
pub struct ConsoleParts {
    /// What it allows.
    pub mode: ConsoleMode,
    /// Says how the cluster is reached. Its own credentials are never used.
    pub client: Client,
    /// The address at which clients reach this node.
    pub address: String,
    /// For access keys and the names of nodes.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Records logouts in the catalog.
    pub change: ChangeCatalog,
    /// Says whether keys are required, delays failed logins, and has the audit log.
    pub access: Arc<Access>,
    /// The time.
    pub clock: Arc<dyn Clock>,
    /// For the fragments that are on their way to browsers.
    pub video_memory: Share,
    /// The setting `web_origins`.
    pub web_origins: Vec<String>,
    /// The setting `console_sso_origin`, without a final slash.
    pub sign_on_origin: Option<String>,
    /// Returns bits that cannot be predicted.
    pub random: fn() -> u128,
    /// Returns the names in the node's current certificate.
    pub certificate_names: Box<dyn Fn() -> Vec<String> + Send + Sync>,
}
