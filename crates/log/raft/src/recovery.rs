//! What a replica does after it has lost data.
//!
//! Read in this order: [`fence`] keeps a replica that may lack acknowledged entries out of elections.
//! [`peer_log_probe`] asks the other voters about their logs if the group has no leader, and [`complete_log`] decides
//! by their answers.
//! [`repair`] replaces damaged entries with copies from other nodes, which [`entry_source`] hands out.
//! [`scrub`] reads the whole disk from time to time, to find damage while there are such copies.
//! [`failing_read`] repeats reads as long as the record store fails. [`withdrawal`] keeps copies of committed entries
//! that a replica has to withdraw.

pub(crate) mod complete_log;
pub(crate) mod entry_source;
pub(crate) mod failing_read;
pub(crate) mod fence;
pub(crate) mod peer_log_probe;
pub(crate) mod repair;
pub(crate) mod scrub;
pub(crate) mod withdrawal;
