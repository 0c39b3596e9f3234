//! Deliveries: the nodes write the records of a stream to storage outside the cluster.
//!
//! ```text
//!   waiting records ──► plan: which shards share an object ──► read, encode ──► note ──► put ──► done
//!                       (pure)                                  (contents)      └ in the shards' logs ┘
//! ```
//! Holds: each record is in exactly one object, whatever fails in between. Before an object is written, its name and the
//! records in it stand in a note in the shard's log. The next node finds the note, makes the same object again under the same
//! name, and only then moves the position: see [`commit`].
//!
//! Read in this order: [`definition`], [`plan`], [`read`], [`contents`], [`naming`], [`commit`], [`work`], [`service`].
//! [`function`] lets a Lambda function change the records on their way, [`sending`] brings them to services, and [`table`] into
//! tables.

mod columns;
mod commit;
mod contents;
mod counts;
mod definition;
mod failed;
mod function;
mod http_endpoint;
mod layout;
mod meaning;
mod naming;
mod note;
mod place;
mod plan;
mod read;
mod retry;
mod search;
mod sending;
mod service;
mod silence;
mod storage;
mod table;
mod target;
#[cfg(test)]
mod testing;
mod unfinished;
mod uploads;
mod work;

pub use commit::completion;
pub use counts::{Delivered, DeliveryCounts};
pub use definition::{Definition, DefinitionError, Destination};
pub use http_endpoint::RequestOptions;
pub use layout::{Accepts, Layout, TableOptions};
pub use place::NodeKeys;
pub use service::{DeliveryApi, delivery_service};
pub use storage::{Existing, Object, Storage, open_bucket};
pub use table::epoch::TableHistory;
pub use target::{Outside, PlacelessBuckets};
pub use thalweg_egress::PlaceError;
pub use work::Deliver;
