//! Compares the library's `NodeConfig` with the command's parser.

use libring::{NodeConfig, Options};
use ring_core::config::LIMITS;

use super::configured;
use crate::args::config_file::EXAMPLES;
use crate::command::serve;

/// Asserts that both parsers reject a file, or build the same options. Returns whether they
/// accept it.
#[track_caller]
fn compare(text: &str) -> bool {
    let command = configured(text.as_bytes(), "").and_then(|(cli, args)| {
        let mut options = serve::options(&cli.common, &args)?;
        for setting in &cli.common.limits {
            let set = setting.limit.set(&mut options.limits, &mut options.timers, setting.value);
            set.expect("a setting is in range");
        }
        Ok(options)
    });
    let library = toml::from_str(text).map(NodeConfig::into_options);
    match (&command, &library) {
        (Ok(command), Ok(Ok(library))) => {
            // The command has no shared member, for which an absent key would mean true.
            let replace_if_damaged = library.replace_if_damaged.or(Some(false));
            let library = Options { replace_if_damaged, ..library.clone() };
            assert_eq!(format!("{command:?}"), format!("{library:?}"), "{text}");
        }
        (Err(_), Err(_) | Ok(Err(_))) => {}
        _ => panic!("{text}\nthe command: {command:?}\nthe library: {library:?}"),
    }
    command.is_ok()
}

#[test]
fn every_key_has_the_same_effect() {
    let values = [
        "2", "'7'", "0", "-1", "70000", "1.5", "true", "'false'", "'1s 5ms'", "'h:1'", "''", "[[]]",
    ];
    for (id, example) in EXAMPLES {
        toml::from_str::<NodeConfig>(example).expect(example);
        let (key, _) = example.split_once(" = ").expect("KEY = VALUE");
        let data = if ["data", "memory"].contains(&id) { "" } else { "memory = true\n" };
        let names_missing_file = ["keys", "secret_file", "accept_secret_file"].contains(&id);
        assert_eq!(compare(&format!("{data}{example}")), !names_missing_file, "{example}");
        // Only the command interprets the filter of its log output.
        for value in values.iter().filter(|_| id != "log") {
            compare(&format!("{data}{} = {value}", key.replace('-', "_")));
        }
    }
}

#[test]
fn the_options_keep_the_keys_for_leaving_and_replacing() {
    let text = "memory = true\nleave-on-close = '20s'\nreplace-if-damaged = false";
    let options = toml::from_str::<NodeConfig>(text).expect(text).into_options().expect(text);
    assert_eq!(options.leave_on_close.map(|limit| limit.as_secs()), Some(20));
    assert_eq!(options.replace_if_damaged, Some(false));
}

#[test]
fn single_keys_are_read() {
    let text = "memory = true\nleave-on-close = '20s'\naccept-secret-file = 'new'\n\
                replace-if-damaged = true";
    let config: NodeConfig = toml::from_str(text).expect(text);
    assert_eq!(config.leave_on_close().map(|limit| limit.as_secs()), Some(20));
    assert_eq!(config.replace_if_damaged(), Some(true));
    assert_eq!(config.into_options().expect_err("no main secret").field, "accept_secret_file");
}

#[test]
fn every_limit_has_the_same_effect() {
    for limit in LIMITS {
        for value in [limit.min, limit.max, 2 * limit.max] {
            let name = limit.name.replace('_', "-");
            let text = format!("memory = true\nlimits.{name} = '{}'", limit.unit.show(value));
            assert_eq!(compare(&text), value <= limit.max, "{text}");
        }
    }
}

#[test]
fn the_same_spellings_are_accepted() {
    for text in [
        "member = ['b=h:2', 'a=h:1']\njoin = []",
        "[members]\nb = 'h:2'\na = 'h:1'",
        "tag = 'a=b=c'\nno-gossip = true\nmemory = false",
        "[tags]\nrack = 7\nssd = true",
        "[limits]\nhistory_bytes = '16 MiB'\nclients = 2_000\ncursor_ttl = 90",
        // Any short file can serve as a secret.
        concat!("secret-file = '", env!("CARGO_MANIFEST_DIR"), "/LICENSE-MIT'"),
    ] {
        assert!(compare(&format!("\u{feff}data = 'd'\r\n{text}")), "{text}");
    }
}

#[test]
fn the_same_mistakes_are_rejected() {
    assert!(!compare("name = 'a'"));
    for text in [
        "adress = 'h:1'",
        "memory = true",
        "join = 'h:1'\nmember = 'a=h:1'",
        "expect = 3\nmember = 'a=h:1'",
        "gossip = true\nno-gossip = true",
        "replace-after = 1\nreplace_after = 2",
        "limits = { log_bytes = '1GiB', log-bytes = '2GiB' }",
        "limits.key_bytes = 1",
        "join.a = 'h:1'",
        "[members]\na = 'h:1'\ncluster = 'shop'",
    ] {
        assert!(!compare(&format!("data = 'd'\n{text}")), "{text}");
    }
}

#[test]
fn the_same_misplaced_keys_are_rejected() {
    let keys = "join member members expect cluster shards replication listen advertise data keys \
                secret-file secret_file accept-secret-file secret accept_secret";
    for key in keys.split(' ') {
        assert!(!compare(&format!("memory = true\n[tags]\n{key} = 'h:1'")), "{key}");
        assert!(compare(&format!("memory = true\ntags = ['{key}=h:1']")), "{key}");
    }
    for key in ["join", "listen", "advertise", "metrics"] {
        assert!(!compare(&format!("memory = true\n[members]\na = 'h:1'\n{key} = 'h:2'")), "{key}");
        assert!(compare(&format!("memory = true\nmembers = ['a=h:1', '{key}=h:2']")), "{key}");
    }
}

#[test]
fn a_tag_may_have_the_name_of_a_key_that_is_set_or_harmless() {
    for text in [
        "[tags]\nzone = 'a'\nname = 'b'\nmemory = '64GB'\ndata = 'hot'",
        "cluster = 'shop'\nshards = 2\nreplication = 1\n[tags]\ncluster = 'x'\nshards = 'x'\n\
         replication = 'x'",
        "join = 'h:1'\nexpect = 3\n[tags]\nmember = 'x'\nexpect = 'x'",
        "listen = 'h:1'\nadvertise = 'h:1'\n[tags]\nlisten = 'x'\nadvertise = 'x'",
        "metrics = 'h:1'\n[members]\nmetrics = 'h:2'\ndata = 'h:3'\n[tags]\njoin = 'x'",
    ] {
        assert!(compare(&format!("data = 'd'\n{text}")), "{text}");
    }
}

#[test]
fn an_error_names_the_line_and_the_remedy() {
    let error = toml::from_str::<NodeConfig>("name = 'a'\nreplace-after = '3w'");
    let text = error.expect_err("weeks are no unit").to_string();
    assert!(text.contains("line 2") && text.contains("\"3w\": the unit must be"), "{text}");
}
