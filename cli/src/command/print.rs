//! `ring print`: the files of the repository's folder `deploy`, for users without a checkout.

use std::path::Path;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};

use crate::exit::{Code, Stop};
use crate::output;

/// `ring print`.
#[derive(Debug, Args)]
pub(crate) struct Print {
    /// The file
    #[arg(value_parser = PossibleValuesParser::new(FILES.map(File::possible_value)))]
    file: String,
}

/// Prints a file as it is, except that the unit starts this program.
pub(crate) fn run(args: &Print) -> Result<(), Stop> {
    let file = FILES.iter().find(|file| file.name == args.file).expect("clap checks the name");
    if file.name != UNIT.name {
        return output::write(file.text.as_bytes());
    }
    let program = std::env::current_exe().map_err(|e| Stop::io("cannot find this program", &e))?;
    output::write(unit_for(&program)?.as_bytes())
}

fn unit_for(program: &Path) -> Result<String, Stop> {
    let is_refused = |c: char| c.is_control() || "\"'\\:$*?[".contains(c);
    let path = program.to_str().filter(|path| !path.contains(is_refused)).ok_or_else(|| {
        let text = format!(
            "systemd cannot start {}, whose path has a special character: copy the program to \
             {PROGRAM}, and print the unit with that copy",
            program.display()
        );
        Stop::new(Code::Usage, text)
    })?;
    let path = path.replace('%', "%%");
    let word = if path.contains(' ') { format!("\"{path}\"") } else { path };
    let unit = UNIT.text.replace(PROGRAM, &word);
    if !HIDDEN.iter().any(|folder| program.starts_with(folder)) {
        return Ok(unit);
    }
    // systemd cannot mount anything below the folders that `ProtectHome=yes` hides.
    let exception = format!("ProtectHome=tmpfs\nBindReadOnlyPaths={word}");
    Ok(unit.replace("ProtectHome=yes", &exception))
}

#[derive(Clone, Copy)]
struct File {
    name: &'static str,
    purpose: &'static str,
    text: &'static str,
}

impl File {
    fn possible_value(self) -> PossibleValue {
        PossibleValue::new(self.name).help(self.purpose)
    }
}

/// The paths are links, which `cargo publish` replaces by their files.
macro_rules! supplied {
    ($name:literal, $purpose:literal) => {
        File { name: $name, purpose: $purpose, text: include_str!(concat!("../../deploy/", $name)) }
    };
}

const UNIT: File =
    supplied!("ring.service", "The systemd unit of a member, which starts this program");
const FILES: [File; 6] = [
    supplied!("alerts.yml", "The alert rules for Prometheus"),
    supplied!("dashboard.json", "The dashboard for Grafana"),
    UNIT,
    supplied!("ring.env", "The variables of that unit"),
    supplied!("accept-secret.conf", "A drop-in for that unit, while the secret is rotated"),
    supplied!("kubernetes.yaml", "A cluster of three members on Kubernetes"),
];
/// The program that the supplied unit starts.
const PROGRAM: &str = "/usr/local/bin/ring";
/// The folders that `ProtectHome` and `DynamicUser` hide from the unit.
const HIDDEN: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines in which the unit for a program differs from the supplied one.
    fn changes(program: &str) -> Vec<String> {
        let unit = unit_for(Path::new(program)).expect(program);
        let is_new = |line: &&str| !UNIT.text.lines().any(|old| old == *line);
        unit.lines().filter(is_new).map(String::from).collect()
    }

    #[test]
    fn the_unit_starts_the_program_that_has_printed_it() {
        assert_eq!(changes(PROGRAM), [""; 0]);
        assert_eq!(changes("/srv/venv/bin/ring"), ["ExecStart=/srv/venv/bin/ring serve"]);
        assert_eq!(changes("/srv/a b/5%/ring"), ["ExecStart=\"/srv/a b/5%%/ring\" serve"]);
        unit_for(Path::new("/srv/a\nUser=root/ring")).expect_err("it would add a line");
    }

    #[test]
    fn the_unit_sees_only_the_program_in_a_home_directory() {
        let expected = [
            "ExecStart=/home/ada/venv/bin/ring serve",
            "ProtectHome=tmpfs",
            "BindReadOnlyPaths=/home/ada/venv/bin/ring",
        ];
        assert_eq!(changes("/home/ada/venv/bin/ring"), expected);
    }
}
