//! Partition keys: texts from the records, by which a delivery sorts them into folders.

mod error;
mod pruned;
mod query;
mod rules;
mod selector;
mod syntax;

pub use error::{SelectError, SelectorError};
pub use rules::FolderRules;
pub use selector::{Selector, partition_value};
