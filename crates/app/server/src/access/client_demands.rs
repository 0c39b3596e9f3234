//! What this node demands of its clients: what its own settings say, or else what its cluster demands.
//!
//! The default of each setting is to demand nothing. So a node on which a setting was forgotten would open a cluster
//! that is closed everywhere else. Such a node [demands what the cluster does](thalweg_catalog::Demands), and reports
//! the setting as a problem. A node whose setting is `optional` serves all clients, because a running cluster is changed
//! in this way.

use std::sync::Arc;

use thalweg_access::Auth;
use thalweg_catalog::{Catalog, ClientDemands, Demand, Demands, Stance};
use thalweg_controller::{Problems, Topic};
use tokio::sync::watch;

use crate::tls::Tls;
use crate::{ClientTls, Config};

/// What the settings say.
pub(crate) fn of(config: &Config) -> ClientDemands {
    let access_key = match config.auth {
        Auth::Off => Stance::Silent,
        Auth::Optional => Stance::Waived,
        Auth::Required => Stance::Made,
    };
    let (tls, certificate) = match client_tls(config) {
        ClientTls::AsCluster => (Stance::Silent, Stance::Silent),
        ClientTls::Optional => (Stance::Waived, Stance::Waived),
        ClientTls::Required => (Stance::Made, Stance::Waived),
        ClientTls::Certificate => (Stance::Made, Stance::Made),
    };
    ClientDemands { access_key, tls, certificate }
}

/// The setting `tls.clients`.
fn client_tls(config: &Config) -> ClientTls {
    config.tls.as_ref().map_or(ClientTls::AsCluster, |tls| tls.clients)
}

/// Applies the demands of the cluster to new connections, and reports the settings that differ from them. Runs until
/// the node ends.
pub(crate) async fn follow(
    config: Config,
    tls: Option<Tls>,
    mut catalog: watch::Receiver<Arc<Catalog>>,
    problems: Problems,
) {
    loop {
        let demands = catalog.borrow_and_update().demands().clone();
        if let Some(tls) = &tls {
            tls.follow_cluster(&demands);
        }
        problems.set(Topic::Auth, differing_auth(config.auth, &demands));
        problems.set(Topic::TlsClients, differing_tls(&config, &demands));
        if catalog.changed().await.is_err() {
            return;
        }
    }
}

fn differing_auth(auth: Auth, demands: &Demands) -> Option<String> {
    if !demands.contains(Demand::AccessKey) {
        return None;
    }
    match auth {
        Auth::Required => None,
        Auth::Off => Some(
            "`auth` is `off` on this node, but its cluster requires access keys, so this node requires them too: set \
             `auth` to `required`, as on the other nodes"
                .to_owned(),
        ),
        Auth::Optional => Some(
            "`auth` is `optional` on this node, so it accepts clients without an access key, while other nodes reject \
             them: set `auth` to the same value on all nodes"
                .to_owned(),
        ),
    }
}

fn differing_tls(config: &Config, demands: &Demands) -> Option<String> {
    let wanted = ClientTls::of_cluster(demands);
    let (value, needed) = match wanted {
        ClientTls::Certificate => ("certificate", "a certificate"),
        ClientTls::Required => ("required", "TLS"),
        ClientTls::Optional | ClientTls::AsCluster => return None,
    };
    match client_tls(config) {
        own if own == wanted => None,
        ClientTls::Certificate => Some(format!(
            "`tls.clients` is `certificate` on this node, so it rejects clients without a certificate, while other \
             nodes accept them: set `tls.clients` to the same value on all nodes, such as `{value}`"
        )),
        ClientTls::AsCluster if config.tls.is_some() => Some(format!(
            "`tls.clients` is not set on this node, but its cluster requires clients to use {needed}, so this node \
             requires it too: set `tls.clients` to `{value}`, as on the other nodes"
        )),
        _ => Some(format!(
            "this node accepts clients without {needed}, while other nodes reject them: configure a certificate for \
             this node, and set `tls.clients` to `{value}`"
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use thalweg_types::NodeId;

    use super::*;
    use crate::TlsSettings;

    fn config(auth: Auth, clients: Option<ClientTls>) -> Config {
        let tls = clients.map(|clients| TlsSettings { clients, ..TlsSettings::new("cert".into(), "key".into()) });
        Config { auth, tls, ..Config::default() }
    }

    fn demands_of(config: &Config) -> Demands {
        Demands::default().after(&BTreeMap::from([(NodeId(1), of(config))]))
    }

    #[test]
    fn a_setting_that_differs_from_the_cluster_is_named_with_its_remedy() {
        let strict = config(Auth::Required, Some(ClientTls::Certificate));
        let demands = demands_of(&strict);
        let told = |config: &Config| (differing_auth(config.auth, &demands), differing_tls(config, &demands));
        assert_eq!(told(&strict), (None, None));
        for (auth, clients) in [
            (Auth::Off, Some(ClientTls::AsCluster)),
            (Auth::Off, None),
            (Auth::Optional, Some(ClientTls::Optional)),
            (Auth::Optional, Some(ClientTls::Required)),
        ] {
            let (keys, tls) = told(&config(auth, clients));
            assert!(keys.as_ref().is_some_and(|keys| keys.contains("set `auth` to")), "{keys:?}");
            assert!(tls.as_ref().is_some_and(|tls| tls.contains("set `tls.clients` to `certificate`")), "{tls:?}");
        }
        let open = config(Auth::Off, None);
        assert_eq!(
            (differing_auth(open.auth, &demands_of(&open)), differing_tls(&open, &demands_of(&open))),
            (None, None)
        );
    }

    #[test]
    fn a_node_that_is_stricter_than_its_cluster_is_not_told_that_it_is_laxer() {
        let demands = demands_of(&config(Auth::Off, Some(ClientTls::Required)));
        let told = differing_tls(&config(Auth::Off, Some(ClientTls::Certificate)), &demands).unwrap();
        assert!(told.contains("rejects clients without a certificate"), "{told}");
    }
}
