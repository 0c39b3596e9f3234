//! Says at the start of a node what others may do with it without credentials, and which setting changes that. Names
//! the files with credentials that others can read.

use std::net::SocketAddr;

use crate::data::private_files::is_public;
use crate::{Auth, Config};

/// The addresses on which a node listens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listening {
    pub(crate) public: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) admin: SocketAddr,
}

/// Logs a warning if other machines may use the node without credentials.
pub(crate) fn warn(config: &Config, listening: Listening) {
    let open = open_to_others(config, listening);
    if !open.is_empty() {
        tracing::warn!("ports are open to other machines without authentication: {}", open.join("; "));
    }
}

/// Logs a warning for each file with a secret that every user of this machine can read. In a pod of Kubernetes there are
/// no other users, and secrets are often mounted with such modes.
pub(crate) fn warn_of_files(config: &Config) {
    if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        return;
    }
    let files = [
        ("sealing_key_file", config.sealing_key_file.as_ref()),
        ("encryption_key_file", config.encryption_key_file.as_ref()),
        ("access_key_file", config.access_key_file.as_ref()),
        ("metrics_token_file", config.metrics_token_file.as_ref()),
        ("tls.key", config.tls.as_ref().map(|tls| &tls.key)),
    ];
    let given = files.into_iter().filter_map(|(setting, file)| Some((setting, file?)));
    for (setting, file) in given.filter(|(_, file)| is_public(file) == Some(true)) {
        let file = file.display();
        tracing::warn!(
            "every user of this machine can read `{setting}` {file}: restrict access with `chmod o= {file}`"
        );
    }
}

fn open_to_others(config: &Config, Listening { public, peer, admin }: Listening) -> Vec<String> {
    let is_reachable = |address: SocketAddr| !address.ip().to_canonical().is_loopback();
    let has_authority = config.tls.as_ref().is_some_and(|tls| tls.authority.is_some());
    let ports = [
        (
            public,
            config.auth == Auth::Required,
            "lets anyone read, write and delete all streams (set `auth` to `required`)",
        ),
        (
            peer,
            has_authority,
            "gives anyone control of the cluster (set `tls.authority`, or let only the other nodes reach it)",
        ),
        (admin, config.metrics_token_file.is_some(), "lets anyone read the metrics (set `metrics_token_file`)"),
    ];
    let open = ports.into_iter().filter(|(address, is_closed, _)| is_reachable(*address) && !is_closed);
    open.map(|(address, _, effect)| format!("{address} {effect}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_open_is_named_with_the_setting_that_closes_it() {
        let listening = |host: &str| {
            let at = |port: u16| format!("{host}:{port}").parse().unwrap();
            Listening { public: at(4567), peer: at(4568), admin: at(4569) }
        };
        assert_eq!(open_to_others(&Config::default(), listening("127.0.0.1")), [""; 0]);
        let open = open_to_others(&Config::default(), listening("0.0.0.0"));
        assert_eq!(open.len(), 3);
        for (line, setting) in open.iter().zip(["`auth`", "`tls.authority`", "`metrics_token_file`"]) {
            assert!(line.contains(setting), "{line}");
        }
        let secure = Config { auth: Auth::Required, metrics_token_file: Some("token".into()), ..Config::default() };
        assert_eq!(open_to_others(&secure, listening("[::]")).len(), 1);
    }
}
