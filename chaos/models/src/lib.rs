//! Thalweg's protocols as small state machines. A run visits every reachable state.
//!
//! Simulations and chaos tests follow the paths that a seed leads to. A model is much smaller than the
//! code, but within its bounds it leaves nothing out. Each file names the functions whose decisions it
//! mirrors. Change the model before you change such a function.
//!
//! | model | must hold |
//! |---|---|
//! | [`reshard`] | the ranges tile in every image; a split or merge becomes visible in one change and ends, also if nodes crash |
//! | [`fence`] | a replica that has lost acknowledged entries or votes cannot make the group lose them |
//! | [`dedupe`] | no batch is stored twice, in spite of retries, failovers, seals and reshards |
//! | [`retries`] | the attempts of an AWS SDK's call store each record once, and another call is not taken for a retry |
//! | [`delivery`] | each delivered record is in exactly one object, although nodes crash and complete what others have begun |
//! | [`table`] | a table gets each record once and in order, and its restore is noticed |
//! | [`membership`] | replacing replicas never leads to two majorities without a common node |
//! | [`identity`] | a node that starts from a copy of its data, or from an older state of it, harms nothing |
//! | [`compaction`] | readers, backups and the standby receive the last value of each key, and no deleted key returns |
//!
//! Every model can run with a planted bug. The tests require that it detects each of them.

pub mod compaction;
pub mod dedupe;
pub mod delivery;
pub mod explore;
pub mod fence;
pub mod identity;
pub mod membership;
pub mod reshard;
pub mod retries;
pub mod suite;
pub mod table;
