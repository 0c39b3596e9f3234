//! Plans from one file to another.

use super::*;

fn plan(before: &str, after: &str, prunes: bool) -> Result<Plan, Vec<Mistake>> {
    let mut present = Present::default();
    for step in Plan::new(&Definitions::parse(before, &())?, &present, false)?.steps {
        let described = step
            .kind
            .table()
            .settings
            .iter()
            .map(|setting| (setting.name, setting.form.masked(&step.after[setting.name])));
        present.entries.insert((step.kind, step.name.clone()), normal(described.collect()));
    }
    Plan::new(&Definitions::parse(after, &())?, &present, prunes)
}

fn actions(before: &str, after: &str, prunes: bool) -> Vec<(Kind, Action)> {
    plan(before, after, prunes).unwrap().steps.iter().map(|step| (step.kind, step.action)).collect()
}

fn refusal(before: &str, after: &str, prunes: bool) -> String {
    plan(before, after, prunes).err().unwrap().remove(0).text
}

const QUEUE: &str = "queues: {q: {stream: a, paused: true}}\nstreams: {a: {shards: 4}}";

#[test]
fn a_stream_is_made_before_its_queue_and_deleted_after_it_and_only_when_pruning() {
    assert_eq!(actions("", QUEUE, false), [(Kind::Stream, Action::Create), (Kind::Queue, Action::Create)]);
    assert_eq!(actions(QUEUE, "", false), [(Kind::Queue, Action::Leave), (Kind::Stream, Action::Leave)]);
    assert_eq!(actions(QUEUE, "", true), [(Kind::Queue, Action::Delete), (Kind::Stream, Action::Delete)]);
    assert!(refusal(QUEUE, "queues: {q: {stream: a}}", true).contains("--prune would delete"));
}

#[test]
fn a_predecessor_is_deleted_before_its_successor_is_created() {
    let file =
        |name, more| format!("streams: {{s: }}\ndeliveries: {{{name}: {{stream: s, to: 'postgres://h/d/s.t'{more}}}}}");
    let first = |more| actions(&file("old", ""), &file("new", more), true)[1];
    assert_eq!(first(", continue_from: old"), (Kind::Delivery, Action::Delete));
    assert_eq!(first(", continue_from: older"), (Kind::Delivery, Action::Delete), "positions keep their first name");
    assert_eq!(first(""), (Kind::Delivery, Action::Create));
}

#[test]
fn shards_a_pause_and_the_start_stay_and_spellings_do_not_count() {
    let after = "queues: {q: {stream: a, from: latest, visibility: 30000ms}}\nstreams: {a: {retention: 1d}}";
    assert_eq!(actions(QUEUE, after, true), [(Kind::Stream, Action::Keep), (Kind::Queue, Action::Keep)]);
    assert!(plan(QUEUE, after, true).unwrap().remarks[0].contains("stays paused"));
    assert_eq!(actions(QUEUE, &QUEUE.replace("true", "false"), true)[1], (Kind::Queue, Action::Change));
}

#[test]
fn a_reader_is_not_made_anew_for_another_stream() {
    assert!(refusal(QUEUE, "queues: {q: {stream: b}}\nstreams: {b: }", true).contains("cannot be changed"));
}

#[test]
fn a_change_that_deletes_records_says_so() {
    for (before, after, is_loss) in [
        ("retention: 7d", "", true),
        ("", "retention: 7d", false),
        ("", "max_size: 1GiB", false),
        ("max_size: 1GiB", "", false),
        ("video: true, max_size: 1GiB", "video: true", true),
        ("video: true, max_size: 1GiB, when_full: drop-oldest", "video: true, max_size: 1GiB", true),
        ("max_size: 1GiB", "max_size: 1GiB, when_full: drop-oldest", true),
        ("max_size: 1GiB, when_full: drop-oldest", "max_size: 2GiB, when_full: drop-oldest", false),
    ] {
        let [before, after] = [before, after].map(|settings| format!("streams: {{a: {{{settings}}}}}"));
        assert_eq!(plan(&before, &after, false).unwrap().steps[0].loss.is_some(), is_loss, "{after}");
    }
}

#[test]
fn a_variable_is_needed_only_where_the_cluster_cannot_keep_its_secret() {
    let set = "connections: {c: {url: 'http://a', secret: {env: SET}}}";
    let unset = set.replace("SET", "UNSET");
    assert_eq!(actions(set, set, false), [(Kind::Connection, Action::SetSecrets)]);
    assert_eq!(actions(set, &unset, false), [(Kind::Connection, Action::Keep)]);
    assert!(refusal("", &unset, false).contains("UNSET is not set"));
    assert!(refusal(set, &unset.replace("//a", "//b"), false).contains("requires its secret"));
    assert!(!format!("{:?}", plan("", set, false).unwrap().steps[0].changes).contains("hush"));
}

#[test]
fn a_plan_has_no_step_that_the_key_of_a_team_cannot_take() {
    let entries = [((Kind::Function, "f".to_owned()), serde_json::json!({}))];
    let present =
        Present { entries: entries.into(), hidden: vec![Kind::Connection], is_standby: false, ..Present::default() };
    let plan = |file| Plan::new(&Definitions::parse(file, &()).unwrap(), &present, true).map(|plan| plan.steps.len());
    assert_eq!(plan("streams: {a: }"), Ok(1));
    assert!(plan("functions: {g: }").unwrap_err()[0].text.contains("only an administrator"));
}

#[test]
fn an_indented_section_gets_a_warning() {
    assert!(plan("", "streams:\n  queues:", false).unwrap().remarks[0].contains("remove the indentation"));
}

#[test]
fn a_video_stream_stays_one_and_its_mistakes_are_found_before_any_change() {
    let file = |settings: &str| format!("streams: {{a: {{{settings}}}}}");
    for (before, after, text) in [
        ("", "video: true", "cannot be changed"),
        ("video: true", "", "cannot be changed"),
        ("", "device_name: door", "needs `video: true`"),
        ("video: true", "video: true, shards: 2", "one shard"),
        ("video: true", "video: true, limits: kinesis", "cannot have throughput limits"),
    ] {
        assert!(refusal(&file(before), &file(after), false).contains(text), "{after}");
    }
}

#[test]
fn pruning_leaves_the_storage_of_tiered_records() {
    let stream = "streams: {a: {keep_local: 1d}}";
    let both = format!("tiering: {{default: {{to: 'file:///cold'}}}}\n{stream}");
    assert_eq!(actions(&both, stream, true), [(Kind::Stream, Action::Keep)]);
}

fn stream(settings: &str) -> String {
    format!("streams: {{a: {{{settings}}}}}")
}

#[test]
fn partitions_are_added_or_kept_and_never_removed() {
    let topic = stream("partitions: 4");
    for (before, after, action) in [
        (&topic, "partitions: 4", Action::Keep),
        (&topic, "", Action::Keep),
        (&topic, "partitions: 8", Action::Change),
        (&stream(""), "partitions: 4", Action::Change),
    ] {
        assert_eq!(actions(before, &stream(after), false), [(Kind::Stream, action)], "{after}");
    }
    assert!(refusal(&topic, &stream("partitions: 3"), false).contains("can only be added"));
    assert!(refusal("", &stream("partitions: 4, shards: 5"), false).contains("cannot have more shards"));
}

#[test]
fn only_a_topic_keeps_records_without_a_limit_and_a_new_limit_is_a_loss() {
    let unlimited = stream("partitions: 1, retention: unlimited");
    for retention in ["unlimited", "2y"] {
        assert!(refusal("", &stream(&format!("retention: {retention}")), false).contains("only a topic"));
    }
    let step = plan(&unlimited, &stream("retention: 10y"), false).unwrap().steps.remove(0);
    assert!(step.loss.is_some());
    assert_eq!(step.changes[0].before.as_deref(), Some("unlimited"));
    assert!(plan(&stream("partitions: 1"), &unlimited, false).unwrap().steps[0].loss.is_none());
}

#[test]
fn a_file_that_does_not_name_the_cleanup_policy_keeps_it_and_its_records() {
    let compacted = stream("partitions: 1, kafka_settings: {cleanup.policy: compact, segment.ms: 5}");
    for after in ["", "retention: unlimited", "kafka_settings: {segment.ms: 5}"] {
        assert_eq!(actions(&compacted, &stream(after), true), [(Kind::Stream, Action::Keep)], "{after}");
    }
    assert!(refusal(&compacted, &stream("retention: 7d"), false).contains("compact,delete"));
    let deleting = stream("kafka_settings: {cleanup.policy: 'compact,delete'}");
    assert!(plan(&compacted, &deleting, false).unwrap().steps[0].loss.is_some());
    let misspelt = stream("partitions: 1, kafka_settings: {cleanup.polcy: compact}");
    assert!(refusal(&stream(""), &misspelt, false).contains("check the spelling"));
    let on_demand = stream("partitions: 2, mode: on-demand, kafka_settings: {cleanup.policy: compact}");
    assert!(refusal("", &on_demand, false).contains("cannot be on-demand"));
    assert!(refusal("", &deleting, false).contains("needs `partitions`"));
    let native = stream("kafka_settings: {cleanup.policy: 'compact,delete', retention.ms: 1}");
    assert!(refusal(&compacted, &native, false).contains("as `retention`"));
}

#[test]
fn a_deferred_retention_stays_until_the_file_changes_the_cleanup_policy() {
    let deferring = stream("partitions: 1, kafka_settings: {cleanup.policy: compact, retention.ms: 172800000}");
    assert_eq!(actions(&deferring, &stream(""), true), [(Kind::Stream, Action::Keep)]);
    let deleting = stream("retention: 7d, kafka_settings: {cleanup.policy: 'compact,delete'}");
    let step = plan(&deferring, &deleting, false).unwrap().steps.remove(0);
    assert!(step.loss.is_some() && step.after["kafka_settings"]["retention.ms"].is_null());
}

#[test]
fn a_deferred_retention_is_rounded_as_in_the_kafka_api() {
    let deferring =
        |ms: &str| stream(&format!("partitions: 1, kafka_settings: {{cleanup.policy: compact, retention.ms: '{ms}'}}"));
    for (given, stored) in [("1", Some("86400000")), ("86400001", Some("90000000")), ("-1", None)] {
        let file = deferring(given);
        let step = plan("", &file, false).unwrap().steps.remove(0);
        assert_eq!(step.after["kafka_settings"]["retention.ms"].as_str(), stored);
        assert_eq!(actions(&file, &file, false), [(Kind::Stream, Action::Keep)]);
    }
    assert!(refusal("", &deferring("-2"), false).contains("retention.ms=-2"));
}

#[test]
fn an_empty_list_never_grants_a_key_everything() {
    let key = |settings: &str| format!("access_keys: {{k: {{secret: {{env: SET}}, {settings}}}}}");
    for empty in ["allow: []", "allow: ''", "allow: null"] {
        assert_eq!(plan("", &key(empty), false).unwrap().steps[0].after["restricted"], true, "{empty}");
    }
    for empty in ["streams: []", "streams: ','", "groups: null"] {
        assert!(refusal("", &key(empty), false).contains("is empty"), "{empty}");
    }
    assert!(refusal("", &key("expires: 90d"), false).contains("write a date"));
    let role = "roles: {r: {issuer: kubernetes, audience: a, subjects: app, claims: {groups: []}}}";
    assert!(refusal("", role, false).contains("has no pattern"));
}

#[test]
fn a_key_exports_and_prunes_only_its_own_names_of_every_kind() {
    let mut present = Present::default();
    for team in ["a-x", "b-x"] {
        for kind in Kind::ALL.into_iter().filter(|kind| !kind.is_key()) {
            let name =
                if matches!(kind, Kind::Consumer | Kind::Group) { format!("{team}/reader") } else { team.to_owned() };
            present.entries.insert((kind, name), serde_json::json!({"stream": team, "into": team}));
        }
    }
    present.caller =
        Some(thalweg_client::AccessKeyDescription { streams: Some(["a-*".to_owned()].into()), ..Default::default() });
    let steps = Plan::new(&Definitions::default(), &present, true).unwrap().steps;
    assert!(steps.len() >= 10 && steps.iter().all(|step| step.name.starts_with("a-x")));
    assert!(!present.to_file().contains("b-x"));
}

const COMPACTED: &str = "streams: {t: {partitions: 1, kafka_settings: {cleanup.policy: compact}}, other: {}}";

#[test]
fn enabling_compaction_counts_as_a_loss_and_cannot_be_undone() {
    let deleting = COMPACTED.replace("compact", "delete");
    assert!(plan(&deleting, COMPACTED, false).unwrap().steps.iter().any(|step| step.loss.is_some()));
    assert!(refusal(COMPACTED, &deleting, false).contains("`compact` cannot be removed"));
}

#[test]
fn a_new_reader_of_a_compacted_topic_needs_a_start() {
    for reader in ["groups: {t/g: {FROM}}", "queues: {q: {stream: t, FROM}}"] {
        let oldest = reader.replace("FROM", "from: oldest");
        assert!(refusal(COMPACTED, &oldest, false).contains("start at `latest`"));
        assert!(refusal("", &format!("{COMPACTED}\n{oldest}"), false).contains("start at `latest`"));
        assert!(plan(COMPACTED, &reader.replace("FROM", "from: latest"), false).is_ok());
    }
}

#[test]
fn a_compacted_topic_cannot_be_the_output_of_a_trigger_or_a_schedule() {
    for writer in [
        "triggers: {w: {stream: other, function: 'http://mail:8080', dead_letters: t}}",
        "schedules: {w: {query: SELECT 1, every: 1m, into: t}}",
    ] {
        assert!(refusal(COMPACTED, writer, false).contains("cannot both be compacted"));
        let before = format!("{}\n{writer}", COMPACTED.replace("compact", "delete"));
        assert!(refusal(&before, COMPACTED, false).contains("cannot both be compacted"));
    }
}

#[test]
fn a_quota_releases_its_prefix_before_another_takes_it() {
    let file = |[a, b, c]: [&str; 3]| format!("quotas: {{a: {{prefix: {a}}}, b: {{prefix: {b}}}, c: {{prefix: {c}}}}}");
    let steps = plan(&file(["p-", "q-", "r-"]), &file(["q-", "r-", "s-"]), false).unwrap().steps;
    assert_eq!(Vec::from_iter(steps.iter().map(|step| step.name.as_str())), ["c", "b", "a"]);
}

#[test]
fn only_an_explicit_mode_reduces_encryption_and_that_is_a_loss() {
    let file = |mode: &str| format!("encryption: {{default: {{mode: {mode}}}}}");
    for (before, after, is_loss) in
        [("off", "marked", false), ("marked", "all", false), ("all", "marked", true), ("marked", "false", true)]
    {
        assert_eq!(plan(&file(before), &file(after), false).unwrap().steps[0].loss.is_some(), is_loss, "{after}");
    }
    assert_eq!(actions(&file("all"), "encryption: {}", true), []);
    assert!(refusal(&file("all"), "encryption: {default: {}}", false).contains("`mode` is missing"));
}

#[test]
fn a_job_that_the_nodes_would_refuse_is_refused_by_the_plan() {
    for (section, settings, reason) in [
        ("triggers", "function: 'http://f', window: 10min", "the window is"),
        ("triggers", "function: 'http://f', call_timeout: 1h", "the call timeout is"),
        ("triggers", "function: 'http://f', dead_letters: b, window: 5s, max_age: 1s", "longer than the window"),
        ("triggers", "function: 'http://f', dead_letters: a", "its own dead letters"),
        ("queues", "visibility: 13h", "visibility"),
        ("queues", "delay: 13h", "delay"),
        ("deliveries", "to: 'file:///a', every: 2d", "every"),
        ("deliveries", "to: 'file:///a', key: [id]", "`key` has no effect"),
        ("deliveries", "to: 'file:///a', continue_from: old", "requires a PostgreSQL or Iceberg table"),
        ("deliveries", "to: 'file:///a', continue_from: old, from: latest", "omit `from`"),
    ] {
        let text = refusal("", &format!("streams: {{a: , b: }}\n{section}: {{j: {{stream: a, {settings}}}}}"), false);
        assert!(text.contains(reason), "{text}");
    }
}

#[test]
fn other_values_that_the_nodes_would_refuse_are_refused_by_the_plan() {
    for (file, reason) in [
        ("streams: {a: {max_record_size: 20MiB}}", "between 1KiB and 10MiB"),
        ("streams: {a: {max_size: 1kB}}", "size limit"),
        ("streams: {a: {tags: {'aws:x': y}}}", "`aws:`"),
        ("connections: {c: {url: 'host:80'}}", "not a valid service URL"),
        ("connections: {c: {url: 'postgres://host?sslmode=off'}}", "sslmode"),
        ("functions: {f: {url: 'host:80'}}", "not a valid service URL"),
        ("functions: {f: {call_timeout: 1h}}", "the function timeout"),
    ] {
        let text = refusal("", file, false);
        assert!(text.contains(reason), "{text}");
    }
}

#[test]
fn the_name_of_a_kafka_group_is_refused_by_the_plan() {
    let present = Present { kafka_groups: vec!["a/g".to_owned()], ..Present::default() };
    let file = Definitions::parse("streams: {a: }\ngroups: {a/g: }", &()).unwrap();
    assert!(Plan::new(&file, &present, false).err().unwrap()[0].text.contains("Kafka group"));
}
