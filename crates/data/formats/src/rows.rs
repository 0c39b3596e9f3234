//! Cuts records into columns.

mod buffer;
mod cell;
mod leaf;
mod matching;
mod node;
mod picker;
mod places;
mod scalar;
mod strict;
mod unfit;
mod unmapped;

pub use matching::{Matching, member};
pub use picker::{Picked, Picker};
pub use scalar::{Scalar, data_text};
pub use unfit::Unfit;
pub use unmapped::Unmapped;

pub(crate) use buffer::RowBuffer;
pub(crate) use cell::Cell;
pub(crate) use leaf::Leaf;
pub(crate) use node::Columns;
pub(crate) use places::Place;
