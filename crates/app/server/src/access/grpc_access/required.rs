//! The permission that a gRPC call needs: actions, and the resources that its message names.

use thalweg_access::{INVOKE_FUNCTION, NamedUse, OneOf};
use thalweg_catalog::{JobKind, KeyPatch};
use thalweg_proto::v1::DeliverySettings;

/// The permission that a call needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RequiredPermission {
    /// The caller needs an action of each group. Without groups, any access key will do.
    pub(super) actions: Vec<OneOf>,
    /// The stream that the call is about, as the message names it.
    pub(super) stream: Option<String>,
    /// The consumer of the stream, likewise.
    pub(super) consumer: Option<String>,
    /// The job that the call is about, which stands for its stream.
    pub(super) job: Option<(JobKind, String)>,
    /// The consumer group or the queue that the call uses or changes.
    pub(super) group: Option<String>,
    /// The access key that the call changes, and the changes.
    pub(super) key_patch: Option<Box<(String, KeyPatch)>>,
    /// The functions and places that the call names.
    pub(super) named: Vec<NamedUse>,
    /// Whether the call only waits until the catalog of its node is up to date. A front may do so for any request.
    pub(super) is_barrier: bool,
}

impl RequiredPermission {
    pub(super) fn of_stream(actions: Vec<OneOf>, stream: String) -> RequiredPermission {
        RequiredPermission { actions, stream: Some(stream), ..RequiredPermission::default() }
    }

    pub(super) fn of_consumer(actions: Vec<OneOf>, stream: String, consumer: String) -> RequiredPermission {
        RequiredPermission { actions, stream: Some(stream), consumer: Some(consumer), ..Default::default() }
    }

    pub(super) fn of_group(action: OneOf, stream: String, group: String) -> RequiredPermission {
        RequiredPermission { group: Some(group), ..RequiredPermission::of_stream(vec![action], stream) }
    }

    pub(super) fn of_delivery(actions: Vec<OneOf>, delivery: String) -> RequiredPermission {
        RequiredPermission { actions, job: Some((JobKind::Deliver, delivery)), ..RequiredPermission::default() }
    }

    pub(super) fn of_trigger(action: OneOf, trigger: String) -> RequiredPermission {
        RequiredPermission { job: Some((JobKind::Trigger, trigger)), ..RequiredPermission::of_cluster(action) }
    }

    pub(super) fn of_queue(action: OneOf, queue: String) -> RequiredPermission {
        let group = (!action.contains(&"DescribeQueue")).then(|| queue.clone());
        RequiredPermission { job: Some((JobKind::Queue, queue)), group, ..RequiredPermission::of_cluster(action) }
    }

    /// With the action for settings that name a function. An address is no name.
    pub(super) fn calling(self, function: &str) -> RequiredPermission {
        self.using(Vec::from_iter(NamedUse::of_function(function)))
    }

    /// With the places and the function in the settings of a delivery.
    pub(super) fn delivering(self, settings: Option<DeliverySettings>) -> RequiredPermission {
        self.using(settings.map(|settings| NamedUse::of_delivery(&settings)).unwrap_or_default())
    }

    fn using(mut self, named: Vec<NamedUse>) -> RequiredPermission {
        if named.iter().any(|used| used.action == INVOKE_FUNCTION) {
            self.actions.push(&[INVOKE_FUNCTION]);
        }
        RequiredPermission { named, ..self }
    }

    pub(super) fn of_named(action: OneOf, name: &str) -> RequiredPermission {
        RequiredPermission { named: vec![NamedUse::new(action[0], name)], ..RequiredPermission::of_cluster(action) }
    }

    pub(super) fn of_cluster(action: OneOf) -> RequiredPermission {
        RequiredPermission { actions: vec![action], ..RequiredPermission::default() }
    }
}
