//! The binary as a shell sees it, without a cluster: help, exit codes, messages, streams.

use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Runs the binary with an endpoint that refuses connections.
fn thalweg(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    let command = command.args(arguments).env("THALWEG_ENDPOINT", "127.0.0.1:1").env("COLUMNS", "100");
    command.stdin(Stdio::null()).output().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

#[test]
fn help_is_what_was_agreed() {
    let help = thalweg(&["--help"]);
    assert_eq!(help.status.code(), Some(0));
    let path = std::path::PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this"))
        .join("tests/golden/help.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &help.stdout).unwrap();
    }
    let golden = std::fs::read_to_string(path).unwrap();
    assert_eq!(text(&help.stdout), golden, "when this is intended: UPDATE_GOLDEN=1 cargo test -p thalweg");
}

#[test]
fn a_cluster_that_is_not_there_is_exit_code_6_and_names_the_next_step() {
    let output = thalweg(&["stream", "ls", "--timeout", "300ms"]);
    assert_eq!(output.status.code(), Some(6), "{output:?}");
    assert!(text(&output.stderr).contains("thalweg dev"), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
}

#[test]
fn a_command_says_what_it_waits_for_and_ends_in_the_time_that_it_was_given() {
    for arguments in [&["put", "orders", "x"][..], &["stream", "create", "orders"], &["tail", "orders"]] {
        let begun = Instant::now();
        let output = thalweg(&[arguments, &["--timeout", "5s"]].concat());
        // A loaded machine may take some seconds more, but not the 30 that a record is tried otherwise.
        assert!(begun.elapsed() < Duration::from_secs(29), "{arguments:?} took {:?}", begun.elapsed());
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(6), ""), "{output:?}");
        let first = text(&output.stderr).lines().next().unwrap();
        assert!(first.contains("`orders`") && first.contains("cannot connect to 127.0.0.1:1"), "{output:?}");
    }
}

#[test]
fn an_address_that_cannot_be_used_is_shown_with_where_it_came_from() {
    let refusal = |endpoint: &str, arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        let output = command.args(["stream", "ls"]).args(arguments).env("THALWEG_ENDPOINT", endpoint).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        text(&output.stderr).to_owned()
    };
    assert!(refusal("ho\u{200b}st:1", &[]).contains("THALWEG_ENDPOINT: `ho\\u{200b}st:1` is not an endpoint"));
    assert!(refusal("https://host:1/path", &[]).contains("is not an endpoint"));
    assert!(refusal("https://host:1", &["--tls-key", "key.pem"]).contains("needs --tls-certificate"));
    assert!(refusal("host:1", &["--endpoint", ""]).contains("--endpoint is empty"));
}

#[test]
fn mistakes_are_shown_without_what_was_not_typed_and_with_what_cannot_be_seen() {
    let output = thalweg(&["tail", "orders", "--bogus"]);
    assert!(text(&output.stderr).contains("Usage: thalweg tail <STREAM>"), "{output:?}");
    let output = thalweg(&["stream", "describe", "or\rders"]);
    assert!(!text(&output.stderr).contains('\r') && text(&output.stderr).contains("or\\rders"), "{output:?}");
}

#[test]
fn certificates_are_accepted_by_openssl_for_their_purpose_and_no_other() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("certs");
    let create = ["certs", "create", "--node", "node-1.example.com,10.0.0.1", "--client", "app", "--dir"];
    let made = thalweg(&[&create[..], &[dir.to_str().unwrap()]].concat());
    assert_eq!((made.status.code(), text(&made.stdout).lines().count()), (Some(0), 2), "{made:?}");
    let accepted = |purpose: &str, name: &str| {
        let arguments = ["verify", "-x509_strict", "-purpose", purpose, "-CAfile", "authority.pem", name];
        Command::new("openssl").args(arguments).current_dir(&dir).output().map(|output| output.status.success())
    };
    if accepted("any", "authority.pem").is_ok() {
        let (node, app) = ("node-1.example.com.pem", "app.pem");
        let purposes = [("sslserver", node), ("sslclient", node), ("sslclient", app), ("sslserver", app)];
        let verdicts = purposes.map(|(purpose, name)| accepted(purpose, name).unwrap());
        assert_eq!(verdicts, [true, true, true, false]);
    } else {
        crate::notice::not_tested("the purposes of certificates", "`openssl` is not on the PATH");
    }
    let renewed = thalweg(&["certs", "renew", "--dir", dir.to_str().unwrap()]);
    assert_eq!((renewed.status.code(), text(&renewed.stdout).lines().count()), (Some(0), 2), "{renewed:?}");
}

#[test]
fn wrong_arguments_are_exit_code_2() {
    for arguments in
        [&["stream"][..], &["put"], &["tail", "orders", "--from", "recently"], &["server", "--node-id", "0"]]
    {
        assert_eq!(thalweg(arguments).status.code(), Some(2), "{arguments:?}");
    }
}

#[test]
fn deleting_without_a_terminal_needs_yes() {
    let output = thalweg(&["stream", "delete", "orders"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("--yes"), "{output:?}");
}

#[test]
fn a_server_without_an_id_says_which_setting_is_missing() {
    let output = thalweg(&["server", "--data-dir", "/nonexistent"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("--node-id"), "{output:?}");
}

#[test]
fn settings_in_the_environment_are_read_as_what_they_are() {
    let refusal_with = |variables: &[(&str, &str)]| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(["server", "--node-id", "1", "--data-dir"]).arg(dir.path());
        for port in ["--public-address", "--peer-address", "--admin-address"] {
            command.args([port, "127.0.0.1:0"]);
        }
        // Kubernetes sets such variables for a service of this name. They are not settings.
        command.env("THALWEG_SERVICE_HOST", "10.0.0.1").env("THALWEG_PORT", "tcp://10.0.0.1:4567");
        command.env("THALWEG_ACCOUNT", "123456789012").envs(variables.iter().copied());
        text(&command.stdin(Stdio::null()).output().unwrap().stderr).to_owned()
    };
    let error = refusal_with(&[("THALWEG_ACCOUNT", "123")]);
    assert!(error.contains("`account` must have 12 digits"), "{error}");
    let error = refusal_with(&[("THALWEG_TLS_CERTIFICATE", "/nowhere.pem"), ("THALWEG_TLS_KEY", "/nowhere.key")]);
    assert!(error.contains("the TLS certificate in /nowhere.pem"), "{error}");
    let error = refusal_with(&[("THALWEG_PEER_ADRESS", "10.0.0.1:1")]);
    assert!(error.contains("did you mean `peer_address`?"), "{error}");
}

#[test]
fn every_shell_gets_completions_that_know_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let output = thalweg(&["completions", shell]);
        assert_eq!(output.status.code(), Some(0), "{shell}");
        assert!(text(&output.stdout).contains("transfer-leader"), "{shell}");
    }
}

#[test]
fn a_reader_that_goes_away_ends_the_command_quietly() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    let mut child =
        command.args(["completions", "bash"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""));
}

#[test]
fn doctor_in_a_pipe_prints_one_object_a_check() {
    let dir = tempfile::tempdir().unwrap();
    let output = thalweg(&["doctor", "--data-dir", dir.path().to_str().unwrap(), "--port", "0"]);
    let lines: Vec<serde_json::Value> =
        text(&output.stdout).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.len() >= 9, "{output:?}");
    assert!(lines.iter().all(|line| line["check"].is_string() && line["verdict"].is_string()));
}
