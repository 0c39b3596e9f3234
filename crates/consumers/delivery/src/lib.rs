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
//! tables. [`mapping`] decodes records into rows, and [`findings`] reports the fields that fit no column.
//! [`compacted`] loads the compacted records of a topic.

mod columns;
mod commit;
mod compacted;
mod connections;
mod contents;
mod counts;
mod definition;
mod epoch;
mod error;
mod error_object;
mod failed;
mod findings;
mod function;
mod layout;
mod mapping;
mod meaning;
mod naming;
mod note;
mod outside;
mod place;
mod plan;
mod predecessor;
mod read;
mod record_id;
mod refusals;
mod retry;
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
mod verdict;
mod work;

pub use commit::completion;
pub use counts::{Delivered, DeliveryCounts};
pub use definition::{Definition, DefinitionError, Destination, RequestOptions};
pub use epoch::TableHistory;
pub use layout::{Accepts, Layout, TableOptions};
pub use outside::{Outside, PlacelessBuckets};
pub use place::NodeKeys;
pub use predecessor::{META_PREDECESSOR, PREDECESSOR_IN_USE, first_user};
pub use refusals::Refusals;
pub use service::continuing::check_continuation;
pub use service::places::check_address;
pub use service::preview::STALE_ROWS;
pub use service::{DeliveryApi, check_settings, delivery_service};
pub use storage::{Existing, Object, Storage, open_bucket};
pub use thalweg_egress::PlaceError;
pub use work::Deliver;
