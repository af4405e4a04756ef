//! The command `ring` with a shared secret.

use std::fs;

use tests::program::{Exit, Program};

use super::{User, type_section};

const SECRET: &str = "correct-horse-battery";

impl User {
    /// A user who has the secret in `shop.secret`, in the format that a Windows editor saves.
    fn with_secret() -> Self {
        let user = Self::new();
        user.write("shop.secret", &format!("\u{feff}{SECRET}\r\n"));
        user
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).expect("the directory is writable");
    }

    fn start_with_variable(&self, secret: &str, line: &str) -> Program {
        let mut command = self.command(line);
        command.env("RING_SECRET", secret);
        Program::spawn(command)
    }

    fn run_with_variable(&self, secret: &str, line: &str) -> Exit {
        self.start_with_variable(secret, line).wait_exit()
    }
}

#[test]
fn the_cluster_of_the_security_page_forms() {
    assert_eq!(type_section(&User::with_secret(), "## A shared secret"), (2, 1));
}

#[test]
fn a_file_and_the_variable_agree_and_no_output_holds_the_secret() {
    let user = User::with_secret();
    let address = user.ports.address(0);
    user.write("a.toml", "secret-file = 'shop.secret'\nmemory = true\nlog = 'trace'");
    let mut command = user.command(&format!("serve --config a.toml --listen {address}"));
    command.env("RING_SECRET", "overruled").env_remove("RING_LOG");
    let member = Program::spawn(command);
    drop(member.wait_line("TLS with a shared secret"));
    drop(member.wait_line(" is up: "));

    let put = format!("--connect {address} --timeout 1h kv put k v");
    user.run_with_variable(SECRET, &put).ok();
    user.run_with_variable("overruled", &format!("{put} --secret-file shop.secret")).ok();
    user.run_with_variable("wrong", &put).refused(3, &["it has another secret"]);
    user.run_with_variable(SECRET, &format!("{put} --cluster shop"))
        .refused(3, &["its name is \"ring\"", "secret"]);

    member.terminate();
    let served = member.wait_exit();
    assert!(served.stderr.len() > 1000, "too little log output: {served:?}");
    user.write("bare.toml", &format!("secret = {SECRET}"));
    user.write("quoted.toml", &format!("secret = '{SECRET}'"));
    let quoted = user.run("serve --config quoted.toml");
    quoted.refused(2, &["did you mean secret-file?"]);
    let help = user.run_with_variable(SECRET, "serve --help");
    for exit in [served, quoted, help, user.run("serve --config bare.toml")] {
        assert!(!format!("{}{}", exit.stdout, exit.stderr).contains(SECRET), "{exit:?}");
    }
}

#[test]
fn a_client_works_in_the_environment_of_a_member() {
    let user = User::with_secret();
    let address = user.ports.address(0);
    let start = |line: String| {
        let mut command = user.command(&line);
        command.env("RING_CLUSTER", "shop").env("RING_SECRET_FILE", "shop.secret");
        Program::spawn(command)
    };
    let member = start(format!("serve --memory --listen {address}"));
    drop(member.wait_line(" is up: "));

    let put = format!("--connect {address} --timeout 1h kv put k v");
    start(put.clone()).wait_exit().ok();
    start(format!("{put} --cluster other")).wait_exit().refused(3, &["its name is \"shop\""]);
}

#[test]
fn an_accepted_secret_comes_from_a_file_or_a_variable_and_is_never_shown() {
    let user = User::with_secret();
    user.write("new.secret", "battery-horse-staple");
    let address = user.ports.address(0);
    let start = |line: &str, name: &str, value: &str| {
        let mut command = user.command(line);
        command.env(name, value).env("RING_LOG", "trace");
        Program::spawn(command)
    };
    let serve = format!("serve --memory --listen {address} --secret-file new.secret");
    let member = start(&serve, "RING_ACCEPT_SECRET", SECRET);
    drop(member.wait_line(" is up: "));

    let put = format!("--connect {address} --timeout 1h kv put k v --secret-file shop.secret");
    user.run(&format!("{put} --accept-secret-file new.secret")).ok();
    start(&put, "RING_ACCEPT_SECRET_FILE", "new.secret").wait_exit().ok();
    start(&put, "RING_ACCEPT_SECRET", "battery-horse-staple").wait_exit().ok();
    user.run(&put).refused(3, &["it has another secret"]);

    let alone = start("serve --memory", "RING_ACCEPT_SECRET", SECRET).wait_exit();
    alone.refused(2, &["RING_ACCEPT_SECRET: needs a main secret"]);
    let help = start("serve --help", "RING_ACCEPT_SECRET", SECRET).wait_exit();
    member.terminate();
    for exit in [member.wait_exit(), alone, help] {
        assert!(!format!("{}{}", exit.stdout, exit.stderr).contains("horse"), "{exit:?}");
    }
}

#[test]
fn a_weak_secret_from_any_source_needs_insecure() {
    let user = User::with_secret();
    user.write("word", "none");
    user.write("a.toml", "accept-secret-file = 'word'");
    user.write("b.toml", "secret-file = 'word'");
    for (flags, name, value) in [
        ("", "RING_SECRET", "none"),
        ("", "RING_SECRET_FILE", "word"),
        ("--secret-file word", "RING_ACCEPT_SECRET", ""),
        ("--config b.toml", "RING_ACCEPT_SECRET", ""),
        ("--secret-file shop.secret", "RING_ACCEPT_SECRET", "none"),
        ("--secret-file shop.secret", "RING_ACCEPT_SECRET_FILE", "word"),
        ("--secret-file shop.secret --accept-secret-file word", "RING_ACCEPT_SECRET", ""),
        ("--secret-file shop.secret --config a.toml", "RING_ACCEPT_SECRET", ""),
    ] {
        let start = |more: &str| {
            let mut command = user.command(&format!("serve --memory --shards 1 {flags} {more}"));
            command.env(name, value);
            Program::spawn(command)
        };
        start("").wait_exit().refused(2, &["secret: shorter than 16 bytes", "`insecure`"]);
        drop(start("--insecure").wait_line(" is up: "));
    }
}

#[test]
fn a_client_accepts_a_weak_secret_only_with_the_variable_insecure() {
    let user = User::with_secret();
    let address = user.ports.address(0);
    let serve =
        format!("serve --memory --listen {address} --insecure --accept-secret-file shop.secret");
    let member = user.start_with_variable("old", &serve);
    drop(member.wait_line(" is up: "));

    let put = format!("--connect {address} --timeout 1h kv put k v");
    user.run_with_variable("old", &put).ok();
    let run = |insecure: &str| {
        let mut command = user.command(&put);
        command.env("RING_SECRET", SECRET).env("RING_ACCEPT_SECRET", "old");
        command.env("RING_INSECURE", insecure);
        Program::spawn(command).wait_exit()
    };
    run("false").refused(2, &["accept_secret: shorter than 16 bytes"]);
    run("true").ok();
}

/// During a rotation, a client with only one of the secrets reaches only some members.
#[test]
fn the_status_names_the_secret_of_a_member_that_runs() {
    let user = User::with_secret();
    user.write("new.secret", "battery-horse-staple");
    let (a, b) = (user.ports.address(0), user.ports.address(1));
    let serve = |name: &str, main: &str, accepted: &str| {
        user.start(&format!(
            "serve --memory --shards 1 --name {name} --member a={a},b={b} \
             --secret-file {main}.secret --accept-secret-file {accepted}.secret"
        ))
    };
    let members = [serve("a", "shop", "new"), serve("b", "new", "shop")];
    members.iter().for_each(|member| drop(member.wait_line(" is up: ")));

    let status = user.run(&format!("--connect {a} --secret-file shop.secret status"));
    let cause = "this client cannot connect to b: it has another secret";
    assert!(status.stdout.lines().next().is_some_and(|it| it.contains(cause)), "{status:?}");
    assert!(status.stderr.contains(cause), "{status:?}");
    for wrong in ["b is unreachable", "start it", "--single-connection", "ring recover"] {
        assert!(!format!("{}{}", status.stdout, status.stderr).contains(wrong), "{status:?}");
    }
}

#[test]
fn keys_win_over_the_variable() {
    let user = User::new();
    user.run("keys new k --member one --client ops").ok();
    let address = user.ports.address(0);
    let serve = format!("serve --memory --listen {address} --keys k/members/one");
    let member = user.start_with_variable(SECRET, &serve);
    drop(member.wait_line(" is up: "));
    let put = format!("--connect {address} --keys k/clients/ops kv put k v");
    user.run_with_variable("another", &put).ok();
}

#[test]
fn a_secret_that_cannot_be_used_is_a_usage_error() {
    let user = User::with_secret();
    user.run("keys new k --member one").ok();
    user.write("empty", "\n");
    user.write("long", &"x".repeat(100_000));
    user.write("a.toml", "memory = true\nsecret-file = 'empty'");
    user.write("both.toml", "keys = 'k/members/one'\nsecret-file = 'shop.secret'");
    for (line, needle) in [
        ("serve --memory --secret-file empty", "--secret-file empty: empty"),
        ("serve --memory --secret-file long", "longer than 4096 bytes"),
        ("serve --memory --secret-file nowhere", "--secret-file nowhere: No such file"),
        ("serve --config a.toml", "a.toml:2: "),
        ("serve --config both.toml", "conflicts with keys"),
        ("serve --memory --secret-file shop.secret --keys k/members/one", "--keys"),
        ("--keys k/members/one serve --memory --secret-file shop.secret", "keys"),
        ("serve --memory --accept-secret-file shop.secret", "--accept-secret-file: needs a main"),
        ("serve --memory --secret-file shop.secret --accept-secret-file empty", "--accept-secret"),
        ("dev --tls --accept-secret-file shop.secret", "--accept-secret-file needs a main"),
        ("dev --tls --secret-file shop.secret", "give only one"),
    ] {
        user.run(line).refused(2, &[needle]);
    }
    user.run_with_variable("", "serve --memory").refused(2, &["RING_SECRET: empty"]);
}

#[test]
fn a_dev_cluster_uses_the_secret_that_it_was_started_with() {
    let user = User::with_secret();
    let line = format!("dev --memory -n 1 --shards 1 --port {}", user.ports.first());
    let dev = user.start_with_variable(SECRET, &line);
    drop(dev.wait_line("from another shell with the same RING_SECRET"));
    user.run_with_variable(SECRET, "kv put k v").ok();
    user.run("kv put k v --secret-file shop.secret").ok();
    user.run_with_variable("wrong", "kv put k v").refused(3, &["it has another secret"]);
    dev.terminate();
    dev.wait_exit().ok();

    let dev = user.start(&line);
    drop(dev.wait_line("ready."));
    user.run_with_variable(SECRET, "kv put k v").ok();
}
