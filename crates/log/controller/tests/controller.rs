//! Controllers of several nodes in this process, one module a subject.

mod catalog_updates;
mod events;
mod failures;
mod forming;
mod settings;
mod streams;
mod support;
