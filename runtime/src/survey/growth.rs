//! The next step of a service with shared members that grows from one machine, or returns to one.

use ring_core::registry::Standing;

use super::Survey;
use crate::node::report::SharingReport;
use crate::node::report::sharing::Processes;
use crate::text::show;

impl Survey {
    pub(super) fn growth_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (&member, report) in &self.sharing {
            let name = self.names.name(member);
            notes.extend(match self.members.len() {
                1 => advise_alone(&name, report),
                _ => advise_among_peers(&name, report),
            });
        }
        let is_pair = self.storing().count() == 2
            && self.storing().all(|(member, _)| member.standing == Standing::Active);
        if is_pair && !self.sharing.is_empty() {
            notes.push(String::from(
                "2 members: the loss of either stops the cluster; add a third, or remove one with \
                 `ring leave`",
            ));
        }
        notes
    }
}

/// A report does not show in which direction a reload goes, so the notes cover both.
fn advise_alone(name: &str, report: &SharingReport) -> Option<String> {
    let SharingReport { secured, unsecured, remote, .. } = report;
    let is_open = report.has_secret && report.has_port;
    let is_mixed = unsecured.count > 0 && (is_open || (!report.has_secret && secured.count > 0));
    if is_mixed {
        return Some(format!(
            "{}: to grow, reload {} with it; other machines cannot join until then. To return to \
             one machine, reload the others without it",
            describe_lack(name, unsecured),
            unsecured.select("that one", "them")
        ));
    }
    // Without `join`, the port may be meant for clients.
    if !is_open || !report.expects_peers {
        None
    } else if !report.has_had_peers {
        Some(format!("{name} is ready for other machines to join, each with an empty directory"))
    } else if remote.count > 0 {
        Some(format!(
            "the other members have left, but {} {} {name} ({}): stop {} before you remove \
             `listen` and the secret",
            remote.count,
            remote.select(
                "process on another machine still uses",
                "processes on other machines still use"
            ),
            remote.list(),
            remote.select("it", "them")
        ))
    } else {
        Some(String::from(
            "the other members have left: `listen`, `join` and the secret can be removed by a \
             reload, or other machines can join, each with an empty directory",
        ))
    }
}

fn advise_among_peers(name: &str, report: &SharingReport) -> Option<String> {
    let unsecured = &report.unsecured;
    (report.has_secret && unsecured.count > 0).then(|| {
        format!(
            "{}, and cannot host its member or do without it: reload {} with the options of the \
             service",
            describe_lack(name, unsecured),
            unsecured.select("that one", "them")
        )
    })
}

fn describe_lack(name: &str, all: &Processes) -> String {
    let (noun, verb) = (all.select("process", "processes"), all.select("lacks", "lack"));
    format!("{} {noun} on {name} {verb} the secret ({})", all.count, all.list())
}

impl Processes {
    fn select(&self, singular: &'static str, plural: &'static str) -> &'static str {
        if self.count == 1 { singular } else { plural }
    }

    fn list(&self) -> String {
        let mut names: Vec<String> = self.names.iter().map(|name| show(name.as_bytes())).collect();
        if self.count > ring_core::ids::len_u64(names.len()) {
            names.push("...".into());
        }
        names.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn processes(count: u64, names: &[&str]) -> Processes {
        Processes { count, names: names.iter().map(|&name| name.into()).collect() }
    }

    fn open() -> SharingReport {
        let secured = processes(1, &["web:1"]);
        SharingReport { has_secret: true, has_port: true, secured, ..SharingReport::default() }
    }

    #[test]
    fn a_machine_that_expects_no_peers_gets_no_note() {
        let plain = SharingReport { unsecured: processes(4, &[]), ..SharingReport::default() };
        let for_clients = SharingReport { remote: processes(1, &["job:2"]), ..open() };
        let script = SharingReport { has_port: false, unsecured: processes(1, &[]), ..open() };
        for report in [plain, open(), for_clients, script] {
            assert_eq!(advise_alone("one", &report), None, "{report:?}");
        }
    }

    #[test]
    fn processes_without_the_secret_are_named_whichever_process_hosts() {
        let unsecured = processes(3, &["web:2", "a\u{1b}[2J"]);
        for has_secret in [false, true] {
            let report = SharingReport { has_secret, unsecured: unsecured.clone(), ..open() };
            let note = advise_alone("one", &report).unwrap();
            let start = "3 processes on one lack the secret (web:2, a\\u{1b}[2J, ...): to grow";
            assert!(note.starts_with(start), "{note}");
            assert_eq!(advise_among_peers("one", &report).is_some(), has_secret);
        }
    }

    #[test]
    fn the_secret_can_be_removed_only_when_no_other_machine_uses_the_member() {
        let left = SharingReport { expects_peers: true, has_had_peers: true, ..open() };
        assert!(advise_alone("one", &left).unwrap().contains("can be removed"));
        let note = advise_alone("one", &SharingReport { remote: processes(1, &["b:7"]), ..left });
        let expected = "the other members have left, but 1 process on another machine still uses \
                        one (b:7): stop it before you remove `listen` and the secret";
        assert_eq!(note.unwrap(), expected);
    }
}
