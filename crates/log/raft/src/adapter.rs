//! The adapter between openraft and the rest of this crate.
//!
//! Read in this order: [`codec`] has openraft's types as this crate uses them, and their encoding.
//! [`log_store`], [`paged_applier`] and [`applier`] are the storage that openraft writes to, [`network`] is how it
//! reaches other nodes. [`config`] has its settings.
//!
//! # What works around openraft
//!
//! openraft is pinned to one exact version. When the pin moves, go through this table: a workaround whose
//! cause is gone can go too, and its test shows whether that is so. Tests without a path are in the file
//! of the workaround.
//!
//! | openraft | workaround | test | upstream |
//! |---|---|---|---|
//! | stops a group for good when its storage returns an error | [`log_store`] waits for space, for intact copies and for a store that fails reads; `group/proposer.rs` refuses records early | `crates/log/raft/tests/raft/full.rs`: `a_group_that_waits_for_room_can_be_closed`; `recovery/failing_read.rs`: `a_group_goes_on_however_long_its_store_fails_reads` | [#285], by design |
//! | takes no command after a transfer of leadership has begun, even if the transfer fails, unless its election timers are on | `election/hand_over.rs` checks the target first, and asks one voter after the other | `a_hand_over_goes_on_until_a_replica_has_taken_over` | [#1747], [#2088] |
//! | confirms no read during a handover, and does not repeat a lost heartbeat for a read | `read/read_index.rs` asks the voters itself | `read/read_index_test.rs` | none known |
//! | sends each new commit index in an append of its own | `adapter/commit_coalescing.rs` lets it wait for entries | `transport/commit_news.rs`: `a_commit_leaves_with_the_entries_that_follow` | [#2004] |
//! | has timers for each group | [`config`] turns them off; `groups/hibernate.rs` sends the heartbeats, `election/failover.rs` finds silent leaders | `crates/log/raft/tests/raft/group.rs`: `an_idle_group_falls_asleep_and_a_write_wakes_it` | [#1959] |
//! | counts on the leader lease of a dead leader | `election.rs` ends it, as if the leader had handed over | `crates/log/raft/tests/raft/group.rs`: `survivors_elect_a_new_leader_at_once_when_the_leader_dies` | none known |
//! | grants a pre-vote although a leader lives, if the group sleeps and has no leader lease | `group/requests.rs` refuses it first | `election.rs`: `a_replica_that_was_just_opened_deposes_no_leader_that_sleeps` | none known |
//! | repeats appends and snapshots that only wait for a slow connection | [`network`] waits for the reply as long as the connection is open | `entries_that_wait_behind_those_of_others_are_sent_once` | none known |
//! | sends a page with each probe, and postpones a purge while a follower is sent the entries | [`backlog`] empties the probes, and fails the session | `crates/log/raft/tests/raft/catch_up.rs`: `a_trim_does_not_wait_for_a_paced_replica` | none known |
//! | names a leader that it only knows from a vote before a restart | `group/status.rs` waits for a message of that leader | planted defect `OldVoteNamesLeader` | none known |
//! | does not initialise a replica that has voted, even if the candidate is lost | `election/founding.rs` writes the first entry itself | `crates/log/raft/tests/raft/group.rs`: `a_group_whose_founder_is_gone_for_good_begins_without_it` | none known |
//! | sends a new leader's entries to learners at once, which cannot campaign with them | `adapter/learner_gate.rs` holds them back until one is committed | `election/change_of_voters_test.rs`: `a_learner_does_not_get_ahead_of_all_voters_that_outlive_a_new_leader` | none known |
//! | reads applied entries when it starts, though it needs only their log ids | [`log_store`] returns blank entries until the group runs | `crates/log/raft/tests/raft/repair.rs`: `damage_below_the_checkpoint_keeps_no_replica_closed` | none known |
//! | takes no command and no change of voters if the leader lease ended while the group slept | `group/proposer.rs` and `group.rs` have a majority confirm the leader first | `crates/log/raft/tests/raft/group.rs`: `an_idle_group_falls_asleep_and_a_write_wakes_it` | none known |
//! | names a replica as the leader in its metrics after its core has panicked | `group/core.rs` notes the end | `election/hand_over.rs`: `a_replica_whose_core_has_ended_does_not_lead` | none known |
//! | publishes its metrics later than it sends | [`network`] waits for them; `read/read_index.rs` asks the core | none | none known |
//! | passes on only the text of a storage error | `recovery/repair.rs` keeps the damaged entry | none | none known |
//! | logs an error for each message to a group that was closed in order | `crates/app/cli/src/logging.rs` drops that line | `of_groups_that_end_only_those_that_were_closed_in_order_are_not_logged` | none known |
//! | asserts, in debug builds, that no snapshot ends in an earlier term than the log that it replaces | its debug assertions are on only in the simulation, where `chaos/simulation/src/director/panics.rs` exempts this one | `adapter/applier/applier_test.rs`: `a_snapshot_replaces_uncommitted_entries_of_a_later_term` | related: [#1894] |
//! | changes voters without a joint step, or with three configurations | `group/membership.rs` computes the steps | `election/change_of_voters_test.rs`: `an_interrupted_change_can_be_continued_towards_other_voters` | by design |
//! | loads all committed entries into memory before it applies them | [`paged_applier`] reads them instead | none | none known |
//! | grants the former leader a lease when a replica opens | `election.rs` ends it | `election/change_of_voters_test.rs`: `reopened_replicas_do_not_wait_for_the_lease_of_their_former_leader` | by design |
//! | cancels neither requests nor their log reads | [`network`] ends them | `recovery/failing_read.rs`: `a_deposed_leader_stops_reading_for_its_followers` | by design |
//! | expects a vote request to name the leader that hands over, for which the frame has no field | `group/requests.rs` fills in the receiver's vote | `election/hand_over.rs`: `a_hand_over_goes_on_until_a_replica_has_taken_over` | by design |
//! | has six channels with large messages in each group | [`runtime`] boxes the messages | none | none known |
//! | publishes a follower's role with every append | `group/tasks.rs` skips what has not changed | none | none known |
//!
//! [#285]: https://github.com/databendlabs/openraft/issues/285
//! [#1747]: https://github.com/databendlabs/openraft/issues/1747
//! [#1894]: https://github.com/databendlabs/openraft/pull/1894
//! [#1959]: https://github.com/databendlabs/openraft/issues/1959
//! [#2004]: https://github.com/databendlabs/openraft/issues/2004
//! [#2088]: https://github.com/databendlabs/openraft/issues/2088

pub(crate) mod applier;
pub(crate) mod backlog;
pub(crate) mod codec;
mod commit_coalescing;
pub(crate) mod config;
mod learner_gate;
pub(crate) mod log_store;
pub(crate) mod network;
pub(crate) mod paged_applier;
mod runtime;

/// openraft's handle of one group.
pub(crate) type Raft = openraft::Raft<codec::TypeConfig, paged_applier::PagedApplier>;
