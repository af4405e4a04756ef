//! `--lenient`, with which a write accepts input that looks like a mistake.

use clap::Args;
use ring_cli_bulk::lines::is_broken_json;

use crate::exit::{Code, Stop};

/// The flag of each command that writes users' values.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Leniency {
    /// Accept input that looks like a mistake, such as broken JSON
    #[arg(long)]
    pub(crate) lenient: bool,
}

impl Leniency {
    /// Refuses a mistake, given as its cause and its remedy, unless the flag is set.
    pub(crate) fn check(self, mistake: Option<impl AsRef<str>>) -> Result<(), Stop> {
        match mistake {
            Some(mistake) if !self.lenient => {
                Err(Stop::new(Code::Usage, with_remedy(mistake.as_ref())))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Names the flag after a mistake that it would allow.
pub(crate) fn with_remedy(mistake: &str) -> String {
    format!("{mistake}; --lenient accepts it")
}

/// Describes an argument that was meant as JSON, and is not valid.
pub(crate) fn broken_json(value: &[u8]) -> Option<String> {
    is_broken_json(value).then(|| {
        let shown: String = String::from_utf8_lossy(value).chars().take(SHOWN_CHARS_MAX).collect();
        format!("{shown:?} is not valid JSON: correct it, and put it in single quotes")
    })
}

const SHOWN_CHARS_MAX: usize = 60;
