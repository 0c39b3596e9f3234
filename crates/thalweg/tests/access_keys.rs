//! Managing access keys and roles, on a node that requires them and has the key `root` from its file.

use std::fs::File;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::with_cluster::text;

const PATIENCE: Duration = Duration::from_secs(120);
/// Credentials are written as `ID:SECRET`. The variable `SECRET` of every command has the value `hush`.
const ROOT: &str = "root:hush";

struct Server {
    dir: TempDir,
    process: Option<Child>,
    endpoint: String,
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE, "{what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

impl Server {
    async fn start() -> Server {
        let mut server = Server { dir: tempfile::tempdir().unwrap(), process: None, endpoint: String::new() };
        server.write_key(ROOT);
        server.restart().await;
        until("the feature level rises", || server.works(ROOT, "access-key update root --description first")).await;
        server
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    async fn restart(&mut self) {
        self.kill();
        self.write("ready", "");
        let mut command = self.command(
            "server --node-id 1 --data-dir data --auth required --access-key-file key --ready-file ready \
             --public-address 127.0.0.1:0 --peer-address 127.0.0.1:0 --admin-address 127.0.0.1:0",
        );
        let log = File::create(self.dir.path().join("log")).unwrap();
        self.process = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
        let ready = || serde_json::from_str::<Value>(&self.read("ready"));
        until("the node is ready", || ready().is_ok()).await;
        self.endpoint = ready().unwrap()["endpoints"][0].as_str().unwrap().to_owned();
    }

    fn write(&self, file: &str, content: &str) {
        std::fs::write(self.dir.path().join(file), content).unwrap();
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    fn write_key(&self, key: &str) {
        let (id, secret) = key.split_once(':').unwrap();
        self.write("key", &format!("AWS_ACCESS_KEY_ID={id}\r\nAWS_SECRET_ACCESS_KEY={secret}\r\n"));
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(line.split(' ')).current_dir(self.dir.path()).stdin(Stdio::null());
        command
    }

    fn run(&self, key: &str, line: &str) -> Output {
        let (id, secret) = key.split_once(':').unwrap();
        let mut command = self.command(&format!("{line} --endpoint {} --timeout 120s", self.endpoint));
        command.envs([("AWS_ACCESS_KEY_ID", id), ("AWS_SECRET_ACCESS_KEY", secret), ("SECRET", "hush")]);
        let output = command.output().unwrap();
        assert!(!format!("{output:?}").contains("hush"), "{line} shows a secret: {output:?}");
        output
    }

    fn works(&self, key: &str, line: &str) -> bool {
        self.run(key, line).status.success()
    }

    fn ok(&self, key: &str, line: &str) -> String {
        let output = self.run(key, line);
        assert!(output.status.success(), "{line}: {output:?}");
        text(&output.stdout).to_owned()
    }

    fn objects(&self, line: &str) -> Vec<Value> {
        self.ok(ROOT, line).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn refused(&self, key: &str, line: &str, why: &str) {
        let output = self.run(key, line);
        assert!(!output.status.success() && format!("{output:?}").contains(why), "{line}: {output:?}");
    }

    /// Applies a file with `--prune`, and returns the steps.
    fn prune(&self, key: &str, file: &str) -> Vec<String> {
        self.write("file", file);
        let steps = self.ok(key, "apply file --prune --yes -o table");
        steps.lines().filter(|line| !line.starts_with(' ')).map(|line| line[2..].to_owned()).collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

#[tokio::test]
async fn a_key_is_changed_used_and_expires_and_its_last_use_survives_a_crash() {
    let mut server = Server::start().await;
    server.prune(ROOT, "streams: {orders: }\naccess_keys: {app: {secret: {env: SECRET}, allow: []}}");
    let last_use = |server: &Server| server.objects("access-key ls")[0]["last_used"].clone();
    assert_eq!(last_use(&server), Value::Null);
    server.refused("app:hush", "tail orders", "does not allow GetRecords");
    server.refused("app:hush", "put orders x", "does not allow PutRecords");
    server.refused("app:hush", "access-key update app --allow write", "not allowed to administer");
    server.ok(ROOT, "access-key update app --allow write --admin --expires 2d");
    server.ok("app:hush", "put orders x");
    for option in ["--unrestricted", "--expires never", "--expires 3d"] {
        server.refused("app:hush", &format!("access-key update app {option}"), "may not change its own");
    }
    until("the use is recorded", || last_use(&server).is_string()).await;
    assert!(text(&server.run(ROOT, "status").stdout).contains("`app` is in use, and expires in"));

    server.ok(ROOT, "access-key update app --expires now");
    server.restart().await;
    assert!(last_use(&server).is_string());
    server.refused("app:hush", "put orders x", "`app` expired at");
    server.refused(ROOT, "status", "while it was in use");
}

#[tokio::test]
async fn apply_notices_a_new_secret_and_prunes_only_its_own_keys_of_a_section_in_the_file() {
    let server = Server::start().await;
    server.ok(ROOT, "access-key create");
    server.write("secret", "\u{feff}hush-1\r\n");
    let keys = "access_keys: {app: {secret: {file: secret}, allow: [read, List*], groups: g-*, expires: 2999-01-01}}";
    let roles =
        "roles: {pod: {issuer: kubernetes, audience: thalweg, subjects: ['a:*'], claims: {g: [y, x]}, admin: true}}";
    assert_eq!(server.prune(ROOT, &format!("{keys}\n{roles}")), ["create access key app", "create role pod"]);
    assert!(server.prune(ROOT, &format!("{keys}\n{roles}")).is_empty());
    let exported = server.ok(ROOT, "export");
    assert_eq!(exported.matches("secret: {env: ").count(), 1, "{exported}");
    assert!(server.prune(ROOT, &exported).is_empty());
    server.ok("app:hush-1", "stream ls");

    server.write("secret", "hush-2");
    assert_eq!(server.prune(ROOT, keys), ["change access key app"]);
    server.ok("app:hush-2", "stream ls");
    server.refused("app:hush-1", "stream ls", "wrong secret");
    assert!(server.prune(ROOT, roles).is_empty());
    assert_eq!(server.prune(ROOT, &format!("access_keys: {{}}\n{roles}")), ["delete access key app"]);
    assert_eq!(server.objects("access-key ls").len(), 2);
}

#[tokio::test]
async fn a_policy_of_another_team_does_not_bring_its_stream_into_export_or_prune() {
    let server = Server::start().await;
    let statement = json!({
        "Effect": "Allow",
        "Principal": {"AWS": ["arn:aws:iam::000000000000:user/a", "arn:aws:iam::000000000000:user/guest"]},
        "Action": "kinesis:*",
        "Resource": "arn:aws:kinesis:us-east-1:000000000000:stream/b-pay",
    });
    let file = json!({
        "access_keys": {
            "a": {"secret": {"env": "SECRET"}, "allow": "*", "streams": "a-*"},
            "guest": {"secret": {"env": "SECRET"}, "allow": "List*"},
        },
        "streams": {"a-x": {}, "a-old": {}, "b-pay": {"policy": {"Version": "2012-10-17", "Statement": [statement]}}},
        "groups": {"b-pay/billing": {}},
        "consumers": {"b-pay/audit": {}},
        "queues": {"refunds": {"stream": "b-pay"}},
    });
    server.prune(ROOT, &file.to_string());
    assert!(server.ok("a:hush", "stream ls").contains("b-pay"));
    assert!(!server.ok("a:hush", "export").contains("b-pay"));
    let own = "streams: {a-x: }\ngroups: {b-pay/a-reader: }";
    assert_eq!(server.prune("a:hush", own), ["create group b-pay/a-reader", "delete stream a-old"]);
    assert!(server.prune("a:hush", own).is_empty());
    assert!(server.prune("guest:hush", "streams: {a-x: }").is_empty());
}

#[tokio::test]
async fn a_changed_key_file_retires_the_old_secret_with_or_without_a_restart() {
    let mut server = Server::start().await;
    server.write_key("root:hush-2");
    until("the old secret is retired", || !server.works(ROOT, "access-key ls")).await;
    server.refused("root:hush-2", "access-key update root --new-secret", "change that file instead");

    server.write("key", "");
    until("status reports the file", || {
        text(&server.run("root:hush-2", "status").stdout).contains("cannot read `access_key_file`")
    })
    .await;

    server.kill();
    server.write_key("next:hush-3");
    server.restart().await;
    server.ok("next:hush-3", "access-key ls");
    server.refused("root:hush-2", "access-key ls", "no access key `root`");
}

#[tokio::test]
async fn a_role_is_managed_apart_from_keys_and_the_audit_log_names_what_changed() {
    let server = Server::start().await;
    let create = "role create pod --issuer kubernetes --audience thalweg --subject";
    server.refused(ROOT, &format!("{create} *"), "every subject");
    server.ok(ROOT, &format!("{create} app --allow read"));
    server.ok(ROOT, "role update pod --claim groups=ops --end-sessions");
    let role = &server.objects("role ls")[0];
    assert_eq!((&role["subjects"], &role["claims"]), (&json!(["app"]), &json!({"groups": ["ops"]})));
    server.refused("pod:any", "stream ls", "is a role");
    server.refused(ROOT, "role delete root", "does not exist");
    server.ok(ROOT, "role delete pod");

    let key = format!("access key {}", server.objects("access-key create")[0]["id"].as_str().unwrap());
    server.prune(ROOT, "connections: {lake: {region: eu-west-1}}\nstreams: {s: }\nqueues: {mail: {stream: s}}");
    for (action, about) in [
        ("DeleteAccessKey", "role pod"),
        ("CreateAccessKey", &key),
        ("PutPlace", "connection lake"),
        ("CreateQueue", "queue mail"),
    ] {
        until(about, || server.read("log").lines().any(|line| line.contains(action) && line.contains(about))).await;
    }
    assert!(!server.read("log").contains("hush"));
}

#[tokio::test]
async fn the_audit_log_has_a_denied_quota_command_and_no_change_that_nobody_made() {
    let server = Server::start().await;
    server.prune(ROOT, "access_keys: {team: {secret: {env: SECRET}, streams: ['a-*']}}");
    server.refused("team:hush", "stream ls", "lists the action in `--allow`");
    server.refused("team:hush", "quota delete a", "only an administrator");
    let is_audited =
        |action: &str| server.read("log").lines().any(|line| line.contains("thalweg::audit") && line.contains(action));
    until("the denial is logged", || is_audited("ListQuotas")).await;
    assert!(!is_audited("UpdateAccount"), "{}", server.read("log"));
}

#[tokio::test]
async fn the_status_and_the_export_of_a_team_add_no_denial_to_the_audit_log() {
    let server = Server::start().await;
    let key = |allow: &str| json!({"secret": {"env": "SECRET"}, "streams": "a-*", "allow": allow});
    let keys = json!({"team-all": key("*"), "team-lists": key("List*"), "team-writes": key("write")});
    server.prune(ROOT, &json!({"access_keys": keys, "streams": {"a-camera": {"video": true}}}).to_string());
    for key in ["team-all:hush", "team-lists:hush", "team-writes:hush"] {
        assert!(text(&server.run(key, "status -o table").stdout).contains("none visible to this access key"));
    }
    assert!(server.ok("team-all:hush", "export").contains("a-camera"));
    server.refused("team-all:hush", "admin events", "not allowed to administer");
    until("a real denial is logged", || server.read("log").contains("ListEvents")).await;
    let log = server.read("log");
    let mut of_teams = log.lines().filter(|line| line.contains("thalweg::audit") && line.contains("team-"));
    assert!(of_teams.all(|line| line.contains("CreateAccessKey") || line.contains("ListEvents")), "{log}");
}

#[tokio::test]
async fn a_dry_run_finds_the_streams_that_a_quota_would_refuse() {
    let server = Server::start().await;
    let keys = "access_keys: {team: {secret: {env: SECRET}, streams: 'a-*', allow: '*'}}";
    let quotas = "quotas: {a: {prefix: a-, max_streams: 2, max_shards: 3}}";
    server.prune(ROOT, &format!("{keys}\n{quotas}\nstreams: {{a-x: {{shards: 2}}}}"));
    for (key, file, why) in [
        ("team:hush", "streams: {a-y: {}, a-z: {}}", "`a-z`: quota `a` limits the number of streams to 2"),
        ("team:hush", "streams: {a-x: {shards: 4}}", "shards to 3, with 2 in use and 2 more"),
        ("team:hush", "streams: {a-y: {mode: on-demand, warm_throughput: 5}}", "and 5 more"),
        (ROOT, "quotas: {a: {prefix: a, max_shards: 2}}\nstreams: {a-y: {}}", "shards to 2, with 2 in use"),
    ] {
        server.write("file", file);
        server.refused(key, "apply file --dry-run", why);
    }
    assert_eq!(server.prune("team:hush", "streams: {a-a: {shards: 2}, a-x: {shards: 1}}").len(), 2);
}
