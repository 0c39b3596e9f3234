//! The memory budget of a node, and its shares.
//!
//! ```text
//!   Budget ──┬─ replicated state: counted and never refused; it shrinks the shares
//!            ├─ video, tiering, backups: shares that take nothing until they are used, and then shrink the others
//!            └─ a Share for each Purpose ──┬─ Reservation: memory that the node frees by itself
//!                                          └─ Lender ─► Borrower ─► Loan: memory that waits for a destination
//! ```
//! Holds: no share waits for another one, so a job that is stuck delays no write.
//!
//! Read in this order: [`division`], [`budget`], [`share`], [`loan`]. The budget also has the node's turns for [`bulk`] reads.

mod budget;
mod bulk;
mod division;
mod loan;
mod share;
mod unsent;

pub use budget::{Budget, Replicated};
pub use bulk::BulkWork;
pub use division::{MEMORY_BYTES_MIN, Purpose, StorageBytes};
pub use loan::{Borrower, Lender, Loan, Recalled};
pub use share::{HeldBack, Reservation, Share, TenantUse};
pub use unsent::Unsent;
