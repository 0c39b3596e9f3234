//! The kinds of definitions. Each module has a [`Table`], `list` and `apply`; [`forms`] has what several share.
//!
//! `apply` names every field of the API's settings, so that the compiler finds a new one.

pub(crate) mod access_key;
mod backup_schedule;
mod connection;
mod consumer;
pub(crate) mod delivery;
pub(crate) mod encryption;
pub(crate) mod forms;
mod function;
mod group;
mod kms_key;
mod queue;
pub(crate) mod quota;
mod schedule;
mod schema;
mod storage;
pub(crate) mod stream;
mod tiering;
mod trigger;

use std::fmt;

use serde_json::json;
use thalweg_client::{Client, StreamDescription};
use thalweg_types::secrets::is_masked;

use crate::setting::{Parse, Setting};
use crate::values::{Values, members};
use crate::{ApplyError, Cluster, Step};

/// A kind of definition. One names only those of earlier kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An access key.
    AccessKey,
    /// A role.
    Role,
    /// A quota. It precedes the streams, so that one file can raise a limit and use it.
    Quota,
    /// Storage or a service, with its credentials.
    Connection,
    /// An encryption key in AWS KMS.
    KmsKey,
    /// Which streams are encrypted. It precedes the streams, so that their first records are encrypted.
    Encryption,
    /// The storage for tiered records.
    Tiering,
    /// The schedule on which the cluster backs itself up.
    BackupSchedule,
    /// The columns of a table.
    Schema,
    /// A Lambda function.
    Function,
    /// A stream.
    Stream,
    /// A fan-out consumer.
    Consumer,
    /// A consumer group.
    Group,
    /// A queue.
    Queue,
    /// A trigger, or an event source mapping.
    Trigger,
    /// A delivery, a delivery stream or a channel.
    Delivery,
    /// A scheduled query.
    Schedule,
}

/// Definitions by name.
pub(crate) type Listed = Vec<(String, Values)>;
/// The error has the setting that is wrong, and why.
type Settled = Result<(), (&'static str, String)>;
/// Other definitions, each with the setting that leads to it.
type Needed = Vec<(&'static str, Kind, String)>;

/// The rules of a kind.
pub(crate) struct Table {
    pub(crate) noun: &'static str,
    pub(crate) section: &'static str,
    pub(crate) name: Parse,
    /// In the order of the file.
    pub(crate) settings: &'static [Setting],
    /// Gets the values as they were written, while an empty value still differs from none.
    pub(crate) as_written: fn(&mut Values) -> Settled,
    /// What the cluster describes for settings that were left out. It may depend on the others.
    pub(crate) defaults: fn(&Values) -> Values,
    /// Gets the present values and the wanted ones. Checks those together, and makes them as the cluster will describe them.
    pub(crate) settle: fn(&Values, &mut Values) -> Settled,
    /// Applies the rules of the nodes to a step that sends settings.
    pub(crate) check: fn(&Step) -> Settled,
    /// What a definition of this name needs, beside what its settings name.
    pub(crate) implied: fn(&str, &Values) -> Needed,
    /// What a deletion costs.
    pub(crate) lost_with_it: &'static str,
}

impl Table {
    const fn new(noun: &'static str, section: &'static str, settings: &'static [Setting]) -> Table {
        Table {
            noun,
            section,
            name: forms::name,
            settings,
            as_written: |_| Ok(()),
            defaults: |_| json!({}),
            settle: |_, _| Ok(()),
            check: |_| Ok(()),
            implied: |_, _| Vec::new(),
            lost_with_it: "its positions",
        }
    }

    pub(crate) fn without_defaults(&self, values: &Values) -> Values {
        let defaults = (self.defaults)(values);
        members(values)
            .filter(|(name, value)| defaults[name] != **value)
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    }
}

/// The first of these mistakes that is made.
fn refuse(mistakes: &[(bool, &'static str, &'static str)]) -> Settled {
    mistakes
        .iter()
        .find(|(is_made, ..)| *is_made)
        .map_or(Ok(()), |(_, setting, why)| Err((*setting, (*why).to_owned())))
}

/// Checks the setting `url`, unless the file leaves its secret parts as they are.
fn check_url(step: &Step) -> Settled {
    let url = step.after["url"].as_str().filter(|url| !is_masked(url));
    url.map_or(Ok(()), thalweg_delivery::check_address).map_err(|why| ("url", why))
}

impl Kind {
    pub(crate) const ALL: [Kind; 17] = [
        Kind::AccessKey,
        Kind::Role,
        Kind::Quota,
        Kind::Connection,
        Kind::KmsKey,
        Kind::Encryption,
        Kind::Tiering,
        Kind::BackupSchedule,
        Kind::Schema,
        Kind::Function,
        Kind::Stream,
        Kind::Consumer,
        Kind::Group,
        Kind::Queue,
        Kind::Trigger,
        Kind::Delivery,
        Kind::Schedule,
    ];

    /// Its section in a file.
    pub fn section(self) -> &'static str {
        self.table().section
    }

    /// Whether it is an access key or a role. They share their names, and no backup contains them.
    pub(crate) fn is_key(self) -> bool {
        matches!(self, Kind::AccessKey | Kind::Role)
    }

    /// Whether only administrators may list it.
    pub(crate) fn is_for_administrators(self) -> bool {
        self.is_key()
            || matches!(
                self,
                Kind::Quota
                    | Kind::Connection
                    | Kind::KmsKey
                    | Kind::Encryption
                    | Kind::Tiering
                    | Kind::BackupSchedule
                    | Kind::Schema
                    | Kind::Schedule
            )
    }

    pub(crate) fn table(self) -> &'static Table {
        match self {
            Kind::AccessKey => &access_key::KEY_TABLE,
            Kind::Role => &access_key::ROLE_TABLE,
            Kind::Quota => &quota::TABLE,
            Kind::Connection => &connection::TABLE,
            Kind::KmsKey => &kms_key::TABLE,
            Kind::Encryption => &encryption::TABLE,
            Kind::Tiering => &tiering::TABLE,
            Kind::BackupSchedule => &backup_schedule::TABLE,
            Kind::Schema => &schema::TABLE,
            Kind::Function => &function::TABLE,
            Kind::Stream => &stream::TABLE,
            Kind::Consumer => &consumer::TABLE,
            Kind::Group => &group::TABLE,
            Kind::Queue => &queue::TABLE,
            Kind::Trigger => &trigger::TABLE,
            Kind::Delivery => &delivery::TABLE,
            Kind::Schedule => &schedule::TABLE,
        }
    }

    pub(crate) async fn list(self, client: &Client, streams: &[StreamDescription]) -> Result<Listed, ApplyError> {
        match self {
            Kind::AccessKey | Kind::Role => access_key::list(client, self).await,
            Kind::Quota => quota::list(client).await,
            Kind::Connection => connection::list(client).await,
            Kind::KmsKey => kms_key::list(client).await,
            Kind::Encryption => encryption::list(client).await,
            Kind::Tiering => tiering::list(client).await,
            Kind::BackupSchedule => backup_schedule::list(client).await,
            Kind::Schema => schema::list(client).await,
            Kind::Function => function::list(client).await,
            Kind::Stream => Ok(stream::list(streams)),
            Kind::Consumer => consumer::list(client, streams).await,
            Kind::Group => group::list(client, streams).await,
            Kind::Queue => queue::list(client).await,
            Kind::Trigger => trigger::list(client).await,
            Kind::Delivery => delivery::list(client).await,
            Kind::Schedule => schedule::list(client).await,
        }
    }

    pub(crate) async fn apply(self, cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
        match self {
            Kind::AccessKey | Kind::Role => access_key::apply(cluster, step).await,
            Kind::Quota => quota::apply(cluster, step).await,
            Kind::Connection => connection::apply(cluster, step).await,
            Kind::KmsKey => kms_key::apply(cluster, step).await,
            Kind::Encryption => encryption::apply(cluster, step).await,
            Kind::Tiering => tiering::apply(cluster, step).await,
            Kind::BackupSchedule => backup_schedule::apply(cluster, step).await,
            Kind::Schema => schema::apply(cluster, step).await,
            Kind::Function => function::apply(cluster, step).await,
            Kind::Stream => stream::apply(cluster, step).await,
            Kind::Consumer => consumer::apply(cluster, step).await,
            Kind::Group => group::apply(cluster, step).await,
            Kind::Queue => queue::apply(cluster, step).await,
            Kind::Trigger => trigger::apply(cluster, step).await,
            Kind::Delivery => delivery::apply(cluster, step).await,
            Kind::Schedule => schedule::apply(cluster, step).await,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.table().noun)
    }
}
