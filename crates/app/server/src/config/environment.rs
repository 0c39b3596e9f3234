//! The environment variables that are settings of a node.

const PREFIX: &str = "thalweg_";
/// Variables of the prefix that are not a node's settings.
const NOT_SETTINGS: [&str; 13] = [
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
    "plant",
    "chaos_required",
    "chaos_inside",
];

/// The keys of settings, with the texts of their variables. This excludes the variables of the client, and those with
/// which Kubernetes describes a service called `thalweg` (`THALWEG_SERVICE_HOST`, `THALWEG_PORT_4567_TCP`).
pub(super) fn settings() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, text)| {
        let (name, text) = (name.to_string_lossy().trim().to_lowercase(), text.to_string_lossy().into_owned());
        let key = name.strip_prefix(PREFIX).filter(|key| !key.is_empty())?;
        let is_of_dev = key == "dev" || key.starts_with("dev_");
        let is_setting = !is_of_dev && !NOT_SETTINGS.contains(&key) && !is_by_kubernetes(key, &text);
        is_setting.then(|| (key.strip_prefix("tls_").map_or_else(|| key.to_owned(), |key| format!("tls.{key}")), text))
    })
}

fn is_by_kubernetes(key: &str, text: &str) -> bool {
    let numbered = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    key == "service_host"
        || key.starts_with("service_port")
        || key.strip_prefix("port_").is_some_and(numbered)
        || (key == "port" && text.contains("://"))
}
