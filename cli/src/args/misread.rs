//! Refuses to start a member with a setting that is evidently not read as it was meant.
//!
//! These checks need the merged flags, variables and file, because a mistake in one of them is
//! harmless if another gives the setting.

use std::path::{self, Path};

use libring::misplaced;
use libring::raw::holds_member;

use crate::command::serve::Serve;
use crate::exit::{self, Code, Stop};
use crate::flags::Common;

/// The settings of a member, from all sources.
#[derive(Clone, Copy)]
pub(super) struct Merged<'a> {
    pub(super) common: &'a Common,
    pub(super) serve: &'a Serve,
}

impl Merged<'_> {
    /// Whether a flag that decides the member's cluster, directory or protection has a value.
    pub(super) fn is_set(self, flag: &str) -> bool {
        let Self { common, serve } = self;
        match flag {
            "accept-secret-file" => common.accept_secret_file.is_some(),
            "advertise" => serve.advertise.is_some(),
            "cluster" => common.cluster.is_some(),
            "data" => serve.data.is_some(),
            "expect" => serve.expect.is_some(),
            "join" => !serve.join.is_empty(),
            "keys" => common.keys.is_some(),
            "listen" => serve.listen.is_some(),
            "member" => !serve.members.is_empty(),
            "replication" => serve.replication.is_some(),
            "secret-file" => common.secret_file.is_some(),
            "shards" => serve.shards.is_some(),
            _ => false,
        }
    }

    /// Refuses a variable that would make this member start otherwise than intended, and warns of
    /// any other.
    pub(super) fn check_variable(self, doubt: &Doubt) -> Result<(), Stop> {
        let remedy = match &doubt.kind {
            Kind::Misspelled { flag, value } if self.lacks(flag, value) => {
                String::from(" Rename or unset it")
            }
            // A directory keeps the names with which it was created.
            Kind::Stray { flag } if flag == "zone" || (is_name(flag) && !self.has_data()) => {
                format!(": remove that, or give the value with --{flag} if it is intended")
            }
            Kind::Misspelled { .. } | Kind::Stray { .. } | Kind::Unknown => {
                exit::warn(&doubt.line);
                return Ok(());
            }
        };
        Err(Stop::new(Code::Usage, format!("{}{remedy}", doubt.line)))
    }

    /// Refuses `--connect` in place of `--join`, with which the member would bootstrap a cluster.
    pub(super) fn check_connect(self) -> Result<(), Stop> {
        let is_own = self.serve.listen.iter().any(|own| self.common.connect.contains(own));
        if is_own || self.is_set("join") || self.is_set("member") || self.has_data() {
            return Ok(());
        }
        let text = "--connect applies only to clients, so this member would start a cluster of its \
                    own: use --join, or leave it out";
        Err(Stop::new(Code::Usage, text))
    }

    /// Whether the member lacks the value that a misspelled variable was meant to give to `flag`.
    fn lacks(self, flag: &str, value: &str) -> bool {
        match flag {
            "config" => self.serve.config.is_none(),
            // The variable may be meant to override another directory, such as that of the image.
            "data" => {
                let is_used = self.serve.data.as_ref().is_some_and(|dir| dir.starts_with(value));
                !is_used && !self.has_data()
            }
            flag => misplaced::is_missing(flag, &|flag| self.is_set(flag)),
        }
    }

    fn has_data(self) -> bool {
        self.serve.data.as_deref().is_some_and(holds_member)
    }
}

/// Checks the key `data` of the file at `file`. A relative path starts at the working directory, so
/// a member that is started elsewhere would not find its data.
pub(super) fn check_data(file: &Path, data: &Path) -> Result<(), String> {
    let files = [path::absolute(file), file.canonicalize()].into_iter().flatten();
    let mut beside = files.filter_map(|file| Some(file.parent()?.join(data)));
    let Some(found) = beside.find(|dir| holds_member(dir) && !holds_member(data)) else {
        return Ok(());
    };
    let used = path::absolute(data).unwrap_or_else(|_| data.into());
    Err(format!(
        "a relative path starts at the working directory, so the member would start empty in {}, \
         although {} has data: write an absolute path",
        used.display(),
        found.display()
    ))
}

fn is_name(flag: &str) -> bool {
    ["cluster", "name"].contains(&flag)
}

/// A variable whose name or value is probably a mistake.
#[derive(Debug)]
pub(super) struct Doubt {
    /// The variable's name, and the mistake.
    pub(super) line: String,
    pub(super) kind: Kind,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// The variable was evidently meant for `flag`, which is not on the command line.
    Misspelled { flag: String, value: String },
    /// The name resembles that of a flag's variable, but may belong to another program.
    Unknown,
    /// The value for `flag` includes the syntax of a shell or an env file.
    Stray { flag: String },
}
