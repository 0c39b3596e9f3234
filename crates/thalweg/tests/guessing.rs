//! The common verbs, lists of all streams, `tail --key` and contexts, with a cluster.

use serde_json::Value;

use crate::with_cluster::{Dev, text};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn objects(dev: &Dev, line: &str) -> Vec<Value> {
    dev.ok(&words(line)).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn groups_of_all_streams_are_listed_each_with_its_own_state() {
    let dev = Dev::start(1, &[]);
    for line in ["stream create a", "topic create b", "group create g --stream a", "group create b g", "produce b x"] {
        dev.ok(&words(line));
    }
    let all = objects(&dev, "group ls");
    let waits = |group: &Value| (group["stream"].clone(), group["health"]["millis_to_loss"].is_number());
    assert_eq!(all.iter().map(waits).collect::<Vec<_>>(), [("a".into(), false), ("b".into(), true)]);
    dev.ok(&words("group describe a/g"));
    assert!(text(&dev.run(&words("group describe g")).stderr).contains("--stream STREAM"));
    dev.ok(&words("group delete g --stream a -y"));
    assert_eq!(
        ["group ls --stream a", "group ls b", "dead-letters ls"].map(|line| objects(&dev, line).len()),
        [0, 1, 0]
    );
}

#[test]
fn create_replaces_nothing_and_change_keeps_what_it_does_not_name() {
    let dev = Dev::start(1, &[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "id int").unwrap();
    let code = |line: &str| {
        let mut command = dev.command(&words(line));
        command.args(["--timeout", "120s"]).stdin(file.reopen().unwrap()).output().unwrap().status.code().unwrap()
    };
    for (noun, rest) in [("function", "f --new-secret"), ("schema", "a/b -"), ("connection", "c --key-id lake")] {
        let codes = ["change", "create", "create", "change", "put"].map(|verb| code(&format!("{noun} {verb} {rest}")));
        assert_eq!(codes, [3, 0, 4, 0, 0], "{noun}");
    }
    assert_eq!(objects(&dev, "function change f --call-timeout 7s")[0]["has_secret"], true);
    assert_eq!(objects(&dev, "function change f --new-secret")[0]["call_timeout_ms"], 7_000);
    assert_eq!(code("connection change c --region eu-west-1"), 0);
    let without_secret = dev.run(&words("connection change c --region us-west-2"));
    assert!(text(&without_secret.stderr).contains("needs the secret again"), "{without_secret:?}");
    let changed = &objects(&dev, "connection describe c")[0];
    assert!(changed["key_id"] == "lake" && changed["region"] == "eu-west-1", "{changed}");
    dev.ok(&words("stream create a"));
    assert_eq!(objects(&dev, "stream change a --retention 2d")[0]["retention_hours"], 48);
}

#[test]
fn a_key_is_found_in_every_shard_whatever_its_characters() {
    let dev = Dev::start(1, &[]);
    dev.ok(&words("stream create orders --shards 2"));
    let keys = ["7", "07", "o'brien\\", "a''b", "' OR 'a' = 'a", "ä\u{a0}%"];
    for key in keys {
        dev.ok(&["put", "orders", r#"{"n":1}"#, "--key", key, "--hash-key", "0"]);
        dev.ok(&["put", "orders", r#"{"n":2}"#, "--key", key, "--hash-key", &u128::MAX.to_string()]);
    }
    let tail = |more: &[&str]| dev.ok(&[&words("tail orders --from oldest --no-follow")[..], more].concat());
    for key in keys {
        assert_eq!(tail(&["--key", key, "--format", "{key}"]), format!("{key}\n{key}\n"));
    }
    assert_eq!(tail(&["--key", "07", "--where", "n > 1", "-n", "1", "--format", "{key}={data.n}"]), "07=2\n");
    for (condition, is_noted) in [("(data.n>1)", true), ("metadata.n>1", false), ("n='data.csv'", false)] {
        let output = dev.run(&["tail", "orders", "--from", "oldest", "--no-follow", "--where", condition]);
        assert_eq!(text(&output.stderr).contains("without the `data.` prefix"), is_noted, "{output:?}");
    }
}

#[test]
fn a_context_names_a_cluster_and_an_endpoint_ignores_the_current_one() {
    let clusters = [("one", Dev::start(1, &[])), ("two", Dev::start(1, &[]))];
    let home = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let mut command = clusters[0].1.command(&words(line));
        command.env("HOME", home.path()).env_remove("THALWEG_ENDPOINT").output().unwrap()
    };
    let code = |line: &str| run(line).status.code().unwrap();
    for (name, dev) in &clusters {
        dev.ok(&["stream", "create", name]);
        assert_eq!(code(&format!("context create {name} --endpoint {}", dev.endpoint())), 0);
    }
    assert_eq!(["context use three", "stream ls --context three", "context use one"].map(code), [3, 3, 0]);
    assert_eq!(
        ["stream describe one", "stream describe two", "--context two stream describe two"].map(code),
        [0, 3, 0]
    );

    let key = home.path().join("key");
    std::fs::write(&key, "").unwrap();
    assert_eq!(code(&format!("context change one --credentials {}", key.display())), 0);
    assert!(text(&run("stream ls").stderr).contains(key.to_str().unwrap()));
    assert_eq!(code(&format!("stream describe two --endpoint {}", clusters[1].1.endpoint())), 0);

    assert_eq!(code("context delete one"), 0);
    assert!(text(&run("context describe").stdout).contains(r#""context":"default""#));
    std::fs::write(home.path().join(".thalweg/contexts.json"), "{\n\"curent\": 1}").unwrap();
    assert!(text(&run("context use two").stderr).contains("line 2"));
}

#[test]
fn a_reset_goes_where_other_commands_go_and_never_guesses() {
    let (one, other) = (Dev::start(1, &[]), Dev::start(1, &[]));
    let port = other.endpoint().rsplit(':').next().unwrap().to_owned();
    let streams = || [&one, &other].map(|dev| objects(dev, "stream ls").len());
    let with_port =
        |line: &str| one.command(&words(line)).env("THALWEG_DEV", "1").env("THALWEG_DEV_PORT", &port).output().unwrap();
    one.ok(&words("stream create a"));
    other.ok(&words("stream create a"));
    assert!(text(&with_port("dev health --if-enabled").stderr).contains(&format!(":{port} is ready")));
    assert!(text(&with_port("dev reset").stderr).contains("nothing was reset"));
    assert_eq!(streams(), [1, 1]);
    one.ok(&words("dev reset"));
    assert_eq!(streams(), [0, 1]);
    one.ok(&["dev", "--port", &port, "reset"]);
    assert_eq!(streams(), [0, 0]);
}
