//! Clients that have only a token work across the expiries of their sessions. `tests/oidc` has AWS's and Kafka's clients.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use thalweg_client::{
    Client, CreateStream, Credentials, KeyOptions, KeyPatch, NewAccessKey, Reason, Secret, StreamName, TrustRule,
};
use thalweg_test_cluster::{ClusterOptions, Load, LoadOptions, Tail, TestCluster, eventually, history};

const PATIENCE: Duration = Duration::from_secs(120);
const SECRET: &str = "a-secret-that-only-these-tests-know-0000";

/// Runs the issuer for tests, whose keys are in `folder`.
fn issuer(folder: &Path, arguments: &[&str]) -> String {
    let program = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("../support/issuer.py");
    let output = Command::new("python3").arg(program).arg(folder).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// A node with the role `app`, and the client of its administrator.
async fn start(folder: &Path, session_duration: &str) -> (TestCluster, Client) {
    let key_file = folder.join("administrator");
    std::fs::write(&key_file, format!("aws_access_key_id = admin\naws_secret_access_key = {SECRET}\n")).unwrap();
    let options = ClusterOptions::new(env!("CARGO_BIN_EXE_test-node"))
        .nodes(1)
        .set("THALWEG_AUTH", "required")
        .set("THALWEG_ACCESS_KEY_FILE", key_file.to_str().unwrap())
        .set("THALWEG_OIDC_ISSUERS", &issuer(folder, &["setting"]))
        .set("THALWEG_SESSION_DURATION", session_duration);
    let cluster = TestCluster::start(options).await.unwrap();
    let admin = cluster.client().with_credentials(Credentials::new("admin", Secret::new(SECRET)));
    let rule = TrustRule {
        issuer: "https://issuer.test".to_owned(),
        audience: "thalweg".to_owned(),
        subjects: ["app".to_owned()].into(),
        ..TrustRule::default()
    };
    let create = async || {
        admin.cluster().create_role("app", rule.clone(), NewAccessKey::default(), KeyOptions::default()).await.ok()
    };
    eventually("the role is created", PATIENCE, create).await.unwrap();
    (cluster, admin)
}

/// Waits until the cluster refuses the session that a client has now.
async fn await_expiry(client: &Client) {
    let (id, secret) = eventually("a session", PATIENCE, async || client.credentials()?.key()).await.unwrap();
    let copy = client.with_credentials(Credentials::new(id, secret));
    let refused = async || copy.cluster().describe().await.err().filter(|error| error.to_string().contains("expired"));
    eventually("the session expires", PATIENCE, refused).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_and_a_tail_lose_nothing_across_two_expiries() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, admin) = start(dir.path(), "4s").await;
    let stream: StreamName = "orders".parse().unwrap();
    admin.streams().create(&stream, CreateStream::default()).await.unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, issuer(dir.path(), &["token"])).unwrap();
    let client = cluster.client().with_credentials(Credentials::from_token_file(&file, None));
    let tail = Tail::start(&client, &stream).await.unwrap();
    let load = Load::start(&client, &stream, LoadOptions { records_per_tick: 1, ..LoadOptions::default() });
    for _ in 0..2 {
        await_expiry(&client).await;
        load.wait_acked(50).await.unwrap();
    }
    let written = load.stop().await.unwrap();
    assert_eq!(written.failures(), Vec::<String>::new());
    assert_eq!(history::check(&written, &tail.finish(&written).await.unwrap()), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reads_its_file_again_after_a_refusal_and_after_its_session_was_ended() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, admin) = start(dir.path(), "1h").await;
    let file = dir.path().join("token");
    let client = cluster.client().with_credentials(Credentials::from_token_file(&file, Some("app".to_owned())));
    for (token, expected) in [("\n".to_owned(), "is empty"), (issuer(dir.path(), &["token", "sub=other"]), "(`sub`)")] {
        std::fs::write(&file, token).unwrap();
        let error = client.cluster().describe().await.unwrap_err();
        assert!(error.reason() == Some(Reason::Unauthenticated) && error.to_string().contains(expected), "{error}");
    }
    std::fs::write(&file, issuer(dir.path(), &["token"])).unwrap();
    client.cluster().describe().await.unwrap();
    let first = client.credentials().unwrap().key();
    admin.cluster().rotate_access_key("app", KeyPatch::default()).await.unwrap();
    let is_replaced = async || {
        client.cluster().describe().await.unwrap();
        (client.credentials()?.key() != first).then_some(())
    };
    eventually("the client has a new session", PATIENCE, is_replaced).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_exchange_of_sts_needs_no_signature() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, _) = start(dir.path(), "1h").await;
    let token = issuer(dir.path(), &["token"]);
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    for (query, action, expected) in [
        ("", "AssumeRoleWithWebIdentity", "<AccessKeyId>app@"),
        ("", "GetCallerIdentity", "MissingAuthenticationToken"),
        ("?Action=GetCallerIdentity", "AssumeRoleWithWebIdentity", "MissingAuthenticationToken"),
    ] {
        let role = "arn:aws:iam::000000000000:role/app";
        let form = [("Action", action), ("RoleArn", role), ("RoleSessionName", "pod"), ("WebIdentityToken", &token)];
        let response =
            http.post(format!("http://{}/{query}", cluster.endpoints()[0])).form(&form).send().await.unwrap();
        let answer = response.text().await.unwrap();
        assert!(answer.contains(expected), "{answer}");
    }
}
