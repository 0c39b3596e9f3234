//! Lease tables as their callers see them: JSON in, JSON out.

mod activity;
mod expressions;
mod hostile;
mod kcl;
mod limits;
mod old_style;
mod pages;
mod recorded;
mod stored;
mod support;
mod transactions;
