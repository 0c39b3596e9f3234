//! A node gets the settings that its operator wrote, or an error that names the setting and the remedy.

use super::*;

fn file(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

#[test]
fn flags_win_over_the_file() {
    let file = file("node_id = 1\ndata_dir = \"/tmp/x\"\nzone = \"a\"\nnode_dead_after = \"30s\"");
    let config = Config::load(Some(file.path()), &[("zone", "b".to_owned())]).unwrap();
    assert_eq!((config.node_id, config.zone.as_str()), (1.into(), "b"));
    assert_eq!(config.node_dead_after, Duration::from_secs(30));
}

#[test]
fn an_unknown_key_names_the_nearest_known_one() {
    let file = file("node_id = 1\ndata_dri = \"/tmp/x\"");
    let error = Config::load(Some(file.path()), &[]).unwrap_err().to_string();
    assert!(error.contains("unknown key `data_dri`") && error.contains("did you mean `data_dir`?"), "{error}");
}

#[test]
fn a_file_means_the_same_however_an_editor_saved_it() {
    let text = "node_id = 7\r\ndata_dir = \"/tmp/x\"\r\nzone = \"Köln\"\r\n";
    let load = |bytes: &[u8]| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        Config::load(Some(file.path()), &[]).map_err(|error| error.to_string())
    };
    let marked = format!("\u{feff}{text}");
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [marked.as_bytes(), &wide, &wide[2..]] {
        let config = load(bytes).unwrap();
        assert_eq!((config.node_id, config.zone.as_str()), (7.into(), "Köln"));
    }
    let error = load(b"node_id = 7\nzone = \"K\xf6ln\"\n").unwrap_err();
    assert!(error.contains("line 2") && error.contains("save the file as UTF-8"), "{error}");
}

#[test]
fn durations_and_sizes_are_read_with_their_units() {
    let load = |more: &str| {
        let file = file(&format!("node_id = 1\ndata_dir = \"/tmp/x\"\n{more}"));
        Config::load(Some(file.path()), &[]).map_err(|error| error.to_string())
    };
    let config = load("node_dead_after = \"1H\"\ncache_bytes = \"64MiB\"\nhot_tail_bytes = 134217728").unwrap();
    assert_eq!(config.node_dead_after, Duration::from_secs(3_600));
    assert_eq!((config.cache_bytes, config.hot_tail_bytes), (64 << 20, 128 << 20));
    for (wrong, remedy) in [
        ("node_dead_after = \"5M\"", "5min"),
        ("node_dead_after = 300", "\"30s\""),
        ("node_dead_after = \"300\"", "300s"),
        ("cache_bytes = \"much\"", "64KiB"),
    ] {
        let error = load(wrong).unwrap_err();
        assert!(error.contains(remedy), "{wrong}: {error}");
    }
}

#[test]
fn what_is_missing_or_out_of_range_is_said_with_the_remedy() {
    let error = Config::load(None, &[]).unwrap_err().to_string();
    assert!(error.contains("--node-id"), "{error}");
    let authority = [("tls.authority", "a.pem".to_owned())];
    let error = Config::load(None, &authority).unwrap_err().to_string();
    assert!(error.contains("`tls.certificate` is missing") && error.contains("--tls-authority"), "{error}");
    let file = file("node_id = 1\ndata_dir = \"/tmp/x\"\nnode_dead_after = \"10ms\"");
    let error = Config::load(Some(file.path()), &[]).unwrap_err().to_string();
    assert!(error.contains("at least 1s"), "{error}");
}

#[test]
fn who_listens_everywhere_has_to_say_where_others_reach_it() {
    let everywhere = "node_id = 1\ndata_dir = \"/tmp/x\"\npeer_address = \"0.0.0.0:4568\"\n";
    let load = |text: &str| Config::load(Some(file(text).path()), &[]);
    let error = load(everywhere).unwrap_err().to_string();
    assert!(error.contains("`peer_address` 0.0.0.0:4568") && error.contains("`advertise_peer`"), "{error}");
    load(&format!("{everywhere}advertise_peer = \"10.0.0.1:4568\"")).unwrap();
}

#[test]
fn other_nodes_may_be_given_as_urls() {
    let load = |seeds: &str| {
        let flags = [("node_id", "1"), ("data_dir", "/tmp/x"), ("seeds", seeds), ("advertise_peer", "http://c:1/")];
        Config::load(None, &flags.map(|(key, text)| (key, text.to_owned()))).map_err(|error| error.to_string())
    };
    let config = load("http://a:4568/,b:4568").unwrap();
    assert_eq!((config.seeds, config.advertise_peer), (vec!["a:4568".into(), "b:4568".into()], Some("c:1".into())));
    let error = load("https://a:4568").unwrap_err();
    assert!(error.contains("`tls.authority`"), "{error}");
}

#[test]
fn the_addresses_of_a_node_itself_may_be_given_as_urls() {
    let load = |key: &str, address: &str| {
        let flags = [("node_id", "1"), ("data_dir", "/tmp/x"), (key, address)];
        Config::load(None, &flags.map(|(key, text)| (key, text.to_owned()))).map_err(|error| error.to_string())
    };
    let own = |config: Config| [config.public_address, config.peer_address, config.admin_address];
    for (place, key) in ["public_address", "peer_address", "admin_address"].into_iter().enumerate() {
        assert_eq!(own(load(key, "http://127.0.0.1:7000/").unwrap())[place], "127.0.0.1:7000");
        let error = load(key, "https://127.0.0.1:7000").unwrap_err();
        assert!(error.contains("specifies TLS"), "{key}: {error}");
    }
}

#[test]
fn a_flag_is_read_as_what_its_setting_is() {
    let load = |flags: &[(&str, &str)]| {
        let required = [("node_id", "7"), ("data_dir", "/tmp/x")];
        let flags: Vec<_> = required.iter().chain(flags).map(|(key, text)| (*key, (*text).to_owned())).collect();
        Config::load(None, &flags).map_err(|error| error.to_string())
    };
    let config = load(&[
        ("zone", "7"),
        ("account", "000000000007"),
        ("seeds", "[::1]:4568, b:4568,"),
        ("peer_address", "[::1]:4568"),
        ("rebuild_damaged_store", "true"),
        ("on_demand_reshards_per_minute", "0"),
        ("cache_bytes", "134217728"),
        ("hot_tail_bytes", "1GiB"),
        ("node_dead_after", "1h 30min"),
        ("regions", "separate"),
        ("tls.certificate", "1.pem"),
        ("tls.key", "2"),
    ])
    .unwrap();
    assert_eq!((config.node_id, config.zone.as_str(), config.account.as_str()), (7.into(), "7", "000000000007"));
    assert_eq!((config.seeds, config.peer_address), (vec!["[::1]:4568".into(), "b:4568".into()], "[::1]:4568".into()));
    assert_eq!((config.rebuild_damaged_store, config.on_demand_reshards_per_minute), (true, 0));
    assert_eq!((config.cache_bytes, config.hot_tail_bytes), (128 << 20, 1 << 30));
    assert_eq!(config.node_dead_after, Duration::from_secs(5_400));
    assert_eq!(config.tls.map(|files| files.key), Some("2".into()));

    for (key, text, remedy) in [
        ("node_dead_after", "300", "300s"),
        ("cache_bytes", "much", "64KiB"),
        ("node_id", "0", "a positive integer or `auto`"),
        ("auth", "maybe", "optional"),
        ("rebuild_damaged_store", "perhaps", "bool"),
    ] {
        let error = load(&[(key, text)]).unwrap_err();
        let flag = format!("(in --{})", key.replace('_', "-"));
        assert!(error.contains(remedy) && error.contains(&flag), "{key}: {error}");
    }
}

#[test]
fn every_setting_can_be_given_by_the_key_that_its_row_names() {
    for setting in Setting::all() {
        let loaded = Config::load(None, &[(&setting.key, "x".to_owned())]);
        assert!(!loaded.is_err_and(|error| error.to_string().contains("unknown field")), "{}", setting.key);
        let Some(default) = &setting.default else { continue };
        // The default that help texts show means the same when it is given.
        let mut flags = vec![("node_id", "1".to_owned()), ("data_dir", "/tmp/x".to_owned())];
        flags.push((&setting.key, default.clone()));
        let given = Config::load(None, &flags).unwrap();
        assert_eq!(given, Config::load(None, &flags[..2]).unwrap(), "{}", setting.key);
    }
}

#[test]
fn the_reference_page_shows_the_table() {
    let path = std::path::PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this"))
        .join("../../../docs/reference/settings.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, page::page()).unwrap();
    }
    let written = std::fs::read_to_string(path).unwrap();
    assert_eq!(written, page::page(), "write it anew: UPDATE_GOLDEN=1 cargo test -p thalweg-server reference_page");
}

#[test]
fn a_text_may_stand_in_quotes_and_a_list_in_brackets() {
    let load = |seeds: &str| {
        let flags = [("node_id", "1"), ("data_dir", " \"/tmp/x\" "), ("seeds", seeds)];
        let config = Config::load(None, &flags.map(|(key, text)| (key, text.to_owned()))).unwrap();
        (config.data_dir, config.seeds)
    };
    let seeds = vec!["a:1".to_owned(), "b:2".to_owned()];
    for written in ["a:1,b:2", "[a:1, b:2]", "[\"a:1\", \"b:2\"]", "\"a:1\",b:2"] {
        assert_eq!(load(written), ("/tmp/x".into(), seeds.clone()), "{written}");
    }
}
