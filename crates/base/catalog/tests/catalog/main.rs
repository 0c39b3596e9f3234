//! The promises of the catalog, with one file for each. The support module builds clusters and simulates
//! the nodes. No test needs a clock, a disk or a network.

mod access_keys;
mod ancestors;
mod capacity;
mod changes;
mod consumer_groups;
mod encryption;
mod expiry;
mod histories;
mod history_ids;
mod kafka_groups;
mod kafka_settings;
mod listing;
mod moves;
mod nodes;
mod on_demand;
mod partitions;
mod placement;
mod quotas;
mod recovery;
mod refusals;
mod reshards;
mod restores;
mod resuming;
mod rollback;
mod scaling;
mod schemas;
mod settings;
mod standby;
mod support;
mod tiering;
mod topics;
mod transactions;
mod video;
mod wishes;
