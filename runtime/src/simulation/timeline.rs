//! Writes the timeline of a run: one HTML file with its data and the script that draws it.
//! `page.js` documents the data. The crate `sim` uses the same page.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;

use super::run::Run;
use crate::request::monitoring::quoted;
use crate::sys::world::record::{Item, Record, Timeline};

impl Run {
    /// The timeline so far, as an HTML page. It is empty unless the run records one.
    #[must_use]
    pub fn timeline(&self) -> String {
        let record = std::mem::take(&mut self.world.lock().record);
        let page = page(self, &record, "");
        self.world.lock().record = record;
        page
    }
}

pub(super) fn page(run: &Run, record: &Record, command: &str) -> String {
    let state = run.world.lock();
    let empty = Timeline::default();
    let Timeline { faults, spans, open, marks } = record.timeline.as_ref().unwrap_or(&empty);
    let failure = record.failure.as_ref();
    let text = failure.map(|it| quoted(&format!("{:?}: {}", state.hosts[it.host].name, it.text)));
    let notes = marks.iter().enumerate().filter(|(_, mark)| mark.kind == "ok");
    let mut last_notes: Vec<usize> =
        notes.rev().take(NOTES_SHOWN).map(|(place, _)| place).collect();
    last_notes.retain(|_| failure.is_some());
    let involved = last_notes.iter().rev().map(|place| format!("[{place},\"a note\"]"));
    let data = format!(
        "{{\"seed\":\"{}\",\"plan\":{},\"failure\":{},\"moment\":{},\"end\":{},\
         \"machines\":{hosts},\"members\":{hosts},\"names\":{},\"faults\":{},\"spans\":{},\
         \"calls\":{},\"involved\":{}}}",
        run.seed,
        quoted(command),
        text.as_deref().unwrap_or("null"),
        nanos(failure.map(|failure| failure.at)),
        nanos(Some(state.now)),
        list(state.hosts.iter().map(|host| quoted(&host.name))),
        list(faults.iter().map(|(at, text)| format!("[{},{}]", nanos(Some(*at)), quoted(text)))),
        list(spans.iter().chain(open.iter().map(|(_, item)| item)).map(json)),
        list(marks.iter().map(json)),
        list(involved),
        hosts = state.hosts.len(),
    );
    // Escape `<`, so that no string in the data can close the script element.
    let data = data.replace('<', "\\u003c");
    format!(
        "{PAGE}<script id=\"data\" type=\"application/json\">\n{data}\n</script>\n\
         <script type=\"module\">\n{SCRIPT}</script>\n"
    )
}

/// Writes a page to a new file in the temporary directory.
pub(super) fn save(seed: u64, page: &str) -> io::Result<PathBuf> {
    let mut number = 0;
    loop {
        number += 1;
        let name = format!("libring-seed-{seed}-{}-{number}.html", std::process::id());
        let path = std::env::temp_dir().join(name);
        match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            file => return file?.write_all(page.as_bytes()).map(|()| path),
        }
    }
}

fn json(Item { host, from, to, kind, text, leads }: &Item) -> String {
    let leads = leads
        .map_or(String::from("null"), |(group, term)| format!("{},\"term\":{}", group.0, term.0));
    format!(
        "{{\"machine\":{host},\"from\":{},\"to\":{},\"kind\":\"{kind}\",\"text\":{},\
         \"group\":{leads}}}",
        nanos(Some(*from)),
        nanos(*to),
        quoted(text)
    )
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<String>>().join(","))
}

fn nanos(ms: Option<u64>) -> String {
    ms.map_or(String::from("null"), |ms| format!("{ms}e6"))
}

/// The page lists this number of notes before a failure.
const NOTES_SHOWN: usize = 8;
const PAGE: &str = include_str!("page.html");
const SCRIPT: &str = include_str!("page.js");
