//! The step *authorize* for single functions and places, after the action itself is allowed.
//!
//! ```text
//!   the key has ACTION:NAMES                 ──► only these names
//!   it is not limited to streams             ──► all names
//!   it has the exact name of the action      ──► all names
//!   it has the action by a pattern, as `*`   ──► no function of other streams
//! ```
//! Holds: no pattern of actions lets a key run a function that a job calls with the records of a stream beyond the key's.

use thalweg_catalog::{AccessKey, Catalog, DestinationKind, Function, JobKind, Place};
use thalweg_proto::grant::Granted;
use thalweg_proto::v1::DeliverySettings;
use thalweg_types::trim_invisible;

use crate::policy::matches;
use crate::rule::{self, INVOKE_FUNCTION, LIST_FUNCTIONS, RUN_FUNCTION, USE_PLACE};
use crate::{Access, Caller, Denial, NotAuthorized};

/// How the names of streams and places begin that belong to a delivery stream of the Firehose API.
pub const FIREHOSE_PREFIX: &str = thalweg_catalog::FIREHOSE_PREFIX;

/// An action with one function or one place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedUse {
    /// The action.
    pub action: &'static str,
    /// The function or the place.
    pub name: String,
}

impl NamedUse {
    /// This action with the function or the place of this name.
    pub fn new(action: &'static str, name: &str) -> NamedUse {
        NamedUse { action, name: name.to_owned() }
    }

    /// What a job does with the `function` of its settings; `None` if that is empty or an address.
    pub fn of_function(function: &str) -> Option<NamedUse> {
        Function::is_name(function).then(|| NamedUse::new(INVOKE_FUNCTION, function))
    }

    /// The places and the function of a delivery. The folder of the nodes counts as the default place.
    pub fn of_delivery(settings: &DeliverySettings) -> Vec<NamedUse> {
        let kind = DestinationKind::of(&settings.to);
        let is_service = kind != DestinationKind::Storage;
        let places = [
            (settings.place.as_str(), !is_service),
            (settings.errors_place.as_str(), is_service && !settings.errors.is_empty()),
            (settings.rows.as_ref().map_or("", |rows| &rows.storage_place), kind == DestinationKind::Iceberg),
            (settings.mapping.as_ref().map_or("", |mapping| &mapping.registry), false),
        ];
        let places = places.into_iter().filter_map(|(place, is_storage)| match place.is_empty() {
            true => is_storage.then_some(Place::DEFAULT),
            false => Some(place),
        });
        let is_folder = |to: &&String| {
            trim_invisible(to).split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("file"))
        };
        let places = places.chain([&settings.to, &settings.errors].iter().any(is_folder).then_some(Place::DEFAULT));
        places.map(|place| NamedUse::new(USE_PLACE, place)).chain(NamedUse::of_function(&settings.function)).collect()
    }

    /// The same as a part of a grant.
    pub fn granted(&self) -> Granted<'_> {
        Granted::Named(self.action, &self.name)
    }
}

/// The delivery stream for whose endpoint a place has the key. Such a place is called `firehose.NAME.HASH`.
fn delivery_of_place(place: &str) -> Option<&str> {
    let (delivery, hash) = place.strip_prefix(FIREHOSE_PREFIX)?.rsplit_once('.')?;
    (hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(delivery)
}

/// Whether a place has the key for the endpoint that a delivery stream of the key's streams calls now. The name alone does
/// not tell, because a deleted delivery stream may have left its place behind.
fn is_own_endpoint(place: &str, key: &AccessKey, catalog: &Catalog) -> bool {
    let found = delivery_of_place(place).and_then(|name| catalog.find_job(JobKind::Deliver, name));
    found.is_some_and(|(stream, group)| {
        rule::has_stream(key, &stream.name) && group.job.as_ref().is_some_and(|job| job.settings()["place"] == place)
    })
}

/// Whether a function has one of the names to which a key is limited. A key for all names claims none.
fn is_named_for(key: &AccessKey, function: &str) -> bool {
    rule::has_name(key, function) && !rule::has_name(key, "")
}

/// Whose jobs call a function, as a key sees it.
#[derive(Clone, Copy, Debug, Default)]
struct CalledBy {
    own_streams: bool,
    other_streams: bool,
}

impl CalledBy {
    fn of(function: &str, key: &AccessKey, catalog: &Catalog) -> CalledBy {
        // Otherwise a key could take another team's idle function over, by giving it a job.
        if !rule::has_name(key, function) && catalog.access_keys().any(|other| is_named_for(other, function)) {
            return CalledBy { own_streams: false, other_streams: true };
        }
        let mut called = CalledBy::default();
        for stream in catalog.streams_calling(function) {
            match rule::has_stream(key, &stream.name) {
                true => called.own_streams = true,
                false => called.other_streams = true,
            }
        }
        called
    }
}

/// What the key says about a name in so many words; `None` if it has the action by a pattern, or not at all.
fn stated(key: &AccessKey, action: &str, name: &str) -> Option<bool> {
    let patterns = key.named_rights().filter(|(named, _)| *named == action);
    let by_names = patterns.map(|(_, pattern)| matches(pattern, name)).reduce(|one, other| one || other);
    let is_for_functions = [INVOKE_FUNCTION, RUN_FUNCTION].contains(&action);
    let is_exact = key.allowed.iter().flatten().any(|allowed| allowed.eq_ignore_ascii_case(action));
    by_names.or((is_for_functions && is_exact).then_some(true))
}

/// Whether a key that has an action has it for this name. Pure.
fn allows(key: &AccessKey, action: &str, name: &str, called: impl FnOnce() -> CalledBy) -> bool {
    if let Some(stated) = stated(key, action, name) {
        return stated;
    }
    if key.streams.is_none() || rule::administers(key) {
        return true;
    }
    if action == USE_PLACE {
        return delivery_of_place(name).is_none();
    }
    let called = called();
    let is_own = called.own_streams || rule::has_name(key, name);
    match action {
        RUN_FUNCTION => is_own && !called.other_streams,
        INVOKE_FUNCTION => is_own || !called.other_streams,
        LIST_FUNCTIONS => {
            is_own || [INVOKE_FUNCTION, RUN_FUNCTION].iter().any(|other| stated(key, other, name) == Some(true))
        }
        _ => false,
    }
}

impl Access {
    /// Checks that a caller, which [may perform](Access::authorize) an action, may do so with this function or place.
    pub fn authorize_named(&self, caller: &Caller, NamedUse { action, name }: &NamedUse) -> Result<(), NotAuthorized> {
        let catalog = self.catalog.borrow().clone();
        let is_allowed = |key: &AccessKey| {
            (*action == USE_PLACE && is_own_endpoint(name, key, &catalog))
                || allows(key, action, name, || CalledBy::of(name, key, &catalog))
        };
        if self.has_key_that(caller, is_allowed) {
            return Ok(());
        }
        let action = format!("{action}:{}", thalweg_types::visible(crate::cut_for_log(name)));
        Err(NotAuthorized { key: caller.key.clone(), action, stream: None, denial: Denial::NotAllowed })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const OF_OTHERS: CalledBy = CalledBy { own_streams: false, other_streams: true };

    fn key(allowed: &[&str]) -> AccessKey {
        let key = json!({ "id": "a", "secret": "s", "created_at": 1, "streams": ["a-*"], "allowed": allowed });
        serde_json::from_value(key).unwrap()
    }

    proptest! {
        #[test]
        fn no_pattern_of_actions_runs_a_function_of_other_streams(
            pattern in "(Run)?[*](Function)?", name in "[ab]-[a-z]{1,3}", own_streams: bool,
        ) {
            let called = CalledBy { own_streams, ..OF_OTHERS };
            prop_assert!(!allows(&key(&[&pattern]), RUN_FUNCTION, &name, || called));
        }
    }

    #[test]
    fn a_key_runs_its_own_functions_and_those_that_it_names() {
        let runs = |allowed, name, called| allows(&key(allowed), RUN_FUNCTION, name, || called);
        assert!(runs(&["*"], "a-mail", CalledBy::default()) && !runs(&["*"], "mail", CalledBy::default()));
        assert!(runs(&["*"], "mail", CalledBy { own_streams: true, other_streams: false }));
        assert!(runs(&["RunFunction"], "b-mail", OF_OTHERS) && runs(&["RunFunction:b-*"], "b-mail", OF_OTHERS));
        assert!(!runs(&["*", "RunFunction:b-*"], "a-mail", CalledBy::default()), "names narrow a pattern");
    }

    #[test]
    fn a_key_gives_no_job_to_the_idle_function_of_another_team() {
        let mut catalog = serde_json::to_value(Catalog::new()).unwrap();
        for (id, names) in [("b", "b-*"), ("all", "*")] {
            catalog["access_keys"][id] = json!({ "id": id, "secret": "s", "created_at": 1, "streams": [names] });
        }
        let catalog = serde_json::from_value(catalog).unwrap();
        let a = key(&["*"]);
        let invokes = |name| allows(&a, INVOKE_FUNCTION, name, || CalledBy::of(name, &a, &catalog));
        assert_eq!(["a-mail", "mail", "b-mail"].map(invokes), [true, true, false]);
    }

    #[test]
    fn a_delivery_uses_every_place_whose_credentials_it_gets() {
        let places = |[to, place, errors, errors_place]: [&str; 4]| {
            let [to, place, errors, errors_place] = [to, place, errors, errors_place].map(str::to_owned);
            let settings = DeliverySettings { to, place, errors, errors_place, ..DeliverySettings::default() };
            Vec::from_iter(NamedUse::of_delivery(&settings).into_iter().map(|used| used.name))
        };
        let [own, other] = ["mine", "other"].map(|name| format!("firehose.{name}.{:032x}", 1));
        assert_eq!(places([" S3://http://", "", "", ""]), ["default"]);
        assert_eq!(places(["s3://lake/", "a", "s3://errors/", ""]), ["a"]);
        assert_eq!(places(["https://host", &own, "s3://errors/", ""]), [&own, "default"]);
        assert_eq!(places([" File:///b/", "a", "", ""]), ["a", "default"]);
        assert_eq!(places(["s3://lake/", "a", "file:///b/", ""]), ["a", "default"]);
        assert!(!is_own_endpoint(&own, &key(&["*"]), &Catalog::new()), "a deleted namesake has left it behind");
        assert_eq!(places(["https://host", &other, "s3://errors/", "b"]), [&other, "b"]);
        assert!(!allows(&key(&["UsePlace"]), USE_PLACE, &other, CalledBy::default));
    }
}
