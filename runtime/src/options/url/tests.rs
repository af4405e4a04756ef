use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proptest::prelude::*;
use ring_core::config::Detector;

use super::query::{Kind, OPTIONS};
use super::*;
use crate::data_dir::stray::check_path;
use crate::options::{Data, Options};

/// Parses a URL on a disk that has only a member in `member`, and the directories above it.
fn parse_beside(text: &str, member: &str) -> Result<NodeUrl, String> {
    NodeUrl::parse_on(text, &|path| match Path::new(path) {
        path if path == Path::new(member) => Found::Member,
        path if Path::new(member).starts_with(path) => Found::Directory,
        _ => Found::Nothing,
    })
}

fn parse(text: &str) -> Result<NodeUrl, String> {
    parse_beside(text, "/srv/other")
}

fn options(text: &str) -> Result<Options, ConfigError> {
    parse(text).expect(text).apply(Options::default())
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

#[track_caller]
fn assert_refused(text: &str, cause: &str) {
    let problem = parse(text).expect_err(text);
    assert!(problem.contains(cause), "{text:?}: {problem}");
}

/// Directories as people mistype them, each with a part of the error.
const MISTYPED: [(&str, &str); 25] = [
    ("/srv/ring&timeout=3", "one ? begins the options"),
    ("/srv/ring&", "one ? begins the options"),
    ("/srv/ring/timeout=3", "one ? begins the options"),
    ("/srv/ring,limits.calls=3", "one ? begins the options"),
    ("/srv/ring timeout=3", "one ? begins the options"),
    ("/srv/ring\u{ff1f}name=a", "one ? begins the options"),
    ("/srv/ring,", "a comma"),
    ("/srv/ring/,", "a comma"),
    ("/srv/ring.", "punctuation"),
    ("/srv/ring}", "punctuation"),
    ("/srv/ring\\", "punctuation"),
    ("/srv/<service>/ring", "punctuation"),
    ("/srv/a,libring:///srv/b", "punctuation"),
    ("/srv/ring\u{200b}", "invisible"),
    ("/srv/ri\u{ad}ng", "invisible"),
    ("/srv/ring\"", "quotes"),
    ("/srv/ring\u{201d}", "quotes"),
    ("/~/ring", "`~`"),
    ("/srv/~/ring", "`~`"),
    ("/srv/ring-$STAGE", "variable"),
    ("/srv/${STAGE}/ring", "variable"),
    ("/srv/%i/ring", "systemd"),
    ("/./ring-data", "cannot be relative"),
    ("/10.0.0.1:4701,10.0.0.2:4701", "only two slashes"),
    ("/:hidden@/srv/ring", "a secret is written as"),
];

/// Values of a name as people mistype them, each with a part of the error.
const MISTYPED_NAMES: [(&str, &str); 10] = [
    ("$CLUSTER", "variable"),
    ("{{ name }}", "variable"),
    ("%H", "systemd"),
    ("None", "missing value"),
    ("\"shop\"", "quotes"),
    ("shop'", "quotes"),
    ("shop,", "a comma"),
    ("shop\u{200b}", "invisible"),
    ("shop?timeout=3", "& separates them"),
    ("shop,name=a", "& separates them"),
];

#[test]
fn a_directory_gives_a_shared_member_and_addresses_give_a_client() {
    let member = options(" libring://:s@/srv/my%20ring+1?members.b=b:1&members.a=a:1\r\n").unwrap();
    assert_eq!(member.data, Data::Dir("/srv/my ring+1".into()));
    assert!(member.shared && !member.client && member.secret.is_some());
    assert_eq!(member.members, [("b".into(), "b:1".into()), ("a".into(), "a:1".into())]);

    let client = options("libring://a:1, [::1]:2,/").unwrap();
    assert!(client.client && !client.shared && client.secret.is_none());
    assert_eq!(client.join, ["a:1", "[::1]:2"]);

    let memory = options("libring://?memory=true").unwrap();
    assert_eq!((memory.data, memory.client), (Data::Memory, false));
}

#[test]
fn every_option_of_the_query_has_an_effect() {
    let shown = |query: &str| format!("{:?}", options(&format!("libring:///srv/ring?{query}")));
    // The directory sets `shared`, and Rust has no `log_level`.
    for (name, kind) in OPTIONS.into_iter().filter(|it| !["shared", "log_level"].contains(&it.0)) {
        let value = match kind {
            Kind::Name | Kind::Text | Kind::List => "a:1",
            Kind::Switch if name == "gossip" => "false",
            Kind::Switch => "true",
            Kind::Count | Kind::Seconds => "2",
        };
        assert_ne!(shown(&format!("{name}={value}")), shown(""), "{name}");
    }
}

#[test]
fn times_and_limits_are_applied_as_in_python() {
    let query =
        "limits.calls=7&max_inflight=9&limits.cursor_ttl=.5&probe_interval=2&suspicion_min=3";
    let given = options(&format!("libring://a:1?{query}")).unwrap();
    assert_eq!((given.limits.calls, given.limits.requests), (7, 9));
    assert_eq!(given.timers.cursor_ttl, Duration::from_millis(500));
    let paced = Detector::paced(Duration::from_secs(2), None);
    assert_eq!(given.detector, Detector { suspicion_min: 3, ..paced });
}

#[test]
fn a_value_out_of_range_is_refused() {
    for (text, field) in [
        ("libring://a:1?weight=65536", "weight"),
        ("libring://a:1?timeout=99999999999999999999999", "timeout"),
        ("libring://a:1?limits.cursor_ttl=99999999999999999999999", "limits"),
        ("libring:///srv/ring?memory=true", "memory"),
        ("libring://", "url"),
    ] {
        assert_eq!(options(text).expect_err(text).field, field);
    }
}

#[test]
fn a_mistyped_directory_is_refused_unless_it_exists() {
    for (directory, cause) in MISTYPED {
        let text = format!("libring://{directory}");
        assert_refused(&text, cause);
        assert_eq!(parse_beside(&text, directory).expect(directory).directory(), Some(directory));
    }
}

#[test]
fn a_new_directory_may_be_below_an_odd_one() {
    let url = parse_beside("libring:///home/R&D/shop/ring", "/home/R&D/other").unwrap();
    assert_eq!(url.directory(), Some("/home/R&D/shop/ring"));
    for directory in ["/srv/env=prod/ring (2)", "/home/o'brien/.ring/", "/srv/a/../b", "/srv/./~"] {
        assert_eq!(parse(&format!("libring://{directory}")).unwrap().directory(), Some(directory));
    }
}

#[test]
fn a_mistyped_name_is_refused_unless_its_member_exists() {
    for option in ["cluster", "name", "zone"] {
        for (value, cause) in MISTYPED_NAMES {
            let text = format!("libring:///srv/ring?{option}={value}");
            assert_refused(&text, cause);
            assert_eq!(parse_beside(&text, "/srv/ring").expect(value).text(option), Some(value));
        }
    }
    // An empty volume has no name to keep.
    parse_beside("libring:///srv/ring?cluster=$CLUSTER", "/srv/ring/other").unwrap_err();
}

#[test]
fn an_error_names_what_an_env_file_has_left() {
    for (text, cause) in [
        ("\"libring:///srv/ring\"", "remove the quotes"),
        ("\u{201c}libring:///srv/ring\u{201d}", "remove the quotes"),
        ("\u{feff}libring:///srv/ring", "invisible character"),
        ("export RING_URL=\"libring:///srv/ring\"", "without NAME="),
        ("libring:///srv/ring # the volume", "remove any comment"),
        ("libring://:@/srv/ring", "the secret is empty"),
        ("libring://$STATE_DIRECTORY/ring", "variable"),
        ("libring://a:1&timeout=3", "one ? begins the options"),
        ("libring://a:1\"", "quotes"),
        ("libring://a:1?timeout=3\u{200b}", "invisible character"),
        ("libring://a:1?insecure=true,", "a comma"),
        ("LIBRING:///srv/ring", "expected libring:///"),
        ("libring:/srv/ring", "expected libring:///"),
        ("libring///srv/ring", "expected libring:///"),
        ("librng://:hidden@/srv/ring", "expected libring:///"),
    ] {
        assert!(NodeUrl::is_meant(text), "{text}");
        assert_refused(text, cause);
    }
    for text in
        ["libring", "libring:4701", "libring/data", "./libring://a", "unix:/a", "http://a:1"]
    {
        assert!(!NodeUrl::is_meant(text), "{text}");
    }
}

proptest! {
    #[test]
    fn percent_encoding_names_any_directory_secret_and_name(
        names in prop::collection::vec(r#"[a-c1&=,~$%?#;:@'" {}\\\u{200b}é]{1,8}"#, 1..4),
        secret in ".{1,20}",
        cluster in r#"[a-c&=,~$%?#;:@'" {}\u{200b}é]{1,8}"#,
    ) {
        let path: String = names.iter().map(|name| format!("/{}", encode(name))).collect();
        let (password, name) = (encode(&secret), encode(&cluster));
        let url = parse(&format!("libring://:{password}@/absent{path}/?cluster={name}")).unwrap();
        let directory = Path::new(url.directory().unwrap());
        prop_assert_eq!(directory, Path::new("/absent").join(names.join("/")));
        prop_assert_eq!(check_path(directory), Ok(()));
        prop_assert_eq!(url.text("secret"), Some(&*secret));
        prop_assert_eq!(url.text("cluster"), Some(&*cluster));
    }

    #[test]
    fn no_secret_reaches_an_error_or_a_display(
        start in "(\"|U=)?libring://(:|:s&accept_secret=)",
        secret in "([/?#@&;:,=% ]|%ff|hidden|name=|a:1){1,6}",
        place in "/srv/ring|a:1|",
        query in "(\\?timeout=(1|x))?",
    ) {
        let shown = match parse(&format!("{start}hidden{secret}hidden@{place}{query}")) {
            Ok(url) => format!("{url} {:?}", (&url, url.settings(), url.apply(Options::default()))),
            Err(problem) => problem,
        };
        prop_assert!(!shown.contains("hidden"), "{shown}");
    }

    #[test]
    fn any_text_is_refused_or_is_masked_to_the_same_options(
        rest in "(:s@)?(/srv/|a:1)?([/?&=.%,é~$1]|%c3|name|tags|timeout|limits.calls){0,10}",
    ) {
        if let Ok(url) = parse(&format!("libring://{rest}")) {
            let public = |url: &NodeUrl| {
                Vec::from_iter(url.settings().iter().filter(|it| it.option != "secret").cloned())
            };
            prop_assert_eq!(public(&parse(&url.to_string()).unwrap()), public(&url));
        }
    }
}
