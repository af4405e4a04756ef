//! Formats keys and values as text or as JSON.

use std::io::{self, BufWriter, Write};

use libring::{Revision, Scan, ScanError};
use serde_json::{Map, Value, json};

use crate::Boxed;
use crate::escape::{json_text, put_bytes, show};

/// Prints one line on stdout for each key of a scan. The lines before an error are printed too.
pub fn print_scan(scan: &mut Scan, format: ScanFormat) -> Boxed<'_, Result<(), PrintError>> {
    Box::pin(async move {
        let mut stdout = BufWriter::new(io::stdout());
        let end = loop {
            let found = match scan.next().await {
                Ok(Some(found)) => found,
                Ok(None) => break Ok(()),
                Err(error) => break Err(PrintError::Scan(error)),
            };
            let value = format.has_values.then_some(&found.value[..]);
            let line = if format.is_json {
                let mut item = json_of_item(&found.key, value, found.revision);
                item["scan_revision"] = json!(scan.revision().map(|revision| revision.0));
                json_text(&item)
            } else {
                show_item(&found.key, value)
            };
            writeln!(stdout, "{line}").map_err(PrintError::Stdout)?;
        };
        stdout.flush().map_err(PrintError::Stdout)?;
        end
    })
}

/// Formats a key, and its value after a tab.
pub fn show_item(key: &[u8], value: Option<&[u8]>) -> String {
    match value {
        Some(value) => format!("{}\t{}", show(key), show(value)),
        None => show(key),
    }
}

/// Formats a key, its value and its revision as a JSON object.
pub fn json_of_item(key: &[u8], value: Option<&[u8]>, revision: Revision) -> Value {
    let mut object = Map::new();
    put_bytes(&mut object, "key", key);
    if let Some(value) = value {
        put_bytes(&mut object, "value", value);
    }
    object.insert(String::from("revision"), Value::from(revision.0));
    Value::from(object)
}

/// How [`print_scan`] prints each key.
#[derive(Clone, Copy, Debug)]
pub struct ScanFormat {
    /// Whether a line is a JSON object.
    pub is_json: bool,
    /// Whether a line includes the key's value.
    pub has_values: bool,
}

/// Why [`print_scan`] ended early.
#[derive(Debug)]
pub enum PrintError {
    /// The scan failed.
    Scan(ScanError),
    /// A write failed.
    Stdout(io::Error),
}
