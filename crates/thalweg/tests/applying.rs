//! `thalweg export` and `thalweg apply`. The streams stay empty, so the receiver gets no call.

use std::net::TcpListener;
use std::process::Output;

use crate::with_cluster::{Dev, text};

const SECRET: &str = "whsec_aHVzaGh1c2hodXNoaHVzaGh1c2hodXNoaHVzaA==";

struct Cluster {
    dev: Dev,
    receiver: TcpListener,
}

impl Cluster {
    fn start() -> Cluster {
        Cluster { dev: Dev::start(1, &[]), receiver: TcpListener::bind("127.0.0.1:0").unwrap() }
    }

    fn url(&self) -> String {
        format!("http://{}", self.receiver.local_addr().unwrap())
    }

    fn everything(&self) -> String {
        include_str!("golden/definitions.yaml").replace("http://RECEIVER", &self.url())
    }

    fn apply(&self, file: impl AsRef<[u8]>, options: &[&str]) -> Output {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("set-up.yaml"), file).unwrap();
        std::fs::write(dir.path().join("secret.txt"), format!("\u{feff}{SECRET}\r\n")).unwrap();
        let mut command = self.dev.command(&["apply", "--timeout", "120s"]);
        command.arg(dir.path().join("set-up.yaml")).args(options).envs([
            ("CONNECTION_LAKE_SECRET", "hush"),
            ("FUNCTION_CLEAN_SECRET", &"hush".repeat(8)),
            ("TRIGGER_CHAT_URL", &format!("{}/hook?token=hush", self.url())),
            ("TRIGGER_CHAT_SECRET", SECRET),
            ("TRIGGER_CHAT_HEADERS_AUTHORIZATION", "Bearer hush"),
        ]);
        let output = command.output().unwrap();
        assert!(!["hush", SECRET].iter().any(|secret| format!("{output:?}").contains(secret)), "{output:?}");
        output
    }

    /// The number of steps.
    fn applied(&self, file: impl AsRef<[u8]>, options: &[&str]) -> usize {
        let output = self.apply(file, options);
        assert!(output.status.success(), "{output:?}");
        text(&output.stdout).lines().count()
    }
}

#[test]
fn an_empty_cluster_exports_the_file_that_it_was_given_however_that_is_saved() {
    let cluster = Cluster::start();
    let file = cluster.everything();
    assert_eq!(cluster.applied(&file, &["--dry-run"]), 14);
    assert_eq!(cluster.applied(&file, &[]), 14);
    assert_eq!(cluster.dev.ok(&["export"]), file);

    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for saved in [windows.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(cluster.applied(saved, &["--prune"]), 0);
    }
    assert_eq!(cluster.applied(file.replace("{env: TRIGGER_CHAT_SECRET}", "{file: secret.txt}"), &[]), 0);
    assert_eq!(cluster.applied(file.replace("{env: ", "{env: UNSET_"), &[]), 0);
}

#[test]
fn changes_are_made_in_place_and_only_a_confirmed_prune_deletes() {
    let cluster = Cluster::start();
    cluster.applied(cluster.everything(), &[]);
    let edits = [
        ("shards: 2", "shards: 3"),
        ("retention: 7d", "retention: 8d"),
        ("team:", "unit:"),
        ("authorization: {env: TRIGGER_CHAT_HEADERS_AUTHORIZATION}", "x-team: {env: TRIGGER_CHAT_HEADERS_X_TEAM}"),
        ("    encryption_key: alias/orders\n", ""),
        ("    delay: 5s\n", ""),
        ("    lanes: 2\n", ""),
        ("    every: 1min\n", ""),
        ("decimal(10,2)", "double"),
        ("eu-west-1", "eu-west-2"),
        ("concurrency: 4", "concurrency: 5"),
    ];
    let changed = edits.iter().fold(cluster.everything(), |file, (old, new)| file.replace(old, new));
    assert_eq!(cluster.applied(changed.replace("{env: TRIGGER_CHAT_HEADERS_X_TEAM}", "sales"), &[]), 8);
    assert_eq!(cluster.dev.ok(&["export"]), changed);

    for (file, options) in
        [("streams: {orders: }", &[][..]), ("streams: {other: }", &["--prune"]), ("", &["--prune", "--yes"])]
    {
        assert_eq!(cluster.apply(file, options).status.code(), Some(2), "{file}");
    }
    assert_eq!(cluster.dev.ok(&["export"]), changed);
    assert_eq!(cluster.applied("streams: {other: }", &["--prune", "--yes"]), 15);
    assert_eq!(cluster.applied("streams: {other: }", &["--prune"]), 0);
}

#[test]
fn the_defaults_of_a_file_are_those_of_the_commands() {
    let cluster = Cluster::start();
    let url = cluster.url();
    for command in [
        "stream create a",
        "function create f",
        "queue create q --stream a",
        "deliver create d --stream a --to file:///d/",
        "trigger create named --stream a --function f --dead-letters b",
        &format!("trigger create emulator --stream a --function {url}"),
        &format!("trigger create hook --stream a --url {url}"),
    ] {
        cluster.dev.ok(&command.split(' ').collect::<Vec<_>>());
    }
    let file = serde_json::json!({
        "streams": {"a": {}},
        "functions": {"f": {}},
        "queues": {"q": {"stream": "a"}},
        "deliveries": {"d": {"stream": "a", "to": "file:///d/"}},
        "triggers": {
            "named": {"stream": "a", "function": "f", "dead_letters": "b"},
            "emulator": {"stream": "a", "function": url},
            "hook": {"stream": "a", "url": url},
        },
    });
    assert_eq!(cluster.applied(file.to_string(), &[]), 0);
}

#[test]
fn a_refusal_names_its_line() {
    let cluster = Cluster::start();
    let unknown = cluster.apply("streams:\n  a:\nqueues:\n  q:\n    stream: b\n", &[]);
    assert!(text(&unknown.stderr).contains("set-up.yaml, line 5: queue `q` needs the stream `b`"), "{unknown:?}");
    assert_eq!(cluster.dev.ok(&["stream", "ls"]), "");
    let by_cluster = cluster.apply("streams:\n  a:\nqueues:\n  q: {stream: a, from: 2200-01-01T00:00:00Z}\n", &[]);
    assert!(text(&by_cluster.stderr).contains("set-up.yaml, line 4: queue `q`"), "{by_cluster:?}");
    assert_eq!(by_cluster.status.code(), Some(2));
}
