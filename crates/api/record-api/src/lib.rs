//! Records as applications have them, for clients in any language: a node packs them into batches, finds their shards,
//! and repeats what fails.
//!
//! ```text
//!   client ══ Put, PutStream ══► request ──► turns ──► writer ──┬─ batch ──► leader of a shard
//!                  (any node)                                   └─ batch ──► leader of another shard
//!   client ◄══ Follow ══ reader ◄── all shards, parents first
//! ```
//! A client that gets no response sends its request again, to any node. The shards recognise it by the producer's id and
//! the request's number. So a node keeps nothing about its clients, and nothing is lost with it.
//!
//! Holds: a request is written once, whatever nodes and shards do meanwhile. Records of one partition key are written in
//! the order of their requests in a call, and in their order within a request.
//!
//! Read in this order: [`request`], [`turns`], [`writer`], [`service`].

mod catalog;
mod chunk;
mod heartbeats;
mod put_stream;
mod reader;
mod request;
mod seek;
mod service;
mod size;
mod turns;
mod writer;

pub use service::plain_record_service;
