//! The environment variables that are settings of a node.

const PREFIX: &str = "thalweg_";
/// Variables of the prefix that are not a node's settings.
const NOT_SETTINGS: [&str; 17] = [
    "context",
    "endpoint",
    "compression",
    "credentials",
    "role",
    "token_file",
    "cache",
    "log",
    "bench",
    "bin",
    "old_bin",
    "check",
    "releases",
    "no_install",
    "plant",
    "chaos_required",
    "chaos_inside",
];

/// The keys of settings, with the texts of their variables. This excludes the variables of the client, and those with
/// which Kubernetes describes a service called `thalweg` (`THALWEG_SERVICE_HOST`, `THALWEG_PORT_4567_TCP`).
pub(super) fn settings() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, text)| {
        let text = text.to_string_lossy().into_owned();
        Some((setting_key(&name.to_string_lossy(), &text)?, text))
    })
}

fn setting_key(name: &str, text: &str) -> Option<String> {
    let name = name.trim().to_lowercase();
    let key = name.strip_prefix(PREFIX).filter(|key| !key.is_empty())?;
    let is_of_dev = key == "dev" || key.starts_with("dev_");
    let is_setting = !is_of_dev && !NOT_SETTINGS.contains(&key) && !is_by_kubernetes(key, text);
    is_setting.then(|| key.strip_prefix("tls_").map_or_else(|| key.to_owned(), |key| format!("tls.{key}")))
}

fn is_by_kubernetes(key: &str, text: &str) -> bool {
    let numbered = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    key == "service_host"
        || key.starts_with("service_port")
        || key.strip_prefix("port_").is_some_and(numbered)
        || (key == "port" && text.contains("://"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `make` passes its variables on to the nodes that it starts, which would refuse them as unknown settings.
    #[test]
    fn no_variable_of_the_makefile_is_a_setting() {
        let makefile = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../Makefile")).unwrap();
        let words = makefile.split(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
        assert_eq!(Vec::from_iter(words.filter_map(|word| setting_key(word, "1"))), [""; 0]);
        assert_eq!(setting_key("THALWEG_TLS_KEY", "1").unwrap(), "tls.key");
    }
}
