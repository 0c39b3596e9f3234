//! The two clocks that a node uses beside its own: [`AgreedClock`] corrects the time by that of the other
//! nodes, and [`SteadyClock`] notices when the time has jumped ahead. Data expires only by the second.

mod agreed;
mod moment;
mod steady;

pub use agreed::{AgreedClock, TOLERANCE as CLOCK_TOLERANCE};
pub use steady::{SteadyClock, TimeUncertain};
