//! Whole nodes in this process, one module a subject.

mod accidents;
mod browsers;
mod delivery_rights;
mod dev;
mod given_key;
mod operator;
mod queue_rights;
mod size_limits;
mod sizes;
mod stored;
mod strangers;
mod tails;
mod tls;
mod trigger_rights;
mod two_teams;
